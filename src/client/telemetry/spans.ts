/**
 * Requests and their tries as spans of OpenTelemetry. The tracer is the user's, so the SDK depends on no package for it.
 * Spans leave the process: they get codes and never messages, which may hold keys.
 */
import { AppError } from '../../base/app-error.ts';
import type { TraceEvent } from '../core/trace.ts';

export type Attributes = Record<string, string | number | undefined>;

export interface Span {
  setAttributes(attributes: Attributes): unknown;
  setStatus(status: { code: number }): unknown;
  addEvent(name: string, attributes: Attributes): unknown;
  end(at?: number): void;
}

export interface SpanOptions {
  kind: number;
  attributes: Attributes;
  startTime?: number;
}

/** The part of an OpenTelemetry tracer that the SDK uses. Pass the result of `trace.getTracer()` from `@opentelemetry/api`. */
export interface SpanTracer {
  startSpan(name: string, options: SpanOptions): Span;
  startActiveSpan(name: string, options: SpanOptions, run: (span: Span) => unknown): unknown;
}

const KIND_CLIENT = 2;
const STATUS_ERROR = 2;

function fail(span: Span, type: string, outcome?: string): void {
  span.setAttributes({ 'error.type': type, 'braid.outcome': outcome });
  span.setStatus({ code: STATUS_ERROR });
}

export function inSpan<R>(tracer: SpanTracer, operation: string, run: (span: Span) => Promise<R>): Promise<R> {
  const attributes = { 'db.system.name': 'braid', 'db.operation.name': operation };
  return tracer.startActiveSpan(`braid.${operation}`, { kind: KIND_CLIENT, attributes }, async (span) => {
    try {
      return await run(span);
    } catch (error) {
      const known = error instanceof AppError ? error : undefined;
      fail(span, known?.code ?? (error instanceof Error ? error.name : '_OTHER'), known?.outcome);
      throw error;
    } finally {
      span.end();
    }
  }) as Promise<R>;
}

/** To be called while `parent` is the active span, at the moment of the event. */
export function addToSpan(tracer: SpanTracer, parent: Span, event: TraceEvent): void {
  if (event.type === 'retry') {
    parent.addEvent('retry', { 'braid.attempt': event.attempts + 1, 'braid.delay_ms': event.delayMs });
  } else if (event.type === 'rpc') {
    const [, service, method] = event.method.split('/');
    const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(event.endpoint) ?? [];
    const span = tracer.startSpan(`braid.rpc ${method}`, {
      kind: KIND_CLIENT,
      startTime: performance.now() - event.durationMs,
      attributes: {
        'rpc.system': 'grpc',
        'rpc.service': service,
        'rpc.method': method,
        'server.address': host,
        'server.port': port === undefined ? undefined : Number(port),
        'braid.store_id': event.storeId,
        'braid.region_id': event.regionId,
        'braid.attempt': event.retries + 1,
      },
    });
    if (event.outcome !== 'ok') {
      fail(span, event.outcome);
    }
    span.end(performance.now());
  }
}
