/**
 * The network seam: calls and streams of byte messages by method name. `rpc/grpc` implements it with gRPC, the
 * simulator with virtual links. Messages are always encoded bytes, so that two "machines" never share objects.
 */
import { AppError } from '../base/app-error.ts';
import { brandClasses } from '../base/brand.ts';
import type { KeyRange } from '../base/key-range.ts';

/** gRPC status codes in use. */
export const RpcStatus = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
} as const;
export type RpcStatusCode = (typeof RpcStatus)[keyof typeof RpcStatus];

/** A call ended with a status other than OK. `sent` is false only if the request certainly never left this process. */
export class RpcError extends AppError {
  readonly status: RpcStatusCode;
  readonly sent: boolean;

  constructor(
    status: RpcStatusCode,
    message: string,
    options: { readonly sent?: boolean; readonly cause?: unknown } = {},
  ) {
    super('Rpc', message, {
      retry: status === RpcStatus.UNAVAILABLE ? 'backoff' : 'never',
      outcome: options.sent === false ? 'not-applied' : 'unknown',
      details: { status },
      cause: options.cause,
    });
    this.status = status;
    this.sent = options.sent ?? true;
  }
}

/** How a stream ended. */
export interface StreamEnd {
  readonly status: RpcStatusCode;
  readonly message: string;
}

/**
 * One end of a bidirectional stream. Set the callbacks synchronously after getting the stream. Messages keep their
 * order. Nothing is delivered after `onEnd`, which is called exactly once.
 */
export interface ByteStream {
  /** Queues a message. False means the buffer is over its high-water mark: stop until `onDrain`. Ignored after the end. */
  send(message: Uint8Array): boolean;
  /** Like `send`, for one message that is the concatenation of the parts. They are not copied. */
  sendParts?(parts: readonly Uint8Array[]): boolean;
  /** Bytes queued locally and not yet handed to the transport; 0 if unknown. */
  readonly bufferedBytes: number;
  /** Calls `done` when nothing is queued locally any more, unless the stream ends first. It replaces an earlier callback. */
  whenSent?(done: () => void): void;
  /** No more messages from this end; on a server also finishes the call with OK. */
  end(): void;
  /** Breaks the stream at once with a status. */
  cancel(status: RpcStatusCode, message: string): void;
  /**
   * Stops the delivery of messages until `resume`, so that the other end is held back; a few that are on their way may
   * still come. Missing where messages cost nothing.
   */
  pause?(): void;
  resume?(): void;
  onMessage: (message: Uint8Array) => void;
  /** The other end will send no more messages. */
  onHalfClose: () => void;
  onDrain: () => void;
  onEnd: (end: StreamEnd) => void;
}

export interface CallOptions {
  /** Milliseconds from now after which the call fails with DEADLINE_EXCEEDED. Always required: nothing waits for ever. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  readonly metadata?: Readonly<Record<string, string>>;
}

export interface StreamOptions {
  readonly metadata?: Readonly<Record<string, string>>;
  /** It lives long and is busy: worth a connection of its own, where the network has a leaner way. Its caller cannot pause it. */
  readonly isDirect?: boolean;
  /** A direct stream keeps few bytes queued in the network, so that it does not delay other connections on a slow link. */
  readonly isPaced?: boolean;
}

export interface Channel {
  readonly address: string;
  /** @param method full name such as `/pdpb.PD/GetRegion`. Rejects with {@link RpcError}. */
  unary(method: string, request: Uint8Array, call: CallOptions): Promise<Uint8Array>;
  /** Opens a stream; connection failures arrive through `onEnd`. */
  stream(method: string, options?: StreamOptions): ByteStream;
  /** Breaks all calls and streams. Idempotent. */
  close(): void;
}

/** What a caller's certificate lets it do; see `rpc/roles.ts`. */
export type CallerRole = 'none' | 'user' | 'read' | 'write' | 'admin';

/** What an accepted certificate says. Fingerprints are SHA-256 hashes in hexadecimal. */
export interface Identity {
  readonly role: CallerRole;
  readonly name: string;
  readonly fingerprint: string;
  readonly keyFingerprint: string;
  /** Unix time in milliseconds. */
  readonly expiryMs: number;
  /** When the validity of the certificate began. */
  readonly issuedMs?: number | undefined;
  /** The subject names no role. `role` is then `admin`, unless the gate finds a user with this name. */
  readonly isRoleMissing: boolean;
}

/** The ranges of each list neither overlap nor touch. `read` includes `write`. */
export type KeyRights = Readonly<Record<'read' | 'write', readonly KeyRange[]>>;

/** The other end of one TLS connection. */
export interface Caller extends Identity {
  /** The present rights of the role `user`. Other roles apply to all keys. */
  readonly rights: KeyRights | undefined;
  /** The certificate was revoked, or its user has lost a right. The connection is about to be closed. */
  readonly isEvicted: boolean;
  noteDenial(message: string): void;
  /**
   * Registers a stream that must answer its calls in flight if the caller is evicted. The connection then stays open for a moment.
   * Returns a function that removes the listener.
   */
  onEviction(listener: () => void): () => void;
}

export interface Connection {
  destroy(): void;
  once(event: 'close', listener: () => void): void;
}

/** Decides who may connect, and destroys a connection when its caller loses a right. */
export interface Gate {
  admit(identity: Identity, connection: Connection): Caller | 'revoked' | 'unknown-user' | 'role-required' | 'starting';
}

export interface ServerCall {
  /** The network has checked it against the method. Default: `admin`. */
  readonly role?: CallerRole;
  /** It is undefined without TLS. */
  readonly caller?: Caller | undefined;
  /** Address of the caller, for logs. */
  readonly peer: string;
  readonly metadata: Readonly<Record<string, string>>;
  /** Milliseconds left until the caller's deadline; undefined if it set none. */
  readonly timeoutMs: number | undefined;
  /** For a unary call: calls the listener once, when the reply has left this process or the call was canceled. */
  onClose?(listener: () => void): void;
  /** Returns what a unary handler answers to send the concatenation of the parts without copying them. */
  replyOf?(parts: readonly Uint8Array[]): Uint8Array;
  /** Returns a number that changes when the connection makes progress, or undefined while this call has nothing to send. */
  sendProgress?(): number | undefined;
  /** Breaks a gRPC call with its connection, even if a reply is being sent. */
  abort?(): void;
}

/** Rejecting with an {@link RpcError} sends its status; anything else becomes UNKNOWN with the error's message. */
export type UnaryHandler = (request: Uint8Array, call: ServerCall) => Promise<Uint8Array>;
export type StreamHandler = (stream: ByteStream, call: ServerCall) => void;

export interface PageRequest {
  /** `GET` or another word of HTTP. */
  readonly method: string;
  /** Path and query as they were sent, for example `/stores?state=1`. */
  readonly target: string;
  /** The Host header of a plain-text request. Under TLS the client's certificate is checked instead. */
  readonly host?: string | undefined;
}

export interface Page {
  readonly contentType: string;
  /** Default: 200. */
  readonly status?: number;
  /** Where to ask instead. */
  readonly location?: string;
  /** Parts of a long page are made one by one, while their reader takes them. */
  readonly body: string | Iterable<string>;
}

/** A sentence for whoever reads it. */
export const textPage = (text: string, status = 200): Page => ({
  contentType: 'text/plain; charset=utf-8',
  status,
  body: `${text}\n`,
});

/** Answers browsers and programs that speak HTTP/1.1 on a port of calls. Must return at once. */
export type PageHandler = (request: PageRequest) => Page;

/** Handlers by full method name. Calls to other methods end with UNIMPLEMENTED. */
export interface ServiceTable {
  readonly unary: ReadonlyMap<string, UnaryHandler>;
  readonly stream: ReadonlyMap<string, StreamHandler>;
  /** The roles that methods need, in addition to those in `rpc/roles.ts`. */
  readonly roles?: ReadonlyMap<string, Exclude<CallerRole, 'none' | 'user'>>;
  /** The memory for large messages of clients that are still arriving. Default: no limit. */
  readonly uploadBytesMax?: number;
  /** Without a gate, users may call nothing. */
  readonly gate?: Gate | undefined;
  /** Default: a sentence that says what the port is for. */
  readonly pages?: PageHandler;
}

export interface Listener {
  /** `host:port` as bound; the port is real even when 0 was asked for. */
  readonly address: string;
  /** Stops accepting, lets running calls finish for up to `graceMs`, then breaks the rest. */
  close(graceMs: number): Promise<void>;
}

/** When the certificate of a process and its CA expire, in Unix seconds. */
export interface CertificateExpiry {
  readonly own?: number;
  readonly authority?: number;
}

export interface Net {
  /** Describes the certificates that new connections use. A network without TLS returns an empty object or lacks it. */
  certificateExpiry?(): CertificateExpiry;
  /** Describes the certificate of this process that new connections use. */
  identity?(): Identity | undefined;
  /** Never fails by itself; calls on the channel do. */
  dial(address: string): Channel;
  /** Rejects if the address cannot be bound. */
  listen(address: string, services: ServiceTable): Promise<Listener>;
}

brandClasses({ RpcError });
