/** The serving side of a direct stream: the handlers are those of gRPC. */
import type { Socket } from 'node:net';
import { type CallerRole, RpcStatus, type StreamHandler } from '../../../env/net.ts';
import type { ResolvedGrpcNetOptions } from '../options.ts';
import { FIRST_BYTES_TIMEOUT_MS, peerOf, type CallerSocket } from '../port.ts';
import { DirectStream } from './direct-stream.ts';
import { Kind } from './frames.ts';

export interface Opening {
  readonly method: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly isPaced?: boolean;
}

function openingOf(body: Buffer): Opening | undefined {
  try {
    const { method, metadata, isPaced } = JSON.parse(body.toString()) as Opening;
    return [method, ...Object.values(metadata)].every((text) => typeof text === 'string')
      ? { method, metadata, isPaced: isPaced === true }
      : undefined;
  } catch {
    return undefined;
  }
}

/** The streams between the servers of a cluster. Clients that take all connections must not keep them out. */
const SERVER_METHOD = /^\/braid\.(peer|pd)\./;

/** The caller's ping waits behind what it is sending, so the server answers without being asked while bytes arrive. */
function acknowledgeUploads(socket: Socket, stream: DirectStream, intervalMs: number): void {
  let dueMs = performance.now() + intervalMs;
  socket.on('data', () => {
    const nowMs = performance.now();
    if (nowMs >= dueMs && socket.writable && stream.bufferedBytes === 0) {
      dueMs = nowMs + intervalMs;
      stream.write(Kind.PONG);
    }
  });
}

/**
 * @param handlerOf one that has checked the role, and does not throw
 * @param isOverLimit the port has too many connections; a refused client then uses the gRPC connection that it has
 */
export function serveDirect(
  socket: CallerSocket,
  role: CallerRole,
  handlerOf: (method: string) => StreamHandler | undefined,
  options: ResolvedGrpcNetOptions,
  isOverLimit: boolean,
): void {
  const stream = new DirectStream(socket, 'server', options);
  const timer = setTimeout(() => socket.destroy(), FIRST_BYTES_TIMEOUT_MS).unref();
  stream.onOpen = (body) => {
    clearTimeout(timer);
    const opening = openingOf(body);
    if (isOverLimit && !SERVER_METHOD.test(opening?.method ?? '')) {
      socket.destroy();
      return;
    }
    if (opening?.isPaced === true) {
      stream.write(Kind.ACCEPTED, Uint8Array.of(1));
      stream.startPacing();
    } else {
      stream.write(Kind.ACCEPTED);
    }
    acknowledgeUploads(socket, stream, options.keepaliveTimeoutMs);
    const handler = opening && handlerOf(opening.method);
    if (opening === undefined || handler === undefined) {
      stream.cancel(RpcStatus.UNIMPLEMENTED, 'this port serves no such stream');
    } else {
      handler(stream, {
        role,
        caller: socket.caller,
        peer: peerOf(socket),
        metadata: opening.metadata,
        timeoutMs: undefined,
      });
    }
  };
}
