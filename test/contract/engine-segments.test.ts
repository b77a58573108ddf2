/** The Raft log at its limits: when segments begin and are retired, their order with the database, and recovery. */
import { copyFileSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { MIB } from '../../src/base/units.ts';
import { dataKey, dataRange, raftLogKey, regionLocalRoom } from '../../src/engine/index.ts';
import type { Limits } from '../../src/engine/level/limits.ts';
import { ownKey, readOwnRecords } from '../../src/engine/level/own-records.ts';
import { type Change, EngineBench } from '../support/engine-bench.ts';

/** A record takes whole sectors, so each small one fills such a segment. */
const SECTOR = 512;
const keyOf = (index: number): Uint8Array => raftLogKey(regionId(1), logIndex(index));
const entry = (index: number, fill = index, bytes = 50): Change => [keyOf(index), new Uint8Array(bytes).fill(fill)];
const DATA: Change = [dataKey(utf8('k')), utf8('v')];
const nameOf = (first: number): string => `${String(first).padStart(16, '0')}.raft`;
const pathOf = (bench: EngineBench, first: number): string => join(bench.path, nameOf(first));
const openSmall = (limits: Partial<Limits> = {}): Promise<EngineBench> =>
  EngineBench.open({ segmentBytes: SECTOR, zerosAheadBytes: SECTOR, sparesMax: 0, ...limits });

/** Writes one record for each change, and waits for what follows from it. */
async function append(bench: EngineBench, ...changes: readonly Change[]): Promise<void> {
  for (const change of changes) {
    await bench.write([change]);
    await bench.idle();
  }
}

/** The last byte of each entry. */
async function logOf({ engine }: EngineBench): Promise<(number | undefined)[]> {
  const { entries } = await engine.scan({ range: regionLocalRoom(), limit: 1000, maxBytes: 99 * MIB });
  return entries.map(([, value]) => value.at(-1));
}

async function expectLog(bench: EngineBench, log: readonly number[]): Promise<void> {
  expect(await logOf(bench)).toEqual(log);
  for (let restarts = 0; restarts < 2; restarts++) {
    await bench.restart();
    expect([await logOf(bench), bench.numbers('.raft')]).toEqual([log, []]);
  }
}

async function becomeQuiet(bench: EngineBench): Promise<void> {
  expect(bench.clock.fire('journal-quiet')).toBe(10_000);
  await bench.idle();
}

const noteCount = async ({ database }: EngineBench): Promise<number> =>
  (await readOwnRecords(database, ownKey('superseded'))).length;

describe('a segment', () => {
  test.each([
    [2 * SECTOR, [1, 3]],
    [2 * SECTOR + 1, [1]],
  ])('of %i bytes is followed by a new one once it is full', async (segmentBytes, segments) => {
    const bench = await openSmall({ segmentBytes });
    await append(bench, entry(1), entry(2), entry(3));
    expect(bench.numbers('.raft')).toEqual(segments);
    await expectLog(bench, [1, 2, 3]);
  });

  test('is retired when too many keys are live', async () => {
    const bench = await openSmall({ placesMax: 1 });
    await append(bench, entry(1), entry(2), entry(3));
    // The second segment follows only if the third entry is written before the first segment is gone.
    expect(bench.numbers('.raft').filter((number) => number !== 2)).toEqual([3]);
    await expectLog(bench, [1, 2, 3]);
  });

  test('takes records of every length around a sector', async () => {
    const bench = await openSmall({ segmentBytes: MIB });
    const lengths = Array.from({ length: 60 }, (_, i) => 430 + i);
    await append(bench, ...lengths.map((bytes, i) => entry(i, i, bytes)));
    await expectLog(bench, [...lengths.keys()]);
  });

  test('grows in steps of zeros, which count for the size of the whole engine only', async () => {
    const bench = await openSmall({ segmentBytes: MIB, zerosAheadBytes: 2 * SECTOR });
    const sizes: number[] = [];
    for (const bytes of [50, 50, 50, 3 * SECTOR]) {
      await append(bench, entry(1, 1, bytes));
      sizes.push(statSync(pathOf(bench, 1)).size / SECTOR);
      expect(await bench.engine.approximateSize(FULL_RANGE)).toBeGreaterThanOrEqual((sizes.at(-1) as number) * SECTOR);
    }
    expect(sizes).toEqual([2, 2, 4, 7]);
    expect(await bench.engine.approximateSize(regionLocalRoom())).toBeLessThan(SECTOR);
    expect(await bench.engine.approximateSize(dataRange(FULL_RANGE))).toBeLessThan(SECTOR);
  });

  test.each<[string, Partial<Limits>, number, number[]]>([
    ['a 32nd of it is live', {}, 12, [3]],
    ['more of it is live', {}, 13, [1, 2, 3]],
    ['there are as many as may be', { segmentsMax: 3 }, 50, [1, 2, 3]],
    ['there is one too many', { segmentsMax: 2 }, 50, [2, 3]],
    ['as many keys are live as may be', { placesMax: 2 }, 50, [1, 2, 3]],
  ])('is retired or kept when %s', async (_, limits, bytes, segments) => {
    const bench = await openSmall(limits);
    await append(bench, ...[1, 2, 3].map((index) => entry(index, index, bytes)));
    expect(bench.numbers('.raft')).toEqual(segments);
    await expectLog(bench, [1, 2, 3]);
  });

  test('is retired when too many keys are live', async () => {
    const bench = await openSmall({ placesMax: 1 });
    await append(bench, entry(1), entry(2), entry(3));
    // The second segment follows only if the third entry is written before the first segment is gone.
    expect(bench.numbers('.raft').filter((number) => number !== 2)).toEqual([3]);
    await expectLog(bench, [1, 2, 3]);
  });

  test('is retired as soon as its entries are deleted', async () => {
    const bench = await openSmall();
    await append(bench, entry(1), entry(2), entry(3), [keyOf(1)]);
    expect(bench.numbers('.raft')).toEqual([2, 3]);
    await expectLog(bench, [2, 3]);
  });

  test.each([
    // Entries, bytes of each, batches.
    [2, 50, 1],
    [3, 50, 2],
    [4, 50, 2],
    [7, 50, 3],
    [2, 2 * MIB - 100, 1],
    [2, 2 * MIB, 2],
  ])('with %i entries of %i bytes moves to the database in %i batches', async (count, bytes, commits) => {
    const bench = await openSmall({ retireStepKeys: 3, segmentsMax: 1 });
    const indexes = Array.from({ length: count }, (_, i) => i + 1);
    await bench.write(indexes.map((index) => entry(index, index, bytes)));
    await append(bench, entry(99));
    expect(bench.takeCalls(/commit|remove/)).toEqual([...Array(commits).fill('commit'), `remove ${nameOf(1)}`]);
    await expectLog(bench, [...indexes, 99]);
  });

  test.each([0, 1, 2])('that is retired in steps does not undo what changes before step %i', async (step) => {
    const bench = await openSmall({ retireStepKeys: 2, segmentsMax: 2 });
    await bench.write([1, 2, 3, 4].map((index) => entry(index)));
    await append(bench, entry(5));
    const pause = bench.pause(/^commit/, step);
    await append(bench, entry(6), entry(2, 22));
    await pause.reached;
    const written = bench.write([[keyOf(1)], [keyOf(3)], entry(4, 44)]);
    pause.resume();
    await written;
    await bench.idle();
    await expectLog(bench, [22, 44, 5, 6]);
  });

  test('is reused with its old records, which do not count again', async () => {
    const bench = await openSmall({ segmentBytes: 3 * SECTOR, sparesMax: 1 });
    await append(bench, ...[1, 2, 3, 4, 5, 6].map((index) => entry(index)));
    await bench.write([1, 2, 3].map((index) => [keyOf(index)]));
    await bench.idle();
    expect(await bench.engine.approximateSize(FULL_RANGE)).toBeGreaterThanOrEqual(6 * SECTOR);
    bench.takeCalls();
    await append(bench, entry(7));
    expect(bench.takeCalls()).toEqual([
      `rename ${nameOf(7)}`,
      `open kept ${nameOf(7)}`,
      'sync directory',
      `write ${nameOf(7)}`,
    ]);
    expect(await bench.engine.approximateSize(FULL_RANGE)).toBeGreaterThanOrEqual(6 * SECTOR);
    await expectLog(bench, [4, 5, 6, 7]);
  });

  test('is kept for reuse up to a limit, and not after a stop', async () => {
    const bench = await openSmall({ sparesMax: 2 });
    await append(bench, ...[1, 2, 3, 4].map((index) => entry(index)));
    await bench.write([1, 2, 3].map((index) => [keyOf(index)]));
    await bench.idle();
    expect(bench.numbers('.raft')).toHaveLength(3);
    await bench.stop();
    expect(bench.numbers('.raft')).toEqual([4]);
  });

  test('that cannot be removed stops the engine, and is skipped at the next start', async () => {
    const bench = await openSmall();
    bench.fail(/^remove/);
    await append(bench, entry(1), entry(2), [keyOf(1)]);
    expect(bench.engine.health()).toEqual({ type: 'poisoned', reason: expect.stringContaining('injected EIO') });
    await bench.restart();
    await expectLog(bench, [2]);
  });

  test('that is being retired at a stop is no failure', async () => {
    const bench = await openSmall({ retireStepKeys: 1, segmentsMax: 1 });
    await bench.write([entry(1), entry(2)]);
    const pause = bench.pause(/^commit/);
    await append(bench, entry(3));
    const stopped = bench.stop();
    pause.resume();
    await stopped;
    expect(bench.engine.health()).toEqual({ type: 'ok' });
    await bench.start();
    await expectLog(bench, [1, 2, 3]);
  });
});

describe('a quiet Raft log', () => {
  test.each([
    [3, [3]],
    [2, [4]],
  ])('with three live keys and a limit of %i keeps the segments %j', async (quietPlacesMax, segments) => {
    const bench = await openSmall({ quietPlacesMax, sparesMax: 5 });
    await becomeQuiet(bench);
    await append(bench, entry(1), entry(2), entry(3));
    expect(bench.numbers('.raft')).toEqual([1, 2, 3]);
    await becomeQuiet(bench);
    await becomeQuiet(bench);
    expect(bench.numbers('.raft')).toEqual(segments);
    await append(bench, entry(4));
    await expectLog(bench, [1, 2, 3, 4]);
  });

  test('does not begin an empty segment twice, and counts its time from the last new one', async () => {
    const bench = await openSmall({ quietPlacesMax: 0 });
    const timers = [...bench.clock.timers.keys()];
    await append(bench, entry(1));
    expect(timers.filter((id) => bench.clock.timers.has(id))).toEqual([]);
    const pause = bench.pause(/^commit/);
    await becomeQuiet(bench);
    await becomeQuiet(bench);
    pause.resume();
    await bench.idle();
    expect(bench.takeCalls(/^open/)).toEqual([1, 2].map((first) => `open empty ${nameOf(first)}`));
    await expectLog(bench, [1]);
  });
});

describe('the order with the database', () => {
  test.each(['ordered', 'yields'] as const)('a batch that is %s waits for earlier appends', async (order) => {
    const bench = await openSmall();
    const pause = bench.pause(/^write/);
    const written = [bench.write([entry(1)]), bench.write([DATA], order)];
    await bench.idle();
    bench.clock.nowMs += 70;
    expect([bench.takeCalls(/commit/), await logOf(bench)]).toEqual([[], []]);
    expect(bench.engine.writes).toMatchObject({ waiting: 2, pendingMs: 70 });
    pause.resume();
    await Promise.all(written);
    expect(bench.engine.writes).toMatchObject({ waiting: 0, pendingMs: 0 });
    expect(bench.engine.bytesWritten).toBe(keyOf(1).length + 50 + 3);
  });

  test.each<[string, Change[], 'ordered' | 'yields', boolean]>([
    ['data that yields', [DATA], 'yields', true],
    ['ordered data', [DATA], 'ordered', false],
    ['a truncation, even if it is said to yield', [[keyOf(1)]], 'yields', false],
  ])('an append after %s', async (_, changes, order, overtakes) => {
    const bench = await openSmall();
    const pause = bench.pause(/^commit/);
    const written = [bench.write(changes, order), bench.write([entry(1)])];
    await bench.idle();
    bench.clock.nowMs += 70;
    expect(bench.takeCalls(/^write/)).toHaveLength(Number(overtakes));
    expect(bench.engine.writes).toMatchObject({ waiting: overtakes ? 1 : 2, pendingMs: 70 });
    const stopped = bench.stop();
    pause.resume();
    await Promise.all([...written, stopped]);
    await bench.start();
    await expectLog(bench, [1]);
  });

  test.each([
    [0, 2],
    [-1, 1],
  ])('appends get ahead of a batch that yields by the limit and %i bytes', async (more, records) => {
    const bench = await openSmall({ leadBytesMax: keyOf(1).length + 50 + more });
    await append(bench, entry(1));
    bench.takeCalls();
    const pause = bench.pause(/^commit/);
    const written = [bench.write([DATA], 'yields'), ...[2, 3, 4].map((index) => bench.write([entry(index)]))];
    await bench.idle();
    expect(bench.takeCalls(/^write/)).toHaveLength(records);
    pause.resume();
    await Promise.all(written);
  });

  test('appends go to the database while twice as many segments wait as may be', async () => {
    const bench = await openSmall({ segmentsMax: 1 });
    const pause = bench.pause(/^commit/);
    await append(bench, entry(1), entry(2), entry(3));
    const written = bench.write([entry(3, 33), entry(4)]);
    await bench.idle();
    expect(bench.numbers('.raft')).toEqual([1, 2, 3]);
    pause.resume();
    await written;
    await expectLog(bench, [1, 2, 33, 4]);
  });

  test('a failed append takes the later batches with it, and a failed batch the appends that wait', async () => {
    const bench = await openSmall();
    for (const [call, changes] of [
      [/^write/, [entry(1), DATA]],
      [/^commit/, [DATA, entry(1)]],
    ] as const) {
      bench.fail(call);
      const outcomes = await Promise.allSettled(changes.map((change) => bench.write([change])));
      expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
      await bench.restart();
      expect([await logOf(bench), await bench.engine.get(DATA[0])]).toEqual([[], undefined]);
    }
  });

  test('a batch that is written again is refused in the call, even where it would have to wait', async () => {
    const bench = await openSmall();
    const batch = bench.engine.createBatch();
    batch.put(keyOf(1), utf8('x'));
    await bench.engine.write(batch);
    const ordered = bench.write([DATA]);
    expect(() => bench.engine.write(batch)).toThrow(/twice/);
    await ordered;
  });

  test('the format is raised only once that is durable', async () => {
    const bench = await EngineBench.open({}, { format: 1 });
    bench.fail(/^commit/);
    await expect(bench.engine.raiseFormat?.()).rejects.toMatchObject({ code: 'EnginePoisoned' });
  });

  test('raising the format twice at once, or again, writes it once', async () => {
    const bench = await EngineBench.open({}, { format: 1 });
    await Promise.all([bench.engine.raiseFormat?.(), bench.engine.raiseFormat?.()]);
    await append(bench, entry(1));
    await bench.engine.raiseFormat?.();
    expect(bench.takeCalls(/commit/)).toEqual(['commit']);
    await expectLog(bench, [1]);
  });
});

describe('a deletion in the database', () => {
  test('hides the records up to the last one, and none after it', async () => {
    const bench = await openSmall({ segmentBytes: MIB });
    await append(bench, entry(1), entry(2), entry(3), [keyOf(3)], [keyOf(2)], [keyOf(1)], entry(1, 11), [keyOf(9)]);
    expect(await noteCount(bench)).toBe(3);
    await expectLog(bench, [11]);
    expect(await noteCount(bench)).toBe(0);
  });

  test('is remembered exactly as long as the segment with the deleted record', async () => {
    const bench = await openSmall();
    await append(bench, entry(1));
    await bench.write([entry(2), entry(3)]);
    await append(bench, [keyOf(2)], [keyOf(1)]);
    expect([bench.numbers('.raft'), await noteCount(bench)]).toEqual([[2], 2]);
    await expectLog(bench, [3]);
    await append(bench, entry(4), [keyOf(4)], entry(5), entry(6), [keyOf(5)]);
    expect([bench.numbers('.raft'), await noteCount(bench)]).toEqual([[5], 1]);
    await append(bench, entry(7));
    // The log was still in use during the first period.
    await becomeQuiet(bench);
    expect(await noteCount(bench)).toBe(1);
    await becomeQuiet(bench);
    expect(await noteCount(bench)).toBe(0);
    await expectLog(bench, [3, 6, 7]);
  });
});

describe('recovery', () => {
  test.each([
    [2 * MIB - 5, 2],
    [2 * MIB - 4, 3],
  ])('moves five entries of %i bytes in %i synced batches, and then removes the segments', async (bytes, commits) => {
    const bench = await openSmall();
    await bench.write([1, 2, 3, 4, 5].map((index) => entry(index, index, bytes)));
    bench.takeCalls();
    await bench.restart();
    expect(bench.takeCalls(/commit|remove/)).toEqual([...Array(commits).fill('commit'), `remove ${nameOf(1)}`]);
    expect(await logOf(bench)).toEqual([1, 2, 3, 4, 5]);
  });

  test.each([
    [/^commit/, 0],
    [/^commit/, 1],
    [/^remove/, 0],
    [/^remove/, 1],
  ])('that fails at %s number %i is repeated by the next start', async (call, skip) => {
    const bench = await openSmall();
    await append(bench, entry(1, 1, 4 * MIB), entry(2), entry(3), [keyOf(2)]);
    await bench.stop();
    bench.fail(call, 'EIO', skip);
    await expect(bench.start()).rejects.toThrow(/injected/);
    await bench.start();
    await append(bench, entry(4));
    await expectLog(bench, [1, 3, 4]);
  });

  test.each([1, 2])('refuses a Raft log that lacks segment %i of three', async (lost) => {
    const bench = await openSmall();
    await append(bench, entry(1), entry(2), entry(3));
    await bench.stop();
    rmSync(pathOf(bench, lost));
    await expect(bench.start()).rejects.toThrow(`record ${lost} of the journal`);
  });

  test('refuses a corrupt last record of a segment if an empty segment follows', async () => {
    const bench = await openSmall();
    await append(bench, entry(1));
    await bench.stop();
    writeFileSync(pathOf(bench, 1), readFileSync(pathOf(bench, 1)).fill(0, 60));
    writeFileSync(pathOf(bench, 2), '');
    await expect(bench.start()).rejects.toThrow('record 1 of the journal');
  });

  test('refuses a segment beside a database of the first format', async () => {
    const [other, bench] = [await openSmall(), await EngineBench.open({}, { format: 1 })];
    await append(other, entry(1));
    await bench.stop();
    copyFileSync(pathOf(other, 1), pathOf(bench, 1));
    await expect(bench.start()).rejects.toThrow(/has no record of the journal/);
  });
});
