/** Either end of a stream over a socket of its own. */
import type { Socket } from 'node:net';
import { EMPTY_BYTES, utf8 } from '../../../base/bytes.ts';
import { GIB, KIB } from '../../../base/units.ts';
import { type ByteStream, RpcStatus, type RpcStatusCode, type StreamEnd } from '../../../env/net.ts';
import type { ResolvedGrpcNetOptions } from '../options.ts';
import { lengthOfParts } from '../message-parts.ts';
import { FrameReader, HEADER_BYTES, Kind, writeHeader } from './frames.ts';

/** Up to here a copy behind the header is cheaper than a second buffer for the socket. */
const JOINED_BYTES_MAX: number = 2 * KIB;

/** The first frame holds only a method name and its metadata. */
const OPENING_BYTES_MAX: number = 64 * KIB;

const ignore = (): void => undefined;

export class DirectStream implements ByteStream {
  onMessage: (message: Uint8Array) => void = ignore;
  onHalfClose: () => void = ignore;
  onDrain: () => void = ignore;
  onEnd: (end: StreamEnd) => void = ignore;
  /** Is given the first frame of the other end. */
  onOpen: (body: Buffer) => void = ignore;
  readonly #socket: Socket;
  readonly #side: 'caller' | 'server';
  readonly #options: ResolvedGrpcNetOptions;
  #state: 'opening' | 'open' | 'half-closed' | 'ended' = 'opening';

  constructor(socket: Socket, side: 'caller' | 'server', options: ResolvedGrpcNetOptions) {
    this.#socket = socket;
    this.#side = side;
    this.#options = options;
    const reader: FrameReader = new FrameReader((kind, body) => {
      reader.bodyBytesMax = side === 'server' ? options.requestBytesMax : GIB;
      this.#onFrame(kind, body);
    });
    reader.bodyBytesMax = OPENING_BYTES_MAX;
    const lost = side === 'caller' ? RpcStatus.UNAVAILABLE : RpcStatus.CANCELLED;
    socket.on('data', (chunk: Buffer) => {
      if (this.#state === 'ended' || reader.take(chunk)) {
        return;
      }
      if (reader.refusedBytes === undefined) {
        this.cancel(RpcStatus.INTERNAL, 'a frame was corrupted in transit');
      } else {
        const sizes = `${reader.refusedBytes} bytes is larger than the limit of ${reader.bodyBytesMax}`;
        this.cancel(RpcStatus.RESOURCE_EXHAUSTED, `a message of ${sizes}`);
      }
    });
    socket.on('drain', () => this.#state === 'ended' || this.onDrain());
    socket.on('error', (error: NodeJS.ErrnoException) => this.#finish(lost, error.message || String(error.code)));
    socket.on('close', () => this.#finish(lost, 'the connection was closed'));
  }

  get bufferedBytes(): number {
    return this.#socket.writableLength;
  }

  send(message: Uint8Array): boolean {
    if (this.#state !== 'open') {
      return true;
    }
    this.write(Kind.MESSAGE, message);
    return this.#hasSpace;
  }

  sendParts(parts: readonly Uint8Array[]): boolean {
    if (this.#state !== 'open') {
      return true;
    }
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    writeHeader(header, Kind.MESSAGE, lengthOfParts(parts));
    [header, ...parts].forEach((part) => this.#socket.write(part));
    return this.#hasSpace;
  }

  get #hasSpace(): boolean {
    return !this.#socket.writableNeedDrain || this.bufferedBytes <= this.#options.sendBufferHighBytes;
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
      this.write(Kind.END, Buffer.concat([Uint8Array.of(status), utf8(message)]));
      // The caller closes when it has read that; a reset could overtake it.
      this.#socket.end().setTimeout(this.#options.cancelFlushMs, () => this.#socket.destroy());
    }
    this.#finish(status, message);
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  write(kind: number, body: Uint8Array = EMPTY_BYTES): void {
    const socket = this.#socket;
    const isJoined = body.length <= JOINED_BYTES_MAX;
    const out = Buffer.allocUnsafe(HEADER_BYTES + (isJoined ? body.length : 0));
    writeHeader(out, kind, body.length);
    if (isJoined) {
      out.set(body, HEADER_BYTES);
      socket.write(out);
    } else {
      socket.cork();
      socket.write(out);
      socket.write(body);
      socket.uncork();
    }
  }

  #onFrame(kind: number, body: Buffer): void {
    if (this.#state === 'ended') {
      return;
    }
    if (this.#state === 'opening') {
      this.#state = 'open';
      this.onOpen(body);
    } else if (kind === Kind.MESSAGE) {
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
      if (!this.#socket.writableEnded) {
        this.#socket.destroy();
      }
      queueMicrotask(() => this.onEnd({ status, message }));
    }
  }
}
