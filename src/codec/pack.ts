/** The few forms of msgpack that `put-records.ts` needs. */
import { assert } from '../base/assert.ts';
import { EMPTY_BYTES } from '../base/bytes.ts';
import { KIB } from '../base/units.ts';

const SMALL_MAX = 0x7f;
const SHORT_LIST = 0x90;
const SHORT_LIST_MAX = 15;
const NIL = 0xc0;
const FLOAT_64 = 0xcb;
const UINT_64 = 0xcf;
const INT_64 = 0xd3;
/** One byte follows these tags, two the next higher one, four the one above that. Lists lack the first form. */
const BYTES = 0xc4;
const UINT = 0xcc;
const LIST = 0xdb;

/** Of a number, or of the head of a list or byte string. */
export const FIELD_BYTES_MAX = 9;
/** Records share blocks, and each keeps its block alive. */
const BLOCK_BYTES: number = 16 * KIB;
const INT_64_END: bigint = 1n << 63n;

const wide = new DataView(new ArrayBuffer(8));

export class PackWriter {
  #memory: ArrayBufferLike = new ArrayBuffer(0);
  #block: Uint8Array = EMPTY_BYTES;
  #start = 0;
  #at = 0;

  begin(bytesMax: number): this {
    if (this.#at + bytesMax > this.#block.length) {
      this.#memory = Buffer.allocUnsafeSlow(Math.max(bytesMax, BLOCK_BYTES)).buffer;
      this.#block = new Uint8Array(this.#memory);
      this.#at = 0;
    }
    this.#start = this.#at;
    return this;
  }

  end(): Uint8Array {
    assert(this.#at <= this.#block.length, 'a record is longer than announced');
    return new Uint8Array(this.#memory, this.#start, this.#at - this.#start);
  }

  nil(): this {
    return this.#byte(NIL);
  }

  list(length: number): this {
    return length <= SHORT_LIST_MAX ? this.#byte(SHORT_LIST + length) : this.#sized(LIST, length);
  }

  number(value: number): this {
    if (value >>> 0 === value) {
      return value <= SMALL_MAX ? this.#byte(value) : this.#sized(UINT, value);
    }
    wide.setFloat64(0, value);
    return this.#wide(FLOAT_64);
  }

  numbers(values: readonly number[]): this {
    this.list(values.length);
    for (const value of values) {
      this.number(value);
    }
    return this;
  }

  bigint(value: bigint): this {
    wide.setBigUint64(0, value);
    return this.#wide(value < INT_64_END ? INT_64 : UINT_64);
  }

  bytes(value: Uint8Array): this {
    this.#sized(BYTES, value.length);
    this.#block.set(value, this.#at);
    this.#at += value.length;
    return this;
  }

  #byte(value: number): this {
    this.#block[this.#at++] = value;
    return this;
  }

  #sized(tag: number, value: number): this {
    const form = value > 0xffff ? 2 : Number(value > 0xff || tag === LIST);
    this.#byte(tag + form);
    for (let shift = (8 << form) - 8; shift >= 0; shift -= 8) {
      this.#byte(value >>> shift);
    }
    return this;
  }

  #wide(tag: number): this {
    this.#byte(tag);
    for (let i = 0; i < 8; i++) {
      this.#byte(wide.getUint8(i));
    }
    return this;
  }
}

/** Behind anything unexpected it gives zeros and empty things, and is never whole. */
export class PackReader {
  readonly #bytes: Uint8Array;
  readonly #memory: ArrayBufferLike;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#memory = bytes.buffer;
  }

  /** All was as asked for, and nothing is left. */
  get isWhole(): boolean {
    return this.#at === this.#bytes.length;
  }

  takeNil(): boolean {
    const isNil = this.#bytes[this.#at] === NIL;
    this.#at += Number(isNil);
    return isNil;
  }

  /** Its length. */
  list(): number {
    const tag = this.#byte();
    if (tag >= SHORT_LIST && tag <= SHORT_LIST + SHORT_LIST_MAX) {
      return tag - SHORT_LIST;
    }
    return tag === LIST ? this.#fail() : this.#length(tag - LIST);
  }

  /** A safe integer, not negative. */
  number(): number {
    const tag = this.#byte();
    if (tag !== FLOAT_64) {
      return tag <= SMALL_MAX ? tag : this.#sized(tag - UINT);
    }
    for (let i = 0; i < 8; i++) {
      wide.setUint8(i, this.#byte());
    }
    const value = wide.getFloat64(0);
    return Number.isSafeInteger(value) && value >= 0 ? value : this.#fail();
  }

  numbers(): number[] {
    const numbers: number[] = [];
    for (let left = this.list(); left > 0; left--) {
      numbers.push(this.number());
    }
    return numbers;
  }

  /** A view. */
  bytes(): Uint8Array {
    const length = this.#length(this.#byte() - BYTES);
    const offset = this.#bytes.byteOffset + this.#at;
    this.#at += length;
    return length === 0 ? EMPTY_BYTES : new Uint8Array(this.#memory, offset, length);
  }

  #byte(): number {
    return this.#bytes[this.#at++] ?? 0;
  }

  #sized(form: number): number {
    if (form < 0 || form > 2) {
      return this.#fail();
    }
    let value = 0;
    for (let left = 1 << form; left > 0; left--) {
      value = value * 256 + this.#byte();
    }
    return value;
  }

  #length(form: number): number {
    const length = this.#sized(form);
    return this.#at + length <= this.#bytes.length ? length : this.#fail();
  }

  #fail(): number {
    this.#at = this.#bytes.length + 1;
    return 0;
  }
}
