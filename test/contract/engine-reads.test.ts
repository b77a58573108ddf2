/** Reads of the engine on LevelDB: where pages end, what comes from memory, errors, and reads that a stop waits for. */
import { describe, expect, test } from 'vitest';
import { compareBytes, toHex, utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { FULL_RANGE, type KeyRange, rangeContains } from '../../src/base/key-range.ts';
import { MIB } from '../../src/base/units.ts';
import { dataKey, dataRange, raftLogKey, raftStateKey } from '../../src/engine/index.ts';
import type { ScanOptions } from '../../src/env/engine.ts';
import { createRng } from '../../src/env/rng.ts';
import { type Change, EngineBench } from '../support/engine-bench.ts';

const ALL_DATA = dataRange(FULL_RANGE);
const keyOf = (i: number): Uint8Array => dataKey(Uint8Array.of(i >> 8, i));
const rowsOf = (count: number, bytes = 5): Change[] =>
  Array.from({ length: count }, (_, i) => [keyOf(i), new Uint8Array(bytes).fill(i)]);

describe('a page', () => {
  test('ends exactly where its limits say, over the Raft log, the database and value files', async () => {
    const bench = await EngineBench.open({ largeValueBytes: 20 });
    const rng = createRng(1);
    const model = new Map<string, readonly [Uint8Array, Uint8Array]>();
    const write = async (keys: readonly Uint8Array[]): Promise<void> => {
      const rows = keys.map((key) => [key, new Uint8Array(rng.below(40)).fill(1 + rng.below(255))] as const);
      rows.forEach((row) => model.set(toHex(row[0]), row));
      await bench.write(rows);
    };
    const entries = (count: number): Uint8Array[] =>
      Array.from({ length: count }, () => raftLogKey(regionId(1 + rng.below(2)), logIndex(rng.below(20))));
    await write([...entries(20), ...rowsOf(40).map(([key]) => key)]);
    await write([...entries(20), raftStateKey(regionId(2))]);
    const rows = [...model.values()].toSorted(([a], [b]) => compareBytes(a, b));
    const bound = (): Uint8Array => rows[rng.below(rows.length + 20)]?.[0] ?? FULL_RANGE.start;

    for (let round = 0; round < 400; round++) {
      const range: KeyRange = { start: bound(), end: bound() };
      const [reverse, keysOnly, lengthsOnly] = [rng.chance(0.5), rng.chance(0.2), rng.chance(0.2)];
      const inside = rows.filter(([key]) => rangeContains(range, key));
      const all = (reverse ? inside.toReversed() : inside).map(([key, value]) => [
        key,
        keysOnly ? value.subarray(0, 0) : value,
      ]);
      // The limit is at the end of some row, or one byte after it.
      const full = 1 + rng.below(all.length + 1);
      const extra = rng.below(2);
      const maxBytes = Math.max(
        1,
        all
          .slice(0, full)
          .flat()
          .reduce((sum, part) => sum + part.length, extra),
      );
      const limit = 1 + rng.below(2 * all.length + 1);
      const options = { range, limit, maxBytes, reverse, keysOnly, lengthsOnly, isCacheable: rng.chance(0.5) };
      const page = await bench.engine.scan(options);
      const shown = (parts: readonly Uint8Array[]): unknown[] =>
        parts.map((part, i) => (lengthsOnly && i > 0 ? part.length : toHex(part)));
      expect(page.entries.map(shown)).toEqual(all.slice(0, Math.min(limit, full + extra)).map(shown));
      const bytes = page.entries.flat().reduce((sum, part) => sum + part.length, 0);
      expect(page.more).toBe(page.entries.length === limit || bytes >= maxBytes);
    }
  });

  test.each([1023, 1024, 1025, 2049])('of %i rows is whole, in calls of at most 1,024 rows', async (count) => {
    const bench = await EngineBench.open();
    await bench.write(rowsOf(2050));
    const { entries, more } = await bench.engine.scan({ range: ALL_DATA, limit: count });
    expect([entries.length, entries.at(-1)?.[0], more]).toEqual([count, keyOf(count - 1), true]);
    expect(bench.takeCalls(/^scan/)).toHaveLength(Math.ceil(count / 1024));
  });

  test('of large values takes few calls, and no file for keys or lengths', async () => {
    const bench = await EngineBench.open({ largeValueBytes: 20 });
    await bench.write(rowsOf(1001, 97));
    const callsOf = async (options: Partial<ScanOptions>): Promise<string[]> => {
      bench.takeCalls();
      await bench.engine.scan({ range: ALL_DATA, limit: 500, maxBytes: 20_050, ...options });
      return bench.takeCalls(/^scan|^read/);
    };
    expect(await callsOf({})).toEqual(['scan', 'scan', 'read 000001.values']);
    expect(await callsOf({ lengthsOnly: true })).toEqual(['scan', 'scan']);
    expect(await callsOf({ keysOnly: true })).toEqual(['scan']);
    expect(await bench.engine.bytesInValueFiles(FULL_RANGE)).toBe(1001 * 101);
    expect(await bench.engine.bytesInValueFiles({ start: keyOf(1), end: keyOf(1000) })).toBe(999 * 101);
  });
});

describe('memory', () => {
  async function filled() {
    const bench = await EngineBench.open();
    await bench.write([...rowsOf(5), [utf8('!state'), utf8('1')]]);
    /** How often the database is asked when the read is repeated. */
    const askedAgain = async (read: () => Promise<unknown>): Promise<number> => {
      const first = await read();
      // A small page is kept at its second read.
      await read();
      bench.takeCalls();
      expect(await read()).toEqual(first);
      return bench.takeCalls(/^get|^end scan/).length;
    };
    return { bench, engine: bench.engine, askedAgain };
  }

  test('answers only the point reads of clients', async () => {
    const { engine, askedAgain } = await filled();
    expect(await askedAgain(() => engine.getMany([keyOf(1), keyOf(99), keyOf(2)]))).toBe(0);
    expect(await askedAgain(() => engine.get(keyOf(1)))).toBe(1);
    expect(await askedAgain(() => engine.getMany([utf8('!state')]))).toBe(1);
    const snapshot = engine.snapshot();
    expect(await askedAgain(() => engine.getMany([keyOf(1)], snapshot))).toBe(1);
    expect(await askedAgain(() => engine.getMany([], snapshot))).toBe(0);
  });

  test('answers only whole rows of user data that may be cached', async () => {
    const { engine, askedAgain } = await filled();
    const scan = (options: Partial<ScanOptions>) => () =>
      engine.scan({ range: ALL_DATA, limit: 9, isCacheable: true, ...options });
    for (const options of [{ keysOnly: true }, { lengthsOnly: true }, { range: FULL_RANGE }]) {
      expect(await askedAgain(scan(options))).toBe(1);
    }
    expect(await askedAgain(scan({}))).toBe(0);
    expect(await askedAgain(scan({ snapshot: engine.snapshot() }))).toBe(0);
    expect(await askedAgain(scan({ isCacheable: false }))).toBe(1);
  });

  test.each(['read', 'write'])('keeps no old value of a %s that is overtaken', async (slow) => {
    const { bench, engine } = await filled();
    const readBoth = async (): Promise<unknown[]> => {
      const [values, page] = await Promise.all([
        engine.getMany([keyOf(0)]),
        engine.scan({ range: ALL_DATA, limit: 1, isCacheable: true }),
      ]);
      return [values[0], page.entries[0]?.[1]];
    };
    const pauses = (slow === 'read' ? [/^got/, /^scan/] : [/^commit/]).map((call) => bench.pause(call));
    const steps = [readBoth, () => bench.write([[keyOf(0), utf8('new')]])];
    const [first, second] = slow === 'read' ? steps : steps.toReversed();
    const overtaken = first?.();
    await Promise.all(pauses.map(({ reached }) => reached));
    await second?.();
    pauses.forEach(({ resume }) => resume());
    await overtaken;
    expect(await readBoth()).toEqual([utf8('new'), utf8('new')]);
  });
});

describe('an error of a read', () => {
  test.each([
    ['LEVEL_IO_ERROR', 'Corruption', true],
    ['EIO', 'Corruption', true],
    ['LEVEL_CORRUPTION', 'Corruption', false],
    ['ENOENT', 'Corruption', false],
    ['EMFILE', 'EngineRead', false],
  ])('with the code %s is a %s, and does not stop the engine', async (native, code, retryable) => {
    const bench = await EngineBench.open();
    const error = { code, retryable, message: expect.stringContaining(`injected ${native}`) };
    bench.fail(/^get/, native);
    await expect(bench.engine.getMany([keyOf(1)])).rejects.toMatchObject(error);
    bench.fail(/^scan/, native);
    await expect(bench.engine.scan({ range: ALL_DATA, limit: 1 })).rejects.toMatchObject(error);
    expect(await bench.engine.getMany([keyOf(1)])).toEqual([undefined]);
  });
});

test('a stop waits for the last read, and closes the snapshots that are left', async () => {
  const bench = await EngineBench.open();
  await bench.write(rowsOf(2, 5000));
  bench.engine.snapshot();
  const pauses = [bench.pause(/^got/), bench.pause(/^scan/)];
  const reads = [bench.engine.get(keyOf(1)), bench.engine.scan({ range: ALL_DATA, limit: 9 })];
  const stopped = bench.stop();
  for (const [i, { resume }] of pauses.entries()) {
    await bench.idle();
    expect(bench.takeCalls(/^close/)).toEqual([]);
    resume();
    await reads[i];
  }
  await stopped;
  expect(bench.takeCalls().at(-1)).toBe('close database');
});

test('a compaction frees the space of its range only, also up to an open end', async () => {
  const bench = await EngineBench.open({}, { format: 1 });
  const rng = createRng(1);
  const noise = Uint8Array.from({ length: 50_000 }, () => rng.below(256));
  const keys = [utf8('a'), Uint8Array.of(0xff, 0xff)];
  const [low, high] = [
    { start: utf8('a'), end: utf8('b') },
    { start: utf8('b'), end: FULL_RANGE.end },
  ];
  const sizes = () =>
    Promise.all([low, high].map(async (range) => Math.round((await bench.engine.approximateSize(range)) / 50_000)));
  await bench.write(keys.map((key) => [key, noise]));
  await bench.engine.compact(FULL_RANGE);
  expect(await sizes()).toEqual([1, 1]);
  await bench.write([[keys[1] as Uint8Array]]);
  await bench.engine.compact(high);
  expect(await sizes()).toEqual([1, 0]);
  await bench.write([[keys[0] as Uint8Array]]);
  await bench.engine.compact(low);
  expect(await sizes()).toEqual([0, 0]);
});

test.each([5 * MIB - 7, 5 * MIB - 6])('a batch with %i bytes leaves nothing in the next one', async (bytes) => {
  const bench = await EngineBench.open({}, { format: 1 });
  await bench.write(rowsOf(1, bytes));
  const outside = bench.database.batch();
  outside.del(keyOf(0));
  await outside.write({ sync: false });
  await bench.write([[keyOf(1), utf8('v')]]);
  await bench.restart();
  expect(await bench.engine.getMany([keyOf(0), keyOf(1)])).toEqual([undefined, utf8('v')]);
  expect(bench.engine.lastWrite).toBe(2);
});
