/** Serves unary calls whose handlers answer through a callback, and counts and times them. */
import type { Clock } from '../../env/clock.ts';
import type { RpcError, ServerCall } from '../../env/net.ts';
import { checkedHandler } from '../../rpc/checksummed.ts';
import type { UnaryMethod } from '../../rpc/method.ts';
import { type ServiceBuilder, unaryHandler } from '../../rpc/service-builder.ts';
import { FORWARDED } from './redirector.ts';
import type { CallInfo, Respond } from './wire-access.ts';
import type { RequestMetrics, RequestType } from './request-metrics.ts';

export interface MeasuredCallOptions<Request> {
  readonly builder: ServiceBuilder;
  readonly clock: Clock;
  readonly metrics: RequestMetrics;
  /** Throws if the call is not taken at all. */
  readonly admit?: (call: ServerCall, request: Request) => void;
}

export function addMeasuredCall<Request, Reply extends { readonly regionError?: unknown }>(
  { builder, clock, metrics, admit }: MeasuredCallOptions<Request>,
  method: UnaryMethod<Request, Reply>,
  type: RequestType,
  handle: (request: Request, call: CallInfo, respond: Respond<Reply>, abort: (error: RpcError) => void) => void,
): void {
  const handler = unaryHandler(
    method,
    (request: Request, serverCall: ServerCall) =>
      new Promise<Reply>((resolve, reject) => {
        admit?.(serverCall, request);
        const nowMs = clock.monoMs();
        const isForwarded = serverCall.metadata[FORWARDED] !== undefined;
        handle(
          request,
          { nowMs, timeoutMs: serverCall.timeoutMs, isForwarded },
          (reply) => {
            metrics.done(type, clock.monoMs() - nowMs, reply.regionError !== undefined);
            resolve(reply);
          },
          (error) => {
            metrics.done(type, clock.monoMs() - nowMs, true);
            reject(error);
          },
        );
      }),
  );
  builder.rawUnary(method.path, checkedHandler(method.path, FORWARDED, handler));
}
