/**
 * Chooses the keys that a starving transaction locks before its next attempt: those that it writes, and those that it reads and
 * others change. Locks are exclusive, so one on a key that is only read would only make the readers wait for each other.
 */
import { commonPrefixLength, prefixEnd, toLatin1 } from '../../base/bytes.ts';
import type { KeyMap } from '../../base/key-map.ts';
import { type KeyRange, rangeContains, rangesOverlap } from '../../base/key-range.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { CallLimits } from '../core/call.ts';
import { SCAN_ASK_MAX } from '../core/defaults.ts';
import type { StoredEntry } from '../kv/records.ts';
import { LOCK_TTL_MS } from './limits.ts';
import { isInAny } from './own-writes.ts';
import { revisionOf } from './read-set.ts';
import type { Page, ReadsAt } from './reads.ts';

/** A transaction with more keys reserves only those of its conflicts. */
const RESERVED_KEYS_MAX = 4096;
/** A lock cannot endanger a key that outlives it so many times. */
const SAFE_TTL_FACTOR = 4;
/**
 * After this many conflicts, a key that was written within this time is locked too, because each could cost another attempt.
 * Only this many ranges without a conflict are searched for such keys.
 */
const RECENT = { conflicts: 4, ms: 60_000, ranges: 16 } as const;

/** What the last attempt has used. */
export interface UsedKeys {
  readonly written: readonly Uint8Array[];
  readonly read: readonly Uint8Array[];
  /** The revisions at which it has read keys. */
  readonly revisions: KeyMap<bigint>;
  readonly ranges: readonly KeyRange[];
  /** The keys of all conflicts so far, in their order. */
  readonly contested: readonly Uint8Array[];
}

export interface KeyChoice {
  /** In no order, and possibly repeated. */
  readonly keys: readonly Uint8Array[];
  /** Keys with a TTL that are only read. Each may belong to a lease or a lock, whose renewal must not wait. */
  readonly spared: readonly Uint8Array[];
}

type Listed = Pick<StoredEntry, 'key' | 'expireAtMs' | 'revision'>;

/** Returns undefined if the ranges have more keys than the limit. */
async function listRanges(
  reads: ReadsAt,
  ranges: readonly KeyRange[],
  keysMax: number,
  limits: CallLimits,
): Promise<Listed[] | undefined> {
  const entries: Listed[] = [];
  for (const whole of ranges) {
    for (let range: KeyRange | undefined = whole; range !== undefined && entries.length <= keysMax;) {
      const page: Page = await reads.page({ range, limit: SCAN_ASK_MAX, reverse: false, keysOnly: true }, limits);
      entries.push(...page.entries);
      range = page.rest;
    }
  }
  return entries.length <= keysMax ? entries : undefined;
}

/**
 * Writers that keep hitting new keys will probably change their neighbors next. Returns the range of the common prefix of the keys
 * that have changed, unless the last conflict has only repeated an earlier one.
 */
function neighborsOf(changed: readonly Uint8Array[], conflicts: readonly string[]): KeyRange[] {
  if (changed.length === 0 || conflicts.slice(0, -1).includes(conflicts.at(-1) as string)) {
    return [];
  }
  const start = changed.reduce((prefix, key) => prefix.subarray(0, commonPrefixLength(prefix, key)));
  return [{ start, end: prefixEnd(start) }];
}

/** Returns the time from which a write counts as recent. Timestamps may be far ahead of revisions, so the last conflicts tell the time. */
async function recentFrom(reads: ReadsAt, contested: readonly Uint8Array[], limits: CallLimits): Promise<number> {
  const last = contested.length < RECENT.conflicts ? [] : await reads.get(contested.slice(-RECENT.conflicts), limits);
  const newestMs = Math.max(0, ...last.map((entry) => tsMs(entry?.revision ?? 0n)));
  return newestMs === 0 ? Infinity : newestMs - RECENT.ms;
}

export async function chooseKeys(
  reads: ReadsAt,
  used: UsedKeys,
  holdMs: number,
  limits: CallLimits,
): Promise<KeyChoice> {
  const keysLeft = RESERVED_KEYS_MAX - used.written.length - used.read.length;
  const written = new Set(used.written.map(toLatin1));
  const conflicts = used.contested.map(toLatin1);
  const isWritten = (key: Uint8Array): boolean => written.has(toLatin1(key));
  const hasLost = ({ key }: Listed): boolean => conflicts.includes(toLatin1(key));
  const named = keysLeft >= 0 ? [...used.written, ...used.read, ...used.contested] : used.contested;
  const onlyRead = named.filter((key) => !isWritten(key));
  const found = await reads.get(onlyRead, limits);
  const read = onlyRead.map(
    (key, i): Listed => ({ key, expireAtMs: found[i]?.expireAtMs, revision: found[i]?.revision }),
  );
  const isChanged = (one: Listed, i: number): boolean =>
    hasLost(one) || used.revisions.get(one.key) !== revisionOf(found[i]);
  // A key with a TTL may only have been renewed, which says nothing about its neighbors.
  const changed = read
    .filter((one, i) => (one.expireAtMs === undefined ? isChanged(one, i) : hasLost(one)))
    .map(({ key }) => key);
  const neighbors = neighborsOf(changed, conflicts);
  const isContested = (range: KeyRange): boolean =>
    used.contested.some((key) => rangeContains(range, key)) || neighbors.some((near) => rangesOverlap(near, range));
  const hasReads = used.read.length + used.ranges.length > 0;
  const recentFromMs = hasReads ? await recentFrom(reads, used.contested, limits) : Infinity;
  const isRecent = ({ revision = 0n }: Listed): boolean => tsMs(revision) >= recentFromMs;
  const scanned = (await listRanges(reads, used.ranges.filter(isContested), keysLeft, limits)) ?? [];
  const quiet = used.ranges.filter((range) => recentFromMs < Infinity && !isContested(range)).slice(0, RECENT.ranges);
  const keysEach = (keysLeft - scanned.length) / quiet.length;
  const inQuiet = await Promise.all(quiet.map((range) => listRanges(reads, [range], keysEach, limits)));
  const listed = [
    ...read.filter((one, i) => isChanged(one, i) || isRecent(one) || isInAny(neighbors, one.key)),
    ...scanned,
    ...inQuiet.flatMap((entries = []) => entries.filter(isRecent)),
  ];
  const safeFromMs = tsMs(reads.ts) + SAFE_TTL_FACTOR * (holdMs + LOCK_TTL_MS);
  // A renewal is usually no conflict. So even lasting keys with a TTL are locked only after one of them has caused a conflict.
  const hasHotTtl = listed.some((one) => (one.expireAtMs ?? 0) >= safeFromMs && hasLost(one));
  const keys = named.filter(isWritten);
  const spared: Uint8Array[] = [];
  for (const { key, expireAtMs } of listed) {
    const isSafe = expireAtMs === undefined || (hasHotTtl && expireAtMs >= safeFromMs);
    (isSafe || isWritten(key) ? keys : spared).push(key);
  }
  return { keys, spared };
}
