/**
 * Every transactional call of TiKV's protocol, once. The unary calls, the batch stream and the redirects go through this table.
 *
 * What braid does not support is answered immediately, with a sentence in the field that a client hands to its caller. Silence
 * or a gRPC status would make the client retry for a minute.
 */
import { EMPTY_BYTES } from '../../../base/bytes.ts';
import type { Error as WireRegionError } from '../../../gen/errorpb.ts';
import type { KeyError } from '../../../gen/kvrpcpb.ts';
import { tikvMethods as m } from '../../../rpc/services/tikv.ts';
import { readsKeys, scansRange, writesKeys, writesRange } from '../raw/raw-route.ts';
import {
  checkSecondaries,
  checkStatus,
  cleanup,
  commit,
  deleteRange,
  heartbeat,
  prewrite,
  resolveLock,
  rollback,
} from './commands.ts';
import { failedLock, pessimisticLock, pessimisticRollback } from './pessimistic.ts';
import { batchGet, get, scan, scanLock } from './reads.ts';
import type { Exchange, TxnCallTable } from './txn-call.ts';

type RegionFailure = WireRegionError | undefined;

const withError = (regionError: RegionFailure, [error]: KeyError[]) => ({ regionError, error });
const withText = (regionError: RegionFailure, [error]: KeyError[]) => ({ regionError, error: error?.abort ?? '' });
const withCommitVersion = (regionError: RegionFailure, [error]: KeyError[]) => ({
  regionError,
  error,
  commitVersion: '0',
});

/** Some clients look for the error in the reply, and some in its pairs. */
const withPairs = (regionError: RegionFailure, [error]: KeyError[]) => ({
  regionError,
  error,
  pairs: error === undefined ? [] : [{ error, key: EMPTY_BYTES, value: EMPTY_BYTES, commitTs: '0' }],
});

const unsupported = (reason: string) =>
  ({
    metric: 'other',
    run: (_: unknown, exchange: Pick<Exchange<never>, 'refuse'>) => exchange.refuse(reason),
  }) as const;

const PIPELINED = {
  ...unsupported('braid does not support pipelined transactions: use an ordinary transaction'),
  failed: withError,
};
const FLASHBACK = { ...unsupported('braid does not support flashback: restore a backup instead'), failed: withText };

export const TXN_CALLS: TxnCallTable = {
  Get: {
    method: m.kvGet,
    metric: 'txn_get',
    route: readsKeys(({ key }) => [key]),
    failed: (regionError, [error]) => ({ regionError, error, value: EMPTY_BYTES, notFound: false, commitTs: '0' }),
    run: get,
  },
  BatchGet: {
    method: m.kvBatchGet,
    metric: 'txn_get',
    route: readsKeys(({ keys }) => keys),
    failed: withPairs,
    run: batchGet,
  },
  Scan: { method: m.kvScan, metric: 'txn_scan', route: scansRange(), failed: withPairs, run: scan },
  ScanLock: {
    method: m.kvScanLock,
    metric: 'txn_other',
    failed: (regionError, [error]) => ({ regionError, error, locks: [] }),
    run: scanLock,
  },
  Prewrite: {
    method: m.kvPrewrite,
    metric: 'txn_prewrite',
    route: writesKeys(({ mutations }) => mutations.map(({ key }) => key)),
    failed: (regionError, errors) => ({ regionError, errors, minCommitTs: '0', onePcCommitTs: '0' }),
    run: prewrite,
  },
  Commit: {
    method: m.kvCommit,
    metric: 'txn_commit',
    route: writesKeys(({ keys }) => keys),
    failed: withCommitVersion,
    run: commit,
  },
  BatchRollback: {
    method: m.kvBatchRollback,
    metric: 'txn_rollback',
    route: writesKeys(({ keys }) => keys),
    failed: withError,
    run: rollback,
  },
  Cleanup: {
    method: m.kvCleanup,
    metric: 'txn_resolve',
    route: writesKeys(({ key }) => [key]),
    failed: withCommitVersion,
    run: cleanup,
  },
  CheckTxnStatus: {
    method: m.kvCheckTxnStatus,
    metric: 'txn_resolve',
    route: writesKeys(({ primaryKey }) => [primaryKey]),
    failed: (regionError, [error]) => ({ regionError, error, lockTtl: '0', commitVersion: '0', action: 0 }),
    run: checkStatus,
  },
  CheckSecondaryLocks: {
    method: m.kvCheckSecondaryLocks,
    metric: 'txn_resolve',
    route: writesKeys(({ keys }) => keys),
    failed: (regionError, [error]) => ({ regionError, error, locks: [], commitTs: '0' }),
    run: checkSecondaries,
  },
  TxnHeartBeat: {
    method: m.kvTxnHeartBeat,
    metric: 'txn_other',
    route: writesKeys(({ primaryLock }) => [primaryLock]),
    failed: (regionError, [error]) => ({ regionError, error, lockTtl: '0' }),
    run: heartbeat,
  },
  // Without keys it means the region that its client knows, so it cannot be redirected.
  ResolveLock: { method: m.kvResolveLock, metric: 'txn_resolve', failed: withError, run: resolveLock },
  DeleteRange: {
    method: m.kvDeleteRange,
    metric: 'txn_other',
    route: writesRange(),
    failed: withText,
    run: deleteRange,
  },
  // The cluster collects old values without being asked.
  GC: { method: m.kvGC, metric: 'other', failed: withError, run: (_, exchange) => exchange.respond({}) },
  // This is advice that a store may ignore.
  BroadcastTxnStatus: {
    method: m.broadcastTxnStatus,
    metric: 'other',
    failed: () => ({}),
    run: (_, exchange) => exchange.respond({}),
  },
  PessimisticLock: {
    method: m.kvPessimisticLock,
    metric: 'txn_lock',
    route: writesKeys(({ mutations }) => mutations.map(({ key }) => key)),
    failed: failedLock,
    run: pessimisticLock,
  },
  // Like ResolveLock, it may have no keys.
  PessimisticRollback: {
    method: m.kVPessimisticRollback,
    metric: 'txn_rollback',
    failed: withError,
    run: pessimisticRollback,
  },
  Flush: { method: m.kvFlush, ...PIPELINED },
  BufferBatchGet: { method: m.kvBufferBatchGet, ...PIPELINED },
  PrepareFlashbackToVersion: { method: m.kvPrepareFlashbackToVersion, ...FLASHBACK },
  FlashbackToVersion: { method: m.kvFlashbackToVersion, ...FLASHBACK },
  Import: {
    method: m.kvImport,
    ...unsupported('braid does not support KvImport: use transactions or "braid import"'),
    failed: withText,
  },
  Coprocessor: {
    method: m.coprocessor,
    ...unsupported("braid does not support TiKV's coprocessor, so TiDB cannot use it"),
    failed: (regionError, [error]) => ({ regionError, otherError: error?.abort ?? '' }),
  },
};
