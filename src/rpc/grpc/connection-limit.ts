/**
 * How many connections a process accepts. Each takes a file descriptor, and a store that has none left cannot open the
 * files of its database.
 */
import { readFileSync } from 'node:fs';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { RpcStatus } from '../../env/net.ts';

/** Kept free for the database, the log file, outgoing connections and the runtime. */
const RESERVED_MIN = 80;
const RESERVED_SHARE = 1 / 4;
const CONNECTIONS_MIN = 16;

/** Node raises the soft limit to the hard one when it starts. Returns Infinity where the system sets or tells none. */
function openFilesLimit(): number {
  if (process.platform === 'linux') {
    try {
      return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity);
    } catch {
      return Infinity;
    }
  }
  const { userLimits } = process.report.getReport() as { userLimits?: { open_files?: { soft?: unknown } } };
  const soft = userLimits?.open_files?.soft;
  return typeof soft === 'number' ? soft : Infinity;
}

export function connectionLimit(openFiles: number = openFilesLimit()): number {
  return openFiles === Infinity
    ? Infinity
    : Math.max(CONNECTIONS_MIN, Math.floor(openFiles - Math.max(RESERVED_MIN, openFiles * RESERVED_SHARE)));
}

export const tooManyConnections = (limit: number): string =>
  `the server has reached its limit of ${limit} connections; close unused clients, or raise its limit of open files (ulimit -n)`;

/** Answers the first gRPC calls of a connection with the reason for its refusal, and closes it after `lingerMs` at most. */
export function refuseCalls(socket: Socket, why: string, lingerMs: number): void {
  const timer = setTimeout(() => socket.destroy(), lingerMs);
  socket.once('close', () => clearTimeout(timer));
  const status = { 'grpc-status': RpcStatus.UNAVAILABLE, 'grpc-message': encodeURIComponent(why) };
  createServer()
    .on('stream', (stream: ServerHttp2Stream) => {
      stream.on('error', () => undefined).resume();
      stream.respond({ ':status': 200, 'content-type': 'application/grpc', ...status }, { endStream: true });
      stream.session?.close();
    })
    .emit('connection', socket);
}
