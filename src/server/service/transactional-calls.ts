/**
 * Transactional calls of TiKV's clients. braid has no transactions. Silence or a gRPC status would make these clients
 * try again for a minute, so each call is answered at once with its own reply and a sentence in the field whose content
 * a client hands to its caller.
 */
import type { TransactionalCase, TransactionalReply } from '../../codec/batch/transactional.ts';
import type {
  BatchGetResponse,
  CoprocessorResponse,
  KeyErrorResponse,
  ScanResponse,
  TextErrorResponse,
  TransactionalRequest,
} from '../../gen/kvrpcpb.ts';
import type { UnaryMethod } from '../../rpc/method.ts';
import type { ServiceBuilder } from '../../rpc/service-builder.ts';
import { tikvMethods } from '../../rpc/services/tikv.ts';
import type { RequestMetrics } from './request-metrics.ts';

export const NO_TRANSACTIONS =
  'braid does not support transactions: use the raw key-value calls, with a TiKV RawKV client or the braid SDK';

/** Clients repeat what is `retryable`, and hand `abort` to their callers. */
const ERROR = { retryable: '', abort: NO_TRANSACTIONS };
/** Some clients look at the reply, some at its pairs. */
const PAIRS = [{ error: ERROR, key: new Uint8Array(0), value: new Uint8Array(0) }];

const KEY_ERROR: KeyErrorResponse = { error: ERROR };
const TEXT: TextErrorResponse = { error: NO_TRANSACTIONS };
const SCAN: ScanResponse = { pairs: PAIRS, error: ERROR };
const BATCH_GET: BatchGetResponse = { pairs: PAIRS, error: ERROR };
const COPROCESSOR: CoprocessorResponse = { otherError: NO_TRANSACTIONS };

/** What the batch stream answers. */
export function refuseTransactional($case: TransactionalCase): TransactionalReply {
  switch ($case) {
    case 'Scan':
      return { $case, value: SCAN };
    case 'BatchGet':
      return { $case, value: BATCH_GET };
    case 'Import':
    case 'DeleteRange':
    case 'FlashbackToVersion':
    case 'PrepareFlashbackToVersion':
      return { $case, value: TEXT };
    case 'Coprocessor':
      return { $case, value: COPROCESSOR };
    case 'BroadcastTxnStatus':
      return { $case, value: {} };
    default:
      return { $case, value: KEY_ERROR };
  }
}

/** The unary twins, and a few calls that have no place in the batch stream. */
export function addTransactionalCalls(builder: ServiceBuilder, metrics: RequestMetrics): void {
  const refuse = <Reply>(reply: Reply, methods: readonly UnaryMethod<TransactionalRequest, Reply>[]): void => {
    for (const method of methods) {
      const bytes = method.reply.encode(reply);
      builder.rawUnary(method.path, () => {
        metrics.done('other', 0, false);
        return Promise.resolve(bytes);
      });
    }
  };
  const m = tikvMethods;
  refuse(KEY_ERROR, [
    m.kvGet,
    m.kvPrewrite,
    m.kvPessimisticLock,
    m.kVPessimisticRollback,
    m.kvTxnHeartBeat,
    m.kvCheckTxnStatus,
    m.kvCheckSecondaryLocks,
    m.kvCommit,
    m.kvCleanup,
    m.kvBatchRollback,
    m.kvScanLock,
    m.kvResolveLock,
    m.kvGC,
    m.kvFlush,
    m.kvBufferBatchGet,
  ]);
  refuse(TEXT, [
    m.kvImport,
    m.kvDeleteRange,
    m.kvPrepareFlashbackToVersion,
    m.kvFlashbackToVersion,
    m.mvccGetByKey,
    m.mvccGetByStartTs,
  ]);
  refuse(SCAN, [m.kvScan]);
  refuse(BATCH_GET, [m.kvBatchGet]);
  refuse(COPROCESSOR, [m.coprocessor]);
  // The first is advice that may be ignored; the second then says that no time is safe to read at.
  refuse({}, [m.broadcastTxnStatus, m.getStoreSafeTS]);
}
