/**
 * The engine against a map, with data that is written once and never again: nothing overwrites a corruption before it is
 * seen. Everything is compared after each restart and each garbage collection.
 */
import { expect, test } from 'vitest';
import { keyAfter, toHex, utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { FULL_RANGE, type KeyRange } from '../../src/base/key-range.ts';
import { familyOf } from '../../src/engine/families.ts';
import { dataKey, dataRange, raftLogKey, raftStateKey } from '../../src/engine/index.ts';
import type { Engine, EngineSnapshot, ScanOptions } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';
import { bySoak } from '../support/depth.ts';
import { type Change, EngineBench } from '../support/engine-bench.ts';

const ROUNDS = 24;
const LARGE_BYTES = 100;

/** By the key in hex. Deleted keys stay, so that one that comes back is noticed by reads of it, too. */
type Model = Map<string, Change>;

const textOf = (value: Uint8Array | undefined): string | undefined => value && Buffer.from(value).toString('latin1');

async function scanned(engine: Engine, range: KeyRange, options: Omit<ScanOptions, 'range'>): Promise<string[]> {
  const rows: string[] = [];
  for (let rest = range, more = true; more && rows.length < 10_000;) {
    const page = await engine.scan({ ...options, range: rest });
    for (const [key, value] of page.entries) {
      rows.push(`${toHex(key)} ${textOf(value)}`);
      rest = options.reverse === true ? { ...rest, end: key } : { ...rest, start: keyAfter(key) };
    }
    more = page.more;
  }
  return rows;
}

async function compare(engine: Engine, model: Model, snapshot?: EngineSnapshot): Promise<void> {
  const all = [...model].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, change]) => change);
  const data = all.filter(([key]) => familyOf(key)?.isCounted === true);
  const rowsOf = (changes: readonly Change[]): string[] =>
    changes.flatMap(([key, value]) => (value === undefined ? [] : [`${toHex(key)} ${textOf(value)}`]));
  // A snapshot does not freeze the Raft log.
  const [shown, range, view] =
    snapshot === undefined ? [all, FULL_RANGE, {}] : [data, dataRange(FULL_RANGE), { snapshot }];
  const keys = shown.map(([key]) => key);
  const values = shown.map(([, value]) => textOf(value));
  expect((await engine.getMany(keys, snapshot)).map(textOf)).toEqual(values);
  expect(await scanned(engine, range, { ...view, limit: 67 })).toEqual(rowsOf(shown));
  expect(await scanned(engine, range, { ...view, limit: 999, maxBytes: 9000, reverse: true })).toEqual(
    rowsOf(shown).toReversed(),
  );
  expect(await scanned(engine, dataRange(FULL_RANGE), { ...view, limit: 50, isCacheable: true })).toEqual(rowsOf(data));
  if (snapshot === undefined) {
    expect(keys.map((key) => textOf(engine.getSync(key)))).toEqual(values);
  }
}

test.each(bySoak([1, 2], [1, 2, 3, 4, 5, 6, 7, 8]))(
  'cold data survives restarts and collections (seed %i)',
  async (seed) => {
    const rng = createRng(seed);
    const bench = await EngineBench.open({
      largeValueBytes: LARGE_BYTES,
      valueFileBytes: 600 + rng.below(1500),
      rewriteStepBytes: 1 + rng.below(400),
      segmentBytes: 512 * (1 + rng.below(3)),
      zerosAheadBytes: 1024,
      segmentsMax: 1 + rng.below(3),
      sparesMax: rng.below(3),
      retireStepKeys: 1 + rng.below(3),
    });
    const model: Model = new Map();
    const seen = { restarts: 0, restartsWithGaps: 0, collections: 0 };
    let serial = 0;
    // Equal lengths put different values at the same offsets of different files.
    const valueOf = (
      bytes = [0, 12, LARGE_BYTES - 1, LARGE_BYTES, 200, 200, 200][rng.below(7)] as number,
    ): Uint8Array => Buffer.alloc(bytes, `${serial++}.`);
    const write = (changes: readonly Change[]): Promise<void> => {
      changes.forEach((change) => model.set(toHex(change[0]), change));
      return bench.write(changes, rng.chance(0.5) ? 'yields' : 'ordered');
    };
    const some = (make: () => Change): Change[] => Array.from({ length: 1 + rng.below(5) }, make);
    const oldKey = (): Uint8Array => ([...model.values()][rng.below(model.size)] as Change)[0];
    const hotKey = (): Uint8Array => dataKey(utf8(`hot${rng.below(4)}`));
    const region = () => regionId(1 + rng.below(3));
    const writeSome = (): Promise<unknown> =>
      Promise.all([
        write(some(() => [dataKey(utf8(`cold${rng.below(10)}/${serial}`)), valueOf()])),
        write([
          ...some(() => [raftLogKey(region(), logIndex(serial)), valueOf()]),
          [raftStateKey(region()), valueOf()],
        ]),
        write(some(() => [hotKey(), valueOf(200)])),
        write(some(() => [hotKey(), valueOf()])),
        write([[oldKey(), rng.chance(0.7) ? undefined : valueOf()]]),
      ]);

    for (let round = 0; round < ROUNDS; round++) {
      for (let i = rng.below(3); i >= 0; i--) {
        await writeSome();
      }
      if (rng.chance(0.6)) {
        const [snapshot, frozen] = [bench.engine.snapshot(), new Map(model)];
        const before = bench.numbers('.values');
        // Values are replaced and deleted after the collector has found them alive.
        const reading = bench.pause(/^read .*values/);
        await bench.collect();
        await write(some(() => [rng.chance(0.5) ? hotKey() : oldKey(), rng.chance(0.5) ? undefined : valueOf()]));
        reading.resume();
        await bench.collect();
        await compare(bench.engine, frozen, snapshot);
        snapshot.close();
        await bench.idle();
        await compare(bench.engine, model);
        seen.collections += Number(before.some((file) => !bench.numbers('.values').includes(file)));
      }
      if (rng.chance(0.2)) {
        bench.clock.fire('journal-quiet');
      }
      if (rng.chance(0.6)) {
        const accepted = writeSome();
        await bench.restart();
        await accepted;
        await compare(bench.engine, model);
        const files = bench.numbers('.values');
        seen.restarts++;
        seen.restartsWithGaps += Number(files.length < (files.at(-1) ?? 0) - (files[0] ?? 0));
      }
    }
    await bench.restart();
    await compare(bench.engine, model);
    expect(Math.min(...Object.values(seen)), JSON.stringify(seen)).toBeGreaterThanOrEqual(5);
  },
);
