/** The dialing side: one connection to one address, opened by the first call and reopened as long as calls come. */
import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import {
  type ChannelCredentials,
  type Client,
  type ClientDuplexStream,
  type ServiceError,
  type StatusObject,
  connectivityState,
  credentials,
} from '@grpc/grpc-js';
import { onAbort } from '../../base/abort.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';
import {
  type ByteStream,
  type CallOptions,
  type Channel,
  RpcError,
  RpcStatus,
  type RpcStatusCode,
  type StreamEnd,
  type StreamOptions,
} from '../../env/net.ts';
import { ignore } from '../stream-callbacks.ts';
import { AbortableClient } from './abortable-client.ts';
import { BulkTraffic } from './bulk-traffic.ts';
import { DirectCall, isDialable } from './direct/dial.ts';
import { GrpcStream } from './grpc-stream.ts';
import { Liveness } from './liveness.ts';
import { type ResolvedGrpcNetOptions, channelSettings } from './options.ts';
import { fromBuffer, toBuffer } from './raw-message.ts';
import { ResetBudget } from './reset-budget.ts';
import type { TlsCredentials } from './tls-credentials.ts';
import { diagnose, mayBeTls, splitAddress } from './tls-diagnosis.ts';
import type { TlsFailure } from '../tls-failure.ts';
import { toCallError, toMetadata, toStreamEnd } from './status.ts';

type Breaker = (status: RpcStatusCode, why: string) => void;

const NOTHING_TO_EXPLAIN: Promise<undefined> = Promise.resolve(undefined);

/** gRPC insists on announcing a name, which an address is not; servers of ours do not look at it. */
const NAME_OF_ADDRESSES = 'braid';

function channelCredentials(address: string, tls: TlsCredentials | undefined): ChannelCredentials {
  if (tls === undefined) {
    return credentials.createInsecure();
  }
  const { host } = splitAddress(address);
  return credentials.createFromSecureContext(tls.context, {
    checkServerIdentity: (_announced, certificate) => checkServerIdentity(host, certificate),
  });
}

const nameSettings = (address: string, tls: TlsCredentials | undefined): Record<string, string> =>
  tls !== undefined && isIP(splitAddress(address).host) !== 0
    ? { 'grpc.ssl_target_name_override': NAME_OF_ADDRESSES }
    : {};

/** Served on every port; whatever comes back is a sign of life. */
const PROBE_METHOD = '/grpc.health.v1.Health/Check';
/**
 * A probe fails only after this many turns of the event loop. Connecting takes several turns, and a process whose turns are long
 * must not blame the other end for that.
 */
const PROBE_TURNS = 10;
/** `setTimeout` fires at once when asked for more. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
const nowMs = (): number => performance.now();

/** As gRPC writes time-outs: at most eight digits and a unit. */
function timeoutText(ms: number): string {
  const MS_MAX = 99_999_999;
  return ms <= MS_MAX ? `${Math.max(1, Math.ceil(ms))}m` : `${Math.min(MS_MAX, Math.ceil(ms / 1000))}S`;
}

/** A stream that is over as soon as its owner has set the callbacks. */
function endedStream(end: StreamEnd): ByteStream {
  const stream = new GrpcStream({
    call: { write: () => true, end: ignore, on: ignore, pause: ignore, resume: ignore },
    sendBufferHighBytes: 0,
    abort: ignore,
  });
  queueMicrotask(() => stream.finish(end));
  return stream;
}

export class GrpcChannel implements Channel {
  readonly address: string;
  #options: ResolvedGrpcNetOptions;
  #client: Client;
  /** A second connection, for probes that would wait behind bulk traffic on the first. */
  #probeClient: Client | undefined;
  readonly #bulk: BulkTraffic = new BulkTraffic(nowMs);
  /** The open connection began with certificates that were renewed since. */
  #isOutdated = false;
  readonly #liveness: Liveness;
  readonly #resets: ResetBudget = new ResetBudget(nowMs);
  /** Breaks each running call or stream. */
  readonly #running = new Set<Breaker>();
  /** Each watches its own connection. */
  readonly #direct = new Set<DirectCall>();
  readonly #onClosed: (channel: GrpcChannel) => void;
  readonly #pollTls: () => void;
  #diagnosis: Promise<TlsFailure | undefined> | undefined;
  #isClosed = false;

  constructor(
    address: string,
    options: ResolvedGrpcNetOptions,
    onClosed: (channel: GrpcChannel) => void,
    pollTls: () => void,
  ) {
    this.address = address;
    this.#options = options;
    this.#onClosed = onClosed;
    this.#pollTls = pollTls;
    this.#client = this.#createClient();
    this.#liveness = new Liveness({
      quietMs: options.keepaliveTimeMs,
      patienceMs: options.keepaliveTimeoutMs,
      ask: () => this.#probe(),
      onDead: (silentMs) => this.#replaceConnection(silentMs),
      nowMs,
    });
  }

  #createClient(): Client {
    this.#isOutdated = false;
    this.#closeProbeClient();
    return this.#dial();
  }

  #closeProbeClient(): void {
    this.#probeClient?.close();
    this.#probeClient = undefined;
  }

  #clientFor(method: string): Client {
    return method === PROBE_METHOD && this.#bulk.isFlowing ? (this.#probeClient ??= this.#dial()) : this.#client;
  }

  #dial(): Client {
    const { address } = this;
    return new AbortableClient(address, channelCredentials(address, this.#options.tls), {
      ...channelSettings(this.#options),
      ...nameSettings(address, this.#options.tls),
    });
  }

  #probe(): void {
    const client = this.#clientFor(PROBE_METHOD);
    const probe = client.makeUnaryRequest(PROBE_METHOD, toBuffer, fromBuffer, EMPTY_BYTES, (error) => {
      this.#running.delete(breakProbe);
      this.#noteAnswer(client, error);
    });
    const breakProbe: Breaker = () => probe.cancel();
    // Not counted as a call of anybody's: alone it would keep the connection under watch for ever.
    this.#running.add(breakProbe);
  }

  /** A second connection that cannot be opened is no sign of life. */
  #noteAnswer(client: Client, error: ServiceError | null): void {
    if (client === this.#client || error === null) {
      this.#liveness.heard();
    }
  }

  /** The other end is silent: what runs is broken, and the next call opens a new connection. */
  #replaceConnection(silentMs: number): void {
    const why = `${this.address} has not responded for ${Math.round(silentMs / 1000)} s`;
    const dead = this.#client;
    this.#client = this.#createClient();
    for (const breakCall of [...this.#running]) {
      breakCall(RpcStatus.UNAVAILABLE, why);
    }
    dead.close();
  }

  /** An open connection stays; the next one begins with these. */
  renewTls(tls: TlsCredentials): void {
    this.#options = { ...this.#options, tls };
    this.#isOutdated = true;
    this.#closeProbeClient();
  }

  get #isConnected(): boolean {
    return this.#client.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  /** gRPC keeps the certificates of a client for all its connections, so a new connection needs a new client. */
  #renewIfDisconnected(): void {
    if (this.#isOutdated && !this.#isConnected) {
      const outdated = this.#client;
      this.#client = this.#createClient();
      outdated.close();
    }
  }

  #begin(breaker: Breaker): void {
    this.#running.add(breaker);
    this.#liveness.watch();
  }

  #end(breaker: Breaker): void {
    this.#running.delete(breaker);
    if (this.#running.size === 0) {
      this.#liveness.rest();
    }
  }

  unary(method: string, request: Uint8Array, call: CallOptions): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) {
        reject(new RpcError(RpcStatus.CANCELLED, `the channel to ${this.address} is closed`, { sent: false }));
        return;
      }
      const { signal } = call;
      if (signal?.aborted === true) {
        reject(new RpcError(RpcStatus.CANCELLED, 'canceled by the caller', { sent: false, cause: signal.reason }));
        return;
      }
      // The server is told the deadline, and this side keeps it by itself: gRPC would reset the stream.
      const metadata = toMetadata(call.metadata);
      metadata.set('grpc-timeout', timeoutText(call.timeoutMs));
      let isOver = false;
      let forgetSignal: (() => void) | undefined;
      const finish = (): void => {
        isOver = true;
        this.#bulk.noteEnded(running);
        clearTimeout(timer);
        forgetSignal?.();
        this.#end(breakCall);
      };
      this.#renewIfDisconnected();
      const client = this.#clientFor(method);
      const running = client.makeUnaryRequest(
        method,
        toBuffer,
        fromBuffer,
        request,
        metadata,
        (error: ServiceError | null, reply?: Uint8Array) => {
          this.#resets.ended(running);
          this.#noteAnswer(client, error);
          if (isOver) {
            return;
          }
          finish();
          if (error !== null) {
            this.#explain(error.details).then(
              (failure) => reject(toCallError(error, failure)),
              () => reject(toCallError(error, undefined)),
            );
          } else if (reply === undefined) {
            reject(new RpcError(RpcStatus.INTERNAL, 'the call ended without a reply'));
          } else {
            resolve(reply);
          }
        },
      );
      this.#bulk.noteRequest(running, request.length);
      running.on('metadata', () => this.#bulk.noteReplyBegun(running));
      const breakCall: Breaker = (status, why) => {
        finish();
        running.cancel();
        reject(new RpcError(status, why));
      };
      const expire = (): void => {
        if (!isOver) {
          finish();
          this.#resets.expire(running);
          reject(
            new RpcError(
              RpcStatus.DEADLINE_EXCEEDED,
              `no response from ${this.address} within ${Math.round(call.timeoutMs)} ms`,
            ),
          );
        }
      };
      // A process that stood still sees its timers first, and then the answers that arrived meanwhile.
      let turns = method === PROBE_METHOD ? PROBE_TURNS : 1;
      const timer: NodeJS.Timeout = setTimeout(
        () => (--turns > 0 ? timer.refresh() : setImmediate(expire)),
        Math.min(call.timeoutMs / turns, TIMEOUT_MS_MAX),
      );
      this.#begin(breakCall);
      if (signal !== undefined) {
        forgetSignal = onAbort(signal, () => {
          finish();
          this.#resets.cancel(running);
          reject(new RpcError(RpcStatus.CANCELLED, 'canceled by the caller', { cause: signal.reason }));
        });
      }
    });
  }

  stream(method: string, options: StreamOptions = {}): ByteStream {
    if (this.#isClosed) {
      return endedStream({ status: RpcStatus.CANCELLED, message: `the channel to ${this.address} is closed` });
    }
    if (options.isDirect === true && isDialable(this.address)) {
      return this.#directStream(method, options);
    }
    this.#renewIfDisconnected();
    const call: ClientDuplexStream<Uint8Array, Uint8Array> = this.#client.makeBidiStreamRequest(
      method,
      toBuffer,
      fromBuffer,
      toMetadata(options.metadata),
      {},
    );
    const abort = (status: RpcStatusCode, message: string): void => {
      call.call?.cancelWithStatus(status, message);
    };
    const stream = new GrpcStream({ call, sendBufferHighBytes: this.#options.sendBufferHighBytes, abort });
    const breakStream: Breaker = (status, why) => stream.cancel(status, why);
    // Messages that arrived before the status may still wait in Node's buffer; its end event comes behind them.
    let ended: StreamEnd | undefined;
    let isDrained = false;
    const finishIfBoth = (): void => {
      if (ended !== undefined && isDrained) {
        this.#end(breakStream);
        stream.finish(ended);
      }
    };
    call.on('status', (status: StatusObject) => {
      const finishWith = (failure?: TlsFailure): void => {
        ended = toStreamEnd(status, failure);
        finishIfBoth();
      };
      // Streams are opened again and again by their owners; only those that should be encrypted are worth a look.
      if (this.#options.tls === undefined) {
        finishWith();
      } else {
        this.#explain(status.details).then(finishWith, () => finishWith());
      }
    });
    call.on('end', () => {
      isDrained = true;
      finishIfBoth();
    });
    // Only keeps the process alive: the status event that follows says the same.
    call.on('error', () => undefined);
    call.on('data', (message: Uint8Array) => {
      this.#liveness.heard();
      this.#bulk.noteStreamed(message.length);
    });
    this.#begin(breakStream);
    return stream;
  }

  #directStream(method: string, { metadata = {}, isPaced = false }: StreamOptions): ByteStream {
    const call: DirectCall = new DirectCall({
      address: this.address,
      opening: { method, metadata, isPaced },
      options: this.#options,
      overGrpc: () => {
        this.#options.onNotDirect(this.address);
        return this.stream(method, { metadata });
      },
      reachesGrpc: () => this.#connects(),
      onOver: () => this.#direct.delete(call),
    });
    this.#direct.add(call);
    return call;
  }

  /** Opens the gRPC connection if there is none. Resolves with whether the other end completed its handshake in time. */
  #connects(): Promise<boolean> {
    if (this.#isClosed) {
      return Promise.resolve(false);
    }
    return new Promise((resolve) => {
      this.#renewIfDisconnected();
      this.#client.waitForReady(Date.now() + this.#options.keepaliveTimeoutMs, (error) => resolve(error === undefined));
    });
  }

  /** Why TLS stood in the way, if it did. Takes no time unless it may have. */
  #explain(details: string): Promise<TlsFailure | undefined> {
    if (this.#isClosed || !mayBeTls(details)) {
      return NOTHING_TO_EXPLAIN;
    }
    if (this.#diagnosis === undefined) {
      // gRPC reconnects without a new channel, so it may have shown a certificate whose files have been replaced since.
      this.#pollTls();
    }
    if (this.#isOutdated) {
      return NOTHING_TO_EXPLAIN;
    }
    // One look for all calls that failed together.
    this.#diagnosis ??= diagnose(this.address, this.#options.tls).finally(() => {
      this.#diagnosis = undefined;
    });
    return this.#diagnosis;
  }

  close(): void {
    if (this.#isClosed) {
      return;
    }
    this.#isClosed = true;
    const why = `the channel to ${this.address} was closed`;
    for (const breakCall of [...this.#running]) {
      breakCall(RpcStatus.CANCELLED, why);
    }
    this.#direct.forEach((call) => call.cancel(RpcStatus.CANCELLED, why));
    this.#liveness.rest();
    this.#client.close();
    this.#closeProbeClient();
    this.#onClosed(this);
  }
}
