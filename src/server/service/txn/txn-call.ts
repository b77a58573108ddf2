/** What the transactional calls of TiKV's clients share: key errors, encoded region boundaries and unknown outcomes. */
import type { TxnCallOptions, TxnRequest, TxnResponse, TxnResults } from '../../../codec/txn-request.ts';
import type { Error as WireRegionError } from '../../../gen/errorpb.ts';
import type { KeyError } from '../../../gen/kvrpcpb.ts';
import { type CallInfo, failWith, type WireAccess } from '../wire-access.ts';
import { encodeErrorBoundaries } from '../../../codec/encoded-key.ts';
import type { RegionRefusal } from '../../../kv/txn/txn-backend.ts';
import type { Call, CallName, Replies, Requests } from '../call.ts';
import { headerOf, NO_CONTEXT } from '../request-context.ts';
import { abortsOf, toWireKeyError } from './key-errors.ts';
import { runTxn } from './user-txn.ts';

/**
 * client-go reads the safe point every ten seconds, and compares a scan with it before it looks at the reply. A refusal that arrives
 * after that becomes its `ErrGCTooEarly`, on which programs such as JuiceFS continue at a new timestamp.
 */
const TOO_OLD_SCAN_DELAY_MS = 11_000;

/** One call in progress. Its handler must answer exactly once, through `ask`, `respond`, `refuse` or `fail`. */
export interface Exchange<Reply> {
  readonly access: WireAccess;
  readonly call: CallInfo;
  /** Runs the request in the region, and answers with the converted result or with the failure. If `replyOf` returns nothing, the handler answers later. */
  ask<Request extends TxnRequest>(
    request: Request,
    replyOf: (result: TxnResults[Request['type']]) => Reply | undefined,
    options?: TxnCallOptions,
  ): void;
  respond(reply: Reply): void;
  /** Answers with a sentence that the client hands to its caller without retrying. */
  refuse(reason: string): void;
  /** Takes the failures of {@link WireAccess}. */
  fail(regionError: WireRegionError | undefined, error: string): void;
}

export type Handler<Name extends CallName> = (request: Requests[Name], exchange: Exchange<Replies[Name]>) => void;

export type TxnFailed<Name extends CallName> = (
  regionError: WireRegionError | undefined,
  errors: KeyError[],
  request: Requests[Name],
) => Replies[Name];

/** Returns the columns of a transactional call's row. */
export const txnCall = <Name extends CallName>(
  handler: Handler<Name>,
  failed: TxnFailed<NoInfer<Name>>,
): Pick<Call<Name>, 'failed' | 'isWithheld' | 'run'> => ({
  failed: (regionError, error, wire) =>
    failed(regionError && encodeErrorBoundaries(regionError), abortsOf(error), wire),
  isWithheld: isUndetermined,
  run: (store, wire, call, respond, fail) =>
    handler(wire, {
      access: store.access,
      call,
      respond,
      fail,
      refuse: (reason) => fail(undefined, reason),
      ask: (request, replyOf, options) => {
        const { clock } = store;
        const { context = NO_CONTEXT } = wire;
        void runTxn(store, context, call, request, { ...options, resolvesLocks: true }).then(
          (response: TxnResponse | RegionRefusal) => {
            if (response.type === 'failed') {
              const errors = response.errors.map((error) => toWireKeyError(error, request));
              const answer = (): void => respond(failed(undefined, errors, wire));
              if (
                request.type === 'scan' &&
                response.errors.some((error) => error.type === 'abort' && error.code === 'too-old')
              ) {
                const leftMs = headerOf(context, call.nowMs, call.timeoutMs).deadlineMonoMs - clock.monoMs();
                clock.setTimer(Math.max(0, Math.min(TOO_OLD_SCAN_DELAY_MS, 0.75 * leftMs)), answer, 'too-old-scan');
              } else {
                answer();
              }
            } else if (response.type === 'refused') {
              failWith(response.error, fail);
            } else {
              const reply = replyOf(response as Parameters<typeof replyOf>[0]);
              if (reply !== undefined) {
                respond(reply);
              }
            }
          },
        );
      },
    }),
});

/**
 * Whether a reply says that the command may or may not have been applied. Most clients take every region error for "not applied",
 * and could then report a committed transaction as failed. Such a call must fail like a lost connection instead: the client
 * repeats the command, which is safe, and remembers that its outcome is unknown if the repetition fails too.
 */
const isUndetermined = (reply: { readonly regionError?: WireRegionError | undefined }): boolean =>
  reply.regionError?.undeterminedResult !== undefined;
