/** The duplicate check of the import at its limits: keys that nearly match, growing tables and the temporary file. */
import { expect, test } from 'vitest';
import { toHex, utf8 } from '../../../src/base/bytes.ts';
import { DuplicateKeys, type Duplicates } from '../../../src/cli/import/duplicate-keys.ts';

const lineOf = (row: number): number => 2 * row + 5;

async function find(keys: readonly Uint8Array[], entriesInMemory?: number): Promise<Duplicates & { spills: number }> {
  const finder = new DuplicateKeys(entriesInMemory);
  let spills = 0;
  try {
    for (const [row, key] of keys.entries()) {
      if (finder.isFull) {
        spills++;
        await finder.makeRoom();
      }
      finder.add(key, lineOf(row), row);
    }
    return Object.assign(await finder.finish(), { spills });
  } finally {
    await finder.close();
  }
}

function expectLikeMap(found: Duplicates, keys: readonly Uint8Array[]): void {
  const names = keys.map(toHex);
  const last = new Map(names.map((name, row) => [name, row]));
  const first = new Map(names.map((name, row) => [name, row] as const).toReversed());
  const wrong = names.filter((name, row) => {
    const firstRow = first.get(name) as number;
    return (
      found.isReplaced(row) !== (last.get(name) !== row) ||
      found.isRepeated(row) !== (firstRow !== row) ||
      found.firstLineOf(row) !== (firstRow === row ? undefined : lineOf(firstRow))
    );
  });
  expect(wrong.slice(0, 5)).toEqual([]);
  expect(found.count).toBe(keys.length - last.size);
  const again = names.findIndex((name, row) => first.get(name) !== row);
  expect(found.example).toEqual(
    again < 0 ? undefined : { line: lineOf(first.get(names[again] as string) as number), againLine: lineOf(again) },
  );
}

/** Of every length around the limit for short keys: equal bytes, and the same with one bit changed anywhere. */
const NEAR_MISSES: readonly Uint8Array[] = [
  ...new Map(
    [...Array.from({ length: 19 }, (_, length) => length), 32, 33, 256, 257]
      .flatMap((length) => [0, 0x61, 0xff].map((byte) => new Uint8Array(length).fill(byte)))
      .flatMap((key) => [
        key,
        ...[...key.keys()].slice(-20).flatMap((at) => [1, 0x80].map((bit) => key.with(at, key[at]! ^ bit))),
      ])
      .map((key) => [toHex(key), key]),
  ).values(),
];

test.each([undefined, 100])(
  'keys that differ in one bit or in length are distinct (%s in memory)',
  async (inMemory) => {
    expectLikeMap(await find(NEAR_MISSES, inMemory), NEAR_MISSES);
    const thrice = [...NEAR_MISSES, ...NEAR_MISSES.toReversed(), ...NEAR_MISSES];
    expectLikeMap(await find(thrice, inMemory), thrice);
  },
);

test.each([0, 3, 4, 7, 8, 11, 12, 14, 15, 16])('all 256 keys that differ only in byte %i are distinct', async (at) => {
  const keys = Array.from({ length: 256 }, (_, byte) => new Uint8Array(Math.max(15, at + 1)).with(at, byte));
  expect((await find(keys)).count).toBe(0);
});

test.each([
  // Rows, entries in memory, moves to the temporary file before the last row.
  [0, 8, 0],
  [2, 1, 1],
  [8, 8, 0],
  [9, 8, 1],
  [16, 8, 1],
  [17, 8, 2],
  [2 ** 14, undefined, 0],
  [2 ** 14 + 1, undefined, 0],
  [2 ** 15 + 1, undefined, 0],
  [20_001, 20_000, 1],
])('the last of %i rows repeats the first (%s in memory)', async (rows, inMemory, spills) => {
  const keys = Array.from({ length: rows }, (_, row) => utf8(String(row % (rows - 1))));
  const found = await find(keys, inMemory);
  expectLikeMap(found, keys);
  expect(found.spills).toBe(spills);
});

test('the first line is remembered for 100,000 repeated rows, and all of them are counted', async () => {
  const found = await find(Array.from({ length: 100_002 }, () => Uint8Array.of(1)));
  expect([found.firstLineOf(100_000), found.firstLineOf(100_001)]).toEqual([lineOf(0), undefined]);
  expect([found.count, found.isRepeated(100_001), found.isReplaced(100_001)]).toEqual([100_001, true, false]);
});
