/**
 * The calling side of a direct stream. No message leaves before the other end has accepted. If something else answers, such as a
 * proxy for HTTP/2, the stream goes over gRPC, which also explains problems with TLS.
 */
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { utf8 } from '../../../base/bytes.ts';
import { type ByteStream, RpcStatus, type RpcStatusCode, type StreamEnd } from '../../../env/net.ts';
import { StreamCallbacks } from '../../stream-callbacks.ts';
import { Liveness } from '../liveness.ts';
import type { ResolvedGrpcNetOptions } from '../options.ts';
import { splitAddress } from '../tls-diagnosis.ts';
import { DirectStream } from './direct-stream.ts';
import { Kind } from './frames.ts';
import type { Opening } from './serve.ts';

const PORT_MAX = 65_535;
/** For a proxy that neither accepts nor refuses. */
const ACCEPT_MS_MAX = 2_000;

/** gRPC takes more forms of addresses than a socket does. */
export function isDialable(address: string): boolean {
  const { host, port } = splitAddress(address);
  return /^[^/]+$/.test(host) && Number.isInteger(port) && port > 0 && port <= PORT_MAX;
}

function socketTo(address: string, { tls }: ResolvedGrpcNetOptions): Socket {
  const { host, port } = splitAddress(address);
  const name = isIP(host) === 0 ? { servername: host } : {};
  const socket =
    tls === undefined ? connect(port, host) : connectTls({ host, port, secureContext: tls.context, ...name });
  return socket.setNoDelay();
}

export interface DirectCallOptions {
  readonly address: string;
  readonly opening: Opening;
  readonly options: ResolvedGrpcNetOptions;
  readonly overGrpc: () => ByteStream;
  /** Resolves with whether a gRPC server at the same address accepts a connection. */
  readonly reachesGrpc: () => Promise<boolean>;
  readonly onOver: () => void;
}

export class DirectCall extends StreamCallbacks implements ByteStream {
  readonly #onOver: () => void;
  #stream: ByteStream;
  /** What was sent before it was known which way; undefined from then on. */
  #early: Uint8Array[] | undefined = [];
  #hasEnded = false;
  #mayFallBack = false;

  constructor({ address, opening, options, overGrpc, reachesGrpc, onOver }: DirectCallOptions) {
    super();
    const socket = socketTo(address, options);
    const direct = new DirectStream(socket, 'caller', options);
    const liveness = new Liveness({
      quietMs: options.keepaliveTimeMs,
      patienceMs: options.keepaliveTimeoutMs,
      ask: () => direct.write(Kind.PING),
      onDead: (ms) => this.cancel(RpcStatus.UNAVAILABLE, `${address} has not responded for ${Math.round(ms / 1000)} s`),
      nowMs: () => performance.now(),
    });
    // A store that is only paused answers neither protocol, and its stream must not move to the slower one.
    const patience = setTimeout(() => {
      if (this.#early !== undefined) {
        void reachesGrpc().then((isReached) => isReached && this.#early !== undefined && socket.destroy());
      }
    }, ACCEPT_MS_MAX).unref();
    this.#onOver = onOver;
    this.#stream = direct;
    liveness.watch();
    socket.on('data', () => liveness.heard());
    socket.once('close', () => {
      liveness.rest();
      clearTimeout(patience);
    });
    socket.once('connect', () => (this.#mayFallBack = true));
    direct.onOpen = (body) => {
      if (body.length > 0) {
        direct.startPacing();
      }
      this.#use(direct);
    };
    direct.onEnd = (end) => (this.#mayFallBack ? this.#use(overGrpc()) : this.#finish(end));
    // The empty line makes an HTTP/1.1 proxy reject the frame immediately instead of waiting for the rest of a request.
    direct.write(Kind.OPEN, utf8(`${JSON.stringify(opening)}\r\n\r\n`));
  }

  get bufferedBytes(): number {
    return this.#early?.reduce((sum, { length }) => sum + length, 0) ?? this.#stream.bufferedBytes;
  }

  send(message: Uint8Array): boolean {
    if (this.#early === undefined) {
      return this.#stream.send(message);
    }
    this.#early.push(message);
    return false;
  }

  end(): void {
    this.#hasEnded = true;
    if (this.#early === undefined) {
      this.#stream.end();
    }
  }

  cancel(status: RpcStatusCode, message: string): void {
    this.#mayFallBack = false;
    this.#stream.cancel(status, message);
  }

  #use(stream: ByteStream): void {
    const early = this.#early ?? [];
    this.#early = undefined;
    this.#stream = stream;
    stream.onMessage = (message) => this.onMessage(message);
    stream.onHalfClose = () => this.onHalfClose();
    stream.onDrain = () => this.onDrain();
    stream.onEnd = (end) => this.#finish(end);
    const hasRoom = early.map((message) => stream.send(message)).at(-1);
    if (this.#hasEnded) {
      stream.end();
    } else if (hasRoom === true) {
      this.onDrain();
    }
  }

  #finish(end: StreamEnd): void {
    this.#early = undefined;
    this.#onOver();
    this.onEnd(end);
  }
}
