/** As much of protobuf as the raw client needs, by field numbers. */

export interface Fields {
  readonly [field: number]: number | bigint | boolean | string | Uint8Array | Fields | undefined;
}

const VARINT = 0;
const DELIMITED = 2;
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

const varint = (value: bigint): number[] =>
  value < 128n ? [Number(value)] : [Number(value & 127n) | 128, ...varint(value >> 7n)];

export function encode(fields: Fields): Uint8Array {
  return Buffer.concat(
    Object.keys(fields).flatMap((field) => {
      const value = fields[Number(field)];
      const head = (type: number, number: bigint): Uint8Array =>
        Uint8Array.of(...varint(BigInt(Number(field) * 8 + type)), ...varint(number));
      if (typeof value !== 'string' && typeof value !== 'object') {
        return value === undefined ? [] : [head(VARINT, BigInt(value))];
      }
      const bytes = typeof value === 'string' || value instanceof Uint8Array ? Buffer.from(value) : encode(value);
      return [head(DELIMITED, BigInt(bytes.length)), bytes];
    }),
  );
}

export class Message {
  readonly #bytes: Uint8Array;
  readonly #numbers = new Map<number, bigint>();
  readonly #parts = new Map<number, Uint8Array[]>();
  #at = 0;

  /** @throws RangeError if the bytes are no message */
  constructor(bytes: Uint8Array = new Uint8Array()) {
    this.#bytes = bytes;
    while (this.#at < bytes.length) {
      const tag = this.#varint();
      const [field, type] = [Number(tag >> 3n), Number(tag & 7n)];
      if (type === VARINT) {
        this.#numbers.set(field, this.#varint());
      } else {
        const part = this.#take(type === DELIMITED ? Number(this.#varint()) : (FIXED_BYTES[type] ?? Infinity));
        this.#parts.set(field, [...(this.#parts.get(field) ?? []), part]);
      }
    }
  }

  #take(count: number): Uint8Array {
    this.#at += count;
    if (this.#at > this.#bytes.length) {
      throw new RangeError('a field extends beyond its message');
    }
    return this.#bytes.subarray(this.#at - count, this.#at);
  }

  #varint(): bigint {
    let value = 0n;
    for (let shift = 0n, byte = 128; byte >= 128; shift += 7n) {
      byte = this.#take(1)[0] as number;
      value |= BigInt(byte & 127) << shift;
    }
    return value;
  }

  /** Whether it has a text or message there. */
  has(field: number): boolean {
    return this.#parts.has(field);
  }

  number(field: number): bigint {
    return this.#numbers.get(field) ?? 0n;
  }

  text(field: number): string {
    return Buffer.from(this.#parts.get(field)?.at(-1) ?? []).toString();
  }

  message(field: number): Message {
    return new Message(this.#parts.get(field)?.at(-1));
  }

  messages(field: number): Message[] {
    return (this.#parts.get(field) ?? []).map((bytes) => new Message(bytes));
  }
}
