/** Unary gRPC calls on Node's HTTP/2. Nothing is ever sent twice. */
import { once } from 'node:events';
import { type ClientHttp2Session, connect } from 'node:http2';
import { buffer } from 'node:stream/consumers';
import { encode, type Fields, Message } from './protobuf.ts';

const HEAD_BYTES = 5;
const TIMEOUT_MS = 1000;

export class RawError extends Error {
  /** The request has certainly had no effect. */
  readonly isDefinite: boolean;

  constructor(code: string, isDefinite: boolean) {
    super(code);
    this.isDefinite = isDefinite;
  }
}

export class Connections {
  readonly #sessions = new Map<string, ClientHttp2Session>();

  /** @throws RawError */
  async call(address: string, path: string, request: Fields): Promise<Message> {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const session = await this.#session(address, signal);
    const frame = Buffer.concat([Buffer.alloc(HEAD_BYTES), encode(request)]);
    frame.writeUInt32BE(frame.length - HEAD_BYTES, 1);
    try {
      const stream = session.request(
        { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' },
        { signal },
      );
      let status: unknown;
      stream.on('trailers', (trailers) => {
        status = trailers['grpc-status'];
      });
      const reply = await buffer(stream.end(frame));
      if (status === '0' && reply.readUInt32BE(1) === reply.length - HEAD_BYTES) {
        return new Message(reply.subarray(HEAD_BYTES));
      }
    } catch {
      // However the call broke, its request may have arrived.
    }
    throw new RawError('NoAnswer', false);
  }

  close(): void {
    this.#sessions.forEach((session) => session.destroy());
  }

  async #session(address: string, signal: AbortSignal): Promise<ClientHttp2Session> {
    let session = this.#sessions.get(address);
    if (session === undefined || session.closed || session.destroyed) {
      session = connect(`http://${address}`).on('error', () => undefined);
      this.#sessions.set(address, session);
    }
    if (session.connecting) {
      await once(session, 'connect', { signal }).catch(() => Promise.reject(new RawError('NoConnection', true)));
    }
    return session;
  }
}
