/**
 * The costly form of each call that a store serves. The benchmark and the simulator both run this table. Its keys are the rows of
 * `calls.ts`, so a new call does not compile until it has an entry here.
 */
import { concatBytes, EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import type { KeyRange } from '../../../src/base/key-range.ts';
import type { Prewrite } from '../../../src/codec/txn-command.ts';
import type { TxnRequest } from '../../../src/codec/txn-request.ts';
import { encodeTxnRequest } from '../../../src/codec/txn-wire.ts';
import { type Mutation, Op } from '../../../src/gen/kvrpcpb.ts';
import { CHANGE_PAGE_BYTES_MAX } from '../../../src/meta/capture.ts';
import type { CallName, Requests } from '../../../src/server/service/call.ts';

/** The content of the flooded region. */
export interface Data {
  readonly range: KeyRange;
  readonly keys: readonly Uint8Array[];
  /** The first keys, as many as fit into one log entry with their values. */
  readonly batch: readonly Uint8Array[];
  readonly value: Uint8Array;
  /** The timestamp of the open snapshot, or 0 in a plain region. All rows were replaced or deleted after it. */
  readonly snapshotTs: bigint;
  /** The transaction that holds the locks, if there are any, and a later timestamp. */
  readonly startTs: bigint;
  readonly commitTs: bigint;
  /** When the recording of changes began, if it has. */
  readonly openTs: string;
}

export interface Flood<Request> {
  /** Returns the n-th request. Fields that it leaves out have their defaults. */
  readonly request: (data: Data, n: number) => Request;
  /** Apart from `history`, each of these makes the region versioned. With `locks`, all rows are prewritten. */
  readonly needs?: 'versions' | 'locks' | 'history';
  /** The requests are so small that thousands can be in flight. */
  readonly isPoint?: true;
  /** The next flood needs new data. */
  readonly changesData?: true;
}

export const LOCK_TTL_MS = 600_000;
const ALL = 2 ** 31;

const pick = ({ keys }: Data, n: number): Uint8Array => keys[n % keys.length] as Uint8Array;
const primaryOf = (data: Data): Uint8Array => pick(data, 0);
const bounds = ({ range }: Data): { startKey: Uint8Array; endKey: Uint8Array } => ({
  startKey: range.start,
  endKey: range.end,
});
const newKey = (key: Uint8Array, n: number): Uint8Array => concatBytes(key, utf8(`/${n}`));
const newBatch = ({ batch }: Data, n: number): Uint8Array[] => batch.map((key) => newKey(key, n));
const mutations = (op: Op, keys: readonly Uint8Array[], value: Uint8Array = EMPTY_BYTES): Mutation[] =>
  keys.map((key) => ({ op, key, value, assertion: 0 }));
const started = ({ startTs }: Data): { startVersion: string } => ({ startVersion: String(startTs) });
/** Scans for everything alternate with scans for one row, which must not read everything either. */
const limitOf = (n: number): number => (n % 2 === 0 ? ALL : 1);

export const prewriteOf = (data: Data, keys: readonly Uint8Array[]): Prewrite => ({
  type: 'prewrite',
  startTs: data.startTs,
  primary: primaryOf(data),
  mutations: keys.map((key) => ({ op: 'put', key, value: data.value, ttlMs: 0, assertion: 'none' })),
  lockTtlMs: LOCK_TTL_MS,
  txnSize: keys.length,
  minCommitTs: 0n,
  isOnePhase: false,
  isAsync: false,
  secondaries: [],
  maxCommitTs: 0n,
  reads: [],
});

const POINT = { isPoint: true } as const;
const CHANGES = { changesData: true } as const;
const VERSIONS = { needs: 'versions' } as const;
const LOCKS = { needs: 'locks' } as const;
const HISTORY = { needs: 'history' } as const;

/** The call neither reads nor writes keys and values. */
export const NO_DATA = 'no data';

export const SDK_TXN_FLOODS: { readonly [Request in TxnRequest as Request['type']]: Flood<Omit<Request, 'type'>> } = {
  get: {
    ...VERSIONS,
    request: ({ keys, batch, snapshotTs }) => ({
      keys: keys.slice(0, Math.max(batch.length, Math.floor(keys.length / 4))),
      ts: snapshotTs,
    }),
  },
  scan: {
    ...VERSIONS,
    request: ({ range, snapshotTs }, n) => ({
      range,
      ts: snapshotTs,
      reverse: false,
      limit: limitOf(n),
      maxBytes: ALL,
      keysOnly: false,
    }),
  },
  validate: {
    ...LOCKS,
    request: ({ keys, range, startTs, commitTs }) => ({ keys, ranges: [range], startTs, commitTs }),
  },
  'scan-locks': { ...LOCKS, request: ({ range, commitTs }) => ({ range, maxTs: commitTs, limit: 0 }) },
  'resolved-ts': { ...LOCKS, request: ({ range, commitTs }) => ({ range, ts: commitTs }) },
  versioning: { ...VERSIONS, ...POINT, request: () => ({ enables: true }) },
  collect: { ...LOCKS, request: () => ({ safePoint: 1n, outcomeSafePoint: 1n }) },
  prewrite: { ...VERSIONS, ...CHANGES, request: (data, n) => prewriteOf(data, newBatch(data, n)) },
  'pessimistic-lock': {
    ...VERSIONS,
    ...CHANGES,
    request: (data) => ({
      startTs: data.startTs,
      forUpdateTs: data.startTs,
      primary: primaryOf(data),
      keys: data.keys,
      absentKeys: [],
      lockTtlMs: LOCK_TTL_MS,
      minCommitTs: 0n,
      returnsValues: true,
      skipsAbsent: false,
      isForced: false,
    }),
  },
  'pessimistic-rollback': { ...LOCKS, request: ({ keys, startTs }) => ({ keys, startTs, forUpdateTs: startTs }) },
  commit: { ...LOCKS, ...CHANGES, request: ({ keys, startTs, commitTs }) => ({ keys, startTs, commitTs }) },
  rollback: { ...LOCKS, ...CHANGES, request: ({ keys, startTs }) => ({ keys, startTs }) },
  resolve: { ...LOCKS, ...CHANGES, request: ({ keys, startTs, commitTs }) => ({ keys, startTs, commitTs }) },
  'resolve-region': {
    ...LOCKS,
    ...CHANGES,
    request: ({ startTs, commitTs }) => ({ transactions: [{ startTs, commitTs }] }),
  },
  'check-status': {
    ...LOCKS,
    ...POINT,
    request: (data) => ({
      startTs: data.startTs,
      primary: primaryOf(data),
      callerStartTs: 0n,
      currentTs: data.startTs,
      rollsBackIfAbsent: false,
      forcesSyncCommit: false,
      verifiesPrimary: true,
    }),
  },
  'check-secondaries': { ...LOCKS, request: ({ keys, startTs }) => ({ keys, startTs }) },
  cleanup: {
    ...LOCKS,
    ...POINT,
    ...CHANGES,
    request: (data, n) => ({ startTs: data.startTs, primary: pick(data, n), currentTs: 0n }),
  },
  heartbeat: {
    ...LOCKS,
    ...POINT,
    request: (data, n) => ({ startTs: data.startTs, primary: primaryOf(data), ttlMs: LOCK_TTL_MS + n }),
  },
};

export const FLOODS: {
  readonly [Name in Exclude<CallName, 'BraidTxn'>]: Flood<Partial<Requests[Name]>> | typeof NO_DATA;
} = {
  RawGet: { ...POINT, request: (data, n) => ({ key: pick(data, n) }) },
  RawGetKeyTTL: { ...POINT, request: (data, n) => ({ key: pick(data, n) }) },
  RawBatchGet: { request: ({ keys }) => ({ keys: [...keys] }) },
  RawScan: { request: (data) => ({ ...bounds(data), limit: ALL }) },
  RawBatchScan: {
    request: ({ keys, range }) => ({
      ranges: keys.slice(0, 1_000).map((startKey) => ({ startKey, endKey: range.end })),
      eachLimit: Math.ceil(keys.length / 1_000),
    }),
  },
  RawChecksum: { request: (data) => ({ ranges: [bounds(data)] }) },
  RawPut: { request: (data, n) => ({ key: pick(data, n), value: data.value }), ...POINT, ...CHANGES },
  RawBatchPut: { ...CHANGES, request: ({ batch, value }) => ({ pairs: batch.map((key) => ({ key, value })) }) },
  RawDelete: { ...POINT, ...CHANGES, request: (data, n) => ({ key: pick(data, n) }) },
  RawBatchDelete: { ...CHANGES, request: ({ keys }) => ({ keys: [...keys] }) },
  RawDeleteRange: { ...POINT, ...CHANGES, request: bounds },
  // The comparison fails, so each reply has the stored value.
  RawCompareAndSwap: { ...POINT, request: (data, n) => ({ key: pick(data, n), previousValue: utf8('other') }) },
  UnsafeDestroyRange: { ...CHANGES, request: bounds },

  Get: { ...VERSIONS, ...POINT, request: (data, n) => ({ key: pick(data, n), version: String(data.snapshotTs) }) },
  BatchGet: { ...VERSIONS, request: ({ keys, snapshotTs }) => ({ keys: [...keys], version: String(snapshotTs) }) },
  Scan: {
    ...VERSIONS,
    request: (data, n) => ({ ...bounds(data), limit: limitOf(n), version: String(data.snapshotTs) }),
  },
  ScanLock: { ...LOCKS, request: (data) => ({ ...bounds(data), maxVersion: String(data.commitTs) }) },
  Prewrite: {
    ...VERSIONS,
    ...CHANGES,
    request: (data, n) => ({
      ...started(data),
      mutations: mutations(Op.Put, newBatch(data, n), data.value),
      primaryLock: primaryOf(data),
      lockTtl: String(LOCK_TTL_MS),
    }),
  },
  Commit: {
    ...LOCKS,
    ...CHANGES,
    request: (data) => ({ ...started(data), keys: [...data.keys], commitVersion: String(data.commitTs) }),
  },
  BatchRollback: { ...LOCKS, ...CHANGES, request: (data) => ({ ...started(data), keys: [...data.keys] }) },
  Cleanup: { ...LOCKS, ...POINT, ...CHANGES, request: (data, n) => ({ ...started(data), key: pick(data, n) }) },
  CheckTxnStatus: {
    ...LOCKS,
    ...POINT,
    request: (data) => ({ primaryKey: primaryOf(data), lockTs: String(data.startTs), currentTs: String(data.startTs) }),
  },
  CheckSecondaryLocks: { ...LOCKS, request: (data) => ({ ...started(data), keys: [...data.keys] }) },
  TxnHeartBeat: {
    ...LOCKS,
    ...POINT,
    request: (data, n) => ({ ...started(data), primaryLock: primaryOf(data), adviseLockTtl: String(LOCK_TTL_MS + n) }),
  },
  DeleteRange: { ...POINT, ...CHANGES, request: bounds },
  PessimisticLock: {
    ...VERSIONS,
    ...CHANGES,
    request: (data) => ({
      ...started(data),
      forUpdateTs: String(data.startTs),
      mutations: mutations(Op.PessimisticLock, data.keys),
      primaryLock: primaryOf(data),
      lockTtl: String(LOCK_TTL_MS),
      returnValues: true,
    }),
  },
  ResolveLock: {
    ...LOCKS,
    ...CHANGES,
    request: (data) => ({ ...started(data), commitVersion: String(data.commitTs) }),
  },
  PessimisticRollback: { ...LOCKS, request: (data) => ({ ...started(data), forUpdateTs: String(data.startTs) }) },

  BraidGet: { request: ({ keys }) => ({ keys: [...keys] }) },
  // The conditions fail, so each reply has all stored values.
  BraidWrite: {
    request: ({ keys }) => ({
      ops: keys.map((key) => ({
        key,
        delete: true,
        value: EMPTY_BYTES,
        ttlMs: 0,
        expireAtMs: 0,
        condition: { is: { $case: 'revision', value: '1' } },
      })),
    }),
  },
  // A new TTL makes the store write the whole value again.
  BraidAdjust: { ...POINT, ...CHANGES, request: (data, n) => ({ key: pick(data, n), ttlMs: LOCK_TTL_MS }) },
  BraidDeleteRange: { ...CHANGES, request: (data) => ({ ...bounds(data), keysMax: ALL }) },
  BraidWriteOutcome: { ...POINT, request: (data, n) => ({ key: pick(data, n), writeId: n + 1, sentVersion: 1 }) },
  BraidTxnRead: { request: ({ keys }) => ({ keys: [...keys], keysWithoutValues: [], morePages: [] }) },
  BraidTxnTurn: {
    request: ({ keys }, n) => ({
      id: n + 1,
      holdMs: 1000,
      readKeys: [...keys],
      readRanges: [],
      writtenKeys: [...keys],
    }),
  },
  // The checks make every replica read the stored values, and then fail.
  BraidTxnCommit: {
    request: (data, n) => ({
      checks: data.keys.map((key) => ({ key, condition: { is: { $case: 'revision', value: '1' } } })),
      ops: [{ key: pick(data, n), delete: true, value: EMPTY_BYTES, ttlMs: 0, expireAtMs: 0 }],
      optionalChecks: 0,
      turn: 0,
    }),
  },
  BraidCount: { request: (data) => ({ ...bounds(data), ts: String(data.snapshotTs) }) },
  // The requests fill the queues of a few locks, and each change writes the whole queue.
  BraidLock: {
    ...POINT,
    ...CHANGES,
    request: (data, n) => ({
      key: newKey(primaryOf(data), n % 4),
      owner: 'f',
      added: [
        {
          id: `f${n}`,
          ttlMs: LOCK_TTL_MS,
          waits: true,
          value: Buffer.from(data.value.subarray(0, 2_046)).toString('base64'),
        },
      ],
      renewed: [`f${n % 4}`],
      removed: [],
      waitMs: 0,
      revision: '0',
    }),
  },
  ChangesCapture: {
    ...POINT,
    ...CHANGES,
    request: (data, n) => ({
      // The first request for a range is told to ask again, so every second request repeats the same one.
      range: {
        startKey: newKey(primaryOf(data), n * (n % 2)),
        endKey: newKey(newKey(primaryOf(data), n * (n % 2)), 0),
      },
      keepPrevious: true,
      retentionMs: LOCK_TTL_MS,
      forMs: LOCK_TTL_MS,
    }),
  },
  ChangesRead: {
    ...HISTORY,
    request: ({ range, openTs }) => ({
      startKey: range.start,
      openTs,
      afterTs: openTs,
      pageBytes: CHANGE_PAGE_BYTES_MAX,
    }),
  },
  ChangesListParts: { ...HISTORY, request: (data) => ({ range: bounds(data) }) },
  ChangesCheckUnchanged: {
    ...HISTORY,
    request: (data) => ({ range: bounds(data), afterTs: data.openTs, throughTs: String(data.commitTs) }),
  },

  SplitRegion: NO_DATA,
  BraidVersions: NO_DATA,
  GetHealthFeedback: NO_DATA,
  Empty: NO_DATA,
  GC: NO_DATA,
  BroadcastTxnStatus: NO_DATA,
  GetStoreSafeTS: NO_DATA,
  Flush: NO_DATA,
  BufferBatchGet: NO_DATA,
  PrepareFlashbackToVersion: NO_DATA,
  FlashbackToVersion: NO_DATA,
  MvccGetByKey: NO_DATA,
  MvccGetByStartTs: NO_DATA,
  Import: NO_DATA,
  Coprocessor: NO_DATA,
  RawCoprocessor: NO_DATA,
};

export interface NamedFlood extends Flood<object> {
  readonly title: string;
  readonly call: CallName;
}

export const sdkRequest = (request: TxnRequest): object => ({ request: encodeTxnRequest(request, {}) });

/** Returns the floods for a plain or a versioned region, in an order in which they can share much of their data. */
export function floodsFor(isVersioned: boolean): NamedFlood[] {
  const rows = Object.entries<Flood<object> | typeof NO_DATA>(FLOODS).flatMap(([title, flood]): NamedFlood[] =>
    flood === NO_DATA ? [] : [{ ...flood, title, call: title as CallName }],
  );
  const sdkRows = Object.entries<Flood<object>>(SDK_TXN_FLOODS).map(
    ([type, flood]): NamedFlood => ({
      ...flood,
      title: `BraidTxn ${type}`,
      call: 'BraidTxn',
      request: (data, n) => sdkRequest({ ...flood.request(data, n), type } as TxnRequest),
    }),
  );
  const rank = ({ needs, changesData }: NamedFlood): number =>
    (needs === 'locks' ? 4 : needs === 'history' ? 2 : 0) + Number(changesData === true);
  return [...rows, ...sdkRows]
    .filter(({ needs }) => isVersioned || needs === undefined || needs === 'history')
    .sort((a, b) => rank(a) - rank(b));
}
