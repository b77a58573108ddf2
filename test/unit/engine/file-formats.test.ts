/** The bytes that the engine stores must not change, and the readers of LevelDB's formats take every form of them. */
import { describe, expect, test } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { seal } from '../../../src/engine/checksum.ts';
import { putHead } from '../../../src/engine/level/journal/head.ts';
import { readHeader, readRecord, writeRecord } from '../../../src/engine/level/journal/record.ts';
import { nativeErrorCode, nativeErrorMessage, type ReusableBatch } from '../../../src/engine/level/native.ts';
import type { NativeDatabase } from '../../../src/engine/level/native.ts';
import { NumberedWrites } from '../../../src/engine/level/numbered-writes.ts';
import { ownKey, packList, unpackList } from '../../../src/engine/level/own-records.ts';
import { RING_SLOTS, ringRecord } from '../../../src/engine/level/ring.ts';
import { Cursor } from '../../../src/engine/level/tables/cursor.ts';
import { uncompress } from '../../../src/engine/level/tables/snappy.ts';
import { decodePointer, encodePointer } from '../../../src/engine/level/values/pointer.ts';

const KEY = utf8('key');
const POINTER = { file: 2 ** 32 - 1, offset: 2 ** 31, length: 4004 };

function record(): Buffer {
  const out = Buffer.alloc(45, 0xff);
  writeRecord(out, 77, { number: 5, databaseBatch: 3 }, [{ keys: [KEY], values: [utf8('v')], bytes: 4 }]);
  return out;
}

test('stored records keep their bytes', () => {
  const head: string[] = [];
  putHead({ put: (key, value) => head.push(toHex(key), toHex(value)), del() {} }, { salt: 1, first: 2, last: 3 });
  expect({
    head,
    record: toHex(record()),
    pointer: toHex(encodePointer(KEY, POINTER)),
    ring: ringRecord(2 * RING_SLOTS - 2, 9, 0).map(toHex),
    keys: [ownKey('superseded', 1, 2), ownKey('value-file', 3), ownKey('value-list', 3, 4)].map(toHex),
    list: toHex(packList([KEY, new Uint8Array(0)])),
  }).toMatchInlineSnapshot(`
    {
      "head": [
        "0002",
        "7a82ad713ff000000000000040000000000000004008000000000000",
      ],
      "keys": [
        "00033ff00000000000004000000000000000",
        "00044008000000000000",
        "000540080000000000004010000000000000",
      ],
      "list": "030000006b657900000000",
      "pointer": "39a21d6cffffffff00000080a40f0000",
      "record": "d500838629000000f7aab4ee0000000000001440000000000000084003050000006b65798d1f51d67600000000",
      "ring": [
        "000101fffe",
        "29e08c48410ffff000000000",
      ],
    }
  `);
});

test('a list may hold empty items, also last', () => {
  const items = ['', 'ab', ''];
  expect(unpackList(packList(items.map(utf8))).map(String)).toEqual(items);
});

test('a record may end at the last byte of its segment', () => {
  expect([41, 40].map((length) => readRecord(record().subarray(0, length), 0, 77)?.number)).toEqual([5, undefined]);
  expect([28, 27].map((length) => readHeader(record().subarray(0, length), 0, 77)?.number)).toEqual([5, undefined]);
});

test.each([undefined, 0, 1_798_000_123_456, 2 ** 48 - 1])(
  'a pointer with the expiry %s is neither a value of its length, nor valid under another key or with a flipped bit',
  (expireAtMs) => {
    const stored = encodePointer(KEY, { ...POINTER, expireAtMs });
    expect(decodePointer(KEY, stored)).toEqual({ ...POINTER, expireAtMs });
    expect(decodePointer(utf8('kez'), stored)).toBeUndefined();
    expect(decodePointer(KEY, seal(KEY, stored.subarray(4)))).toBeUndefined();
    const flipped = [...stored.keys()].map((at) => Uint8Array.from(stored).with(at, stored[at]! ^ 1));
    expect(flipped.filter((bytes) => decodePointer(KEY, bytes) !== undefined)).toEqual([]);
  },
);

test('each batch carries its number, padded for its own operations only', async () => {
  const written: Uint8Array[][] = [];
  const batch: Record<`_${Exclude<keyof ReusableBatch, 'close'>}`, unknown> = {
    _put: (key: Uint8Array, value: Uint8Array) => key[0] === 0 && written.push([key, value]),
    _del() {},
    _clear() {},
    _write: () => Promise.resolve(),
  };
  const writes = new NumberedWrites({ batch: () => batch } as unknown as NativeDatabase, 6);
  writes.put(KEY, new Uint8Array(9));
  writes.del(KEY);
  await writes.commit();
  writes.del(KEY);
  await writes.commit();
  expect(written).toEqual([ringRecord(7, 2, 15), ringRecord(8, 1, 3)]);
  expect(written.map(([, value]) => value?.length)).toEqual([44, 80]);
});

test('an error of LevelDB is known by its innermost cause', () => {
  const coded = (message: string, code: unknown, cause?: Error): Error =>
    Object.assign(new Error(message, { cause }), { code });
  const wrapped = coded('failed to open', 'LEVEL_DATABASE_NOT_OPEN', coded('held', 'LEVEL_LOCKED', coded('inner', 5)));
  expect([nativeErrorCode(wrapped), nativeErrorMessage(wrapped)]).toEqual(['LEVEL_LOCKED', 'inner']);
  const texts = ['IO error: x', 'Corruption: x', 'NotFound: IO error'];
  expect(texts.map((text) => nativeErrorCode(new Error(text)))).toEqual([
    'LEVEL_IO_ERROR',
    'LEVEL_CORRUPTION',
    undefined,
  ]);
  expect(nativeErrorMessage('text')).toBe('text');
});

test('a varint has as many bytes as it needs', () => {
  const cursor = new Cursor(Buffer.from('00' + '7f' + '8001' + 'ff7f' + '808001' + '8080808010', 'hex'));
  expect(Array.from({ length: 6 }, () => cursor.varint())).toEqual([0, 127, 128, 16_383, 16_384, 2 ** 32]);
  expect(cursor.hasMore).toBe(false);
});

describe('Snappy', () => {
  const text = Buffer.from(Array.from({ length: 300 }, (_, i) => i % 251));
  const varint = (n: number): number[] => (n < 128 ? [n] : [(n & 127) | 128, n >> 7]);

  test.each([
    [1, [0]],
    [60, [59 << 2]],
    [61, [60 << 2, 60]],
    [256, [60 << 2, 255]],
    [257, [61 << 2, 0, 1]],
  ])('reads a literal of %i bytes', (length, tag) => {
    const literal = text.subarray(0, length);
    expect(uncompress(Buffer.from([...varint(length + 1), ...tag, ...literal, 0, 7]))).toEqual(
      Buffer.from([...literal, 7]),
    );
  });

  test.each([
    [4, 1, [1, 1]],
    [11, 257, [1 | (7 << 2) | (1 << 5), 1]],
    [1, 300, [2, 44, 1]],
    [64, 3, [2 | (63 << 2), 3, 0]],
    [5, 299, [3 | (4 << 2), 43, 1, 0, 0]],
  ])('copies %i bytes from %i bytes earlier', (length, distance, tag) => {
    const copied = Array.from({ length }, (_, i) => text[300 - distance + (i % distance)] as number);
    const input = Buffer.from([...varint(301 + length), 61 << 2, 43, 1, ...text, ...tag, 0, 7]);
    expect(uncompress(input)).toEqual(Buffer.from([...text, ...copied, 7]));
  });
});
