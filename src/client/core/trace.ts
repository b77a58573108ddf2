/**
 * Reports what a client does to the `onTrace` hook: which calls were sent where and how they ended, what is retried and why, and
 * which member is the PD leader. The same events go to the telemetry of the process. No events are built while there is no
 * listener.
 */
import type { ClientEnv } from './store-conn.ts';
import { briefOf } from './errors.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';

export interface TraceEventBase {
  /** The time at which the event ended, in ms since the client was created. */
  readonly atMs: number;
}

/** One request to a server and its result. Commands that share a stream to a store are reported individually. */
export interface RpcTraceEvent extends TraceEventBase {
  readonly type: 'rpc';
  /** The full name of the method, such as `/tikvpb.Tikv/RawGet`. */
  readonly method: string;
  /** The server's address, as `host:port`. */
  readonly endpoint: string;
  readonly durationMs: number;
  /** `ok`, the code of a region error, or the name of a gRPC status in capitals. */
  readonly outcome: string;
  /** The error message. It is empty unless the request failed. */
  readonly message: string;
  readonly storeId: number | undefined;
  readonly regionId: number | undefined;
  /** The number of earlier attempts of the same call. */
  readonly retries: number;
}

/** An operation will be retried after `delayMs`. */
export interface RetryTraceEvent extends TraceEventBase {
  readonly type: 'retry';
  /** A description of the operation, for example `get of "k"`. */
  readonly what: string;
  /** The number of attempts so far. */
  readonly attempts: number;
  readonly delayMs: number;
  readonly reason: string;
}

/** The client has found a new PD leader and sends its PD requests there from now on. */
export interface LeaderTraceEvent extends TraceEventBase {
  readonly type: 'leader';
  /** The leader's address, as `host:port`. */
  readonly endpoint: string;
}

export type TraceEvent = RpcTraceEvent | RetryTraceEvent | LeaderTraceEvent;

/** The hook is called synchronously. An exception that it throws is logged and otherwise ignored. */
export type TraceHook = (event: TraceEvent) => void;

/** The asynchronous context of a caller. Calls share streams, so an answer may arrive in the context of another caller. */
export interface Scope {
  runInAsyncScope(run: () => void): void;
}

/** The telemetry listeners of a real process, which may subscribe and unsubscribe at any time. */
export interface Telemetry {
  /** Whether there is a listener. Only `scope` is called while this is false. */
  readonly isHeard: boolean;
  request<R>(operation: string, start: () => Promise<R>): Promise<R>;
  scope(): Scope;
  publish(event: TraceEvent): void;
}

type Untimed<E> = E extends TraceEvent ? Omit<E, 'atMs'> : never;

const STATUS_NAMES: ReadonlyMap<number, string> = new Map(
  Object.entries(RpcStatus).map(([name, status]) => [status, name]),
);

export class Tracer {
  readonly #env: ClientEnv;
  readonly #hook: TraceHook | undefined;
  readonly #startMs: number;

  constructor(env: ClientEnv, hook: TraceHook | undefined) {
    this.#env = env;
    this.#hook = hook;
    this.#startMs = env.clock.monoMs();
  }

  get isHeard(): boolean {
    return this.#hook !== undefined || this.#env.telemetry?.isHeard === true;
  }

  /** @param scope the asynchronous context of the call that the event belongs to, if it is not the current one */
  emit(untimed: Untimed<TraceEvent>, scope?: Scope): void {
    if (scope !== undefined) {
      scope.runInAsyncScope(() => this.emit(untimed));
      return;
    }
    const { clock, telemetry } = this.#env;
    const event = { ...untimed, atMs: clock.monoMs() - this.#startMs };
    try {
      if (telemetry?.isHeard === true) {
        telemetry.publish(event);
      }
      this.#hook?.(event);
    } catch (cause) {
      this.#env.log.warn({ cause: briefOf(cause) }, 'the trace hook failed');
    }
  }

  /** Runs a unary call and emits an event with its outcome. */
  async call<R>(what: { readonly method: string; readonly endpoint: string }, run: () => Promise<R>): Promise<R> {
    if (!this.isHeard) {
      return run();
    }
    const startMs = this.#env.clock.monoMs();
    const told = (outcome: string, message: string): void =>
      this.emit({
        type: 'rpc',
        ...what,
        durationMs: this.#env.clock.monoMs() - startMs,
        outcome,
        message,
        storeId: undefined,
        regionId: undefined,
        retries: 0,
      });
    try {
      const reply = await run();
      told('ok', '');
      return reply;
    } catch (cause) {
      told(outcomeOf(cause), cause instanceof Error ? cause.message : String(cause));
      throw cause;
    }
  }
}

/** Returns the `outcome` of the trace event for a failed call. */
export function outcomeOf(cause: unknown): string {
  if (cause instanceof RpcError) {
    return STATUS_NAMES.get(cause.status) ?? String(cause.status);
  }
  return cause instanceof Error ? cause.name : 'failed';
}
