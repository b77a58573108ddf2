/** Single calls to other processes, for which PD keeps no connection. */
import type { Net, ServerCall } from '../../env/net.ts';
import { unaryCall } from '../../rpc/call.ts';
import type { UnaryMethod } from '../../rpc/method.ts';

/** A wait takes at most half of the caller's time, so that the caller gets an answer instead of a timeout. */
export const waitLimitMs = (call: ServerCall, maxMs: number): number =>
  Math.min(maxMs, Math.ceil((call.timeoutMs ?? Infinity) / 2));

export async function callOnce<Request, Reply>(
  net: Net,
  address: string,
  method: UnaryMethod<Request, Reply>,
  request: Request,
  timeoutMs: number,
): Promise<Reply> {
  const channel = net.dial(address);
  try {
    return await unaryCall(channel, method, request, { timeoutMs });
  } finally {
    channel.close();
  }
}
