/** Sends the requests of an admin client to PD. It adds the header, checks the options of the call, and throws PD's refusals. */
import type { UnaryMethod } from '../../rpc/method.ts';
import { rethrowWithCaller } from '../core/caller-stack.ts';
import type { ClientCore } from '../core/client-core.ts';
import { ADMIN_TRY_TIMEOUT_MS, PD_TRY_TIMEOUT_MS } from '../core/defaults.ts';
import { refusedError } from '../core/errors.ts';
import { CALL_OPTIONS, type CallOptions, requireKnownOptions, requireTimeoutMs } from '../core/options.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';
import type { WireRefusal } from './admin-wire.ts';

interface Sending {
  readonly once?: boolean;
  /** The names of the options that the call takes in addition to those of every call. */
  readonly known?: readonly string[];
  readonly tryTimeoutMs?: number;
  /** Returns a response that contains a refusal instead of throwing, because the response has further details. */
  readonly keepsRefusal?: boolean;
  /** The request continues a call that has begun, so a closing client accepts it. */
  readonly isStep?: boolean;
}

export class AdminCalls {
  readonly core: ClientCore;
  readonly actor: string;
  readonly reason: string;

  constructor(core: ClientCore, actor: string, reason: string) {
    this.core = core;
    this.actor = actor;
    this.reason = reason;
  }

  read<Request, Reply>(
    method: UnaryMethod<Request, Reply>,
    request: NoInfer<Request>,
    options: CallOptions | undefined,
    known: readonly string[] = [],
  ): Promise<Reply> {
    return this.call(method, request, options, { known });
  }

  change<Request, Reply>(
    method: UnaryMethod<Request, Reply>,
    request: NoInfer<Request>,
    options: CallOptions | undefined,
    known: readonly string[] = [],
  ): Promise<Reply> {
    return this.call(method, request, options, { once: true, known });
  }

  async call<Request, Reply>(
    method: UnaryMethod<Request, Reply>,
    request: NoInfer<Request>,
    options: CallOptions | undefined,
    { once = false, known = [], ...how }: Sending,
  ): Promise<Reply> {
    const { core, actor, reason } = this;
    const name = method.path.replace(/.*\//, 'admin.');
    requireKnownOptions(name, options, [...CALL_OPTIONS, ...known]);
    refuseStrayFields('expectEpoch', (options as { readonly expectEpoch?: object } | undefined)?.expectEpoch, {
      fields: ['confVer', 'version'],
    });
    if (how.isStep !== true) {
      core.requireOpen(name, options?.signal);
    }
    // A read is retried on another member if the leader does not respond. A change is sent only once, so it waits for the response.
    const tryTimeoutMs =
      how.tryTimeoutMs ?? (once ? Math.max(PD_TRY_TIMEOUT_MS, options?.timeoutMs ?? 0) : ADMIN_TRY_TIMEOUT_MS);
    const timeoutMs = Math.max(
      requireTimeoutMs(options?.timeoutMs, 'timeoutMs') ?? core.options.timeoutMs,
      how.tryTimeoutMs ?? 0,
    );
    const message = { ...request, header: { clusterId: String(core.pd.clusterId), actor, reason } };
    const call = core.request(name, async () => {
      const reply = await core.pd.call(method, message, {
        timeoutMs,
        tryTimeoutMs,
        once,
        hasStrictDeadline: true,
        isLongPoll: how.tryTimeoutMs !== undefined,
        signal: options?.signal,
      });
      const { refusal } = reply as { readonly refusal?: WireRefusal | undefined };
      if (refusal !== undefined && how.keepsRefusal !== true) {
        throw refusedError(refusal);
      }
      return reply;
    });
    // A long poll only observes work that continues in the cluster, so `close` does not wait for it.
    return how.tryTimeoutMs === undefined ? core.track(call) : call.catch(rethrowWithCaller);
  }
}
