/**
 * A stream that has a connection to itself; the file to read first. HTTP/2 and gRPC cost a Raft message more than all that a
 * store does with it.
 *
 * ```text
 * frame   kind u8 │ length u32 │ CRC-32 of these two u32 │ body                       little-endian
 * caller  OPEN {method, metadata} ─►          MESSAGE … PING … HALF_CLOSE ─►
 * server                    ◄─ ACCEPTED    ◄─ MESSAGE … PONG … END status u8, text
 * ```
 *
 * If OPEN has `isPaced` and ACCEPTED has a body, both ends also send ACK frames for flow control (`flow-window.ts`).
 */
import { crc32 } from 'node:zlib';
import { GIB } from '../../../base/units.ts';

/** Neither HTTP nor TLS begins with the first one. */
export const Kind = { OPEN: 0xb1, ACCEPTED: 1, MESSAGE: 2, HALF_CLOSE: 3, END: 4, PING: 5, PONG: 6, ACK: 7 } as const;
export const HEADER_BYTES = 9;
const CHECK_AT = 5;

export function writeHeader(out: Buffer, kind: number, length: number): void {
  out[0] = kind;
  out.writeUInt32LE(length, 1);
  out.writeUInt32LE(crc32(out.subarray(0, CHECK_AT)), CHECK_AT);
}

export class FrameReader {
  /** A frame with a longer body is refused as soon as its header has arrived. */
  bodyBytesMax: number = GIB;
  /** The length of the body that was refused, if that is why `take` failed. */
  refusedBytes: number | undefined;
  readonly #onFrame: (kind: number, body: Buffer) => void;
  /** Parts of the header, or of the body behind it. */
  #parts: Buffer[] = [];
  #missing = HEADER_BYTES;
  /** Of the frame whose body is being read. */
  #kind: number | undefined;
  #bodyBytes = 0;

  constructor(onFrame: (kind: number, body: Buffer) => void) {
    this.#onFrame = onFrame;
  }

  /** The length of the body that is arriving, or 0. */
  get bodyBytes(): number {
    return this.#kind === undefined ? 0 : this.#bodyBytes;
  }

  /** @returns false at something that is no frame; the reader is of no use then */
  take(chunk: Buffer): boolean {
    let at = 0;
    while (chunk.length - at >= this.#missing) {
      let whole = chunk.subarray(at, at + this.#missing);
      at += this.#missing;
      if (this.#parts.length > 0) {
        whole = Buffer.concat([...this.#parts, whole]);
        this.#parts = [];
      }
      const kind = this.#kind;
      if (kind === undefined) {
        this.#kind = whole[0];
        this.#missing = whole.readUInt32LE(1);
        this.#bodyBytes = this.#missing;
        if (crc32(whole.subarray(0, CHECK_AT)) !== whole.readUInt32LE(CHECK_AT)) {
          return false;
        }
        if (this.#missing > this.bodyBytesMax) {
          this.refusedBytes = this.#missing;
          return false;
        }
      } else {
        this.#kind = undefined;
        this.#missing = HEADER_BYTES;
        this.#onFrame(kind, whole);
      }
    }
    if (at < chunk.length) {
      this.#parts.push(chunk.subarray(at));
      this.#missing -= chunk.length - at;
    }
    return true;
  }
}
