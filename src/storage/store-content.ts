/**
 * Reads the records of a store, region by region, with the store's own decoders. It never stops at a record that cannot be decoded,
 * because the remaining records may be all that the administrator has left. Checking the records is the job of `verify`.
 */
import { equalBytes, toHex } from '../base/bytes.ts';
import { logIndex, type RegionId, regionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';
import { encodeRaftLocalState } from '../codec/put-records.ts';
import { decodeCleanTask, decodeEntry, decodeRaftLocalState, decodeRedirect } from '../codec/raft-records.ts';
import { RecordError } from '../codec/record.ts';
import { decodeStagingRecord, type StagingRecord } from '../codec/snapshot-record.ts';
import type { ApplyState, Fence, RaftLocalState, RegionLocalState } from '../codec/store-record.ts';
import { storedRanges } from '../engine/families.ts';
import {
  applyStateKey,
  logIndexOfKey,
  pendingCleanRange,
  raftLogKey,
  raftStateKey,
  redirectKey,
  redirectRange,
  regionIdOfLocalKey,
  regionIdOfRedirectKey,
  regionIdOfStateKey,
  regionLocalRange,
  regionLocalRoom,
  regionStateKey,
  regionStateRange,
  snapshotRaftStateKey,
  stagingIdOfKey,
  stagingRangeFrom,
  stagingRecordKey,
  wholeRaftLogRange,
} from '../engine/keyspace.ts';
import { CorruptionError, type Engine } from '../env/engine.ts';
import type { Entry } from '../raft/types.ts';
import { firstKeys } from './pages.ts';
import { raftStates } from './raft-log.ts';
import { recordKind, type RecordKind } from './record-kind.ts';
import { reasonOf, walkRecords } from './record-walk.ts';
import {
  applyStates,
  fences,
  installs,
  regionStates,
  loadElectionTimeout,
  savedSizes,
  savedTtlFreeRanges,
  storeStarts,
} from './region-records.ts';

/** A record that is corrupt, or that this binary cannot decode. */
export interface BadRecord {
  /** A human-readable description of what the record should be. */
  readonly what: string;
  readonly reason: string;
}

export interface LogFacts {
  /** The number of entries on disk, including compacted ones that are not deleted yet. */
  readonly count: number;
  /** The total size of the keys and values. */
  readonly bytes: number;
  /** The index of the first entry, or 0 if there are no entries. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The first few ranges of indexes that are missing between entries. Both ends are inclusive. */
  readonly gaps: readonly { readonly from: number; readonly to: number }[];
  /** The first few indexes at which the term decreases. */
  readonly termDrops: readonly number[];
}

/** The state of a replica on this store. An `uninitialized` replica has voted and is waiting for its first snapshot. */
export type ReplicaState = RegionLocalState['state'] | 'uninitialized' | 'unreadable';

export interface RegionFacts {
  readonly id: RegionId;
  readonly state: ReplicaState;
  /** Undefined when it cannot be read, and for a replica that waits for its first snapshot. */
  readonly local: RegionLocalState | undefined;
  readonly raft: RaftLocalState | undefined;
  readonly apply: ApplyState | undefined;
  readonly snapshotRaft: RaftLocalState | undefined;
  /** The staged snapshot that a region in state `applying` is being installed from. */
  readonly stagingId: number | undefined;
  readonly fence: Fence | undefined;
  readonly log: LogFacts;
  readonly redirects: number;
  readonly bad: readonly BadRecord[];
  /** The estimated size of the data on disk, or 0 for a replica without data. */
  readonly approximateBytes: number;
}

export interface StagedFacts {
  readonly stagingId: number;
  /** Undefined until the transfer is complete. */
  readonly record: StagingRecord | undefined;
  readonly rows: number;
  readonly bytes: number;
}

export interface StoreFacts {
  readonly starts: number;
  readonly regions: readonly RegionFacts[];
  readonly staged: readonly StagedFacts[];
  /** Ranges of user keys that are still to be deleted. */
  readonly cleaning: readonly KeyRange[];
  readonly redirects: number;
  /** Records that belong to no region. */
  readonly bad: readonly BadRecord[];
}

/** The largest possible log index. */
export const INDEX_MAX: number = Number.MAX_SAFE_INTEGER;
/** The maximum number of examples that are kept of each kind of problem. */
const EXAMPLES_MAX = 16;

const snapshotRaftStates = recordKind(snapshotRaftStateKey, encodeRaftLocalState, decodeRaftLocalState);

/**
 * Runs `read`. A record that cannot be read becomes an entry of `bad`.
 * @throws any error other than corruption or a decoding error
 */
async function attempt<T>(bad: BadRecord[], what: string, read: () => Promise<T> | T): Promise<T | undefined> {
  try {
    return await read();
  } catch (error) {
    pushBad(bad, what, error instanceof RecordError ? error.message : reasonOf(error));
    return undefined;
  }
}

const hasData = (state: ReplicaState): boolean => state === 'normal' || state === 'applying' || state === 'merging';

/** Whether the region owns its range on this store. */
export const isLive = (facts: RegionFacts): facts is RegionFacts & { readonly local: RegionLocalState } =>
  hasData(facts.state) && facts.local !== undefined;

/** Returns the index up to which the log is known to be committed. */
export const commitOf = ({ raft, apply }: RegionFacts): number => Math.max(raft?.commit ?? 0, apply?.commitIndex ?? 0);

/** The last log position of the replica, which elections compare. */
export function lastPosition({ log, apply }: RegionFacts): { readonly term: number; readonly index: number } {
  return log.lastIndex > (apply?.truncatedIndex ?? 0)
    ? { term: log.lastTerm, index: log.lastIndex }
    : { term: apply?.truncatedTerm ?? 0, index: apply?.truncatedIndex ?? 0 };
}

async function logFacts(engine: Engine, id: RegionId, bad: BadRecord[]): Promise<LogFacts> {
  let count = 0;
  let bytes = 0;
  let firstIndex = 0;
  let lastIndex = 0;
  let lastTerm = 0;
  const gaps: { from: number; to: number }[] = [];
  const termDrops: number[] = [];
  for await (const page of walkRecords(engine, wholeRaftLogRange(id))) {
    for (const record of page) {
      if (record.type === 'unreadable') {
        pushBad(bad, `the log of region ${id}`, record.reason);
        continue;
      }
      const index = logIndexOfKey(record.key);
      if (count > 0 && index !== lastIndex + 1 && gaps.length < EXAMPLES_MAX) {
        gaps.push({ from: lastIndex + 1, to: index - 1 });
      }
      firstIndex = count === 0 ? index : firstIndex;
      lastIndex = index;
      count++;
      bytes += record.key.length;
      const what = `log entry ${index} of region ${id}`;
      if (record.type !== 'record') {
        pushBad(bad, what, record.reason);
        continue;
      }
      bytes += record.value.length;
      const entry = tryEntry(record.value, index, what, bad);
      if (entry !== undefined) {
        if (entry.term < lastTerm && termDrops.length < EXAMPLES_MAX) {
          termDrops.push(index);
        }
        lastTerm = entry.term;
      }
    }
  }
  return { count, bytes, firstIndex, lastIndex, lastTerm, gaps, termDrops };
}

function pushBad(bad: BadRecord[], what: string, reason: string): void {
  if (bad.length < EXAMPLES_MAX) {
    bad.push({ what, reason });
  }
}

function tryEntry(value: Uint8Array, index: number, what: string, bad: BadRecord[]): Entry | undefined {
  try {
    const entry = decodeEntry(value);
    if (entry.index !== index) {
      pushBad(bad, what, `it says that it is entry ${entry.index}`);
    }
    return entry;
  } catch (error) {
    if (!(error instanceof RecordError)) {
      throw error;
    }
    pushBad(bad, what, error.message);
    return undefined;
  }
}

/** Reads all metadata of one region. Returns undefined if the store has no record of it. */
export async function readRegion(engine: Engine, id: RegionId): Promise<RegionFacts | undefined> {
  const bad: BadRecord[] = [];
  const record = <T>(what: string, kind: RecordKind<RegionId, T>): Promise<T | undefined> =>
    attempt(bad, `${what} of region ${id}`, () => kind.load(engine, id));
  const local = await record('the state', regionStates);
  const raft = await record('the raft state', raftStates);
  const isUnreadable = local === undefined && bad.length > 0;
  if (local === undefined && raft === undefined && bad.length === 0) {
    const rest = await engine.scan({ range: regionLocalRange(id), limit: 1, keysOnly: true });
    if (rest.entries.length === 0) {
      return undefined;
    }
  }
  if (local !== undefined && local.region.id !== id) {
    bad.push({ what: `the state of region ${id}`, reason: `it is that of region ${local.region.id}` });
  }
  const state: ReplicaState = isUnreadable ? 'unreadable' : (local?.state ?? 'uninitialized');
  let approximateBytes = 0;
  if (local !== undefined && hasData(state)) {
    for (const range of storedRanges(local.region.range, ({ isCounted }) => isCounted)) {
      approximateBytes += await engine.approximateSize(range, 'thorough');
    }
  }
  return {
    id,
    state,
    local,
    raft,
    apply: await record('the apply state', applyStates),
    snapshotRaft: await record('the raft state of the snapshot', snapshotRaftStates),
    stagingId: (await record('the install record', installs))?.stagingId,
    fence: await record('the fence', fences),
    log: await logFacts(engine, id, bad),
    redirects: await countRedirects(engine, redirectsOf(id), bad),
    bad,
    approximateBytes,
  };
}

/** Returns the ids of all regions that have any record, in ascending order. @throws CorruptionError */
export async function regionIds(engine: Engine): Promise<RegionId[]> {
  const ids = new Set<RegionId>();
  for await (const page of walkRecords(engine, regionStateRange())) {
    for (const record of page) {
      if (record.type === 'unreadable') {
        throw damageOf(`the list of regions cannot be read: ${record.reason}`);
      }
      ids.add(regionIdOfStateKey(record.key));
    }
  }
  // A replica without a region state still has a vote. Only one key is read per region, and its other records are skipped.
  const endOfRegion = (key: Uint8Array): Uint8Array => regionLocalRange(regionIdOfLocalKey(key)).end;
  for await (const key of firstKeys({ engine }, regionLocalRoom(), endOfRegion)) {
    ids.add(regionIdOfLocalKey(key));
  }
  return [...ids].toSorted((a, b) => a - b);
}

/** Returns the stored keys and values of a region's state, Raft state and apply state in hexadecimal. */
export async function dumpStates(engine: Engine, id: RegionId): Promise<Record<string, string | null>> {
  const keys = [regionStateKey(id), raftStateKey(id), applyStateKey(id)];
  const values = await engine.getMany(keys);
  return Object.fromEntries(keys.map((key, i) => [toHex(key), values[i] === undefined ? null : toHex(values[i])]));
}

const redirectsOf = (id: RegionId): KeyRange => ({
  start: redirectKey(id, 0),
  end: redirectKey(regionId(id + 1), 0),
});

async function countRedirects(engine: Engine, range: KeyRange, bad: BadRecord[]): Promise<number> {
  let count = 0;
  for await (const page of walkRecords(engine, range)) {
    for (const record of page) {
      if (record.type === 'unreadable') {
        pushBad(bad, 'the redirects', record.reason);
        continue;
      }
      count++;
      await attempt(bad, `a redirect of region ${regionIdOfRedirectKey(record.key)}`, () =>
        record.type === 'record' ? decodeRedirect(record.value) : Promise.reject(damageOf(record.reason)),
      );
    }
  }
  return count;
}

const damageOf = (reason: string): CorruptionError => new CorruptionError(reason, {});

async function stagedFacts(engine: Engine, bad: BadRecord[]): Promise<readonly StagedFacts[]> {
  const found = new Map<number, { record: StagingRecord | undefined; rows: number; bytes: number }>();
  for await (const page of walkRecords(engine, stagingRangeFrom(0))) {
    for (const walked of page) {
      if (walked.type === 'unreadable') {
        pushBad(bad, 'the staged snapshots', walked.reason);
        continue;
      }
      const id = stagingIdOfKey(walked.key);
      const facts = found.getOrInsert(id, { record: undefined, rows: 0, bytes: 0 });
      facts.rows++;
      facts.bytes += walked.key.length;
      const what = `a record of staged snapshot ${id}`;
      if (walked.type !== 'record') {
        bad.push({ what, reason: walked.reason });
        continue;
      }
      // The record of a block holds only its small values. Loading the block also verifies the large ones.
      const block = await attempt(bad, what, () => engine.staging?.load(walked.key));
      facts.bytes += block?.reduce((sum, { bytes }) => sum + bytes, 0) ?? walked.value.length;
      if (equalBytes(walked.key, stagingRecordKey(id))) {
        facts.record = await attempt(bad, `the description of staged snapshot ${id}`, () =>
          decodeStagingRecord(walked.value),
        );
      }
    }
  }
  return [...found].map(([stagingId, facts]) => ({ stagingId, ...facts }));
}

async function cleaningRanges(engine: Engine, bad: BadRecord[]): Promise<readonly KeyRange[]> {
  const ranges: KeyRange[] = [];
  for await (const page of walkRecords(engine, pendingCleanRange())) {
    for (const walked of page) {
      const task = await attempt(bad, 'a range that is being cleaned', () =>
        walked.type === 'record' ? decodeCleanTask(walked.value) : Promise.reject(damageOf(walked.reason)),
      );
      if (task !== undefined) {
        ranges.push(task.range);
      }
    }
  }
  return ranges;
}

/** @param onRegion called before each region is read, with the number of regions done and the total */
export async function readStore(
  engine: Engine,
  onRegion: (done: number, total: number) => Promise<void>,
): Promise<StoreFacts> {
  const bad: BadRecord[] = [];
  const ids = await regionIds(engine);
  const regions: RegionFacts[] = [];
  for (const [done, id] of ids.entries()) {
    await onRegion(done, ids.length);
    const facts = await readRegion(engine, id);
    if (facts !== undefined) {
      regions.push(facts);
    }
  }
  const starts = await attempt(bad, 'the count of starts', () => storeStarts.load(engine));
  await attempt(bad, 'the election timeout of the last run', () => loadElectionTimeout(engine));
  await attempt(bad, 'the saved sizes of the regions', () => savedSizes.load(engine));
  await attempt(bad, 'the saved ranges without a TTL', () => savedTtlFreeRanges.load(engine));
  return {
    starts: starts ?? 0,
    regions,
    staged: await stagedFacts(engine, bad),
    cleaning: await cleaningRanges(engine, bad),
    redirects: await countRedirects(engine, redirectRange(), []),
    bad,
  };
}

/**
 * Yields the log entries of a region from `from` to `to`, both inclusive, page by page.
 * @throws CorruptionError, RecordError
 */
export async function* readEntries(
  engine: Engine,
  id: RegionId,
  from: number,
  to: number,
): AsyncGenerator<readonly Entry[], void, undefined> {
  const whole = wholeRaftLogRange(id);
  const end = to >= INDEX_MAX ? whole.end : raftLogKey(id, logIndex(to + 1));
  for await (const page of walkRecords(engine, { start: raftLogKey(id, logIndex(from)), end })) {
    yield page.map((record) => {
      if (record.type === 'unreadable') {
        throw damageOf(`the log of region ${id} cannot be read: ${record.reason}`);
      }
      if (record.type === 'damaged') {
        const index = logIndexOfKey(record.key);
        throw new CorruptionError(`log entry ${index} cannot be read: ${record.reason}`, { index });
      }
      return decodeEntry(record.value);
    });
  }
}
