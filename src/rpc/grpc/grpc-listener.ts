/**
 * The serving side: one port with a table of byte handlers. The port does TLS, so gRPC always sees plain bytes. Each
 * role has a gRPC server of its own, in which the methods it may not call only refuse.
 */
import { constants, type Http2Server, type Http2Stream } from 'node:http2';
import {
  type ConnectionInjector,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type sendUnaryData,
} from '@grpc/grpc-js';
import { InvariantError } from '../../base/assert.ts';
import {
  type CallerRole,
  type Listener,
  RpcError,
  RpcStatus,
  type RpcStatusCode,
  type ServerCall,
  type ServiceTable,
  type StreamEnd,
  type StreamHandler,
  type UnaryHandler,
  type Caller,
} from '../../env/net.ts';
import { CLIENT_ID_METADATA } from '../client-id.ts';
import { serveDirect } from './direct/serve.ts';
import { GrpcStream } from './grpc-stream.ts';
import { Http2Uploads } from './http2-uploads.ts';
import { type ResolvedGrpcNetOptions, serverSettings } from './options.ts';
import { placeholderFor } from './message-parts.ts';
import { SERVER_METHOD, UploadLimit } from './upload-limit.ts';
import { servePages } from './pages.ts';
import { Port, type CallerSocket } from './port.ts';
import type { TlsCredentials } from './tls-credentials.ts';
import { fromBuffer, toBuffer } from './raw-message.ts';
import { progressOf } from './socket-progress.ts';
import { fromMetadata, toMetadata } from './status.ts';
import { denialOfMethod } from '../roles.ts';

type UnaryCall = ServerUnaryCall<Uint8Array, Uint8Array>;
type DuplexCall = ServerDuplexStream<Uint8Array, Uint8Array>;

/** Reads metadata and deadline only when asked: most calls never look at them. */
class GrpcServerCall implements ServerCall {
  readonly role: CallerRole;
  readonly caller: Caller | undefined;
  readonly #call: UnaryCall | DuplexCall;
  #metadata: Readonly<Record<string, string>> | undefined;

  constructor(call: UnaryCall | DuplexCall, role: CallerRole) {
    this.caller = callerOf(call);
    this.role = role === 'user' && this.caller === undefined ? 'none' : role;
    this.#call = call;
  }

  get peer(): string {
    return this.#call.getPeer();
  }

  get metadata(): Readonly<Record<string, string>> {
    return (this.#metadata ??= fromMetadata(this.#call.metadata));
  }

  get timeoutMs(): number | undefined {
    const deadline = this.#call.getDeadline();
    const atMs = typeof deadline === 'number' ? deadline : deadline.getTime();
    return Number.isFinite(atMs) ? Math.max(0, atMs - Date.now()) : undefined;
  }

  onClose(listener: () => void): void {
    const stream = http2StreamOf(this.#call);
    if (stream?.destroyed === false) {
      stream.once('close', listener);
    } else {
      listener();
    }
  }

  replyOf(parts: readonly Uint8Array[]): Uint8Array {
    return placeholderFor(this.#call, parts);
  }

  sendProgress(): number | undefined {
    const stream = http2StreamOf(this.#call);
    return stream?.session?.destroyed === false && stream.writableLength > 0
      ? progressOf(stream.session.socket)
      : undefined;
  }

  abort(): void {
    // A reset of the stream would wait for the bytes that the client does not read.
    http2StreamOf(this.#call)?.session?.destroy();
  }
}

interface StatusError {
  readonly code: RpcStatusCode;
  readonly details: string;
}

/** Returns the status for the error of a handler. A broken invariant is also reported to the owner of the network. */
function statusAfter(error: unknown, options: ResolvedGrpcNetOptions): StatusError {
  if (isInvariantError(error)) {
    options.onInvariantError(error);
  }
  if (error instanceof RpcError) {
    return { code: error.status, details: error.message };
  }
  return { code: RpcStatus.UNKNOWN, details: error instanceof Error ? error.message : String(error) };
}

const isInvariantError = (error: unknown): boolean =>
  error instanceof InvariantError || (error instanceof Error && error.cause instanceof InvariantError);

/** The HTTP/2 stream below a grpc-js server call, which its public interface does not show. */
const http2StreamOf = (call: UnaryCall | DuplexCall): Http2Stream | undefined =>
  (call as unknown as { readonly call?: { readonly stream?: Http2Stream } }).call?.stream;

/** Returns undefined without TLS, and if the connection has just closed. */
function callerOf(call: UnaryCall | DuplexCall): Caller | undefined {
  const session = http2StreamOf(call)?.session;
  return session?.destroyed === false ? (session.socket as CallerSocket).caller : undefined;
}

const resetHttp2Stream = (call: DuplexCall, code: number): void => http2StreamOf(call)?.close(code);

const http2ServersOf = (server: Server): Iterable<Http2Server> =>
  (server as unknown as { readonly http2Servers: ReadonlyMap<Http2Server, unknown> }).http2Servers.keys();

/**
 * grpc-js applies its setting for receive windows to channels only, and shows no HTTP/2 server to set them on. With the
 * protocol's 64 KiB a sender waits for a round trip after every few large values.
 */
function widenWindows(server: Http2Server, bytes: number): void {
  server.updateSettings({ initialWindowSize: bytes });
  server.on('session', (session) => session.setLocalWindowSize(bytes));
}

/** The status queues behind unsent messages; a reader that stopped reading must not keep a broken stream alive. */
function resetWhenStuck(call: DuplexCall, stream: GrpcStream, flushMs: number): void {
  let unsentBytes = stream.bufferedBytes;
  const timer = setInterval(() => {
    if (stream.bufferedBytes > 0 && stream.bufferedBytes === unsentBytes) {
      resetHttp2Stream(call, constants.NGHTTP2_CANCEL);
    }
    unsentBytes = stream.bufferedBytes;
  }, flushMs);
  call.once('close', () => clearInterval(timer));
}

/** Most clients close their half of a stream within this time after its status, which saves the reset. */
const HALF_OPEN_MS_MAX = 100;

/**
 * Unlike other gRPC servers, grpc-js leaves the client's half of a finished stream open. client-rust would keep sending its
 * requests for timestamps into it, and wait forever for the answers.
 */
function closeClientHalf(call: DuplexCall): void {
  setTimeout(() => resetHttp2Stream(call, constants.NGHTTP2_NO_ERROR), HALF_OPEN_MS_MAX).unref();
}

export interface GrpcListener extends Listener {
  /** For connections from now on. */
  renewTls(tls: TlsCredentials): void;
}

/**
 * Serves until closed.
 *
 * Rejects if the address cannot be bound. The returned address names the real port.
 */
export async function listenGrpc(
  address: string,
  services: ServiceTable,
  options: ResolvedGrpcNetOptions,
): Promise<GrpcListener> {
  const servers = new Map<CallerRole, RoleServer>();
  const uploads = new UploadLimit(services.uploadBytesMax ?? Infinity);
  const port = new Port({
    ...options,
    onHttp2: (socket, role) => {
      const served = servers.getOrInsertComputed(role, () => serverFor(role, services, options, uploads));
      served.connections.injectConnection(socket);
    },
    onDirect: (socket, role, isOverLimit) => {
      const handlerOf = (path: string): StreamHandler | undefined => {
        const handler = services.stream.get(path);
        return handler && cancelsAtError(guarded(services, role, path, handler), options);
      };
      serveDirect(socket, role, handlerOf, options, { isOverLimit, uploads });
    },
    onHttp1: servePages(services.pages),
    gate: services.gate,
  });
  const bound = await port.bind(address);
  return {
    address: bound,
    renewTls: (tls) => port.renewTls(tls),
    close: async (graceMs) => {
      const closed = port.close(graceMs);
      // Tells callers to go elsewhere and lets their running calls finish.
      servers.forEach(({ connections }) => connections.drain(graceMs));
      await closed;
      servers.forEach(({ server }) => server.forceShutdown());
    },
  };
}

interface RoleServer {
  readonly server: Server;
  readonly connections: ConnectionInjector;
}

function guarded<Input, Output>(
  { roles }: ServiceTable,
  role: CallerRole,
  path: string,
  handler: (input: Input, call: ServerCall) => Output,
): typeof handler {
  const isAllowed = denialOfMethod(role, path, roles) === undefined;
  return (input, call) => {
    if (call.caller?.isEvicted === true) {
      throw new RpcError(RpcStatus.UNAVAILABLE, 'the rights of this connection have changed: reconnect');
    }
    if (isAllowed && call.role === role) {
      return handler(input, call);
    }
    const denial = denialOfMethod(call.role ?? role, path, roles, call.caller?.name) as string;
    call.caller?.noteDenial(denial);
    throw new RpcError(RpcStatus.PERMISSION_DENIED, denial);
  };
}

function serverFor(
  role: CallerRole,
  services: ServiceTable,
  options: ResolvedGrpcNetOptions,
  uploads: UploadLimit,
): RoleServer {
  const server = new Server(serverSettings(options));
  for (const [path, handler] of services.unary) {
    const serve = serveUnary(guarded(services, role, path, handler), role, options);
    server.register(path, serve, toBuffer, fromBuffer, 'unary');
  }
  for (const [path, handler] of services.stream) {
    const serve = serveStream(guarded(services, role, path, handler), role, options);
    server.register(path, serve, toBuffer, fromBuffer, 'bidi');
  }
  const connections = server.createConnectionInjector(ServerCredentials.createInsecure());
  for (const inner of http2ServersOf(server)) {
    widenWindows(inner, options.receiveWindowBytes);
    limitUploads(inner, services, uploads, options.receiveWindowBytes);
  }
  return { server, connections };
}

function limitUploads(server: Http2Server, services: ServiceTable, limit: UploadLimit, windowBytes: number): void {
  server.on('session', (session) => {
    const uploads = new Http2Uploads(limit, session, windowBytes);
    // Node's own listener, which passes the stream to grpc-js, was added before this one.
    session.on('stream', (stream, headers) => {
      const path = headers[':path'] ?? '';
      const isUnary = services.unary.has(path);
      if (isUnary || (services.stream.has(path) && !SERVER_METHOD.test(path))) {
        uploads.watch(stream, headers[CLIENT_ID_METADATA]?.toString(), isUnary);
      }
    });
  });
}

function serveUnary(handler: UnaryHandler, role: CallerRole, options: ResolvedGrpcNetOptions) {
  return (call: UnaryCall, reply: sendUnaryData<Uint8Array>): void => {
    const refuse = (error: unknown): void => reply(statusAfter(error, options));
    try {
      handler(call.request, new GrpcServerCall(call, role)).then((bytes) => reply(null, bytes), refuse);
    } catch (error) {
      refuse(error);
    }
  };
}

function serveStream(handler: StreamHandler, role: CallerRole, options: ResolvedGrpcNetOptions) {
  return (call: DuplexCall): void => {
    let outcome: StreamEnd | undefined;
    let isBroken = false;
    const breakCall = (status: RpcStatusCode, message: string): void => {
      // A handler may refuse each of the messages that have already arrived.
      if (isBroken) {
        return;
      }
      isBroken = true;
      outcome ??= { status, message };
      call.emit('error', { code: status, details: message });
      resetWhenStuck(call, stream, options.cancelFlushMs);
    };
    // A paused stream of objects would still read 16 messages of any size, and grpc-js has no option for that.
    (call as unknown as { _readableState: { highWaterMark: number } })._readableState.highWaterMark = 0;
    const stream = new GrpcStream({
      call: {
        write: (message, done) => call.write(message, done),
        end: () => {
          outcome ??= { status: RpcStatus.OK, message: '' };
          call.end();
        },
        on: (event, listener) => call.on(event, listener),
        pause: () => call.pause(),
        resume: () => call.resume(),
      },
      sendBufferHighBytes: options.sendBufferHighBytes,
      join: (parts) => placeholderFor(call, parts),
      abort: breakCall,
    });
    call.on('end', () => stream.halfClosed());
    // Comes once at the end of every call, however it ended.
    call.on('cancelled', () => {
      stream.finish(outcome ?? { status: RpcStatus.CANCELLED, message: 'the caller disconnected' });
      closeClientHalf(call);
    });
    // Clients wait for the initial metadata before they count a stream as open.
    call.sendMetadata(toMetadata());
    cancelsAtError(handler, options)(stream, new GrpcServerCall(call, role));
  };
}

function cancelsAtError(handler: StreamHandler, options: ResolvedGrpcNetOptions): StreamHandler {
  return (stream, call) => {
    try {
      handler(stream, call);
    } catch (error) {
      const { code, details } = statusAfter(error, options);
      stream.cancel(code, details);
    }
  };
}
