/** Scans skip what a range deletion has emptied, and never a key that their view holds. */
import { expect, test } from 'vitest';
import { dataKey, dataRange } from '../../src/engine/index.ts';
import type { EngineSnapshot } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';
import { EngineBench } from '../support/engine-bench.ts';

const KEYS = 24;
const rangeOf = (from: number, to: number) => dataRange({ start: Uint8Array.of(from), end: Uint8Array.of(to) });
const span = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);

function write({ engine }: EngineBench, puts: readonly number[], emptied?: [number, number]): Promise<void> {
  const batch = engine.createBatch();
  if (emptied !== undefined) {
    span(...emptied).forEach((i) => batch.del(dataKey(Uint8Array.of(i))));
    batch.noteEmptied(rangeOf(...emptied), 0);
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

test.each([1, 2])('every view shows exactly its keys (seed %i)', async (seed) => {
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
      return write(bench, puts, emptied);
    });
    await Promise.all(writes);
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
