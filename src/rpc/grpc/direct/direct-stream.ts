/** Either end of a stream over a socket of its own. */
import type { Socket } from 'node:net';
import { EMPTY_BYTES, utf8 } from '../../../base/bytes.ts';
import { GIB, KIB } from '../../../base/units.ts';
import { type ByteStream, RpcStatus, type RpcStatusCode } from '../../../env/net.ts';
import { ignore, StreamCallbacks } from '../../stream-callbacks.ts';
import type { ResolvedGrpcNetOptions } from '../options.ts';
import { lengthOfParts } from '../message-parts.ts';
import { SMALL_MESSAGE_BYTES, type Upload, type Uploader, type UploadLimit } from '../upload-limit.ts';
import { ACK_BYTES } from './flow-window.ts';
import { FrameReader, HEADER_BYTES, Kind, writeHeader } from './frames.ts';
import { PacedWriter } from './paced-writer.ts';

/** Up to here a copy behind the header is cheaper than a second buffer for the socket. */
const JOINED_BYTES_MAX: number = 2 * KIB;

/** The first frame holds only a method name and its metadata. */
const OPENING_BYTES_MAX: number = 64 * KIB;

/** A paused stream must still read its ACK frames, so it reads on until the other frames take this much memory. */
const UNDELIVERED_BYTES_MAX: number = 512 * KIB;
const FRAME_OVERHEAD_BYTES = 256;

export class DirectStream extends StreamCallbacks implements ByteStream {
  /** Is given the first frame of the other end. */
  onOpen: (body: Buffer) => void = ignore;
  readonly #socket: Socket;
  readonly #side: 'caller' | 'server';
  readonly #options: ResolvedGrpcNetOptions;
  #state: 'opening' | 'open' | 'half-closed' | 'ended' = 'opening';
  #paced: PacedWriter | undefined;
  /** The received bytes after the first frame for which no ACK frame was sent. */
  #unacknowledgedBytes = 0;
  /** When this end began to wait for the first answer of the other, until that has arrived. */
  #handshakeMs: number | undefined = performance.now();
  #owesDrain = false;
  #isPaused = false;
  readonly #undelivered: { readonly kind: number; readonly body: Buffer }[] = [];
  #undeliveredBytes = 0;
  readonly #reader: FrameReader;
  /** False while the owner's pause keeps the socket from being read. */
  #wantsData = true;
  #share: { readonly limit: UploadLimit; readonly uploader: Uploader } | undefined;
  /** The charge for a large frame, from its header until it is delivered. */
  #upload: Upload | undefined;
  #isUploadComplete = false;
  /** Runs while a frame waits for its caller's share. */
  #waitingTimer: NodeJS.Timeout | undefined;

  constructor(socket: Socket, side: 'caller' | 'server', options: ResolvedGrpcNetOptions) {
    super();
    this.#socket = socket;
    this.#side = side;
    this.#options = options;
    const reader: FrameReader = new FrameReader((kind, body) => {
      reader.bodyBytesMax = side === 'server' ? options.requestBytesMax : GIB;
      this.#isUploadComplete = true;
      this.#onFrame(kind, body);
    });
    this.#reader = reader;
    reader.bodyBytesMax = OPENING_BYTES_MAX;
    const lost = side === 'caller' ? RpcStatus.UNAVAILABLE : RpcStatus.CANCELLED;
    socket.on('data', (chunk: Buffer) => {
      if (this.#state === 'ended' || reader.take(chunk)) {
        this.#acknowledge(chunk.length);
        this.#chargeUpload();
        return;
      }
      if (reader.refusedBytes === undefined) {
        this.cancel(RpcStatus.INTERNAL, 'a frame was corrupted in transit');
      } else {
        const sizes = `${reader.refusedBytes} bytes is larger than the limit of ${reader.bodyBytesMax}`;
        this.cancel(RpcStatus.RESOURCE_EXHAUSTED, `a message of ${sizes}`);
      }
    });
    socket.on('drain', () => this.#drainIfEmpty());
    socket.on('error', (error: NodeJS.ErrnoException) => this.#finish(lost, error.message || String(error.code)));
    socket.on('close', () => this.#finish(lost, 'the connection was closed'));
  }

  get bufferedBytes(): number {
    return this.#socket.writableLength + (this.#paced?.heldBytes ?? 0);
  }

  /**
   * Starts flow control, which must happen right after the first frames. Only the server stops in the middle of a frame. If both
   * ends did, neither could send the ACK for which the other waits.
   */
  startPacing(): void {
    this.#paced = new PacedWriter(this.#socket, this.#side === 'server');
    if (this.#side === 'caller') {
      this.#timeHandshake();
    }
  }

  /** Charges the large frames that arrive from now on to a caller. */
  limitUploads(limit: UploadLimit, uploader: Uploader): void {
    this.#share = { limit, uploader };
  }

  #chargeUpload(): void {
    // While the kept frames stop the socket, they stay charged and no further frame arrives.
    if (this.#share === undefined || this.#undeliveredBytes >= UNDELIVERED_BYTES_MAX) {
      return;
    }
    if (this.#isUploadComplete) {
      this.#isUploadComplete = false;
      this.#endUpload();
    }
    const bytes = this.#reader.bodyBytes;
    if (bytes <= SMALL_MESSAGE_BYTES || this.#upload !== undefined || this.#state === 'ended') {
      return;
    }
    this.#upload = {
      uploader: this.#share.uploader,
      bytes,
      onAdmitted: () => this.#stopWaiting(),
      progress: () => (this.#wantsData ? this.#socket.bytesRead : undefined),
      drop: (reason) => this.cancel(RpcStatus.UNAVAILABLE, reason),
    };
    if (!this.#share.limit.begin(this.#upload)) {
      // The caller's pings are not read meanwhile. A write also reveals a connection that the caller has closed.
      const answer = (): void => this.#deliver(Kind.PING, Buffer.alloc(0));
      this.#waitingTimer = setInterval(answer, this.#options.keepaliveTimeoutMs).unref();
      this.#updateReading();
      this.#drainIfEmpty();
    }
  }

  #endUpload(): void {
    const upload = this.#upload;
    if (upload !== undefined) {
      this.#upload = undefined;
      this.#share?.limit.end(upload);
      this.#stopWaiting();
    }
  }

  #stopWaiting(): void {
    if (this.#waitingTimer !== undefined) {
      clearInterval(this.#waitingTimer);
      this.#waitingTimer = undefined;
      this.#updateReading();
    }
  }

  #setWantsData(wantsData: boolean): void {
    this.#wantsData = wantsData;
    this.#updateReading();
  }

  #updateReading(): void {
    const isReading = this.#wantsData && this.#waitingTimer === undefined;
    if (isReading) {
      this.#socket.resume();
    } else {
      this.#socket.pause();
    }
    // The owner may resume only when its replies have left, so they must not wait for ACK frames that nobody reads.
    this.#paced?.setEnforced(isReading && this.#side === 'server' && this.#state !== 'ended');
  }

  /** ACK frames come only under load, so they alone would overestimate the round trip. */
  #timeHandshake(): void {
    if (this.#handshakeMs !== undefined) {
      this.#paced?.noteRoundTrip(performance.now() - this.#handshakeMs);
      this.#handshakeMs = undefined;
    }
  }

  get #isBacklogged(): boolean {
    return this.#socket.writableNeedDrain || (this.#paced?.heldBytes ?? 0) > 0;
  }

  get #awaitsWindow(): boolean {
    return this.#side === 'caller' && this.#paced?.isFull === true;
  }

  #drainIfEmpty(): void {
    if (this.#state !== 'ended' && !this.#isBacklogged && !this.#awaitsWindow) {
      this.#owesDrain = false;
      this.onDrain();
    }
  }

  #acknowledge(bytes: number): void {
    if (this.#paced === undefined && this.#state !== 'opening') {
      return;
    }
    this.#unacknowledgedBytes += bytes;
    while (this.#unacknowledgedBytes >= ACK_BYTES && this.#socket.writable) {
      this.#unacknowledgedBytes -= ACK_BYTES;
      this.write(Kind.ACK);
    }
  }

  send(message: Uint8Array): boolean {
    if (this.#state !== 'open') {
      return true;
    }
    this.write(Kind.MESSAGE, message);
    return this.#checkSpace();
  }

  sendParts(parts: readonly Uint8Array[]): boolean {
    if (this.#state !== 'open') {
      return true;
    }
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    writeHeader(header, Kind.MESSAGE, lengthOfParts(parts));
    this.#socket.cork();
    [header, ...parts].forEach((part) => (this.#paced ?? this.#socket).write(part));
    this.#socket.uncork();
    return this.#checkSpace();
  }

  #checkSpace(): boolean {
    const isFull = this.#awaitsWindow || (this.#isBacklogged && this.bufferedBytes > this.#options.sendBufferHighBytes);
    this.#owesDrain ||= isFull;
    return !isFull;
  }

  end(): void {
    if (this.#side === 'server') {
      this.cancel(RpcStatus.OK, '');
    } else if (this.#state === 'open') {
      this.#state = 'half-closed';
      this.write(Kind.HALF_CLOSE);
    }
  }

  cancel(status: RpcStatusCode, message: string): void {
    if (this.#side === 'server' && this.#state === 'open') {
      this.#paced?.setEnforced(false);
      this.write(Kind.END, Buffer.concat([Uint8Array.of(status), utf8(message)]));
      // The caller closes when it has read that; a reset could overtake it.
      this.#socket.end().setTimeout(this.#options.cancelFlushMs, () => this.#socket.destroy());
    }
    this.#finish(status, message);
  }

  pause(): void {
    if (this.#paced === undefined) {
      this.#setWantsData(false);
    } else {
      this.#isPaused = true;
    }
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#undelivered.length > 0) {
      setImmediate(() => this.#deliverKept());
    } else if (!this.#wantsData) {
      this.#setWantsData(true);
      this.#chargeUpload();
    }
  }

  #keep(kind: number, body: Buffer): void {
    // A small view would keep its whole chunk in memory.
    this.#undelivered.push({ kind, body: body.length < UNDELIVERED_BYTES_MAX ? Buffer.from(body) : body });
    this.#undeliveredBytes += body.length + FRAME_OVERHEAD_BYTES;
    if (this.#undeliveredBytes >= UNDELIVERED_BYTES_MAX) {
      this.#setWantsData(false);
      this.#drainIfEmpty();
    }
  }

  #deliverKept(): void {
    while (!this.#isPaused && this.#state !== 'ended') {
      const frame = this.#undelivered.shift();
      if (frame === undefined) {
        this.#setWantsData(true);
        this.#chargeUpload();
        this.#drainIfEmpty();
        return;
      }
      this.#undeliveredBytes -= frame.body.length + FRAME_OVERHEAD_BYTES;
      this.#deliver(frame.kind, frame.body);
    }
  }

  write(kind: number, body: Uint8Array = EMPTY_BYTES): void {
    const socket = this.#socket;
    const writer = this.#paced ?? socket;
    const isJoined = body.length <= JOINED_BYTES_MAX;
    const out = Buffer.allocUnsafe(HEADER_BYTES + (isJoined ? body.length : 0));
    writeHeader(out, kind, body.length);
    if (isJoined) {
      out.set(body, HEADER_BYTES);
      writer.write(out);
    } else {
      socket.cork();
      writer.write(out);
      writer.write(body);
      socket.uncork();
    }
  }

  #onFrame(kind: number, body: Buffer): void {
    if (this.#state === 'ended') {
      return;
    }
    if (this.#state === 'opening') {
      this.#state = 'open';
      this.#unacknowledgedBytes -= HEADER_BYTES + body.length;
      this.onOpen(body);
    } else if (kind === Kind.ACK) {
      this.#paced?.noteAcknowledged();
      if (this.#owesDrain) {
        this.#drainIfEmpty();
      }
    } else if (kind !== Kind.PING && (this.#isPaused || this.#undelivered.length > 0)) {
      this.#keep(kind, body);
    } else {
      this.#deliver(kind, body);
    }
  }

  #deliver(kind: number, body: Buffer): void {
    if (kind === Kind.MESSAGE) {
      this.#timeHandshake();
      this.onMessage(body);
    } else if (kind === Kind.HALF_CLOSE) {
      this.onHalfClose();
    } else if (kind === Kind.END) {
      this.#finish((body[0] ?? RpcStatus.UNKNOWN) as RpcStatusCode, body.toString('utf8', 1));
    } else if (kind === Kind.PING && this.bufferedBytes === 0) {
      this.write(Kind.PONG);
    }
  }

  #finish(status: RpcStatusCode, message: string): void {
    if (this.#state !== 'ended') {
      this.#state = 'ended';
      this.#endUpload();
      if (!this.#socket.writableEnded) {
        this.#socket.destroy();
      }
      queueMicrotask(() => this.onEnd({ status, message }));
    }
  }
}
