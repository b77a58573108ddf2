/** The serving side of a direct stream: the handlers are those of gRPC. */
import type { Socket } from 'node:net';
import { type CallerRole, RpcStatus, type StreamHandler } from '../../../env/net.ts';
import { CLIENT_ID_METADATA } from '../../client-id.ts';
import type { ResolvedGrpcNetOptions } from '../options.ts';
import { FIRST_BYTES_TIMEOUT_MS, peerOf, type CallerSocket } from '../port.ts';
import { progressOf } from '../socket-progress.ts';
import { SERVER_METHOD, type UploadLimit, uploaderOf } from '../upload-limit.ts';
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

export interface PortLimits {
  /** The port has too many connections; a refused client then uses the gRPC connection that it has. */
  readonly isOverLimit: boolean;
  readonly uploads: UploadLimit;
}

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

/** @param handlerOf one that has checked the role, and does not throw */
export function serveDirect(
  socket: CallerSocket,
  role: CallerRole,
  handlerOf: (method: string) => StreamHandler | undefined,
  options: ResolvedGrpcNetOptions,
  { isOverLimit, uploads }: PortLimits,
): void {
  const stream = new DirectStream(socket, 'server', options);
  const timer = setTimeout(() => socket.destroy(), FIRST_BYTES_TIMEOUT_MS).unref();
  stream.onOpen = (body) => {
    clearTimeout(timer);
    const opening = openingOf(body);
    if (!SERVER_METHOD.test(opening?.method ?? '')) {
      if (isOverLimit) {
        socket.destroy();
        return;
      }
      stream.limitUploads(uploads, uploaderOf(socket.caller, opening?.metadata[CLIENT_ID_METADATA], socket));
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
        sendProgress: () => (stream.bufferedBytes > 0 ? progressOf(socket) : undefined),
      });
    }
  };
}
