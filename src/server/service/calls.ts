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
import { NO_PAGE, rangeOf } from './changes-wire.ts';
import { count } from './count-call.ts';
import * as data from './data-calls.ts';
import { abortOnly, NO_LOCK, textOnly, withErrorPair, withKeyError, withText, failedChecksum } from './failures.ts';
import { serveLock } from './lock-call.ts';
import { destroyRange } from './raw/destroy-range.ts';
import { getTimeToLive, getValue, getValues } from './raw/point-reads.ts';
import { echo, tellHealth } from './raw/probes.ts';
import { checksum, scan, scanRanges } from './raw/range-reads.ts';
import { splitRegion } from './raw/split-region.ts';
import { compareAndSwap, deleteKey, deleteKeys, deleteRange, put, putPairs } from './raw/writes.ts';
import {
  readsKeys,
  scansRange,
  scansRanges,
  sumsRanges,
  writesKeys,
  writesRange,
  endedRanges,
  scanRange,
} from './routes.ts';
import * as commands from './txn/commands.ts';
import { abortsOf } from './txn/key-errors.ts';
import { failedLock, mayReturnValues, pessimisticLock, pessimisticRollback } from './txn/pessimistic.ts';
import * as reads from './txn/reads.ts';
import { type SdkTxnTable, sdkTxnVariant } from './txn/sdk-calls.ts';
import { txnCall } from './txn/txn-call.ts';
import type { Fail } from './wire-access.ts';
import { writeOutcome } from './write-outcome-call.ts';
import { FULL_RANGE, type KeyRange } from '../../base/key-range.ts';
import type { KeyRange as WireRange } from '../../gen/kvrpcpb.ts';
import { awaitTurn, commitInRegion, NOT_COMMITTED } from './txn/one-region-commit.ts';
import { NOT_READ, readInRegion } from './txn/one-region-read.ts';

const key = (request: { readonly key: Uint8Array }) => [request.key];
const keyOf = (item: { readonly key: Uint8Array }): Uint8Array => item.key;
const keys = (request: { readonly keys: readonly Uint8Array[] }) => request.keys;
const primary = (request: { readonly primary: Uint8Array }) => [request.primary];
const range = ({ startKey, endKey }: WireRange) => [{ start: startKey, end: endKey }];
const inRange = (request: { readonly range: KeyRange }) => [request.range];
const scanned = ({ startKey, endKey, reverse }: WireRange & { readonly reverse: boolean }) => [
  scanRange(startKey, endKey, reverse),
];
const watched = (request: { readonly range?: WireRange | undefined }) => [rangeOf(request.range)];
const allKeys = () => [FULL_RANGE];
const noKeys = () => [];
/** `txn/user-txn.ts` limits such a request to the keys of its user. */
const region = () => ['region'] as const;
const keysOrRegion = (request: { readonly keys: readonly Uint8Array[] }) =>
  request.keys.length > 0 ? request.keys : region();

const notWritten = withText({ written: false, revision: '0', previous: [] });

const refuses =
  (reason: string) => (_store: unknown, _request: unknown, _call: unknown, _respond: unknown, fail: Fail) =>
    fail(undefined, reason);

const OTHER = { metric: 'other', isUnaddressed: true } as const;

/** A client hands the reason to its caller. Silence or a gRPC status would make it retry for a minute. */
const unsupported = (reason: string) =>
  ({ ...OTHER, role: 'admin', keys: noKeys, failed: textOnly, run: refuses(reason) }) as const;

/** The call succeeds with an empty reply. */
const IGNORED = { ...OTHER, keys: noKeys, failed: abortOnly, run: refuses('') };
const PIPELINED = {
  ...unsupported('braid does not support pipelined transactions: use an ordinary transaction'),
  role: 'write',
  failed: abortOnly,
} as const;
const FLASHBACK = unsupported('braid does not support flashback: restore a backup instead');
const DEBUGGING = unsupported("braid does not support TiKV's MVCC debugging calls");

/** The requests inside `BraidTxn`. */
const SDK_TXN: SdkTxnTable = {
  get: { role: 'read', keys: keys, metric: 'txn_get' },
  scan: { role: 'read', keys: inRange, metric: 'txn_scan' },
  validate: { role: 'read', keys: (request) => [...request.keys, ...request.ranges], metric: 'txn_validate' },
  'scan-locks': { role: 'read', keys: inRange, metric: 'txn_other' },
  'resolved-ts': { role: 'read', keys: inRange, metric: 'txn_other' },
  // A snapshot only reads, but it needs its regions to be versioned. `txn/user-txn.ts` skips those in which a user has no keys.
  versioning: { role: 'read', keys: noKeys, metric: 'txn_other' },
  prewrite: {
    role: 'write',
    keys: (request) => [
      ...request.mutations.map(keyOf),
      request.primary,
      ...request.secondaries,
      ...[...request.reads, ...(request.readRanges ?? [])].map((read) => ({ read })),
    ],
    metric: 'txn_prewrite',
  },
  'pessimistic-lock': {
    role: 'write',
    keys: (request) => [...request.keys, ...request.absentKeys, request.primary],
    metric: 'txn_lock',
  },
  'pessimistic-rollback': { role: 'write', keys: keysOrRegion, metric: 'txn_rollback' },
  commit: { role: 'write', keys: keys, metric: 'txn_commit' },
  rollback: { role: 'write', keys: keys, metric: 'txn_rollback' },
  resolve: { role: 'write', keys: keys, metric: 'txn_resolve' },
  'resolve-region': { role: 'write', keys: region, metric: 'txn_resolve' },
  'check-status': { role: 'write', keys: primary, metric: 'txn_resolve' },
  'check-secondaries': { role: 'write', keys: keys, metric: 'txn_resolve' },
  cleanup: { role: 'write', keys: primary, metric: 'txn_resolve' },
  heartbeat: { role: 'write', keys: primary, metric: 'txn_other', isKeepAlive: true },
  collect: { role: 'admin', keys: allKeys, metric: 'txn_other' },
};

export const CALLS: { readonly [Name in CallName]: Call<Name> } = {
  // TiKV's raw API.
  RawGet: {
    method: m.rawGet,
    role: 'read',
    keys: key,
    metric: 'raw_get',
    route: readsKeys(key),
    failed: withText({ value: EMPTY_BYTES, notFound: false }),
    run: getValue,
  },
  RawGetKeyTTL: {
    method: m.rawGetKeyTTL,
    role: 'read',
    keys: key,
    metric: 'raw_get_key_ttl',
    route: readsKeys(key),
    failed: withText({ ttl: 0, notFound: false }),
    run: getTimeToLive,
  },
  RawBatchGet: {
    method: m.rawBatchGet,
    role: 'read',
    keys: keys,
    metric: 'raw_batch_get',
    route: readsKeys(keys),
    failed: withErrorPair,
    run: getValues,
  },
  RawScan: {
    method: m.rawScan,
    role: 'read',
    keys: scanned,
    metric: 'raw_scan',
    route: scansRange(),
    failed: withErrorPair,
    run: scan,
  },
  RawBatchScan: {
    method: m.rawBatchScan,
    role: 'read',
    keys: ({ ranges, reverse }) => endedRanges(ranges).flatMap((one) => scanned({ ...one, reverse })),
    metric: 'raw_batch_scan',
    route: scansRanges,
    failed: withErrorPair,
    run: scanRanges,
  },
  RawChecksum: {
    method: m.rawChecksum,
    role: 'read',
    keys: ({ ranges }) => ranges.flatMap(range),
    metric: 'raw_checksum',
    route: sumsRanges,
    failed: failedChecksum,
    run: checksum,
  },
  RawPut: {
    method: m.rawPut,
    role: 'write',
    keys: key,
    metric: 'raw_put',
    route: writesKeys(key),
    failed: textOnly,
    storedValues: 'ignored',
    run: put,
  },
  RawBatchPut: {
    method: m.rawBatchPut,
    role: 'write',
    keys: ({ pairs }) => pairs.map(keyOf),
    metric: 'raw_batch_put',
    route: writesKeys(({ pairs }) => pairs.map(keyOf)),
    failed: textOnly,
    storedValues: 'ignored',
    run: putPairs,
  },
  RawDelete: {
    method: m.rawDelete,
    role: 'write',
    keys: key,
    metric: 'raw_delete',
    route: writesKeys(key),
    failed: textOnly,
    storedValues: 'ignored',
    run: deleteKey,
  },
  RawBatchDelete: {
    method: m.rawBatchDelete,
    role: 'write',
    keys: keys,
    metric: 'raw_batch_delete',
    route: writesKeys(keys),
    failed: textOnly,
    storedValues: 'ignored',
    run: deleteKeys,
  },
  RawDeleteRange: {
    method: m.rawDeleteRange,
    role: 'write',
    keys: range,
    deletes: range,
    metric: 'raw_delete_range',
    route: writesRange(),
    failed: textOnly,
    run: deleteRange,
  },
  RawCompareAndSwap: {
    method: m.rawCompareAndSwap,
    role: 'write',
    keys: key,
    metric: 'raw_compare_and_swap',
    route: writesKeys(key),
    failed: withText({ succeed: false, previousNotExist: false, previousValue: EMPTY_BYTES }),
    storedValues: 'returned',
    run: compareAndSwap,
  },
  SplitRegion: {
    method: m.splitRegion,
    role: 'admin',
    keys: allKeys,
    metric: 'split_region',
    failed: (regionError, error) => ({ regionError, regions: [], errors: abortsOf(error) }),
    run: splitRegion,
  },
  UnsafeDestroyRange: {
    method: m.unsafeDestroyRange,
    role: 'write',
    keys: range,
    deletes: range,
    ...OTHER,
    failed: textOnly,
    run: destroyRange,
  },
  GetHealthFeedback: {
    method: m.getHealthFeedback,
    role: 'read',
    keys: noKeys,
    ...OTHER,
    failed: () => ({}),
    isKeepAlive: true,
    run: tellHealth,
  },
  Empty: { role: 'read', keys: noKeys, ...OTHER, failed: () => ({ testId: 0 }), isKeepAlive: true, run: echo },

  // TiKV's transactions.
  Get: {
    method: m.kvGet,
    role: 'read',
    keys: key,
    metric: 'txn_get',
    route: readsKeys(key),
    ...txnCall(reads.get, withKeyError({ value: EMPTY_BYTES, notFound: false, commitTs: '0' })),
  },
  BatchGet: {
    method: m.kvBatchGet,
    role: 'read',
    keys: keys,
    metric: 'txn_get',
    route: readsKeys(keys),
    ...txnCall(reads.batchGet, reads.failedPairs),
  },
  Scan: {
    method: m.kvScan,
    role: 'read',
    keys: scanned,
    metric: 'txn_scan',
    route: scansRange(),
    ...txnCall(reads.scan, reads.failedPairs),
  },
  ScanLock: {
    method: m.kvScanLock,
    role: 'read',
    keys: range,
    metric: 'txn_other',
    ...txnCall(reads.scanLock, withKeyError({ locks: [] })),
  },
  Prewrite: {
    method: m.kvPrewrite,
    role: 'write',
    keys: ({ mutations, primaryLock, secondaries }) => [...mutations.map(keyOf), primaryLock, ...secondaries],
    metric: 'txn_prewrite',
    route: writesKeys(({ mutations }) => mutations.map(keyOf)),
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
    keys: keys,
    metric: 'txn_commit',
    route: writesKeys(keys),
    ...txnCall(commands.commit, withKeyError({ commitVersion: '0' })),
  },
  BatchRollback: {
    method: m.kvBatchRollback,
    role: 'write',
    keys: keys,
    metric: 'txn_rollback',
    route: writesKeys(keys),
    ...txnCall(commands.rollback, withKeyError({})),
  },
  Cleanup: {
    method: m.kvCleanup,
    role: 'write',
    keys: key,
    metric: 'txn_resolve',
    route: writesKeys(key),
    ...txnCall(commands.cleanup, withKeyError({ commitVersion: '0' })),
  },
  CheckTxnStatus: {
    method: m.kvCheckTxnStatus,
    role: 'write',
    keys: ({ primaryKey }) => [primaryKey],
    metric: 'txn_resolve',
    route: writesKeys(({ primaryKey }) => [primaryKey]),
    ...txnCall(commands.checkStatus, withKeyError({ lockTtl: '0', commitVersion: '0', action: 0 as const })),
  },
  CheckSecondaryLocks: {
    method: m.kvCheckSecondaryLocks,
    role: 'write',
    keys: keys,
    metric: 'txn_resolve',
    route: writesKeys(keys),
    ...txnCall(commands.checkSecondaries, withKeyError({ locks: [], commitTs: '0' })),
  },
  TxnHeartBeat: {
    method: m.kvTxnHeartBeat,
    role: 'write',
    keys: ({ primaryLock }) => [primaryLock],
    metric: 'txn_other',
    route: writesKeys(({ primaryLock }) => [primaryLock]),
    isKeepAlive: true,
    ...txnCall(commands.heartbeat, withKeyError({ lockTtl: '0' })),
  },
  DeleteRange: {
    method: m.kvDeleteRange,
    role: 'write',
    keys: range,
    deletes: (request) => (request.notifyOnly ? [] : range(request)),
    metric: 'txn_other',
    route: writesRange(),
    ...txnCall(commands.deleteRange, (regionError, [error]) => textOnly(regionError, error?.abort ?? '')),
  },
  PessimisticLock: {
    method: m.kvPessimisticLock,
    role: 'write',
    keys: ({ mutations, primaryLock }) => [...mutations.map(keyOf), primaryLock],
    metric: 'txn_lock',
    route: writesKeys(({ mutations }) => mutations.map(keyOf)),
    ...txnCall(pessimisticLock, failedLock),
    variant: (request) => (mayReturnValues(request) ? { storedValues: 'returned' } : undefined),
  },
  // Without keys, these two mean the region that their client knows, so they cannot be redirected.
  ResolveLock: {
    method: m.kvResolveLock,
    role: 'write',
    keys: keysOrRegion,
    metric: 'txn_resolve',
    ...txnCall(commands.resolveLock, withKeyError({})),
  },
  PessimisticRollback: {
    method: m.kVPessimisticRollback,
    role: 'write',
    keys: keysOrRegion,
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
    keys: keys,
    metric: 'data_get',
    route: readsKeys(keys),
    failed: withText({ entries: [], nowMs: 0 }),
    isLongPoll: ({ leaderWait }) => leaderWait !== undefined,
    run: data.get,
    variant: ({ leaderWait }) => leaderWait && { metric: 'leader_wait', run: data.awaitLeader },
  },
  BraidWrite: {
    method: dataMethods.write,
    role: 'write',
    keys: ({ ops }) => ops.map((op) => op.key),
    metric: 'data_write',
    route: writesKeys(({ ops }) => ops.map(keyOf)),
    failed: notWritten,
    run: data.write,
    variant: ({ ops }) => ({
      storedValues: ops.some(({ condition }) => condition !== undefined) ? 'returned' : 'ignored',
    }),
  },
  BraidAdjust: {
    method: dataMethods.adjust,
    role: 'write',
    keys: key,
    metric: 'data_write',
    route: writesKeys(key),
    failed: withText({ unchanged: '', count: 0, revision: '0' }),
    run: data.adjust,
  },
  BraidDeleteRange: {
    method: dataMethods.deleteRange,
    role: 'write',
    keys: ({ startKey: start, endKey: end, wholeEndKey = end }) => [
      { start, end: wholeEndKey },
      { start, end },
    ],
    deletes: range,
    metric: 'data_write',
    route: writesRange(),
    failed: notWritten,
    run: data.deleteRange,
  },
  BraidTxnRead: {
    role: 'read',
    keys: (request) => [
      ...request.keys,
      ...request.keysWithoutValues,
      ...(request.page === undefined ? [] : [rangeOf(request.page)]),
      ...request.morePages.map(rangeOf),
      ...(request.earlier === undefined ? [] : [...request.earlier.keys, ...request.earlier.ranges.map(rangeOf)]),
    ],
    metric: 'txn_get',
    failed: withText(NOT_READ),
    run: readInRegion,
    variant: ({ page }) => page && { metric: 'txn_scan' },
  },
  BraidTxnCommit: {
    role: 'write',
    keys: ({ ops, checks, earlier }) => [
      ...ops.map(keyOf),
      ...[...checks.map(keyOf), ...(earlier?.ranges.map(rangeOf) ?? [])].map((read) => ({ read })),
    ],
    metric: 'txn_commit',
    failed: withText(NOT_COMMITTED),
    run: commitInRegion,
  },
  BraidTxnTurn: {
    role: 'read',
    keys: ({ readKeys, writtenKeys, readRanges }) => [...readRanges.map(rangeOf), ...readKeys, ...writtenKeys],
    metric: 'lock_wait',
    failed: textOnly,
    isLongPoll: ({ holdMs }) => holdMs > 0,
    run: awaitTurn,
  },
  BraidWriteOutcome: {
    role: 'write',
    keys: key,
    metric: 'other',
    failed: withText({ completeForMs: 0 }),
    storedValues: 'ignored',
    run: writeOutcome,
  },
  BraidCount: { role: 'read', keys: range, metric: 'data_scan', failed: textOnly, run: count },
  BraidVersions: {
    method: dataMethods.versions,
    role: 'read',
    keys: noKeys,
    ...OTHER,
    failed: () => ({ versions: [] }),
    run: data.versions,
  },
  BraidLock: {
    role: 'write',
    keys: key,
    metric: 'data_write',
    failed: withText(NO_LOCK),
    isKeepAlive: true,
    isLongPoll: ({ waitMs }) => waitMs > 0,
    run: serveLock,
    variant: ({ waitMs }) => (waitMs > 0 ? { metric: 'lock_wait' } : undefined),
  },
  BraidTxn: {
    role: 'read',
    keys: noKeys,
    metric: 'txn_other',
    failed: withText({ response: EMPTY_BYTES }),
    run: refuses('the request has no known type'),
    variant: ({ request }) => sdkTxnVariant(SDK_TXN, request),
  },
  // Watching is reading, although it makes regions record their changes for a while.
  ChangesCapture: {
    method: changesMethods.capture,
    role: 'read',
    keys: watched,
    metric: 'changes_capture',
    failed: withText({ ts: '0' }),
    run: capture,
    variant: (request) =>
      isLasting(request) ? { role: 'admin', title: 'recording for more than one hour' } : undefined,
  },
  ChangesRead: {
    method: changesMethods.read,
    role: 'read',
    keys: watched,
    metric: 'changes_read',
    failed: withText(NO_PAGE),
    isLongPoll: ({ waitMs }) => waitMs > 0,
    run: ({ changes }, request, call, respond) => changes.read(request, call, respond),
  },
  ChangesListParts: {
    method: changesMethods.listParts,
    role: 'read',
    keys: watched,
    metric: 'changes_parts',
    failed: withText({ parts: [], endKey: EMPTY_BYTES, lagMs: 0 }),
    run: partsOf,
  },
  ChangesCheckUnchanged: {
    method: changesMethods.checkUnchanged,
    role: 'read',
    keys: watched,
    metric: 'changes_check',
    failed: withText({ isUnchanged: false, endKey: EMPTY_BYTES }),
    run: checkUnchanged,
  },
};

/** The role that each unary method needs, so that the port can refuse a caller before it decodes the request. */
export const METHOD_ROLES: ReadonlyMap<string, Role> = new Map(
  Object.values(CALLS).flatMap(({ method, role }) => (method === undefined ? [] : [[method.path, role]])),
);
