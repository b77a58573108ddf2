/**
 * For clients whose idea of a region is out of date: a request that its region refuses for that reason
 * is carried out by the region that holds its keys now, on this store or, with one hop, on its leader's. A forwarded
 * request is never forwarded again. Clients that say they mend their own cache get the refusal, which names the current
 * regions and costs nobody a hop; so do clients that read from followers.
 *
 * Execution always goes through the region's own Raft group, so that nothing about linearizability changes. A forwarded
 * write whose answer is lost is reported as undetermined and not repeated.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { bytesIn } from '../../codec/batch/generated.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import { toWireEpoch, toWirePeer } from '../../codec/meta-wire.ts';
import type { Clock } from '../../env/clock.ts';
import type { Logger } from '../../env/log.ts';
import { type Channel, type Net, RpcError, RpcStatus } from '../../env/net.ts';
import type { Error as WireRegionError } from '../../gen/errorpb.ts';
import type { Context } from '../../gen/kvrpcpb.ts';
import type { RequestHeader } from '../../region/messages.ts';
import type { StoreCounters } from '../../region/counters.ts';
import type { RedirectDecision, RequestSpan } from '../../region/redirect/records.ts';
import { unaryCall } from '../../rpc/call.ts';
import { checkedCalls } from '../../rpc/checksummed.ts';
import type { UnaryMethod } from '../../rpc/method.ts';
import { healthMethods } from '../../rpc/services/health.ts';
import type { CallInfo, Respond } from './wire-access.ts';
import { headerOf, NO_CONTEXT } from './request-context.ts';

/** Metadata of a request that another store passed on. */
export const FORWARDED = 'braid-forwarded';
/** Metadata with the name of the user whose request another store passed on. */
export const FORWARDED_USER = 'braid-forwarded-user';
/** `request_source` of clients that follow refusals by themselves. */
export const SELF_ROUTING_SOURCE = 'braid';

/** Time between two looks at a region in the middle of a change. */
const LOOK_AGAIN_MS = 10;
/** How often a forwarded request checks whether its answer can still arrive, and is still wanted. */
const FORWARD_CHECK_MS = 100;
/** The attempts that a request gets even after the hold time. Each one follows a change that happened meanwhile. */
const STEPS_MAX = 8;
/** The longest time for which one unanswered health check keeps requests from being forwarded to a store. */
const PROBE_TIMEOUT_MS = 10_000;

/** The part of the raftstore that knows where regions went. */
export interface RedirectSource {
  redirect(header: Pick<RequestHeader, 'regionId' | 'epoch'>, span: RequestSpan): RedirectDecision;
  readonly counters: StoreCounters;
  /** Whether the store hears no other store. */
  readonly isCutOff?: boolean;
}

export interface RedirectorOptions {
  readonly clock: Clock;
  readonly redirects: RedirectSource;
  readonly net: Net;
  readonly log: Logger;
  /** `host:port` of a store as the placement service knows it now. */
  readonly resolve: (storeId: number) => Promise<string>;
  /** How long a request waits while its region is in the middle of a change. */
  readonly holdMs: number;
  /** Also works for clients that could follow refusals by themselves. Default: false. */
  readonly servesSelfRouting?: boolean;
}

interface WithContext {
  readonly context?: Context | undefined;
}

interface WithRegionError {
  readonly regionError?: WireRegionError | undefined;
}

/** Which region a request belongs to. */
export interface Route<Request> {
  readonly isWrite: boolean;
  readonly span: (request: Request) => RequestSpan;
  /** What is left of the request within the region that its client has in mind. */
  readonly cut?: (request: Request, within: KeyRange) => Request;
}

/** One kind of request: where it belongs, and how it is executed here and on another store. */
export interface Plan<Request extends WithContext, Reply extends WithRegionError> {
  readonly route: Route<Request>;
  readonly method: UnaryMethod<Request, Reply>;
  readonly run: (request: Request, respond: Respond<Reply>) => void;
  readonly failed: (regionError: WireRegionError, error: string, request: Request) => Reply;
}

/**
 * Whether the refusal means that the client does not know where its keys are, or that the region changed its leader
 * while it had the request. Nothing was done in either case.
 */
function isMisrouted(error: WireRegionError): boolean {
  return (
    error.regionNotFound !== undefined ||
    error.epochNotMatch !== undefined ||
    error.mismatchPeerId !== undefined ||
    error.notLeader !== undefined ||
    error.staleCommand !== undefined ||
    error.proposalInMergingMode !== undefined ||
    error.readIndexNotReady !== undefined
  );
}

export class Redirector {
  readonly #options: RedirectorOptions;
  readonly #channels = new Map<number, Channel>();
  readonly #probing = new Set<Channel>();

  constructor(options: RedirectorOptions) {
    this.#options = options;
  }

  close(): void {
    for (const channel of this.#channels.values()) {
      channel.close();
    }
    this.#channels.clear();
  }

  /** Whether a client's requests are redirected at all. A write with an id is valid only where its client has sent it. */
  serves({ replicaRead, maxStaleMs, requestSource, writeId }: Context = NO_CONTEXT): boolean {
    return (
      !replicaRead &&
      maxStaleMs === undefined &&
      writeId === undefined &&
      (requestSource !== SELF_ROUTING_SOURCE || this.#options.servesSelfRouting === true)
    );
  }

  /** Runs the plan here and, if the region refuses because the client is out of date, where the keys are now. */
  run<Request extends WithContext, Reply extends WithRegionError>(
    plan: Plan<Request, Reply>,
    request: Request,
    call: CallInfo,
    respond: Respond<Reply>,
  ): void {
    const { context = NO_CONTEXT } = request;
    plan.run(request, (reply) => {
      const { regionError } = reply;
      if (regionError === undefined || !isMisrouted(regionError)) {
        respond(reply);
      } else {
        this.#redirect(plan, { request, context, call, respond, isCounted: false, steps: 0 }, reply);
      }
    });
  }

  /** Carries the request out where its keys are now; `refusal` is the answer if that cannot be. */
  #redirect<Request extends WithContext, Reply extends WithRegionError>(
    plan: Plan<Request, Reply>,
    work: Work<Request, Reply>,
    refusal: Reply,
  ): void {
    const { request, context, call, respond } = work;
    const { redirects, clock, holdMs } = this.#options;
    const header = headerOf(context, call.nowMs, call.timeoutMs);
    const decision = redirects.redirect(header, plan.route.span(request));
    const { redirects: counts } = redirects.counters;
    const nowMs = clock.monoMs();
    const isWanted = nowMs < header.deadlineMonoMs && call.client.stopReason === undefined;
    if (!isWanted) {
      respond(refusal);
      return;
    }
    switch (decision.type) {
      case 'none':
        respond(refusal);
        return;
      case 'split-up':
        counts.refused++;
        respond(refusal);
        return;
      case 'wait':
        if (nowMs - call.nowMs >= holdMs) {
          counts.refused++;
          respond(refusal);
          return;
        }
        counts.waited += work.isCounted ? 0 : 1;
        work.isCounted = true;
        clock.setTimer(LOOK_AGAIN_MS, () => this.#redirect(plan, work, refusal), 'redirect-wait');
        return;
      case 'local': {
        counts.redirected++;
        plan.run(rewritten(plan, work, decision), (reply) => this.#onReply(plan, work, reply));
        return;
      }
      case 'forward':
        if (call.isForwarded) {
          respond(refusal);
          return;
        }
        if (redirects.isCutOff === true) {
          counts.refused++;
          respond(refusal);
          return;
        }
        counts.forwarded++;
        this.#forward(plan, work, decision, header.deadlineMonoMs).then(
          // Without memory for the values, the client is sent to the other store itself.
          (reply) =>
            plan.route.isWrite || call.engine.tryTake(bytesIn(reply))
              ? this.#onReply(plan, work, reply)
              : respond(refusal),
          (cause: unknown) => this.#onLost(plan, work, refusal, cause),
        );
    }
  }

  #onReply<Request extends WithContext, Reply extends WithRegionError>(
    plan: Plan<Request, Reply>,
    work: Work<Request, Reply>,
    reply: Reply,
  ): void {
    const { regionError } = reply;
    if (
      regionError !== undefined &&
      (isMisrouted(regionError) || regionError.storeNotMatch !== undefined) &&
      this.#mayRetry(work, ++work.steps < STEPS_MAX ? Infinity : this.#options.holdMs)
    ) {
      // The region moved on in this very moment, or has no leader yet.
      this.#options.clock.setTimer(LOOK_AGAIN_MS, () => this.#redirect(plan, work, reply), 'redirect-again');
    } else {
      work.respond(reply);
    }
  }

  /**
   * Only a refusal that arrives before the deadline makes the client look up the region again.
   * Another attempt can take as long as the earlier ones, so none starts in the second half of the request's time.
   */
  #mayRetry<Request, Reply>({ context, call }: Work<Request, Reply>, limitMs: number): boolean {
    const timeoutMs = headerOf(context, call.nowMs, call.timeoutMs).deadlineMonoMs - call.nowMs;
    return this.#options.clock.monoMs() - call.nowMs < Math.min(limitMs, timeoutMs / 2);
  }

  async #forward<Request extends WithContext, Reply extends WithRegionError>(
    plan: Plan<Request, Reply>,
    work: Work<Request, Reply>,
    decision: Extract<RedirectDecision, { type: 'forward' }>,
    deadlineMs: number,
  ): Promise<Reply> {
    const channel = await this.#channelTo(decision.peer.storeId);
    const { role, caller, client } = work.call;
    const { clock, redirects } = this.#options;
    const timeoutMs = deadlineMs - clock.monoMs();
    if (timeoutMs <= 0 || client.stopReason !== undefined) {
      throw new NotSentError(`the address of store ${decision.peer.storeId} came too late`);
    }
    if (this.#probing.has(channel)) {
      throw new NotSentError(`store ${decision.peer.storeId} has not answered its health check`);
    }
    // The connection's own keep-alive would notice a stalled link only after many election timeouts.
    const aborter = new AbortController();
    const check = (): void => {
      if (redirects.isCutOff === true || client.isGone) {
        aborter.abort();
      } else {
        timer = clock.setTimer(FORWARD_CHECK_MS, check, 'redirect-check');
      }
    };
    let timer = clock.setTimer(FORWARD_CHECK_MS, check, 'redirect-check');
    return unaryCall(checkedCalls(channel), plan.method, rewritten(plan, work, decision), {
      timeoutMs,
      signal: aborter.signal,
      metadata: { [FORWARDED]: '1', ...(role === 'user' && { [FORWARDED_USER]: caller?.name ?? '' }) },
    })
      .catch((cause: unknown) => {
        this.#probe(channel);
        throw cause;
      })
      .finally(() => clock.clearTimer(timer));
  }

  /**
   * A frozen store would use up the time of every forwarded request, although its regions have other leaders by now.
   * After one failure, the store therefore gets no request until a health check has ended.
   */
  #probe(channel: Channel): void {
    if (!this.#probing.has(channel)) {
      this.#probing.add(channel);
      const end = (): boolean => this.#probing.delete(channel);
      unaryCall(channel, healthMethods.check, { service: '' }, { timeoutMs: PROBE_TIMEOUT_MS }).then(end, end);
    }
  }

  /** No answer came. A read may be asked again; what became of a write nobody knows. */
  #onLost<Request extends WithContext, Reply extends WithRegionError>(
    plan: Plan<Request, Reply>,
    work: Work<Request, Reply>,
    refusal: Reply,
    cause: unknown,
  ): void {
    const text = cause instanceof Error ? cause.message : String(cause);
    this.#options.log.debug({ reason: text }, 'a forwarded request was not answered');
    const neverSent = cause instanceof NotSentError || (cause instanceof RpcError && !cause.sent);
    const isLate = !this.#mayRetry(work, this.#options.holdMs);
    if (plan.route.isWrite && !neverSent) {
      work.respond(
        plan.failed(
          toWireRegionError({
            type: 'undetermined-result',
            message: `the region moved to another store, which did not answer: ${text}`,
          }),
          '',
          work.request,
        ),
      );
    } else if (isLate || (cause instanceof RpcError && cause.status === RpcStatus.DEADLINE_EXCEEDED)) {
      work.respond(refusal);
    } else {
      this.#options.clock.setTimer(LOOK_AGAIN_MS, () => this.#redirect(plan, work, refusal), 'redirect-again');
    }
  }

  async #channelTo(storeId: number): Promise<Channel> {
    let address: string;
    try {
      address = await this.#options.resolve(storeId);
    } catch (cause) {
      throw new NotSentError(`store ${storeId} has no known address`, { cause });
    }
    const known = this.#channels.get(storeId);
    if (known !== undefined && known.address === address) {
      return known;
    }
    known?.close();
    const channel = this.#options.net.dial(address);
    this.#channels.set(storeId, channel);
    return channel;
  }
}

/** The request was not sent to the other store, so it has had no effect. */
class NotSentError extends Error {}

interface Work<Request, Reply> {
  readonly request: Request;
  readonly context: Context;
  readonly call: CallInfo;
  readonly respond: Respond<Reply>;
  isCounted: boolean;
  steps: number;
}

function rewritten<Request extends WithContext, Reply extends WithRegionError>(
  plan: Plan<Request, Reply>,
  { request, context }: Work<Request, Reply>,
  { region, peer, within }: Extract<RedirectDecision, { type: 'local' | 'forward' }>,
): Request {
  return {
    ...((within && plan.route.cut?.(request, within)) ?? request),
    context: {
      ...context,
      regionId: region.id,
      regionEpoch: toWireEpoch(region.epoch),
      peer: toWirePeer(peer),
      term: 0,
    },
  };
}
