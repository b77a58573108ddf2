/** What a transactional call of TiKV's protocol consists of. The calls are listed in `txn-calls.ts`. */
import type {
  TransactionalCase,
  TransactionalReplies,
  TransactionalRequests,
} from '../../../codec/batch/transactional.ts';
import type { TxnCallOptions, TxnRequest, TxnResults } from '../../../codec/txn-request.ts';
import type { Error as WireRegionError } from '../../../gen/errorpb.ts';
import type { KeyError } from '../../../gen/kvrpcpb.ts';
import type { UnaryMethod } from '../../../rpc/method.ts';
import type { Route } from '../redirector.ts';
import type { RequestType } from '../request-metrics.ts';
import type { CallInfo, Respond, WireAccess } from '../wire-access.ts';

/** One call in progress. Its handler must answer exactly once, through `ask`, `respond`, `refuse` or `fail`. */
export interface Exchange<Reply> {
  readonly access: WireAccess;
  readonly call: CallInfo;
  /** Runs the request in the region, and answers with the converted result or with the failure. */
  ask<Request extends TxnRequest>(
    request: Request,
    replyOf: (result: TxnResults[Request['type']]) => Reply,
    options?: TxnCallOptions,
  ): void;
  respond(reply: Reply): void;
  /** Answers with a sentence that the client hands to its caller without retrying. */
  refuse(reason: string): void;
  /** Takes the failures of {@link WireAccess}. */
  fail(regionError: WireRegionError | undefined, error: string): void;
}

export type Handler<Name extends TransactionalCase> = (
  request: TransactionalRequests[Name],
  exchange: Exchange<TransactionalReplies[Name]>,
) => void;

export interface TxnCall<Name extends TransactionalCase> {
  /** The unary form. Its name also decides which role the command needs in the batch stream. */
  readonly method: UnaryMethod<TransactionalRequests[Name], TransactionalReplies[Name]>;
  readonly metric: RequestType;
  /** Where the request belongs if its client's region is out of date. Calls without a route are never redirected. */
  readonly route?: Route<TransactionalRequests[Name]>;
  readonly failed: (
    regionError: WireRegionError | undefined,
    errors: KeyError[],
    request?: TransactionalRequests[Name],
  ) => TransactionalReplies[Name];
  readonly run: Handler<Name>;
}

export type TxnCallTable = { readonly [Name in TransactionalCase]: TxnCall<Name> };

/** Executes transactional calls. Every call is answered exactly once, possibly before `run` returns. */
export interface TxnCalls {
  run<Name extends TransactionalCase>(
    name: Name,
    request: TransactionalRequests[Name],
    call: CallInfo,
    respond: Respond<TransactionalReplies[Name]>,
  ): void;
}

/**
 * Whether a reply says that the command may or may not have been applied. Most clients take every region error for "not applied",
 * and could then report a committed transaction as failed. Such a call must fail like a lost connection instead: the client
 * repeats the command, which is safe, and remembers that its outcome is unknown if the repetition fails too.
 */
export const isUndetermined = (reply: { readonly regionError?: WireRegionError | undefined }): boolean =>
  reply.regionError?.undeterminedResult !== undefined;
