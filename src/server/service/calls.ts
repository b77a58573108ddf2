/**
 * Every unary or batched call that clients make to a store, in one row each. `call.ts` describes the columns, and `call-runner.ts`
 * applies them.
 */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { Role } from '../../rpc/roles.ts';
import { changesMethods } from '../../rpc/services/changes.ts';
import { dataMethods } from '../../rpc/services/data.ts';
import { tikvMethods as m } from '../../rpc/services/tikv.ts';
import type { Call, CallName } from './call.ts';
import { capture, checkUnchanged, isLasting, partsOf } from './changes-calls.ts';
import { NO_PAGE } from './changes-wire.ts';
import { count } from './count-call.ts';
import * as data from './data-calls.ts';
import { abortOnly, NO_LOCK, textOnly, withErrorPair, withKeyError, withText } from './failures.ts';
import { serveLock } from './lock-call.ts';
import { destroyRange } from './raw/destroy-range.ts';
import { getTimeToLive, getValue, getValues } from './raw/point-reads.ts';
import { echo, tellHealth } from './raw/probes.ts';
import { checksum, scan, scanRanges } from './raw/range-reads.ts';
import { splitRegion } from './raw/split-region.ts';
import { compareAndSwap, deleteKey, deleteKeys, deleteRange, put, putPairs } from './raw/writes.ts';
import { readsKeys, scansRange, scansRanges, sumsRanges, writesKeys, writesRange } from './routes.ts';
import * as commands from './txn/commands.ts';
import { abortsOf } from './txn/key-errors.ts';
import { failedLock, pessimisticLock, pessimisticRollback } from './txn/pessimistic.ts';
import * as reads from './txn/reads.ts';
import { type SdkTxnTable, sdkTxnVariant } from './txn/sdk-calls.ts';
import { txnCall } from './txn/txn-call.ts';
import type { Fail } from './wire-access.ts';

const key = (request: { readonly key: Uint8Array }) => [request.key];
const keys = (request: { readonly keys: Uint8Array[] }) => request.keys;

const notWritten = withText({ written: false, revision: '0', previous: [] });

const refuses =
  (reason: string) => (_store: unknown, _request: unknown, _call: unknown, _respond: unknown, fail: Fail) =>
    fail(undefined, reason);

const OTHER = { metric: 'other', isUnaddressed: true } as const;

/** A client hands the reason to its caller. Silence or a gRPC status would make it retry for a minute. */
const unsupported = (reason: string) => ({ ...OTHER, role: 'admin', failed: textOnly, run: refuses(reason) }) as const;

/** The call succeeds with an empty reply. */
const IGNORED = { ...OTHER, failed: abortOnly, run: refuses('') };
const PIPELINED = {
  ...unsupported('braid does not support pipelined transactions: use an ordinary transaction'),
  role: 'write',
  failed: abortOnly,
} as const;
const FLASHBACK = unsupported('braid does not support flashback: restore a backup instead');
const DEBUGGING = unsupported("braid does not support TiKV's MVCC debugging calls");

/** The requests inside `BraidTxn`. */
const SDK_TXN: SdkTxnTable = {
  get: { role: 'read', metric: 'txn_get' },
  scan: { role: 'read', metric: 'txn_scan' },
  validate: { role: 'read', metric: 'txn_validate' },
  'scan-locks': { role: 'read', metric: 'txn_other' },
  'resolved-ts': { role: 'read', metric: 'txn_other' },
  // A snapshot only reads, but it needs its regions to be versioned.
  versioning: { role: 'read', metric: 'txn_other' },
  prewrite: { role: 'write', metric: 'txn_prewrite' },
  'pessimistic-lock': { role: 'write', metric: 'txn_lock' },
  'pessimistic-rollback': { role: 'write', metric: 'txn_rollback' },
  commit: { role: 'write', metric: 'txn_commit' },
  rollback: { role: 'write', metric: 'txn_rollback' },
  resolve: { role: 'write', metric: 'txn_resolve' },
  'resolve-region': { role: 'write', metric: 'txn_resolve' },
  'check-status': { role: 'write', metric: 'txn_resolve' },
  'check-secondaries': { role: 'write', metric: 'txn_resolve' },
  cleanup: { role: 'write', metric: 'txn_resolve' },
  heartbeat: { role: 'write', metric: 'txn_other' },
  collect: { role: 'admin', metric: 'txn_other' },
};

export const CALLS: { readonly [Name in CallName]: Call<Name> } = {
  // TiKV's raw API.
  RawGet: {
    method: m.rawGet,
    role: 'read',
    metric: 'raw_get',
    route: readsKeys(key),
    failed: withText({ value: EMPTY_BYTES, notFound: false }),
    run: getValue,
  },
  RawGetKeyTTL: {
    method: m.rawGetKeyTTL,
    role: 'read',
    metric: 'raw_get_key_ttl',
    route: readsKeys(key),
    failed: withText({ ttl: 0, notFound: false }),
    run: getTimeToLive,
  },
  RawBatchGet: {
    method: m.rawBatchGet,
    role: 'read',
    metric: 'raw_batch_get',
    route: readsKeys(keys),
    failed: withErrorPair,
    run: getValues,
  },
  RawScan: {
    method: m.rawScan,
    role: 'read',
    metric: 'raw_scan',
    route: scansRange(),
    failed: withErrorPair,
    run: scan,
  },
  RawBatchScan: {
    method: m.rawBatchScan,
    role: 'read',
    metric: 'raw_batch_scan',
    route: scansRanges,
    failed: withErrorPair,
    run: scanRanges,
  },
  RawChecksum: {
    method: m.rawChecksum,
    role: 'read',
    metric: 'raw_checksum',
    route: sumsRanges,
    failed: withText({ checksum: '0', totalKvs: 0, totalBytes: 0 }),
    run: checksum,
  },
  RawPut: { method: m.rawPut, role: 'write', metric: 'raw_put', route: writesKeys(key), failed: textOnly, run: put },
  RawBatchPut: {
    method: m.rawBatchPut,
    role: 'write',
    metric: 'raw_batch_put',
    route: writesKeys(({ pairs }) => pairs.flatMap(key)),
    failed: textOnly,
    run: putPairs,
  },
  RawDelete: {
    method: m.rawDelete,
    role: 'write',
    metric: 'raw_delete',
    route: writesKeys(key),
    failed: textOnly,
    run: deleteKey,
  },
  RawBatchDelete: {
    method: m.rawBatchDelete,
    role: 'write',
    metric: 'raw_batch_delete',
    route: writesKeys(keys),
    failed: textOnly,
    run: deleteKeys,
  },
  RawDeleteRange: {
    method: m.rawDeleteRange,
    role: 'write',
    metric: 'raw_delete_range',
    route: writesRange(),
    failed: textOnly,
    run: deleteRange,
  },
  RawCompareAndSwap: {
    method: m.rawCompareAndSwap,
    role: 'write',
    metric: 'raw_compare_and_swap',
    route: writesKeys(key),
    failed: withText({ succeed: false, previousNotExist: false, previousValue: EMPTY_BYTES }),
    run: compareAndSwap,
  },
  SplitRegion: {
    method: m.splitRegion,
    role: 'admin',
    metric: 'split_region',
    failed: (regionError, error) => ({ regionError, regions: [], errors: abortsOf(error) }),
    run: splitRegion,
  },
  UnsafeDestroyRange: { method: m.unsafeDestroyRange, role: 'write', ...OTHER, failed: textOnly, run: destroyRange },
  GetHealthFeedback: { method: m.getHealthFeedback, role: 'read', ...OTHER, failed: () => ({}), run: tellHealth },
  Empty: { role: 'read', ...OTHER, failed: () => ({ testId: 0 }), run: echo },

  // TiKV's transactions.
  Get: {
    method: m.kvGet,
    role: 'read',
    metric: 'txn_get',
    route: readsKeys(key),
    ...txnCall(reads.get, withKeyError({ value: EMPTY_BYTES, notFound: false, commitTs: '0' })),
  },
  BatchGet: {
    method: m.kvBatchGet,
    role: 'read',
    metric: 'txn_get',
    route: readsKeys(keys),
    ...txnCall(reads.batchGet, reads.failedPairs),
  },
  Scan: {
    method: m.kvScan,
    role: 'read',
    metric: 'txn_scan',
    route: scansRange(),
    ...txnCall(reads.scan, reads.failedPairs),
  },
  ScanLock: {
    method: m.kvScanLock,
    role: 'read',
    metric: 'txn_other',
    ...txnCall(reads.scanLock, withKeyError({ locks: [] })),
  },
  Prewrite: {
    method: m.kvPrewrite,
    role: 'write',
    metric: 'txn_prewrite',
    route: writesKeys(({ mutations }) => mutations.flatMap(key)),
    ...txnCall(commands.prewrite, (regionError, errors) => ({
      regionError,
      errors,
      minCommitTs: '0',
      onePcCommitTs: '0',
    })),
  },
  Commit: {
    method: m.kvCommit,
    role: 'write',
    metric: 'txn_commit',
    route: writesKeys(keys),
    ...txnCall(commands.commit, withKeyError({ commitVersion: '0' })),
  },
  BatchRollback: {
    method: m.kvBatchRollback,
    role: 'write',
    metric: 'txn_rollback',
    route: writesKeys(keys),
    ...txnCall(commands.rollback, withKeyError({})),
  },
  Cleanup: {
    method: m.kvCleanup,
    role: 'write',
    metric: 'txn_resolve',
    route: writesKeys(key),
    ...txnCall(commands.cleanup, withKeyError({ commitVersion: '0' })),
  },
  CheckTxnStatus: {
    method: m.kvCheckTxnStatus,
    role: 'write',
    metric: 'txn_resolve',
    route: writesKeys(({ primaryKey }) => [primaryKey]),
    ...txnCall(commands.checkStatus, withKeyError({ lockTtl: '0', commitVersion: '0', action: 0 as const })),
  },
  CheckSecondaryLocks: {
    method: m.kvCheckSecondaryLocks,
    role: 'write',
    metric: 'txn_resolve',
    route: writesKeys(keys),
    ...txnCall(commands.checkSecondaries, withKeyError({ locks: [], commitTs: '0' })),
  },
  TxnHeartBeat: {
    method: m.kvTxnHeartBeat,
    role: 'write',
    metric: 'txn_other',
    route: writesKeys(({ primaryLock }) => [primaryLock]),
    ...txnCall(commands.heartbeat, withKeyError({ lockTtl: '0' })),
  },
  DeleteRange: {
    method: m.kvDeleteRange,
    role: 'write',
    metric: 'txn_other',
    route: writesRange(),
    ...txnCall(commands.deleteRange, (regionError, [error]) => textOnly(regionError, error?.abort ?? '')),
  },
  PessimisticLock: {
    method: m.kvPessimisticLock,
    role: 'write',
    metric: 'txn_lock',
    route: writesKeys(({ mutations }) => mutations.flatMap(key)),
    ...txnCall(pessimisticLock, failedLock),
  },
  // Without keys, these two mean the region that their client knows, so they cannot be redirected.
  ResolveLock: {
    method: m.kvResolveLock,
    role: 'write',
    metric: 'txn_resolve',
    ...txnCall(commands.resolveLock, withKeyError({})),
  },
  PessimisticRollback: {
    method: m.kVPessimisticRollback,
    role: 'write',
    metric: 'txn_rollback',
    ...txnCall(pessimisticRollback, withKeyError({})),
  },
  // The cluster collects old values without being asked.
  GC: { method: m.kvGC, role: 'write', ...IGNORED },
  BroadcastTxnStatus: { method: m.broadcastTxnStatus, role: 'write', ...IGNORED, failed: () => ({}) },
  // The empty reply says that followers cannot serve stale reads at any timestamp.
  GetStoreSafeTS: { method: m.getStoreSafeTS, role: 'read', ...IGNORED },
  Flush: { method: m.kvFlush, ...PIPELINED },
  BufferBatchGet: { method: m.kvBufferBatchGet, ...PIPELINED },
  PrepareFlashbackToVersion: { method: m.kvPrepareFlashbackToVersion, ...FLASHBACK },
  FlashbackToVersion: { method: m.kvFlashbackToVersion, ...FLASHBACK },
  MvccGetByKey: { method: m.mvccGetByKey, ...DEBUGGING },
  MvccGetByStartTs: { method: m.mvccGetByStartTs, ...DEBUGGING },
  Import: { method: m.kvImport, ...unsupported('braid does not support KvImport: use transactions or "braid import"') },
  Coprocessor: {
    method: m.coprocessor,
    ...unsupported("braid does not support TiKV's coprocessor, so TiDB cannot use it"),
    failed: (regionError, otherError) => ({ regionError, otherError }),
  },
  RawCoprocessor: {
    method: m.rawCoprocessor,
    ...unsupported('Coprocessor plugin is disabled!'),
    failed: withText({ data: EMPTY_BYTES }),
  },

  // braid's own calls.
  BraidGet: {
    method: dataMethods.get,
    role: 'read',
    metric: 'data_get',
    route: readsKeys(keys),
    failed: withText({ entries: [], nowMs: 0 }),
    run: data.get,
  },
  BraidWrite: {
    method: dataMethods.write,
    role: 'write',
    metric: 'data_write',
    route: writesKeys(({ ops }) => ops.flatMap(key)),
    failed: notWritten,
    run: data.write,
  },
  BraidAdjust: {
    method: dataMethods.adjust,
    role: 'write',
    metric: 'data_write',
    route: writesKeys(key),
    failed: withText({ unchanged: '', count: 0, revision: '0' }),
    run: data.adjust,
  },
  BraidDeleteRange: {
    method: dataMethods.deleteRange,
    role: 'write',
    metric: 'data_write',
    route: writesRange(),
    failed: notWritten,
    run: data.deleteRange,
  },
  BraidCount: { role: 'read', metric: 'data_scan', failed: textOnly, run: count },
  BraidVersions: {
    method: dataMethods.versions,
    role: 'read',
    ...OTHER,
    failed: () => ({ versions: [] }),
    run: data.versions,
  },
  BraidLock: {
    role: 'write',
    metric: 'data_write',
    failed: withText(NO_LOCK),
    run: serveLock,
    variant: ({ waitMs }) => (waitMs > 0 ? { metric: 'lock_wait' } : undefined),
  },
  BraidTxn: {
    role: 'read',
    metric: 'txn_other',
    failed: withText({ response: EMPTY_BYTES }),
    run: refuses('the request has no known type'),
    variant: ({ request }) => sdkTxnVariant(SDK_TXN, request),
  },
  // Watching is reading, although it makes regions record their changes for a while.
  ChangesCapture: {
    method: changesMethods.capture,
    role: 'read',
    metric: 'changes_capture',
    failed: withText({ ts: '0' }),
    run: capture,
    variant: (request) =>
      isLasting(request) ? { role: 'admin', title: 'recording for more than one hour' } : undefined,
  },
  ChangesRead: {
    method: changesMethods.read,
    role: 'read',
    metric: 'changes_read',
    failed: withText(NO_PAGE),
    run: ({ changes }, request, call, respond) => changes.read(request, call, respond),
  },
  ChangesListParts: {
    method: changesMethods.listParts,
    role: 'read',
    metric: 'changes_parts',
    failed: withText({ parts: [], endKey: EMPTY_BYTES, lagMs: 0 }),
    run: partsOf,
  },
  ChangesCheckUnchanged: {
    method: changesMethods.checkUnchanged,
    role: 'read',
    metric: 'changes_check',
    failed: withText({ isUnchanged: false, endKey: EMPTY_BYTES }),
    run: checkUnchanged,
  },
};

/** The role that each unary method needs, so that the port can refuse a caller before it decodes the request. */
export const METHOD_ROLES: ReadonlyMap<string, Role> = new Map(
  Object.values(CALLS).flatMap(({ method, role }) => (method === undefined ? [] : [[method.path, role]])),
);
