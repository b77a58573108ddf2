/** Tells `node:diagnostics_channel` and OpenTelemetry what a client of a real process does. */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { channel, tracingChannel } from 'node:diagnostics_channel';
import type { Scope, Telemetry, TraceEvent } from '../core/trace.ts';
import { addToSpan, inSpan, type Span, type SpanTracer } from './spans.ts';

/** A message of the tracing channel `braid:request`. All events of one request receive the same object. */
export interface RequestMessage {
  /** `get`, `scan`, `connect`, `admin.GetStatus` and so on. */
  readonly operation: string;
  readonly result?: unknown;
  readonly error?: unknown;
}

/** Message of the channels `braid:rpc`, `braid:retry` and `braid:leader`. */
export type EventMessage = TraceEvent & { readonly request: RequestMessage | undefined };

interface Running {
  /** Gone at the end: timers and connections that a request began keep its context for as long as they live. */
  open: { readonly request: RequestMessage; readonly span: Span | undefined } | undefined;
}

const requests = tracingChannel<RequestMessage>('braid:request');
const events = { rpc: channel('braid:rpc'), retry: channel('braid:retry'), leader: channel('braid:leader') };
/** Slows promises down only from its first use on. */
const current = new AsyncLocalStorage<Running>();

export class NodeTelemetry implements Telemetry {
  readonly #tracer: SpanTracer | undefined;

  constructor(tracer: SpanTracer | undefined) {
    this.#tracer = tracer;
  }

  get isHeard(): boolean {
    return (
      this.#tracer !== undefined ||
      requests.hasSubscribers ||
      events.rpc.hasSubscribers ||
      events.retry.hasSubscribers ||
      events.leader.hasSubscribers
    );
  }

  request<R>(operation: string, start: () => Promise<R>): Promise<R> {
    const request: RequestMessage = { operation };
    const run = async (span?: Span): Promise<R> => {
      const running: Running = { open: { request, span } };
      try {
        // Invalid arguments reject, too, so that every request ends with `asyncEnd`.
        return await current.run(running, () => requests.tracePromise(async () => start(), request));
      } finally {
        running.open = undefined;
      }
    };
    return this.#tracer === undefined ? run() : inSpan(this.#tracer, operation, run);
  }

  scope(): Scope {
    return new AsyncResource('BraidCall');
  }

  publish(event: TraceEvent): void {
    const open = current.getStore()?.open;
    if (events[event.type].hasSubscribers) {
      events[event.type].publish({ ...event, request: open?.request } satisfies EventMessage);
    }
    if (this.#tracer !== undefined && open?.span !== undefined) {
      addToSpan(this.#tracer, open.span, event);
    }
  }
}
