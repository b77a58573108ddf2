/** The searches for expired values skip what is known to have no TTL, and never miss a value. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE, type KeyRange } from '../../../src/base/key-range.ts';
import { encodeDataValue } from '../../../src/codec/data-value.ts';
import { dataKey } from '../../../src/engine/keyspace.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import { TtlFreeRanges } from '../../../src/storage/ttl-free-ranges.ts';
import { readExpiries } from '../../../src/store/jobs/ttl-sweep.ts';
import { StoreHarness } from '../../support/store-harness.ts';

const keyOf = (n: number): string => `k${String(n).padStart(4, '0')}`;

async function open() {
  const s = await StoreHarness.open();
  const start = async (): Promise<TtlFreeRanges> => {
    const free = new TtlFreeRanges(s.engine, () => undefined);
    await s.wait(free.load());
    return free;
  };
  const write = (numbers: readonly number[], expireAtMs: number): Promise<void> => {
    const batch = s.engine.createBatch();
    numbers.forEach((n) => batch.put(dataKey(utf8(keyOf(n))), encodeDataValue(utf8('v'), expireAtMs, asRevision(1n))));
    return s.engine.write(batch);
  };
  /** Returns the keys with a TTL, and how many keys were read for that. */
  const search = async (): Promise<[string[], number]> => {
    const found: string[] = [];
    let read = 0;
    for (let rest: KeyRange | undefined = FULL_RANGE; rest !== undefined;) {
      const { expiries, keys, next } = await readExpiries(s.engine, rest, 10);
      found.push(...expiries.map(({ key }) => fromUtf8(key)));
      read += keys;
      rest = next && { ...FULL_RANGE, start: next };
    }
    return [found, read];
  };
  return { s, start, write, search, free: await start() };
}

const THOUSAND = Array.from({ length: 1000 }, (_, n) => n);

test('a search reads nothing where no TTL was written, and one page for a single TTL', async () => {
  const { s, write, search } = await open();
  await s.wait(write(THOUSAND, 0));
  expect(await s.wait(search())).toEqual([[], 0]);
  await s.wait(write([500], 9));
  expect(await s.wait(search())).toEqual([[keyOf(500)], 10]);
  await s.wait(write([500], 0));
  expect([await s.wait(search()), await s.wait(search())]).toEqual([
    [[], 10],
    [[], 0],
  ]);
});

test('that is still known after an orderly stop, and is found out once after a crash or an installation', async () => {
  const { s, start, write, search, free } = await open();
  await s.wait(write(THOUSAND, 0));
  await s.wait(free.save());
  await start();
  expect(await s.wait(search())).toEqual([[], 0]);
  await s.wait(write([995], 9));
  const afterCrash = await start();
  expect(await s.wait(search())).toEqual([[keyOf(995)], 1000]);
  expect(await s.wait(search())).toEqual([[keyOf(995)], 10]);
  afterCrash.forget({ start: utf8(keyOf(100)), end: utf8(keyOf(150)) });
  expect((await s.wait(search()))[1]).toBeGreaterThanOrEqual(60);
});

test('no value is missed, whatever is written during earlier searches', async () => {
  const { s, start, write, search } = await open();
  const withTtl = new Set<number>();
  const step = fc.record({ numbers: fc.array(fc.nat(999), { maxLength: 400, size: 'max' }), hasTtl: fc.boolean() });
  for (const [i, { numbers, hasTtl }] of (await fc.sample(step, { seed: 3, numRuns: 30 })).entries()) {
    await (i % 8 === 7 ? start() : undefined);
    numbers.forEach((n) => (hasTtl ? withTtl.add(n) : withTtl.delete(n)));
    const earlier = i % 2 === 0 ? search() : undefined;
    await s.wait(Promise.all([earlier, write(numbers, hasTtl ? 9 : 0), search()]));
    expect((await s.wait(search()))[0]).toEqual([...withTtl].map(keyOf).sort());
  }
});
