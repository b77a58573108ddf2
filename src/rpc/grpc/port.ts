/**
 * One TCP port. HTTP/2 connections go to the gRPC server, direct streams to theirs; all others are served as
 * HTTP/1.1. With certificates every connection is TLS first, and only those whose certificate is accepted go on. Owns
 * every socket, so that closing really closes.
 */
import {
  type IncomingMessage,
  type Server as HttpServer,
  type ServerResponse,
  createServer as createHttpServer,
} from 'node:http';
import { type Server as TcpServer, type Socket, createServer as createTcpServer } from 'node:net';
import { constants } from 'node:crypto';
import {
  type Server as TlsServer,
  type TLSSocket,
  createServer as createTlsServer,
  type SecureContextOptions,
} from 'node:tls';
import { InvariantError } from '../../base/assert.ts';
import { type CallerRole, RpcError, RpcStatus, type Caller, type Gate } from '../../env/net.ts';
import { trustPartialChains } from '../../base/partial-chains.ts';
import type { ResolvedGrpcNetOptions } from './options.ts';
import type { TlsCredentials } from './tls-credentials.ts';
import { lastWords } from './pages.ts';
import { refusalFrames, refusalOf, refusalPage } from './tls-refusal.ts';
import { denialOf } from '../roles.ts';
import { Kind } from './direct/frames.ts';
import { roleOf, admitTo } from './certificate-role.ts';
import { ConnectionShares } from './connection-shares.ts';
import { refuseCalls, tooManyConnections } from './connection-limit.ts';

/** How long a client that is turned away may take to read why. */
const REFUSAL_LINGER_MS = 1_000;

/** Silence after which the system asks a client's machine whether the connection still exists. */
const KEEPALIVE_MS = 30_000;

/** Beyond its limit the port accepts this many connections, to serve other stores and to tell clients why it refuses. */
const SPARE_CONNECTIONS = 12;

const HTTP2_PREFACE_START = 'PRI';
/** A connection that says nothing for so long is dropped; a handshake may take as long. */
export const FIRST_BYTES_TIMEOUT_MS = 10_000;
/** So is one for pages on which nothing moves for so long. */
const HTTP1_SILENCE_MS = 30_000;
/** First byte of a TLS handshake. */
const TLS_HANDSHAKE = 0x16;

/** gRPC shows its calls only a proxy of their socket, so the caller is a property and not the key of a map. */
export type CallerSocket = Socket & { caller?: Caller | undefined };

export interface PortHandlers
  extends Pick<ResolvedGrpcNetOptions, 'tls' | 'onTlsRefused' | 'connectionsMax' | 'onTooManyConnections'> {
  readonly gate?: Gate | undefined;
  readonly onHttp2: (socket: Socket, role: CallerRole) => void;
  /** @param isOverLimit the port has too many connections, and serves this one only if it comes from another server */
  readonly onDirect: (socket: Socket, role: CallerRole, isOverLimit: boolean) => void;
  readonly onHttp1: (request: IncomingMessage, response: ServerResponse) => void;
}

export class Port {
  readonly #handlers: PortHandlers;
  readonly #tcp: TcpServer;
  /** Never listens: it is handed the sockets of `#tcp`. */
  readonly #tls: TlsServer | undefined;
  readonly #http1: HttpServer;
  readonly #sockets = new Set<Socket>();
  readonly #shares = new ConnectionShares();
  /** HTTP/1.1 connections and their running requests; an idle one must not delay closing. */
  readonly #http1Requests = new Map<Socket, number>();
  #closing: Promise<void> | undefined;

  constructor(handlers: PortHandlers) {
    this.#handlers = handlers;
    this.#http1 = createHttpServer((request, response) => {
      this.#track(request.socket, response);
      handlers.onHttp1(request, response);
    });
    this.#http1.timeout = HTTP1_SILENCE_MS;
    this.#tls = handlers.tls === undefined ? undefined : this.#createTls(handlers.tls);
    this.#tcp = createTcpServer({ noDelay: true }, (socket) => this.#accept(socket));
    this.#tcp.maxConnections = handlers.connectionsMax + SPARE_CONNECTIONS;
  }

  /**
   * @param address `host:port`, where port 0 asks for a free one and brackets around an IPv6 host are kept.
   * @returns the address with the real port. Rejects with an RpcError that was certainly not sent.
   */
  bind(address: string): Promise<string> {
    const colon = address.lastIndexOf(':');
    const host = address.substring(0, colon);
    const port = Number(address.substring(colon + 1));
    return new Promise((resolve, reject) => {
      const refuse = (cause: Error): void => {
        reject(
          new RpcError(RpcStatus.UNAVAILABLE, `cannot listen on ${address}: ${cause.message}`, { sent: false, cause }),
        );
      };
      if (colon < 0 || !Number.isInteger(port) || port < 0 || port > 65_535) {
        refuse(new Error('not an address of the form host:port'));
        return;
      }
      this.#tcp.once('error', refuse);
      this.#tcp.listen({ host: host.replace(/^\[(.*)\]$/, '$1'), port }, () => {
        this.#tcp.off('error', refuse);
        const bound = this.#tcp.address();
        resolve(`${host}:${bound !== null && typeof bound === 'object' ? bound.port : port}`);
      });
    });
  }

  /** Stops accepting; sockets still open after `graceMs` are destroyed. Resolves when all are closed. */
  close(graceMs: number): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      const timer = setTimeout(() => this.#sockets.forEach((socket) => socket.destroy()), graceMs);
      this.#tcp.close(() => {
        clearTimeout(timer);
        resolve();
      });
      for (const [socket, requests] of this.#http1Requests) {
        if (requests === 0) {
          socket.destroy();
        }
      }
    });
    return this.#closing;
  }

  #track(socket: Socket, response: ServerResponse): void {
    this.#http1Requests.set(socket, (this.#http1Requests.get(socket) ?? 0) + 1);
    response.once('close', () => {
      const left = (this.#http1Requests.get(socket) ?? 1) - 1;
      this.#http1Requests.set(socket, left);
      if (left === 0 && this.#closing !== undefined) {
        socket.end();
      }
    });
  }

  #accept(socket: Socket): void {
    this.#sockets.add(socket);
    // Clients that vanished are found by the system: a timer of this process could not tell them from its own sleep.
    socket.setKeepAlive(true, KEEPALIVE_MS);
    socket.once('close', () => this.#sockets.delete(socket));
    // Resets by the other end; whoever serves the socket sees its end.
    socket.on('error', () => undefined);
    const tls = this.#tls;
    if (tls === undefined) {
      this.#serve(socket, 'admin');
      return;
    }
    this.#peek(socket, (first) => {
      if (first[0] === TLS_HANDSHAKE || isHttp2(first)) {
        tls.emit('connection', socket);
      } else {
        end(socket, lastWords('400 Bad Request', 'This port is encrypted: use https:// and a certificate.'));
      }
    });
  }

  /** Open connections keep what they began with. */
  renewTls(tls: TlsCredentials): void {
    if (this.#tls !== undefined) {
      this.#tls.setSecureContext(secureSettings(tls));
      trustPartialChains(this.#tls);
    }
  }

  #createTls(tls: TlsCredentials): TlsServer {
    const { onTlsRefused, gate } = this.#handlers;
    const server = createTlsServer({
      ...secureSettings(tls),
      // Clients of gRPC offer HTTP/2 alone. Browsers offer both, and pages are served over HTTP/1.1.
      ALPNCallback: ({ protocols }) => ['http/1.1', 'h2'].find((name) => protocols.includes(name)),
      handshakeTimeout: FIRST_BYTES_TIMEOUT_MS,
      // Every client is asked for a certificate. The verdict is ours, below, so that the client can be told why.
      requestCert: true,
      rejectUnauthorized: false,
    });
    trustPartialChains(server);
    server.on('secureConnection', (socket: TLSSocket & CallerSocket) => {
      socket.on('error', () => undefined);
      const verdict = refusalOf(socket) ?? (gate && admitTo(gate, socket));
      if (verdict === 'starting') {
        socket.destroy();
      } else if (typeof verdict === 'string') {
        onTlsRefused(peerOf(socket), verdict);
        end(socket, socket.alpnProtocol === 'h2' ? refusalFrames(verdict) : refusalPage(verdict));
      } else {
        const role = verdict?.role ?? roleOf(socket);
        socket.caller = verdict;
        this.#serve(socket, role === 'user' && verdict === undefined ? 'none' : role);
      }
    });
    server.on('tlsClientError', (error: Error & { readonly code?: string }, socket: TLSSocket) => {
      onTlsRefused(peerOf(socket), error.code ?? error.message);
      socket.destroy();
    });
    return server;
  }

  #serve(socket: CallerSocket, role: CallerRole): void {
    const pagesDenied = denialOf(role, 'read', 'a page', socket.caller?.name);
    this.#peek(socket, (first) => {
      const { connectionsMax, onTooManyConnections } = this.#handlers;
      const caller = socket.caller?.name ?? socket.remoteAddress ?? '';
      const isOverLimit = this.#sockets.size > connectionsMax && !this.#shares.makeRoomFor(caller);
      if (!isOverLimit) {
        this.#shares.add(caller, socket);
      }
      if (first[0] === Kind.OPEN) {
        this.#handlers.onDirect(socket, role, isOverLimit);
      } else if (isOverLimit) {
        const why = tooManyConnections(connectionsMax);
        onTooManyConnections(peerOf(socket), why);
        if (isHttp2(first)) {
          refuseCalls(socket, why, REFUSAL_LINGER_MS);
        } else {
          end(socket, lastWords('503 Service Unavailable', why));
        }
      } else if (isHttp2(first)) {
        this.#handlers.onHttp2(socket, role);
      } else if (pagesDenied !== undefined) {
        socket.caller?.noteDenial(pagesDenied);
        end(socket, lastWords('403 Forbidden', pagesDenied));
      } else {
        this.#http1Requests.set(socket, 0);
        socket.once('close', () => this.#http1Requests.delete(socket));
        this.#http1.emit('connection', socket);
      }
    });
  }

  /** Looks at the first bytes, which whoever takes the socket then reads again. */
  #peek(socket: Socket, then: (first: Buffer) => void): void {
    const timer = setTimeout(() => socket.destroy(), FIRST_BYTES_TIMEOUT_MS);
    const forget = (): void => clearTimeout(timer);
    socket.once('close', forget);
    const look = (): void => {
      const first = socket.read() as Buffer | null;
      if (first === null) {
        socket.once('readable', look);
        return;
      }
      forget();
      socket.off('close', forget);
      socket.unshift(first);
      then(first);
    };
    socket.once('readable', look);
  }
}

/** In practice the first segment holds the whole preface or a whole request line. */
const isHttp2 = (first: Buffer): boolean =>
  first.toString('latin1', 0, HTTP2_PREFACE_START.length) === HTTP2_PREFACE_START.substring(0, first.length);

/** Says something to a client that is turned away. */
function end(socket: Socket, words: string | Uint8Array): void {
  socket.end(words);
  // What the client may have sent already must be read, or the end of the connection overtakes the words.
  socket.resume();
  const timer = setTimeout(() => socket.destroy(), REFUSAL_LINGER_MS);
  socket.once('close', () => clearTimeout(timer));
}

function secureSettings({ ca, own }: TlsCredentials): SecureContextOptions {
  if (own === undefined) {
    throw new InvariantError('a listener with TLS has a certificate');
  }
  // No session is resumed: each connection shows its certificate anew. Connections are few and live long.
  return { ca, cert: own.cert, key: own.key, secureOptions: constants.SSL_OP_NO_TICKET };
}

/** Who is at the other end, for logs. */
export const peerOf = (socket: Socket): string => `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`;
