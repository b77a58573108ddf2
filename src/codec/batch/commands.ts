/** Every command of the batch stream, once: its field number and its two messages. */
import {
  GetHealthFeedbackRequest,
  GetHealthFeedbackResponse,
  RawBatchScanRequest,
  RawCASRequest,
  RawCASResponse,
  RawCoprocessorRequest,
  RawCoprocessorResponse,
  RawDeleteRangeRequest,
  RawDeleteRangeResponse,
} from '../../gen/kvrpcpb.ts';
import {
  type BatchCommandsRequest_Request,
  type BatchCommandsResponse_Response,
  BatchCommandsEmptyRequest,
  BatchCommandsEmptyResponse,
} from '../../gen/tikvpb.ts';
import {
  AdjustReply,
  AdjustRequest,
  CountReply,
  CountRequest,
  GetReply,
  GetRequest,
  LockReply,
  LockRequest,
  TxnCommitReply,
  TxnCommitRequest,
  TxnReadReply,
  TxnReadRequest,
  TxnTurnReply,
  TxnTurnRequest,
  WriteOutcomeReply,
  WriteOutcomeRequest,
  WriteReply,
  WriteRequest,
} from '../../gen/braid/data/v1/data.ts';
import { braidTxnCall, braidTxnReply } from './braid-txn.ts';
import { generated, pointRow } from './generated.ts';
import type { CommandRow } from './part-codec.ts';
import { kvsReply, pairsReply, rawGetReply, writeReply } from './replies.ts';
import {
  rawBatchDeleteRequest,
  rawBatchGetRequest,
  rawBatchPutRequest,
  rawDeleteRequest,
  rawGetRequest,
  rawPutRequest,
  rawScanRequest,
} from './requests.ts';
import { TRANSACTIONAL_COMMANDS } from './transactional.ts';

export type Command = NonNullable<BatchCommandsRequest_Request['cmd']>;
export type Reply = NonNullable<BatchCommandsResponse_Response['cmd']>;
type Case = Command['$case'];

type Commands = {
  readonly [C in Case]: CommandRow<Extract<Command, { $case: C }>['value'], Extract<Reply, { $case: C }>['value']>;
};

export const COMMANDS: Commands = {
  RawGet: { field: 13, request: rawGetRequest, reply: rawGetReply },
  RawBatchGet: { field: 14, request: rawBatchGetRequest, reply: pairsReply },
  RawPut: { field: 15, request: rawPutRequest, reply: writeReply },
  RawBatchPut: { field: 16, request: rawBatchPutRequest, reply: writeReply },
  RawDelete: { field: 17, request: rawDeleteRequest, reply: writeReply },
  RawBatchDelete: { field: 18, request: rawBatchDeleteRequest, reply: writeReply },
  RawScan: { field: 19, request: rawScanRequest, reply: kvsReply },
  RawDeleteRange: pointRow(20, RawDeleteRangeRequest, RawDeleteRangeResponse),
  RawBatchScan: { field: 21, request: generated(RawBatchScanRequest), reply: kvsReply },
  RawCoprocessor: { field: 34, request: generated(RawCoprocessorRequest), reply: generated(RawCoprocessorResponse) },
  GetHealthFeedback: {
    field: 39,
    request: generated(GetHealthFeedbackRequest),
    reply: generated(GetHealthFeedbackResponse),
  },
  BraidTxnTurn: pointRow(244, TxnTurnRequest, TxnTurnReply),
  BraidTxnRead: pointRow(245, TxnReadRequest, TxnReadReply),
  BraidTxnCommit: pointRow(246, TxnCommitRequest, TxnCommitReply),
  BraidWriteOutcome: pointRow(247, WriteOutcomeRequest, WriteOutcomeReply),
  BraidCount: pointRow(248, CountRequest, CountReply),
  RawCompareAndSwap: pointRow(249, RawCASRequest, RawCASResponse),
  BraidTxn: { field: 250, request: braidTxnCall, reply: braidTxnReply },
  BraidWrite: pointRow(251, WriteRequest, WriteReply),
  BraidAdjust: pointRow(252, AdjustRequest, AdjustReply),
  BraidLock: pointRow(253, LockRequest, LockReply),
  BraidGet: pointRow(254, GetRequest, GetReply),
  Empty: {
    field: 255,
    request: generated(BatchCommandsEmptyRequest),
    reply: generated(BatchCommandsEmptyResponse),
  },
  ...TRANSACTIONAL_COMMANDS,
};
