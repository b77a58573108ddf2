/**
 * Runs the rows of `calls.ts`; the file to read first.
 *
 * ```text
 * unary call ───┐
 * batch stream ─┼─► role and keys ─► cluster, store and mode ─► the caller's turn ─► handler ─► redirect, if the region is out of date ─► metric ─► reply
 * ReadMany ─────┘
 * ```
 */
import { regionId } from '../../base/ids.ts';
import { LockService } from '../../kv/lock/lock-service.ts';
import { DEADLINE_EXCEEDED } from '../../region/admission.ts';
import { denialOf, nameOfMethod } from '../../rpc/roles.ts';
import type { Call, CallName, CallStore, Replies, Requests } from './call.ts';
import { CALLS } from './calls.ts';
import { ChangeReads } from './changes-read.ts';
import { ScanViews } from './raw/scan-views.ts';
import { Turns } from './txn/turns.ts';
import { type Redirector, SELF_ROUTING_SOURCE } from './redirector.ts';
import { NO_CONTEXT } from './request-context.ts';
import type { RequestMetrics } from './request-metrics.ts';
import { type Fail, failWith, type KvOptions, type Respond, WireAccess } from './wire-access.ts';
import { CommandPri, type Context } from '../../gen/kvrpcpb.ts';
import type { Engine } from '../../env/engine.ts';
import { ReadBatcher } from '../../storage/read-batcher.ts';
import { RecordSizes } from '../../storage/record-sizes.ts';
import type { Callers } from '../callers/callers.ts';
import { requestCostUs, valuesCostUs, VERSIONED_CALL_US } from '../callers/costs.ts';
import { NO_REQUEST_MEMORY } from '../callers/request-memory.ts';
import { SLICE_US } from '../callers/scheduler.ts';
import { type Arrival, Ticket } from '../callers/ticket.ts';
import type { DeletedRanges } from '../access/deleted-ranges.ts';
import { keyDenialOf, type Target } from '../access/rights.ts';
import { addressedRange } from './txn/user-txn.ts';

/** A larger call is not treated as a keep-alive, whatever its client says. */
const KEEP_ALIVE_US_MAX: number = 2 * SLICE_US;

const SDK_CONTEXT: Context = { ...NO_CONTEXT, requestSource: SELF_ROUTING_SOURCE };

export interface CallRunnerOptions extends KvOptions, Pick<CallStore, 'txn' | 'txnMetrics' | 'history'> {
  readonly redirector: Pick<Redirector, 'serves' | 'run'>;
  readonly metrics: RequestMetrics;
  readonly engine: Engine;
  readonly callers: Callers;
  readonly deletions?: Pick<DeletedRanges, 'add'>;
}

export class CallRunner {
  readonly #store: CallStore & CallRunnerOptions;
  readonly #batcher: ReadBatcher;
  readonly #sizes: RecordSizes;

  constructor(options: CallRunnerOptions) {
    const access = new WireAccess(options);
    let feedbacks = 0;
    this.#batcher = new ReadBatcher(options.engine);
    this.#sizes = new RecordSizes(options.engine);
    this.#store = {
      ...options,
      access,
      views: new ScanViews(access),
      locks: new LockService(options),
      turns: new Turns(options.clock),
      changes: new ChangeReads(options, access),
      nextFeedback: () => ++feedbacks,
    };
  }

  get access(): WireAccess {
    return this.#store.access;
  }

  get callers(): Callers {
    return this.#store.callers;
  }

  /** Returns the token for writes with ids. It is 0 where the SDK's writes are redirected. */
  writeToken(): number {
    const { redirector, backend } = this.#store;
    return redirector.serves(SDK_CONTEXT) ? 0 : (backend.writeTokens?.current ?? 0);
  }

  /** The ticket must be closed in the end. */
  ticketFor(arrival: Arrival, limitMs: number = 0): Ticket {
    return new Ticket(this.#store.callers, this.#batcher, arrival, limitMs);
  }

  /**
   * Answers exactly once, possibly before it returns.
   * @param respond must close the ticket when the reply has been sent
   * @param deny reports that the caller lacks a role, for a transport that has a status. Otherwise the reply says so.
   */
  run<Name extends CallName>(
    name: Name,
    request: Requests[Name],
    arrival: Arrival,
    respond: (reply: Replies[Name], ticket: Ticket) => void,
    deny?: (denial: string) => void,
  ): void {
    const store = this.#store;
    const row: Call<Name> = CALLS[name];
    const { method, route, failed } = row;
    const variant = row.variant?.(request);
    const { context } = request;
    const call = this.ticketFor(arrival, context?.maxExecutionDurationMs);
    const answer: Respond<Replies[Name]> = (reply) => {
      const nowMs = store.clock.monoMs();
      store.metrics.done(variant?.metric ?? row.metric, nowMs - call.nowMs, reply.regionError !== undefined);
      call.noteAnswered(nowMs);
      respond(reply, call);
    };
    const fail: Fail = (regionError, error) => answer(failed(regionError, error, request));
    // The rights come first, because redirects, the lock resolver and UnsafeDestroyRange act with the certificate of this store.
    const { role = 'admin', caller } = call;
    const targets = (variant?.keys ?? row.keys)(request);
    const needed = variant?.role ?? row.role;
    let denial: string | undefined;
    if (caller?.rights !== undefined && needed !== 'admin') {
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
      call.close();
      // TiKV's clients retry a call that ends with a status.
      return deny === undefined || role === 'user' ? fail(undefined, denial) : deny(denial);
    }
    if (row.isUnaddressed !== true && store.access.refuse(context, request.cf ?? '', fail)) {
      return;
    }
    if (caller !== undefined && row.deletes !== undefined && (role === 'user' || !call.isForwarded)) {
      store.deletions?.add(caller.name, row.deletes(request));
    }
    const handler = variant?.run ?? row.run;
    const serve = (): void => {
      if (route === undefined || method === undefined || !store.redirector.serves(context)) {
        return handler(store, request, call, answer, fail);
      }
      const run = (sent: Requests[Name], done: Respond<Replies[Name]>): void =>
        handler(store, sent, call, done, (regionError, error) => done(failed(regionError, error, sent)));
      store.redirector.run({ route, method, failed, run }, request, call, answer);
    };
    const isWrite = needed !== 'read';
    const start = (): void => {
      if (context !== undefined && store.backend.regionById(regionId(context.regionId))?.versioning !== undefined) {
        call.addLocalCost(VERSIONED_CALL_US);
      }
      if (store.access.refuseForNow(call.client.stopReason, fail)) {
        return;
      }
      if (call.isOverdue) {
        failWith(DEADLINE_EXCEEDED.error, fail);
      } else if (isWrite) {
        this.#startWrite(call, targets, variant?.storedValues ?? row.storedValues, serve, fail);
      } else {
        this.#startRead(call, targets, serve);
      }
    };
    const costUs = requestCostUs(isWrite, targets, arrival.bytes);
    const isUrgent = (variant?.isKeepAlive ?? row.isKeepAlive) === true || context?.priority === CommandPri.High;
    const kind = isUrgent && costUs <= KEEP_ALIVE_US_MAX ? 'keepAlive' : isWrite ? 'write' : 'read';
    if (row.isLongPoll?.(request) === true) {
      call.requestPool = 'longPollBytes';
    }
    if (!call.submit(kind, costUs, targets.length, arrival.bytes, start)) {
      store.access.refuseForNow(NO_REQUEST_MEMORY, fail);
    }
  }

  #startRead(call: Ticket, targets: readonly Target[], serve: () => void): void {
    const { account } = call.client;
    if (targets[0] instanceof Uint8Array) {
      // Anything larger is read in pages, which are charged one by one.
      call.addCost(Math.min(SLICE_US / 2, valuesCostUs(false, targets.length * account.bytesPerReadKey)));
    }
    serve();
  }

  #startWrite(
    call: Ticket,
    targets: readonly Target[],
    storedValues: Call<CallName>['storedValues'],
    serve: () => void,
    fail: Fail,
  ): void {
    if (storedValues === 'ignored') {
      return serve();
    }
    const { account } = call.client;
    const sampled = this.#sizes.sample(targets);
    if (sampled !== undefined) {
      account.bytesPerWrittenKey = Math.max(sampled, Math.floor(account.bytesPerWrittenKey / 2));
    }
    call.addCost(valuesCostUs(true, targets.length * (sampled ?? account.bytesPerWrittenKey)));
    if (storedValues !== 'returned') {
      return serve();
    }
    const keys = targets.filter((target) => target instanceof Uint8Array);
    const bytes = this.#sizes.measure(keys);
    if (bytes !== undefined && call.tryTake(bytes)) {
      return serve();
    }
    const reserved = bytes === undefined ? call.engine.reserveValues(keys) : call.take(bytes);
    reserved.then(serve, (failure: unknown) => fail(this.#store.access.readFailure(failure), ''));
  }
}
