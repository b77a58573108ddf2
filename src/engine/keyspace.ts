/**
 * Key layout of the one database of a store. Every key starts with a one-byte room; ids and indexes follow as eight
 * bytes, big-endian, so that byte order is numeric order. Room 0x00 belongs to the engine itself and never shows up
 * in a scan.
 *
 * ```text
 * 'c' start key, opening time     one part of the history of a range (`storage/history.ts` says what follows)
 * 'd' region version             where the keys of a region of this version went; version 0: it was removed
 * 'i'                            store identity
 * 'i' 0x01, 'i' 0x02             the count of starts, and the saved sizes of the regions
 * 'i' 0x03                       the election timeout of the last run
 * 'k' user key                   key state: the timestamps of its newest change, and its lock
 * 'o' user key, start timestamp  the outcome of a transaction on this key
 * 'p' n                          range cleaning still to be done
 * 'r' region 0x01 index          raft log entry
 * 'r' region 0x02                raft state (hard state, last index)
 * 'r' region 0x03                apply state
 * 'r' region 0x04                raft state a snapshot being installed will leave
 * 'r' region 0x05                which staged snapshot is being installed
 * 'r' region 0x06                why a damaged replica serves nothing
 * 's' region                     region state (descriptor, tombstone, merge state)
 * 't' staging 0x01               what a staged snapshot is
 * 't' staging 0x02 sequence      one chunk of a staged snapshot
 * 'u' start key                  the change summary of the region that begins there
 * 'v' user key, commit timestamp the value that this commit replaced
 * 'w' start key, revision        the ids of the transactions that one log entry has committed without timestamps
 * 'z' user key                   user data
 * ```
 *
 * This file only builds and takes apart keys; `src/storage` joins them with the codecs of their values.
 */
import { assert, InvariantError } from '../base/assert.ts';
import { EMPTY_BYTES, readBigUint64, writeBigUint64 } from '../base/bytes.ts';
import { fromHalves, logIndex, regionId, type LogIndex, type RegionId } from '../base/ids.ts';
import type { KeyRange } from '../base/key-range.ts';

/** First byte of the engine's own records; users of the engine must not touch it. */
export const ENGINE_PREFIX = 0x00;
const HISTORY_PREFIX = 0x63;

const REDIRECT_PREFIX = 0x64;
const IDENT_PREFIX = 0x69;
const KEY_STATE_PREFIX = 0x6b;
const OUTCOME_PREFIX = 0x6f;
const PENDING_CLEAN_PREFIX = 0x70;
const REGION_LOCAL_PREFIX = 0x72;
const REGION_STATE_PREFIX = 0x73;
const STAGING_PREFIX = 0x74;
const SUMMARY_PREFIX = 0x75;
const OLD_VALUE_PREFIX = 0x76;
const COMMIT_IDS_PREFIX = 0x77;
const DATA_PREFIX = 0x7a;

const RAFT_LOG_KIND = 0x01;
const RAFT_STATE_KIND = 0x02;
const APPLY_STATE_KIND = 0x03;
const SNAPSHOT_RAFT_STATE_KIND = 0x04;
const SNAPSHOT_INSTALL_KIND = 0x05;
const FENCE_KIND = 0x06;

const STAGING_RECORD_KIND = 0x01;
const STAGED_CHUNK_KIND = 0x02;

const ID_BYTES = 8;
const LOCAL_KEY_BYTES = 1 + ID_BYTES + 1;
const RAFT_LOG_KEY_BYTES = LOCAL_KEY_BYTES + ID_BYTES;

/** Length that {@link dataKey} adds to a user key. */
export const DATA_KEY_OVERHEAD_BYTES = 1;

function writeUint64(out: Uint8Array, at: number, value: number): void {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new InvariantError('number in a key is not a non-negative safe integer', { value });
  }
  const high = Math.floor(value / 2 ** 32);
  const low = value >>> 0;
  out[at] = high >>> 24;
  out[at + 1] = high >>> 16;
  out[at + 2] = high >>> 8;
  out[at + 3] = high;
  out[at + 4] = low >>> 24;
  out[at + 5] = low >>> 16;
  out[at + 6] = low >>> 8;
  out[at + 7] = low;
}

function readUint64(bytes: Uint8Array, at: number): number {
  let high = 0;
  let low = 0;
  for (let i = 0; i < 4; i++) {
    high = high * 256 + (bytes[at + i] as number);
    low = low * 256 + (bytes[at + 4 + i] as number);
  }
  return fromHalves(high, low);
}

function numberedKey(prefix: number, value: number): Uint8Array {
  const out = new Uint8Array(1 + ID_BYTES);
  out[0] = prefix;
  writeUint64(out, 1, value);
  return out;
}

function numberInKey(key: Uint8Array, prefix: number, what: string): number {
  assert(key.length === 1 + ID_BYTES && key[0] === prefix, `not a ${what} key`, { length: key.length, first: key[0] });
  return readUint64(key, 1);
}

function localKey(region: RegionId, kind: number): Uint8Array {
  const out = new Uint8Array(LOCAL_KEY_BYTES);
  out[0] = REGION_LOCAL_PREFIX;
  writeUint64(out, 1, region);
  out[1 + ID_BYTES] = kind;
  return out;
}

/** All keys with this first byte. */
export const roomRange = (prefix: number): KeyRange => ({
  start: Uint8Array.of(prefix),
  end: Uint8Array.of(prefix + 1),
});

/** Identity of the store: cluster id, store id, format version. */
export const storeIdentKey = (): Uint8Array => Uint8Array.of(IDENT_PREFIX);

/** How often the store has started. */
export const storeStartsKey = (): Uint8Array => Uint8Array.of(IDENT_PREFIX, 0x01);

/** The sizes of the regions at the last orderly stop. */
export const savedSizesKey = (): Uint8Array => Uint8Array.of(IDENT_PREFIX, 0x02);

export const electionTimeoutKey = (): Uint8Array => Uint8Array.of(IDENT_PREFIX, 0x03);

/** The ranges without a TTL at the last orderly stop. */
export const savedTtlFreeRangesKey = (): Uint8Array => Uint8Array.of(IDENT_PREFIX, 0x04);

/** Descriptor and life-cycle state of a region on this store. */
export const regionStateKey = (region: RegionId): Uint8Array => numberedKey(REGION_STATE_PREFIX, region);

/** Every region state of the store, in the order of region ids. */
export const regionStateRange = (): KeyRange => roomRange(REGION_STATE_PREFIX);

export function regionIdOfStateKey(key: Uint8Array): RegionId {
  return regionId(numberInKey(key, REGION_STATE_PREFIX, 'region state'));
}

export const raftStateKey = (region: RegionId): Uint8Array => localKey(region, RAFT_STATE_KIND);

export const applyStateKey = (region: RegionId): Uint8Array => localKey(region, APPLY_STATE_KIND);

/** Raft state to fall back on when a crash interrupts the installation of a snapshot. */
export const snapshotRaftStateKey = (region: RegionId): Uint8Array => localKey(region, SNAPSHOT_RAFT_STATE_KIND);

/** The record that names the staged snapshot a region in state `applying` is being installed from. */
export const snapshotInstallKey = (region: RegionId): Uint8Array => localKey(region, SNAPSHOT_INSTALL_KIND);

/** What a region was at this version, for clients that still believe in it; version 0 for a replica that was removed. */
export function redirectKey(region: RegionId, version: number): Uint8Array {
  const out = new Uint8Array(1 + 2 * ID_BYTES);
  out[0] = REDIRECT_PREFIX;
  writeUint64(out, 1, region);
  writeUint64(out, 1 + ID_BYTES, version);
  return out;
}

export const redirectRange = (): KeyRange => roomRange(REDIRECT_PREFIX);

export function regionIdOfRedirectKey(key: Uint8Array): RegionId {
  assert(key.length === 1 + 2 * ID_BYTES && key[0] === REDIRECT_PREFIX, 'not a redirect key', { length: key.length });
  return regionId(readUint64(key, 1));
}

/** Why a damaged replica serves nothing; gone with the replica. */
export const fenceKey = (region: RegionId): Uint8Array => localKey(region, FENCE_KIND);

export function raftLogKey(region: RegionId, index: LogIndex): Uint8Array {
  const out = new Uint8Array(RAFT_LOG_KEY_BYTES);
  out[0] = REGION_LOCAL_PREFIX;
  writeUint64(out, 1, region);
  out[1 + ID_BYTES] = RAFT_LOG_KIND;
  writeUint64(out, LOCAL_KEY_BYTES, index);
  return out;
}

/** Lies between the keys of an entry and of the next one; nothing is ever stored there. */
export function raftLogMark(region: RegionId, index: LogIndex): Uint8Array {
  const out = new Uint8Array(RAFT_LOG_KEY_BYTES + 1);
  out.set(raftLogKey(region, index));
  return out;
}

/** Log entries of a region with `from <= index < to`. */
export const raftLogRange = (region: RegionId, from: LogIndex, to: LogIndex): KeyRange => ({
  start: raftLogKey(region, from),
  end: raftLogKey(region, to),
});

/** Every log entry of a region. */
export const wholeRaftLogRange = (region: RegionId): KeyRange => ({
  start: localKey(region, RAFT_LOG_KIND),
  end: localKey(region, RAFT_LOG_KIND + 1),
});

export const isRaftLogKey = (key: Uint8Array): boolean =>
  key[0] === REGION_LOCAL_PREFIX && key.length === RAFT_LOG_KEY_BYTES && key[1 + ID_BYTES] === RAFT_LOG_KIND;

/** Of a log entry or of a raft state. */
export const isRaftKey = (key: Uint8Array): boolean =>
  key[0] === REGION_LOCAL_PREFIX &&
  (isRaftLogKey(key) || (key.length === LOCAL_KEY_BYTES && key[1 + ID_BYTES] === RAFT_STATE_KIND));

export function logIndexOfKey(key: Uint8Array): LogIndex {
  if (!isRaftLogKey(key)) {
    throw new InvariantError('not a raft log key', { length: key.length, first: key[0] });
  }
  return logIndex(readUint64(key, LOCAL_KEY_BYTES));
}

/** The region that a raft log, raft state or apply state key belongs to. */
export function regionIdOfLocalKey(key: Uint8Array): RegionId {
  assert(key.length >= LOCAL_KEY_BYTES && key[0] === REGION_LOCAL_PREFIX, 'not a region-local key', { first: key[0] });
  return regionId(readUint64(key, 1));
}

/** Logs and states of all regions. */
export const regionLocalRoom = (): KeyRange => roomRange(REGION_LOCAL_PREFIX);

/** Raft log, raft state, apply state and snapshot raft state of one region, for destroying a peer. */
export const regionLocalRange = (region: RegionId): KeyRange => ({
  start: localKey(region, 0x00),
  end: localKey(region, 0xff),
});

/** A range of data that was given up and is still to be deleted; `n` is unique on the store. */
export const pendingCleanKey = (n: number): Uint8Array => numberedKey(PENDING_CLEAN_PREFIX, n);

export const pendingCleanRange = (): KeyRange => roomRange(PENDING_CLEAN_PREFIX);

export const pendingCleanNumber = (key: Uint8Array): number => numberInKey(key, PENDING_CLEAN_PREFIX, 'pending clean');

function stagingKey(staging: number, kind: number): Uint8Array {
  const out = new Uint8Array(LOCAL_KEY_BYTES);
  out[0] = STAGING_PREFIX;
  writeUint64(out, 1, staging);
  out[1 + ID_BYTES] = kind;
  return out;
}

/** Description of a staged snapshot; staging ids are unique on the store. */
export const stagingRecordKey = (staging: number): Uint8Array => stagingKey(staging, STAGING_RECORD_KIND);

export function stagedChunkKey(staging: number, sequence: number): Uint8Array {
  const out = new Uint8Array(RAFT_LOG_KEY_BYTES);
  out.set(stagingKey(staging, STAGED_CHUNK_KIND));
  writeUint64(out, LOCAL_KEY_BYTES, sequence);
  return out;
}

/** Description and chunks of one staged snapshot. */
export const stagingRange = (staging: number): KeyRange => ({
  start: stagingKey(staging, 0x00),
  end: stagingKey(staging, 0xff),
});

/** Everything staged on the store, from `staging` on. */
export const stagingRangeFrom = (staging: number): KeyRange => ({
  start: stagingKey(staging, 0x00),
  end: Uint8Array.of(STAGING_PREFIX + 1),
});

export const isStagingKey = (key: Uint8Array): boolean => key[0] === STAGING_PREFIX;

/** The staging id in a key of the staging room. */
export function stagingIdOfKey(key: Uint8Array): number {
  assert(key.length >= LOCAL_KEY_BYTES && key[0] === STAGING_PREFIX, 'not a staging key', { first: key[0] });
  return readUint64(key, 1);
}

/**
 * A key in a form whose end can be told from what follows it, in the order of the keys: a zero byte becomes two, and two
 * smaller ones come last.
 */
function endedKey(key: Uint8Array, bytesBefore: number = 0, bytesAfter: number = 0): Uint8Array {
  let zeros = 0;
  for (let i = 0; i < key.length; i++) {
    zeros += Number(key[i] === 0);
  }
  const out = new Uint8Array(bytesBefore + key.length + zeros + 2 + bytesAfter);
  let at = bytesBefore;
  for (let i = 0; i < key.length; i++) {
    const byte = key[i] as number;
    out[at++] = byte;
    if (byte === 0) {
      out[at++] = 0xff;
    }
  }
  out[at + 1] = 0x01;
  return out;
}

/** The key that {@link endedKey} wrote, and where it ends. */
function readEndedKey(bytes: Uint8Array, from: number): { readonly key: Uint8Array; readonly end: number } {
  const out: number[] = [];
  for (let at = from; at < bytes.length; at++) {
    const byte = bytes[at] as number;
    if (byte === 0) {
      at++;
      if (bytes[at] === 0x01) {
        return { key: Uint8Array.from(out), end: at + 1 };
      }
    }
    out.push(byte);
  }
  throw new Error('a stored key has no end');
}

/** Where the records of one part of the history begin. It belongs to the region that holds `start`, whatever becomes of that. */
export function historyKey(start: Uint8Array, openTs: bigint, rest: Uint8Array = EMPTY_BYTES): Uint8Array {
  const out = endedKey(start, 1, ID_BYTES + rest.length);
  out[0] = HISTORY_PREFIX;
  writeBigUint64(out, out.length - rest.length - ID_BYTES, openTs);
  out.set(rest, out.length - rest.length);
  return out;
}

/** Takes a {@link historyKey} apart. */
export function partsOfHistoryKey(key: Uint8Array): {
  readonly start: Uint8Array;
  readonly openTs: bigint;
  readonly rest: Uint8Array;
} {
  assert(key[0] === HISTORY_PREFIX, 'not a key of the history', { first: key[0] });
  const { key: start, end } = readEndedKey(key, 1);
  const view = new DataView(key.buffer, key.byteOffset, key.byteLength);
  return { start, openTs: view.getBigUint64(end), rest: key.subarray(end + ID_BYTES) };
}

/** History that begins in a range of user keys. */
export const historyRange = (range: KeyRange): KeyRange => ({
  start: historyKey(range.start, 0n).subarray(0, -ID_BYTES),
  end: range.end.length === 0 ? Uint8Array.of(HISTORY_PREFIX + 1) : historyKey(range.end, 0n).subarray(0, -ID_BYTES),
});

export const summaryKey = (start: Uint8Array): Uint8Array => Uint8Array.of(SUMMARY_PREFIX, ...start);

export const startOfSummaryKey = (key: Uint8Array): Uint8Array => key.subarray(1);

/** The summaries of the regions that begin in a range of user keys. */
export const summaryRange = ({ start, end }: KeyRange): KeyRange => ({
  start: summaryKey(start),
  end: end.length === 0 ? Uint8Array.of(SUMMARY_PREFIX + 1) : summaryKey(end),
});

/** Where the value of a user key is stored. */
export function dataKey(userKey: Uint8Array): Uint8Array {
  const out = new Uint8Array(userKey.length + DATA_KEY_OVERHEAD_BYTES);
  out[0] = DATA_PREFIX;
  out.set(userKey, DATA_KEY_OVERHEAD_BYTES);
  return out;
}

/** The user key inside a {@link dataKey}; a view of the same memory. */
export function userKeyOf(key: Uint8Array): Uint8Array {
  if (key[0] !== DATA_PREFIX) {
    throw new InvariantError('not a data key', { first: key[0] });
  }
  return key.subarray(DATA_KEY_OVERHEAD_BYTES);
}

/** Stored keys of a range of user keys; an open end stops before the next room. */
export const dataRange = (range: KeyRange): KeyRange => ({
  start: dataKey(range.start),
  end: range.end.length === 0 ? Uint8Array.of(DATA_PREFIX + 1) : dataKey(range.end),
});

export function keyStateKey(userKey: Uint8Array): Uint8Array {
  const out = dataKey(userKey);
  out[0] = KEY_STATE_PREFIX;
  return out;
}

/** Returns the user key inside a {@link keyStateKey}, as a view of the same memory. */
export const keyOfKeyState = (stored: Uint8Array): Uint8Array => stored.subarray(1);

export const keyStateRange = ({ start, end }: KeyRange): KeyRange => ({
  start: keyStateKey(start),
  end: end.length === 0 ? Uint8Array.of(KEY_STATE_PREFIX + 1) : keyStateKey(end),
});

function timedKey(prefix: number, userKey: Uint8Array, ts: bigint): Uint8Array {
  const out = endedKey(userKey, 1, ID_BYTES);
  out[0] = prefix;
  writeBigUint64(out, out.length - ID_BYTES, ts);
  return out;
}

const timedRange = (prefix: number, { start, end }: KeyRange): KeyRange => ({
  start: timedKey(prefix, start, 0n),
  end: end.length === 0 ? Uint8Array.of(prefix + 1) : timedKey(prefix, end, 0n),
});

export const outcomeKey = (userKey: Uint8Array, startTs: bigint): Uint8Array =>
  timedKey(OUTCOME_PREFIX, userKey, startTs);

export const outcomeRange = (range: KeyRange): KeyRange => timedRange(OUTCOME_PREFIX, range);

export const oldValueKey = (userKey: Uint8Array, commitTs: bigint): Uint8Array =>
  timedKey(OLD_VALUE_PREFIX, userKey, commitTs);

export const oldValueRange = (range: KeyRange): KeyRange => timedRange(OLD_VALUE_PREFIX, range);

export const commitIdsKey = (regionStart: Uint8Array, revision: bigint): Uint8Array =>
  timedKey(COMMIT_IDS_PREFIX, regionStart, revision);

export const commitIdsRange = (range: KeyRange): KeyRange => timedRange(COMMIT_IDS_PREFIX, range);

/** Returns the user key of an outcome, an old value or a record of commit ids. It may be a view of the same memory. */
export function keyOfTimedKey(stored: Uint8Array): Uint8Array {
  const end = stored.length - ID_BYTES - 2;
  return stored.indexOf(0) === end ? stored.subarray(1, end) : readEndedKey(stored, 1).key;
}

export function tsOfTimedKey(stored: Uint8Array): bigint {
  return readBigUint64(stored, stored.length - ID_BYTES);
}
