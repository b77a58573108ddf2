/** The transactional commands of the batch stream. They go through the generated code. */
import * as kv from '../../gen/kvrpcpb.ts';
import type { BatchCommandsRequest_Request, BatchCommandsResponse_Response } from '../../gen/tikvpb.ts';
import type { CommandRow } from './part-codec.ts';
import { row } from './generated.ts';

type Command = NonNullable<BatchCommandsRequest_Request['cmd']>;
type Reply = NonNullable<BatchCommandsResponse_Response['cmd']>;

export type TransactionalCase = Exclude<
  Command['$case'],
  `Raw${string}` | 'GetHealthFeedback' | 'Empty' | `Braid${string}`
>;

export const TRANSACTIONAL_COMMANDS: {
  readonly [Case in TransactionalCase]: CommandRow<
    Extract<Command, { $case: Case }>['value'],
    Extract<Reply, { $case: Case }>['value']
  >;
} = {
  Get: row(1, kv.GetRequest, kv.GetResponse),
  Scan: row(2, kv.ScanRequest, kv.ScanResponse),
  Prewrite: row(3, kv.PrewriteRequest, kv.PrewriteResponse),
  Commit: row(4, kv.CommitRequest, kv.CommitResponse),
  Import: row(5, kv.UnreadRequest, kv.TextErrorResponse),
  Cleanup: row(6, kv.CleanupRequest, kv.CommitResponse),
  BatchGet: row(7, kv.BatchGetRequest, kv.BatchGetResponse),
  BatchRollback: row(8, kv.BatchRollbackRequest, kv.KeyErrorResponse),
  ScanLock: row(9, kv.ScanLockRequest, kv.ScanLockResponse),
  ResolveLock: row(10, kv.ResolveLockRequest, kv.KeyErrorResponse),
  GC: row(11, kv.UnreadRequest, kv.KeyErrorResponse),
  DeleteRange: row(12, kv.DeleteRangeRequest, kv.TextErrorResponse),
  Coprocessor: row(22, kv.UnreadRequest, kv.CoprocessorResponse),
  PessimisticLock: row(23, kv.PessimisticLockRequest, kv.PessimisticLockResponse),
  PessimisticRollback: row(24, kv.PessimisticRollbackRequest, kv.KeyErrorResponse),
  CheckTxnStatus: row(25, kv.CheckTxnStatusRequest, kv.CheckTxnStatusResponse),
  TxnHeartBeat: row(26, kv.TxnHeartBeatRequest, kv.TxnHeartBeatResponse),
  CheckSecondaryLocks: row(33, kv.CheckSecondaryLocksRequest, kv.CheckSecondaryLocksResponse),
  FlashbackToVersion: row(35, kv.UnreadRequest, kv.TextErrorResponse),
  PrepareFlashbackToVersion: row(36, kv.UnreadRequest, kv.TextErrorResponse),
  Flush: row(37, kv.UnreadRequest, kv.KeyErrorResponse),
  BufferBatchGet: row(38, kv.UnreadRequest, kv.KeyErrorResponse),
  BroadcastTxnStatus: row(40, kv.UnreadRequest, kv.SilentResponse),
};

export const TRANSACTIONAL_CASES: readonly TransactionalCase[] = Object.keys(
  TRANSACTIONAL_COMMANDS,
) as TransactionalCase[];
