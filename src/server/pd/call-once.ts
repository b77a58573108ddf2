/** Single calls to other processes, for which PD keeps no connection. */
import type { Net } from '../../env/net.ts';
import { unaryCall } from '../../rpc/call.ts';
import type { UnaryMethod } from '../../rpc/method.ts';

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
