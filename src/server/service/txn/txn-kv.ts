/** Executes the transactional calls of TiKV's clients on a store, and redirects those whose region is out of date. */
import {
  TRANSACTIONAL_CASES,
  type TransactionalCase,
  type TransactionalReplies,
  type TransactionalRequests,
} from '../../../codec/batch/transactional.ts';
import { encodeErrorBoundaries } from '../../../codec/encoded-key.ts';
import { toWireRegionError } from '../../../codec/error-wire.ts';
import { formatRegionError } from '../../../codec/region-error.ts';
import type { TxnResponse } from '../../../codec/txn-request.ts';
import type { RegionRefusal, TxnBackend } from '../../../kv/txn/txn-backend.ts';
import type { Plan, Redirector } from '../redirector.ts';
import { headerOf, NO_CONTEXT } from '../request-context.ts';
import { type CallInfo, type Fail, type KvOptions, type Respond, WireAccess } from '../wire-access.ts';
import { aborted, toWireKeyError } from './key-errors.ts';
import type { TxnCalls } from './txn-call.ts';
import { TXN_CALLS } from './txn-calls.ts';

export interface TxnKvOptions extends KvOptions {
  readonly txn: TxnBackend;
  readonly redirector: Pick<Redirector, 'run'>;
}

type PlanOf<Name extends TransactionalCase> = Plan<TransactionalRequests[Name], TransactionalReplies[Name]>;
type Plans = { readonly [Name in TransactionalCase]: PlanOf<Name> | undefined };

export class TxnKv implements TxnCalls {
  readonly #options: TxnKvOptions;
  readonly #access: WireAccess;
  readonly #plans: Plans;

  constructor(options: TxnKvOptions) {
    this.#options = options;
    this.#access = new WireAccess(options);
    this.#plans = Object.fromEntries(TRANSACTIONAL_CASES.map((name) => [name, this.#planOf(name)])) as unknown as Plans;
  }

  run<Name extends TransactionalCase>(
    name: Name,
    request: TransactionalRequests[Name],
    call: CallInfo,
    respond: Respond<TransactionalReplies[Name]>,
  ): void {
    const plan = this.#plans[name];
    if (plan === undefined) {
      this.#runHere(name, request, call, respond);
    } else {
      this.#options.redirector.run(plan, request, call, respond);
    }
  }

  #planOf<Name extends TransactionalCase>(name: Name): PlanOf<Name> | undefined {
    const { route, method, failed } = TXN_CALLS[name];
    return (
      route && {
        ...route,
        method,
        failed: (regionError, error) => failed(regionError, error === '' ? [] : [aborted(error)]),
        run: (request, call, respond) => this.#runHere(name, request, call, respond),
      }
    );
  }

  #runHere<Name extends TransactionalCase>(
    name: Name,
    wire: TransactionalRequests[Name],
    call: CallInfo,
    respond: Respond<TransactionalReplies[Name]>,
  ): void {
    const { failed, run } = TXN_CALLS[name];
    const { context } = wire;
    const fail: Fail = (regionError, error) =>
      respond(failed(regionError && encodeErrorBoundaries(regionError), error === '' ? [] : [aborted(error)], wire));
    // The context of a call that braid does not support is not read.
    if (context !== undefined && this.#access.refuse(context, '', fail)) {
      return;
    }
    run(wire, {
      access: this.#access,
      call,
      respond,
      fail,
      refuse: (reason) => fail(undefined, reason),
      ask: (request, replyOf, options) => {
        const header = headerOf(context ?? NO_CONTEXT, call.nowMs, call.timeoutMs);
        void this.#options.txn.run(header, request, options).then((response: TxnResponse | RegionRefusal) => {
          if (response.type === 'failed') {
            respond(
              failed(
                undefined,
                response.errors.map((error) => toWireKeyError(error, request)),
                wire,
              ),
            );
          } else if (response.type !== 'refused') {
            respond(replyOf(response as Parameters<typeof replyOf>[0]));
          } else if (response.error.type === 'maintenance' && response.error.code === 'MaintenanceDraining') {
            // Draining may last for days, and a region error would make the client retry.
            fail(undefined, formatRegionError(response.error));
          } else {
            fail(toWireRegionError(response.error), '');
          }
        });
      },
    });
  }
}
