/** A proxy on loopback that injects faults between an S3 client and its server. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

export interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Uint8Array;
  /** Sends only this many bytes of the body, and then resets the connection or, with `stalls`, leaves it open. */
  readonly cutAt?: number;
  readonly stalls?: boolean;
}

/** Decides the reply to a request. `forward` sends the request to the server; without it, the server sees nothing. */
export type Fault = (
  incoming: IncomingMessage,
  forward: () => Promise<Reply>,
) => Promise<Reply | 'reset' | 'silence'> | Reply | 'reset' | 'silence';

export const errorReply = (status: number, code: string): Reply => ({
  status,
  headers: { 'content-type': 'application/xml' },
  body: Buffer.from(
    `<?xml version="1.0" encoding="UTF-8"?>\n<Error><Code>${code}</Code><Message>injected</Message></Error>`,
  ),
});

/** @param target the endpoint of the server */
export async function startS3Proxy(target: string, fault: Fault): Promise<Disposable & { readonly endpoint: string }> {
  async function serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await buffer(incoming);
    const reply = await fault(incoming, async () => {
      // The signature covers the Host header, so the headers stay as they are.
      const outgoing = request(`${target}${incoming.url}`, { method: incoming.method, headers: incoming.headers });
      const [answer] = (await once(outgoing.end(body), 'response')) as [IncomingMessage];
      return { status: answer.statusCode ?? 0, headers: answer.headers, body: await buffer(answer) };
    });
    if (reply === 'reset') {
      response.destroy();
    } else if (reply !== 'silence') {
      response.writeHead(reply.status, reply.headers);
      if (reply.cutAt === undefined) {
        response.end(reply.body);
      } else {
        response.write(reply.body.subarray(0, reply.cutAt), () => reply.stalls === true || response.destroy());
      }
    }
  }
  const server = createServer((incoming, response) => void serve(incoming, response).catch(() => response.destroy()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}
