/**
 * Reads protobuf by hand for the few messages where the generated code costs too much. Byte fields come out as views.
 * Every read is checked against the end of the input; malformed input throws a plain Error, which the callers in this
 * room turn into BadMessageError.
 *
 * The reader of the protobuf runtime is slower here (`npm run bench -- codec`): it makes a bigint of every 64-bit number and
 * decodes names that repeat from command to command each time. Nor does it notice a field that reaches beyond its message.
 */
import { EMPTY_BYTES, fromUtf8 } from '../base/bytes.ts';
import { fromHalves } from '../base/ids.ts';
import { Slab } from '../base/slab.ts';
import { REQUEST_TEXT_BYTES_MAX, tooMany } from './request-limits.ts';

export const WireType = { Varint: 0, Fixed64: 1, Bytes: 2, Fixed32: 5 } as const;

/** Upper halves of numbers up to 2^53-1 fit in so many bits. */
const SAFE_HIGH_MAX: number = 2 ** 21 - 1;
const VARINT_BYTES_MAX = 10;

/** From this size on a copy is dear enough to be avoided. */
const VIEW_BYTES_MIN: number = 64 * 1024;
/** Node's own pool has larger blocks, and short-lived buffers fill most of them. */
const copies = new Slab(8 * 1024);

export class WireReader {
  readonly #buf: Uint8Array;
  /** Asking a view for it is a call into the runtime. */
  readonly #memory: ArrayBufferLike;
  readonly #end: number;
  #pos = 0;
  /** Upper 32 bits of the varint read last. */
  #high = 0;
  /** The 64-bit number turned into text last: cluster ids repeat from command to command. */
  #textLow = 0;
  #textHigh = 0;
  #text = '0';
  /** The string read last and its bytes: names repeat from command to command, and decoding one costs more than comparing. */
  #stringBytes: Uint8Array = EMPTY_BYTES;
  #string = '';

  readonly #fieldsMax: number;
  #fields = 0;
  #textBytes = 0;

  /** @param fieldsMax limits the number of fields and list elements, for messages from clients */
  constructor(bytes: Uint8Array, fieldsMax: number = Infinity) {
    this.#fieldsMax = fieldsMax;
    this.#buf = bytes;
    this.#memory = bytes.buffer;
    this.#end = bytes.length;
  }

  get length(): number {
    return this.#end;
  }

  /** Whether fields are left before `end`. Throws if the last one went beyond it. */
  isBefore(end: number): boolean {
    if (this.#pos > end) {
      throw new Error('a field reaches beyond the end of its message');
    }
    if (this.#pos === end) {
      return false;
    }
    this.countFields(1);
    return true;
  }

  /** Counts fields against the limit, also those that generated code has read from a part of the message. */
  countFields(count: number): void {
    this.#fields += count;
    if (this.#fields > this.#fieldsMax) {
      throw tooMany('fields', this.#fieldsMax);
    }
  }

  /** Field number and wire type as one number. */
  tag(): number {
    const tag = this.uint32();
    if (tag >>> 3 === 0) {
      throw new Error('field number 0');
    }
    return tag;
  }

  /** Reads the next tag only if it is this one, which must fit into one byte. */
  skipTag(tag: number): boolean {
    return this.#buf[this.#pos] === tag && this.tag() === tag;
  }

  /** The low 32 bits of a varint, unsigned. */
  uint32(): number {
    const first = this.#buf[this.#pos];
    if (first !== undefined && first < 0x80) {
      this.#pos++;
      this.#high = 0;
      return first;
    }
    return this.#longVarint();
  }

  int32(): number {
    return this.uint32() | 0;
  }

  bool(): boolean {
    return this.uint32() !== 0 || this.#high !== 0;
  }

  /** Throws above 2^53-1. */
  uint64(): number {
    const low = this.uint32();
    if (this.#high > SAFE_HIGH_MAX) {
      throw new Error('a number is larger than 2^53-1');
    }
    return fromHalves(this.#high, low);
  }

  /** For amounts where anything above 2^53-1 means the same as 2^53-1. */
  uint64Saturated(): number {
    const low = this.uint32();
    return this.#high > SAFE_HIGH_MAX ? Number.MAX_SAFE_INTEGER : fromHalves(this.#high, low);
  }

  /** All 64 bits as a decimal number. */
  uint64Text(): string {
    const low = this.uint32();
    const high = this.#high;
    if (low !== this.#textLow || high !== this.#textHigh) {
      this.#textLow = low;
      this.#textHigh = high;
      this.#text =
        high <= SAFE_HIGH_MAX ? String(fromHalves(high, low)) : ((BigInt(high) << 32n) | BigInt(low)).toString();
    }
    return this.#text;
  }

  /** Reads the length of a field and gives the position behind the field. */
  sectionEnd(): number {
    const length = this.uint32();
    const end = length + this.#pos;
    if (end > this.#end || this.#high !== 0) {
      throw new Error('a field reaches beyond the end');
    }
    return end;
  }

  /** A view of the input. */
  bytes(): Uint8Array {
    return this.bytesBefore(this.sectionEnd());
  }

  /** Returns a view of the rest of the message that ends at `end`. It throws if a field has reached beyond that. */
  bytesBefore(end: number): Uint8Array {
    const start = this.#pos;
    this.#pos = end;
    // Half the cost of subarray, which for Buffers runs through a subclass.
    return end === start ? EMPTY_BYTES : new Uint8Array(this.#memory, this.#buf.byteOffset + start, end - start);
  }

  /** Returns bytes that do not keep their message in memory. Small ones share a small block, because allocating each costs more. */
  bytesCopy(): Uint8Array {
    const view = this.bytes();
    if (view.length === 0 || (view.length >= VIEW_BYTES_MIN && 2 * view.length >= view.buffer.byteLength)) {
      return view;
    }
    const { buffer, byteOffset } = copies.take(view.length);
    const copy = new Uint8Array(buffer, byteOffset, view.length);
    copy.set(view);
    return copy;
  }

  string(): string {
    const end = this.sectionEnd();
    const start = this.#pos;
    this.#pos = end;
    if (end === start) {
      return '';
    }
    if (!this.#isStringAt(start, end)) {
      this.#textBytes += end - start;
      if (this.#textBytes > REQUEST_TEXT_BYTES_MAX) {
        throw tooMany('bytes of text', REQUEST_TEXT_BYTES_MAX);
      }
      this.#stringBytes = this.#buf.subarray(start, end);
      this.#string = fromUtf8(this.#stringBytes);
    }
    return this.#string;
  }

  /** Skips the value of a field. Groups are refused: none of our contracts has ever had one. */
  skip(tag: number): void {
    switch (tag & 7) {
      case WireType.Varint:
        this.uint32();
        return;
      case WireType.Fixed64:
        this.#advance(8);
        return;
      case WireType.Bytes:
        this.#pos = this.sectionEnd();
        return;
      case WireType.Fixed32:
        this.#advance(4);
        return;
      default:
        throw new Error(`unexpected wire type ${tag & 7}`);
    }
  }

  #isStringAt(start: number, end: number): boolean {
    const last = this.#stringBytes;
    if (last.length !== end - start) {
      return false;
    }
    for (let i = 0; i < last.length; i++) {
      if (last[i] !== this.#buf[start + i]) {
        return false;
      }
    }
    return true;
  }

  #advance(count: number): void {
    if (this.#pos + count > this.#end) {
      throw new Error('a field reaches beyond the end');
    }
    this.#pos += count;
  }

  #longVarint(): number {
    let low = 0;
    let high = 0;
    for (let i = 0; i < VARINT_BYTES_MAX; i++) {
      if (this.#pos >= this.#end) {
        throw new Error('a number reaches beyond the end');
      }
      const byte = this.#buf[this.#pos++] as number;
      const bits = byte & 0x7f;
      if (i < 4) {
        low |= bits << (7 * i);
      } else if (i === 4) {
        low |= bits << 28;
        high |= bits >>> 4;
      } else {
        high |= bits << (7 * i - 32);
      }
      if (byte < 0x80) {
        this.#high = high >>> 0;
        return low >>> 0;
      }
    }
    throw new Error('a number has more than 10 bytes');
  }
}
