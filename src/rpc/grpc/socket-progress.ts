/** Tells a slow connection from a stalled one. */
import type { Socket } from 'node:net';

/** Node's public counters change only when a whole write has finished, which can take minutes on a slow link. */
interface Handle {
  readonly bytesWritten?: number;
  readonly writeQueueSize?: number;
  /** The TCP handle below a TLS handle. */
  readonly _parent?: Handle;
}

/** Returns the bytes that were received, plus those that the operating system has accepted for sending. */
export function progressOf(socket: Socket): number {
  const handle = (socket as { readonly _handle?: Handle | null })._handle;
  const { bytesWritten = 0, writeQueueSize = 0 } = handle?._parent ?? handle ?? {};
  return socket.bytesRead + bytesWritten - writeQueueSize;
}
