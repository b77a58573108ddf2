/**
 * The part that both ends of a gRPC stream share: counts unsent bytes, turns Node's stream events into the callbacks of
 * the seam, and makes sure that nothing is delivered after the end, which is reported once.
 */
import type { ByteStream, RpcStatusCode, StreamEnd } from '../../env/net.ts';
import { StreamCallbacks } from '../stream-callbacks.ts';
import { lengthOfParts } from './message-parts.ts';

/** What is used of grpc-js duplex streams. */
interface GrpcDuplex {
  write(message: Uint8Array, done: (error?: Error | null) => void): boolean;
  end(): unknown;
  on(event: 'data', listener: (message: Uint8Array) => void): unknown;
  pause(): unknown;
  resume(): unknown;
}

export interface GrpcStreamOwner {
  readonly call: GrpcDuplex;
  readonly sendBufferHighBytes: number;
  /** Returns the message that stands for the parts. By default, they are copied into one. */
  readonly join?: (parts: readonly Uint8Array[]) => Uint8Array;
  /** Breaks the call; must lead to `finish` later. */
  readonly abort: (status: RpcStatusCode, message: string) => void;
}

export class GrpcStream extends StreamCallbacks implements ByteStream {
  readonly #owner: GrpcStreamOwner;
  #bufferedBytes = 0;
  #onSent: (() => void) | undefined;
  #isOverHigh = false;
  #isFinished = false;
  #isSendClosed = false;

  constructor(owner: GrpcStreamOwner) {
    super();
    this.#owner = owner;
    owner.call.on('data', (message) => {
      if (!this.#isFinished) {
        this.onMessage(message);
      }
    });
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  sendParts(parts: readonly Uint8Array[]): boolean {
    return this.#write(this.#owner.join?.(parts) ?? Buffer.concat(parts), lengthOfParts(parts));
  }

  send(message: Uint8Array): boolean {
    return this.#write(message, message.length);
  }

  #write(message: Uint8Array, size: number): boolean {
    if (this.#isFinished || this.#isSendClosed) {
      return true;
    }
    this.#bufferedBytes += size;
    this.#owner.call.write(message, () => this.#written(size));
    if (this.#bufferedBytes > this.#owner.sendBufferHighBytes) {
      this.#isOverHigh = true;
      return false;
    }
    return true;
  }

  whenSent(done: () => void): void {
    this.#onSent = done;
    this.#written(0);
  }

  end(): void {
    if (!this.#isFinished && !this.#isSendClosed) {
      this.#isSendClosed = true;
      this.#owner.call.end();
    }
  }

  cancel(status: RpcStatusCode, message: string): void {
    if (!this.#isFinished) {
      this.#isSendClosed = true;
      this.#owner.abort(status, message);
    }
  }

  pause(): void {
    this.#owner.call.pause();
  }

  resume(): void {
    this.#owner.call.resume();
  }

  /** For the owner: the other end will send no more. */
  halfClosed(): void {
    if (!this.#isFinished) {
      this.onHalfClose();
    }
  }

  /** For the owner: the call is over. Only the first call counts. */
  finish(end: StreamEnd): void {
    if (!this.#isFinished) {
      this.#isFinished = true;
      this.#bufferedBytes = 0;
      this.onEnd(end);
    }
  }

  #written(size: number): void {
    if (this.#isFinished) {
      return;
    }
    this.#bufferedBytes -= size;
    if (this.#isOverHigh && this.#bufferedBytes * 2 <= this.#owner.sendBufferHighBytes) {
      this.#isOverHigh = false;
      this.onDrain();
    }
    const onSent = this.#onSent;
    if (onSent !== undefined && this.#bufferedBytes === 0) {
      this.#onSent = undefined;
      onSent();
    }
  }
}
