/** Scans skip what a range deletion has emptied, and never a key that their view holds. */
import { expect, test } from 'vitest';
import { dataKey, dataRange } from '../../src/engine/index.ts';
import type { EngineSnapshot } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';
import { EngineBench } from '../support/engine-bench.ts';

const KEYS = 24;
const rangeOf = (from: number, to: number) => dataRange({ start: Uint8Array.of(from), end: Uint8Array.of(to) });
const span = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);

function write(
  { engine }: EngineBench,
  puts: readonly number[],
  emptied?: [number, number],
  isNamed = true,
): Promise<void> {
  const batch = engine.createBatch();
  if (emptied !== undefined) {
    span(...emptied).forEach((i) => batch.del(dataKey(Uint8Array.of(i))));
    if (isNamed) {
      batch.noteEmptied(rangeOf(...emptied), emptied[1] - emptied[0]);
    }
  }
  puts.forEach((i) => batch.put(dataKey(Uint8Array.of(i)), Uint8Array.of(i)));
  return engine.write(batch);
}

async function keysOf({ engine }: EngineBench, from: number, to: number, reverse = false, snapshot?: EngineSnapshot) {
  const { entries } = await engine.scan({
    range: rangeOf(from, to),
    limit: 99,
    reverse,
    ...(snapshot && { snapshot }),
  });
  return entries.map(([, value]) => value[0]);
}

test('a scan of adjacent emptied ranges does not ask the database', async () => {
  const bench = await EngineBench.open();
  await write(bench, span(0, KEYS));
  await write(bench, [], [4, 10]);
  await write(bench, [], [10, 20]);
  bench.takeCalls();
  expect([await keysOf(bench, 5, 20), await keysOf(bench, 4, 15, true), bench.takeCalls()]).toEqual([[], [], []]);
  expect([await keysOf(bench, 5, 22), await keysOf(bench, 2, 15, true)]).toEqual([
    [20, 21],
    [3, 2],
  ]);
});

test.each([1, 2, 3, 4])('every view shows exactly its keys (seed %i)', async (seed) => {
  const rng = createRng(seed);
  const bench = await EngineBench.open();
  const bounds = (): [number, number] => {
    const from = rng.below(KEYS);
    return [from, from + 1 + rng.below(KEYS - from)];
  };
  const present = new Set<number>();
  const views: { snapshot: EngineSnapshot; keys: Set<number> }[] = [];
  for (const _ of span(0, 60)) {
    const writes = span(0, 1 + rng.below(3)).map(() => {
      const emptied = rng.below(2) === 0 ? bounds() : undefined;
      const puts = span(0, rng.below(4)).map(() => rng.below(KEYS));
      span(...(emptied ?? [0, 0])).forEach((i) => present.delete(i));
      puts.forEach((i) => present.add(i));
      return write(bench, puts, emptied, rng.below(seed ** 2) === 0);
    });
    await Promise.all([...writes, keysOf(bench, 0, KEYS), keysOf(bench, 0, KEYS, true)]);
    if (views.push({ snapshot: bench.engine.snapshot(), keys: new Set(present) }) > 3) {
      views.shift()?.snapshot.close();
    }
    for (const { snapshot, keys } of [...views, { snapshot: undefined, keys: present }]) {
      const [from, to] = bounds();
      const expected = span(from, to).filter((i) => keys.has(i));
      expect(await keysOf(bench, from, to, false, snapshot)).toEqual(expected);
      expect(await keysOf(bench, from, to, true, snapshot)).toEqual(expected.toReversed());
    }
  }
});

test.each([false, true])('scans learn to skip keys that were deleted one by one (reverse: %s)', async (reverse) => {
  const bench = await EngineBench.open();
  await write(bench, span(0, 250));
  for (const part of reverse ? [125, 10] : [10, 125]) {
    await write(bench, [], [part, part + 115], false);
    await keysOf(bench, 10, 240, reverse);
    await keysOf(bench, 10, 240, reverse);
  }
  bench.takeCalls();
  expect([await keysOf(bench, 10, 240, reverse), bench.takeCalls()]).toEqual([[], []]);
  await write(bench, [230]);
  bench.takeCalls();
  expect([await keysOf(bench, 10, 230), [...bench.takeCalls()], await keysOf(bench, 10, 240)]).toEqual([[], [], [230]]);
});

test('an old view does not confirm a range that was written since', async () => {
  const bench = await EngineBench.open();
  await write(bench, [], [0, 200], false);
  const old = bench.engine.snapshot();
  await write(bench, [100]);
  for (const _ of span(0, 3)) {
    expect(await keysOf(bench, 0, 200, false, old)).toEqual([]);
  }
  expect(await keysOf(bench, 0, 200)).toEqual([100]);
});
