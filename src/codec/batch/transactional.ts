/**
 * The transactional commands of the batch stream. braid refuses all of them, so requests are not read, and replies go
 * through the generated code.
 */
import {
  BatchGetResponse,
  CoprocessorResponse,
  KeyErrorResponse,
  ScanResponse,
  SilentResponse,
  TextErrorResponse,
  type TransactionalRequest,
} from '../../gen/kvrpcpb.ts';
import type { BatchCommandsRequest_Request, BatchCommandsResponse_Response } from '../../gen/tikvpb.ts';
import { type CommandRow, type GeneratedMessage, generated, type PartCodec, unsized } from './part-codec.ts';
import { S1 } from './parts.ts';

type Command = NonNullable<BatchCommandsRequest_Request['cmd']>;
type Reply = NonNullable<BatchCommandsResponse_Response['cmd']>;

export type TransactionalCase = Exclude<Command['$case'], `Raw${string}` | 'GetHealthFeedback' | 'Empty' | 'BraidTxn'>;
export type TransactionalReply = Extract<Reply, { $case: TransactionalCase }>;

const unread: PartCodec<TransactionalRequest> = {
  read: (r) => {
    r.skip(S1);
    return {};
  },
  write: () => {},
  sizeOf: unsized,
};

const refused = <T>(field: number, reply: GeneratedMessage<T>): CommandRow<TransactionalRequest, T> => ({
  field,
  request: unread,
  reply: generated(reply),
});

export const TRANSACTIONAL_COMMANDS: {
  readonly [Case in TransactionalCase]: CommandRow<TransactionalRequest, Extract<Reply, { $case: Case }>['value']>;
} = {
  Get: refused(1, KeyErrorResponse),
  Scan: refused(2, ScanResponse),
  Prewrite: refused(3, KeyErrorResponse),
  Commit: refused(4, KeyErrorResponse),
  Import: refused(5, TextErrorResponse),
  Cleanup: refused(6, KeyErrorResponse),
  BatchGet: refused(7, BatchGetResponse),
  BatchRollback: refused(8, KeyErrorResponse),
  ScanLock: refused(9, KeyErrorResponse),
  ResolveLock: refused(10, KeyErrorResponse),
  GC: refused(11, KeyErrorResponse),
  DeleteRange: refused(12, TextErrorResponse),
  Coprocessor: refused(22, CoprocessorResponse),
  PessimisticLock: refused(23, KeyErrorResponse),
  PessimisticRollback: refused(24, KeyErrorResponse),
  CheckTxnStatus: refused(25, KeyErrorResponse),
  TxnHeartBeat: refused(26, KeyErrorResponse),
  CheckSecondaryLocks: refused(33, KeyErrorResponse),
  FlashbackToVersion: refused(35, TextErrorResponse),
  PrepareFlashbackToVersion: refused(36, TextErrorResponse),
  Flush: refused(37, KeyErrorResponse),
  BufferBatchGet: refused(38, KeyErrorResponse),
  BroadcastTxnStatus: refused(40, SilentResponse),
};

export const TRANSACTIONAL_CASES: readonly TransactionalCase[] = Object.keys(
  TRANSACTIONAL_COMMANDS,
) as TransactionalCase[];
