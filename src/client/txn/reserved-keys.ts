/** Chooses the keys that a starving transaction locks before its next attempt. */
import { toLatin1 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { CallLimits } from '../core/call.ts';
import { SCAN_ASK_MAX } from '../core/defaults.ts';
import type { StoredEntry } from '../kv/records.ts';
import { LOCK_TTL_MS } from './limits.ts';
import type { Page, ReadsAt } from './reads.ts';

/** A transaction with more keys reserves only those of its conflicts. */
const RESERVED_KEYS_MAX = 4096;
/** A lock cannot endanger a key that outlives it so many times. */
const SAFE_TTL_FACTOR = 4;

/** What the last attempt has used. */
export interface UsedKeys {
  readonly written: readonly Uint8Array[];
  readonly read: readonly Uint8Array[];
  readonly ranges: readonly KeyRange[];
  /** The keys of all conflicts so far. */
  readonly contested: readonly Uint8Array[];
}

export interface KeyChoice {
  /** In no order, and possibly repeated. */
  readonly keys: readonly Uint8Array[];
  /** Keys with a TTL that are only read. Each may belong to a lease or a lock, whose renewal must not wait. */
  readonly spared: readonly Uint8Array[];
}

type Listed = Pick<StoredEntry, 'key' | 'expireAtMs'>;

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

export async function chooseKeys(
  reads: ReadsAt,
  used: UsedKeys,
  holdMs: number,
  limits: CallLimits,
): Promise<KeyChoice> {
  const keysLeft = RESERVED_KEYS_MAX - used.written.length - used.read.length;
  const written = new Set(used.written.map(toLatin1));
  const contested = new Set(used.contested.map(toLatin1));
  const isWritten = (key: Uint8Array): boolean => written.has(toLatin1(key));
  const named = keysLeft >= 0 ? [...used.written, ...used.read, ...used.contested] : used.contested;
  const onlyRead = named.filter((key) => !isWritten(key));
  const [found, scanned = []] = await Promise.all([
    reads.get(onlyRead, limits),
    listRanges(reads, used.ranges, keysLeft, limits),
  ]);
  const safeFromMs = tsMs(reads.ts) + SAFE_TTL_FACTOR * (holdMs + LOCK_TTL_MS);
  const listed = [...onlyRead.map((key, i): Listed => ({ key, expireAtMs: found[i]?.expireAtMs })), ...scanned];
  // A renewal is usually no conflict. So even lasting keys with a TTL are locked only after one of them has caused a conflict.
  const hasHotTtl = listed.some(({ key, expireAtMs = 0 }) => expireAtMs >= safeFromMs && contested.has(toLatin1(key)));
  const keys = named.filter(isWritten);
  const spared: Uint8Array[] = [];
  for (const { key, expireAtMs } of listed) {
    const isSafe = expireAtMs === undefined || (hasHotTtl && expireAtMs >= safeFromMs);
    (isSafe || isWritten(key) ? keys : spared).push(key);
  }
  return { keys, spared };
}
