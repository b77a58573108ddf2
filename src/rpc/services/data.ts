/** Store port, called by clients for what TiKV's messages have no fields for. */
import { DataDefinition } from '../../gen/braid/data/v1/data.ts';
import { type MethodsOf, methodsOf } from '../method.ts';

export const dataMethods: MethodsOf<typeof DataDefinition> = methodsOf(DataDefinition);

export type {
  Check,
  CountedPage,
  EarlierReads,
  LockReply,
  LockRequest,
  StoredCommit,
  TxnCommitReply,
  TxnCommitRequest,
  TxnPage,
  TxnPageReply,
  TxnReadReply,
  TxnReadRequest,
  TxnTurnReply,
  TxnTurnRequest,
  WriteOutcomeReply,
} from '../../gen/braid/data/v1/data.ts';
