/**
 * Runs the rows of `calls.ts`; the file to read first.
 *
 * ```text
 * unary call ───┐
 * batch stream ─┼─► role and keys ─► cluster, store and mode ─► handler ─► redirect, if the region is out of date ─► metric ─► reply
 * ReadMany ─────┘
 * ```
 */
import { LockService } from '../../kv/lock/lock-service.ts';
import { denialOf, nameOfMethod } from '../../rpc/roles.ts';
import type { Call, CallName, CallStore, Replies, Requests } from './call.ts';
import { CALLS } from './calls.ts';
import { ChangeReads } from './changes-read.ts';
import { ScanViews } from './raw/scan-views.ts';
import type { Redirector } from './redirector.ts';
import type { RequestMetrics } from './request-metrics.ts';
import { type CallInfo, type Fail, type KvOptions, type Respond, WireAccess } from './wire-access.ts';
import { keyDenialOf } from '../access/rights.ts';
import { addressedRange } from './txn/user-txn.ts';

export interface CallRunnerOptions extends KvOptions, Pick<CallStore, 'txn' | 'history'> {
  readonly redirector: Pick<Redirector, 'serves' | 'run'>;
  readonly metrics: RequestMetrics;
}

export class CallRunner {
  readonly #store: CallStore & CallRunnerOptions;

  constructor(options: CallRunnerOptions) {
    const access = new WireAccess(options);
    let feedbacks = 0;
    this.#store = {
      ...options,
      access,
      views: new ScanViews({ ...options, access }),
      locks: new LockService({ ...options, regions: access.regions }),
      changes: new ChangeReads(options, access),
      nextFeedback: () => ++feedbacks,
    };
  }

  get readBudget(): KvOptions['readBudget'] {
    return this.#store.readBudget;
  }

  /**
   * Answers exactly once, possibly before it returns.
   * @param deny reports that the caller lacks a role, for a transport that has a status. Otherwise the reply says so.
   */
  run<Name extends CallName>(
    name: Name,
    request: Requests[Name],
    call: CallInfo,
    respond: Respond<Replies[Name]>,
    deny?: (denial: string) => void,
  ): void {
    const store = this.#store;
    const row: Call<Name> = CALLS[name];
    const { method, route, failed } = row;
    const variant = row.variant?.(request);
    const answer: Respond<Replies[Name]> = (reply) => {
      store.metrics.done(
        variant?.metric ?? row.metric,
        store.clock.monoMs() - call.nowMs,
        reply.regionError !== undefined,
      );
      respond(reply);
    };
    const fail: Fail = (regionError, error) => answer(failed(regionError, error, request));
    // The rights come first, because redirects, the lock resolver and UnsafeDestroyRange act with the certificate of this store.
    const { role = 'admin', caller } = call;
    const { context } = request;
    const needed = variant?.role ?? row.role;
    let denial: string | undefined;
    if (caller?.rights !== undefined && needed !== 'admin') {
      const targets = (variant?.keys ?? row.keys)(request);
      denial = keyDenialOf(
        caller,
        needed,
        targets,
        targets[0] === 'region' ? addressedRange(store, context) : undefined,
      );
    } else if (role !== 'admin') {
      denial = denialOf(role, needed, variant?.title ?? nameOfMethod(method?.path ?? name), caller?.name);
    }
    if (denial !== undefined) {
      caller?.noteDenial(denial);
      // TiKV's clients retry a call that ends with a status.
      return deny === undefined || role === 'user' ? fail(undefined, denial) : deny(denial);
    }
    if (row.isUnaddressed !== true && store.access.refuse(context, request.cf ?? '', fail)) {
      return;
    }
    const handler = variant?.run ?? row.run;
    if (route === undefined || method === undefined || !store.redirector.serves(context)) {
      return handler(store, request, call, answer, fail);
    }
    const run = (sent: Requests[Name], done: Respond<Replies[Name]>): void =>
      handler(store, sent, call, done, (regionError, error) => done(failed(regionError, error, sent)));
    store.redirector.run({ route, method, failed, run }, request, call, answer);
  }
}
