/** Array keys, compared with fdb-tuple, which is an independent implementation of their encoding. */
import * as fc from 'fast-check';
import { pack, type TupleItem, unpack } from 'fdb-tuple';
import { describe, expect, test } from 'vitest';
import { formatArrayKey, parseArrayKey } from '../../../src/base/array-key-text.ts';
import { compareBytes, toHex, unescapeKey } from '../../../src/base/bytes.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { arrayKey, from, type KeyPart, type KeyRange, prefix, range, tuple, u64be, utf8 } from '../../../src/index.ts';
import { FakeCluster } from './fake-cluster.ts';

const part: fc.Arbitrary<KeyPart> = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.string({ unit: fc.constantFrom('\0', 'a', '"', '\\', ']', ',', '\uFEFF') }),
  fc.maxSafeInteger(),
  fc.integer({ min: -70_000, max: 70_000 }),
  fc.double(),
  fc.bigInt({ min: -(2n ** 70n), max: 2n ** 70n }),
  fc.bigInt({ min: 1n - 2n ** 2040n, max: 2n ** 2040n - 1n }),
  fc.boolean(),
  fc.uint8Array(),
);
const key = fc.array(part, { minLength: 1, maxLength: 5 });
const foreign = (parts: readonly KeyPart[]): TupleItem[] =>
  parts.map((one) => (one instanceof Uint8Array ? Buffer.from(one) : one));

describe('the encoding', () => {
  test('has the bytes of fdb-tuple, and reads them as it does', async () => {
    await fc.assert(
      fc.property(key, (parts) => {
        const theirs = pack(foreign(parts));
        expect(toHex(arrayKey().encode(parts))).toBe(toHex(theirs));
        expect(foreign(arrayKey().decode(theirs))).toEqual(unpack(theirs));
      }),
      { numRuns: 1_000 },
    );
  });

  test('keeps declared types, in a form that fdb-tuple reads', () => {
    const codec = arrayKey('date', 'bigint', 'float', 'integer');
    const bytes = codec.encode([new Date(-5), 7n, 2, -0]);
    expect(codec.decode(bytes)).toEqual([new Date(-5), 7n, 2, 0]);
    expect(unpack(Buffer.from(bytes), true)).toMatchObject([-5, 7, { type: 'double', value: 2 }, 0]);
  });

  test.each([
    ['integer', fc.maxSafeInteger()],
    ['float', fc.oneof(fc.double({ noNaN: true }), fc.integer())],
    ['bigint', fc.bigInt()],
    ['date', fc.date({ noInvalidDate: true })],
    ['boolean', fc.boolean()],
  ] as const)('sorts each %s by its value', async (type, values: fc.Arbitrary<number | bigint | Date | boolean>) => {
    const codec = arrayKey(type);
    await fc.assert(
      fc.property(values, values, (a, b) => {
        expect(Math.sign(compareBytes(codec.encode([a]), codec.encode([b])))).toBe(a < b ? -1 : a > b ? 1 : 0);
      }),
    );
  });

  test('has a text form that gives the same bytes back', async () => {
    await fc.assert(
      fc.property(key, (parts) => {
        const bytes = arrayKey().encode(parts);
        expect(unescapeKey(`\\${formatArrayKey(bytes)}`)).toEqual(bytes);
      }),
      { numRuns: 500 },
    );
    expect(formatArrayKey(arrayKey().encode(['é\n', -1, 1.5, true, Uint8Array.of(0, 255)]))).toBe(
      '["é\\n",-1,1.5,true,0x00ff]',
    );
  });

  test.each([
    '[',
    '["a"',
    '["a",]',
    '[a]',
    '["a"]x',
    '["a"]]',
    '[null]',
    '[[1]]',
    '[1[2]',
    '[0x1]',
    '["\\ud800"]',
    ',1]',
  ])('has no key %s', (text) => expect(parseArrayKey(text)).toBeUndefined());

  test('reads arbitrary bytes, or fails with a CodecError', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ max: 0x28 }), (bytes) => {
        try {
          arrayKey().decode(bytes);
        } catch (error) {
          expect(error).toMatchObject({ code: 'Codec' });
        }
      }),
    );
    expect(() => arrayKey().decode(Uint8Array.of(2, 97))).toThrow('not an array');
    expect(() => arrayKey('date').decode(arrayKey().encode(['a']))).toThrow('element 0 of the key is not a valid Date');
  });

  test.each<[() => unknown, string]>([
    [() => arrayKey('integer').encode([1.5]), 'must be a safe integer, got 1.5'],
    [() => arrayKey('date').encode([new Date(Number.NaN)]), 'got an invalid Date'],
    [() => arrayKey('string', 'string').encode(['a'] as never), 'the key has 1 elements'],
    [() => arrayKey().encode([new Date(0)] as never), 'got a Date'],
    [() => arrayKey().encode(['a', undefined] as never), 'element 1'],
    [() => arrayKey().encode(['\ud800']), 'well-formed'],
    [() => arrayKey().encode([Promise.resolve()] as never), 'await'],
    [() => arrayKey('number' as never), 'names of types'],
    [() => prefix(1 as never), 'prefix takes'],
  ])('refuses %s', (mistake, message) => {
    expect(mistake).toThrow(
      expect.objectContaining({ code: 'InvalidArgument', message: expect.stringContaining(message) }),
    );
  });
});

describe('partial keys', () => {
  async function open() {
    const cluster = new FakeCluster();
    const db = await cluster.clock.drive(connectWith(cluster.env, { pd: 'pd:1' }));
    return { db, drive: cluster.clock.drive.bind(cluster.clock) };
  }

  test('match whole elements, in the codec of the view', async () => {
    const { db, drive } = await open();
    const view = db.sub(['shop']).withCodec({ key: arrayKey('string', 'float', 'boolean') });
    const rows = [
      ['ann', -1],
      ['ann', 1.5],
      ['ann', 2],
      ['ann\0', 1],
      ['anna', 1],
    ] as const;
    // Earlier versions could store a text with a zero character.
    const put = (row: (typeof rows)[number]) =>
      db.sub(['shop']).put(arrayKey('string', 'float', 'boolean').encode([...row, true]), '');
    await drive(Promise.all([...rows.map(put), db.sub(prefix(['shop\0']).start).put('k', '')]));
    const found = async (wanted: KeyRange): Promise<number[]> =>
      (await drive(view.scan(wanted).toArray())).map(({ key: [name, n] }) =>
        rows.findIndex((row) => row[0] === name && row[1] === n),
      );
    expect(await found(prefix(['ann']))).toEqual([0, 1, 2]);
    expect(await found(prefix(['ann', 2, true]))).toEqual([2]);
    expect(await found(range(['ann', 1.5], ['ann', 2]))).toEqual([1]);
    expect(await found({ ...prefix(['ann']), start: from(['ann', 0]).start })).toEqual([1, 2]);
    expect(await found(from(['anna']))).toEqual([4]);
    expect(() => prefix([])).toThrow('the prefix is empty');
    expect(await drive(view.transaction((tx) => tx.scan(prefix(['ann', 2])).toArray()))).toHaveLength(1);
    expect(() => view.scan(prefix('ann'))).toThrow('made from a string');
    expect(() => view.scan(prefix([1]))).toThrow('must be a string');
    expect(() => view.scan(range(['b'], ['a']))).toThrow('is empty');
  });

  test('give no view to a text with a zero character, whose keys the view of a shorter text would delete', async () => {
    const { db, drive } = await open();
    expect(() => db.sub(['shop', 'ann\0x'])).toThrow('has a zero character');
    expect(() => db.sub(['ann\0', 'issues'])).toThrow('has a zero character');
    expect(() => db.sub(['files', Uint8Array.of(1)])).toThrow('ends with bytes');
    await drive(db.sub([Uint8Array.of(0, 1), 'files']).put('k', 'an id may have zero bytes'));
    await drive(db.put(arrayKey().encode(['ann\0x', 1]), ''));
    const old = db.sub(prefix(['ann\0x']).start).withCodec({ key: arrayKey() });
    expect(await drive(old.has([1]))).toBe(true);
  });

  test('give no view that would miss the keys below a whole float', async () => {
    const { db, drive } = await open();
    const codec = arrayKey('float', 'string');
    const prices = db.withCodec({ key: codec });
    await drive(Promise.all([prices.put([2, 'tea'], ''), prices.put([2.5, 'cake'], '')]));
    expect(await drive(prices.sub([2.5]).has(['cake']))).toBe(true);
    expect(() => prices.sub([2])).toThrow('the key codec has a float there');
    const two = prices.sub(codec.prefix(2)).withCodec({ key: arrayKey('string') });
    expect(await drive(two.has(['tea']))).toBe(true);
    expect(await drive(db.sub([2]).withCodec({ key: codec }).has([2, 'tea']))).toBe(false);
  });

  test('work with tuple, whose bytes stay as they are', async () => {
    const { db, drive } = await open();
    const codec = tuple(utf8, u64be);
    const view = db.withCodec({ key: codec });
    const last = 2n ** 64n - 1n;
    await drive(Promise.all([view.put(['ann', 1n], ''), view.put(['ann', last], ''), view.put(['anna', 1n], '')]));
    const ranges = [
      prefix(['ann']),
      prefix(['ann'], codec),
      range(['ann'], ['anna']),
      range(['ann'], ['anna'], codec),
      prefix('ann'),
    ];
    const counts = await drive(Promise.all(ranges.map((wanted) => view.scan(wanted).toArray())));
    expect(counts.map(({ length }) => length)).toEqual([2, 2, 2, 2, 3]);
    expect(toHex(codec.encode(['a', 1n]))).toBe(`610001${'00ff'.repeat(7)}010001`);
  });
});
