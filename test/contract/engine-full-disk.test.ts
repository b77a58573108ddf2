/** What the engines need of a disk that is small or nearly full, and what they give back. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { logIndex, regionId } from '../../src/base/ids.ts';
import { GIB, KIB, MIB } from '../../src/base/units.ts';
import { dataKey, raftLogKey } from '../../src/engine/index.ts';
import { DEFAULT_LIMITS, limitsForDisk, spaceOf } from '../../src/engine/level/limits.ts';
import { createLmdbEngineFactory } from '../../src/engine/lmdb/lmdb-engine.ts';
import { deleteRanges } from '../../src/storage/pages.ts';
import { EngineBench } from '../support/engine-bench.ts';
import { randomBytes } from 'node:crypto';
import { topLevelBytes } from '../../src/engine/level/native.ts';

const RESERVE = 100_000;
const keyOf = (i: number): Uint8Array => dataKey(Uint8Array.of(i));
const span = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);

/** Each file has 64 values of 100 bytes, of which so many are deleted. */
async function withDeleted(...counts: readonly number[]): Promise<EngineBench> {
  const bench = await EngineBench.open({ largeValueBytes: 96, valueFileBytes: 6400 });
  for (const [file, count] of counts.entries()) {
    await bench.write(span(64 * file, 64 * file + 64).map((i) => [keyOf(i), new Uint8Array(96)]));
    await bench.write(span(64 * file, 64 * file + count).map((i) => [keyOf(i)]));
  }
  return bench;
}

test.each([
  // Deleted values, free bytes, whether the file is rewritten.
  [26, 2 * RESERVE, false],
  [26, 2 * RESERVE - 1, true],
  [19, RESERVE, false],
  [19, RESERVE - 1, true],
  [2, RESERVE - 1, true],
  [1, RESERVE - 1, false],
  [32, 6400, true],
  [32, 6399, false],
])(
  'a file with %i of 64 values deleted, beside %i free bytes, is rewritten: %s',
  async (deleted, free, isRewritten) => {
    const bench = await withDeleted(deleted);
    await bench.collect();
    bench.engine.noteFreeSpace?.(free, RESERVE);
    for (let pauses = 0; pauses < 4; pauses++) {
      bench.clock.fire('value-gc');
      await bench.idle();
    }
    expect(bench.numbers('.values')).toEqual([isRewritten ? 2 : 1]);
  },
);

test.each([
  // Deleted values, free bytes, capacity, whether the file is rewritten while the writes continue.
  [40, GIB, GIB, false],
  [50, GIB, GIB, true],
  [40, 2 * MIB, GIB, true],
  [40, GIB, 3 * MIB, true],
])(
  'while large values arrive, a file with %i of 64 values deleted, beside %i of %i bytes free, is rewritten: %s',
  async (deleted, free, capacity, isRewritten) => {
    const bench = await withDeleted(deleted);
    const monoMs = vi.spyOn(bench.clock, 'monoMs');
    const hasFirstFile = (): boolean => bench.numbers('.values').includes(1);
    bench.engine.noteFreeSpace?.(free, RESERVE, capacity);
    await bench.write([[keyOf(255), new Uint8Array(2 * MIB)]]);
    monoMs.mockReturnValue(DEFAULT_LIMITS.patrolRestMs);
    for (let pauses = 0; pauses < 9; pauses++) {
      bench.clock.fire('value-gc');
      await bench.idle();
    }
    expect(hasFirstFile()).toBe(!isRewritten);
    // Nothing is written in the next period.
    monoMs.mockReturnValue(2 * DEFAULT_LIMITS.patrolRestMs);
    await bench.collect();
    expect(hasFirstFile()).toBe(false);
  },
);

test.each([
  [2 * RESERVE, DEFAULT_LIMITS.patrolRestMs],
  [RESERVE - 1, DEFAULT_LIMITS.patrolRestMs / 20],
])('beside %i free bytes, the collection starts %i ms after a delete', async (free, delayMs) => {
  const bench = await withDeleted(0);
  bench.engine.noteFreeSpace?.(free, RESERVE);
  await bench.collect();
  await bench.write([[keyOf(0)]]);
  expect((await bench.collect())[0]).toBe(delayMs);
});

async function passPauses(bench: EngineBench): Promise<void> {
  for (let pauses = 0; pauses < 12; pauses++) {
    bench.clock.fire('value-gc');
    await bench.idle();
  }
}

test.each([
  [16, 16 * 6400, true],
  [6, 16 * 6400, false],
  [16, 17 * 6400, false],
])(
  'a file with %i of 64 values deleted, on a low disk of %i bytes, is rewritten: %s',
  async (deleted, capacity, is) => {
    const bench = await withDeleted(deleted);
    await bench.collect();
    bench.engine.noteFreeSpace?.(GIB, RESERVE, capacity, true);
    await passPauses(bench);
    expect(bench.numbers('.values')).toEqual([is ? 2 : 1]);
  },
);

test.each([
  [3200, 2],
  [6400, 1],
])('after the removal of %i bytes, sparse garbage is freed up to that amount', async (bytes, keptFiles) => {
  const bench = await withDeleted(2, 16, 16, 16);
  const oldFiles = (): number[] => bench.numbers('.values').filter((file) => file <= 4);
  bench.engine.noteRemoved?.(bytes);
  await passPauses(bench);
  expect([oldFiles(), await bench.engine.reclaimableBytes?.()]).toEqual([[1, 2, 3, 4], bytes]);
  vi.spyOn(bench.clock, 'monoMs').mockReturnValue(5 * DEFAULT_LIMITS.patrolRestMs);
  await bench.collect();
  expect([oldFiles().length, await bench.engine.reclaimableBytes?.()]).toEqual([keptFiles, 0]);
});

test.each([
  [true, 3, 4800],
  [true, 1, 1600],
  [false, 3, 0],
])(
  'a deletion (of a replica: %s) that writes %i of 3 batches makes %i bytes reclaimable',
  async (isReplica, batches, bytes) => {
    const { engine } = await withDeleted(0);
    let written = 0;
    await deleteRanges(
      engine,
      [{ start: keyOf(0), end: keyOf(48) }],
      { batchKeys: 16, isReplica },
      async (batch) => written++ < batches && engine.write(batch),
    );
    expect(await engine.reclaimableBytes()).toBe(bytes);
  },
);

test('on a full disk nothing more is copied while a reader pins a file, and copying resumes without a write', async () => {
  const bench = await withDeleted(26, 26, 64);
  const snapshot = bench.engine.snapshot();
  bench.engine.noteFreeSpace?.(RESERVE - 1, RESERVE);
  for (let pauses = 0; pauses < 9; pauses++) {
    bench.clock.fire('value-gc');
    await bench.idle();
  }
  expect(bench.takeCalls(/^write 000004/)).toHaveLength(1);
  snapshot.close();
  await bench.collect();
  expect(bench.numbers('.values')).toEqual([4]);
});

test('files shrink with a disk below 2 GiB', () => {
  expect([limitsForDisk(2 * GIB), limitsForDisk(Infinity)]).toEqual([DEFAULT_LIMITS, DEFAULT_LIMITS]);
  expect(limitsForDisk(GIB)).toMatchObject({ tableFileBytes: 4 * MIB });
  expect(limitsForDisk(128 * MIB)).toMatchObject({
    memtableBytes: MIB / 2,
    tableFileBytes: MIB,
    segmentBytes: MIB / 2,
    leadBytesMax: MIB / 2,
    valueFileBytes: 2 * MIB,
  });
  expect(limitsForDisk(1)).toEqual(limitsForDisk(64 * MIB));
});

test('LevelDB needs room for one compaction, one value file and a restart', async () => {
  const workingMib = (topLevels: number) =>
    spaceOf(DEFAULT_LIMITS, { tables: GIB, topLevels, values: GIB, journal: MIB }).workingBytes / MIB;
  expect([workingMib(0), workingMib(743 * MIB)]).toEqual([200, 743].map((input) => input + 16 + 32 + 16 + 1));
  const bench = await withDeleted(0, 0);
  await bench.write([[raftLogKey(regionId(1), logIndex(1)), new Uint8Array(1)]]);
  await bench.database.compactRange(Uint8Array.of(0), Uint8Array.of(0xff));
  const tables = await bench.database.approximateSize(Uint8Array.of(0), Uint8Array.of(0xff));
  expect(tables).toBeGreaterThan(1000);
  expect(await bench.engine.space?.()).toMatchObject({
    workingBytes: 2 * tables + 6400 + 16 * MIB + 256 * KIB,
    reusableBytes: 0,
  });
});

test("the size of levels 0 and 1 is read from LevelDB's statistics", async () => {
  const { database } = await withDeleted(0, 0);
  // Overlapping memtables become tables in level 0, where a fourth table would start a compaction. The result includes half a MiB for rounding.
  for (let i = 0; i < 2; i++) {
    const batch = database.batch();
    batch.put(keyOf(0), randomBytes(2 * MIB));
    await batch.write({ sync: false });
    await database.compactRange(Uint8Array.of(0xff), Uint8Array.of(0xff));
  }
  expect(database.getProperty?.('leveldb.num-files-at-level0')).toBe('3');
  expect(topLevelBytes(database)).toBe(4.5 * MIB);
});

async function openLmdb() {
  const path = mkdtempSync(join(tmpdir(), 'braid-lmdb-'));
  const engine = await createLmdbEngineFactory().open({ path, createIfMissing: true });
  onTestFinished(() => engine.close().then(() => rmSync(path, { recursive: true })));
  /** Puts or deletes values of 1 MiB. @returns the working and the reusable space in MiB */
  const mibAfter = async (change: 'put' | 'delete', numbers: readonly number[]): Promise<number[]> => {
    const batch = engine.createBatch();
    numbers.forEach((i) => (change === 'delete' ? batch.del(keyOf(i)) : batch.put(keyOf(i), new Uint8Array(MIB))));
    await engine.write(batch);
    const space = await engine.space?.();
    return [space?.workingBytes ?? NaN, space?.reusableBytes ?? NaN].map((bytes) => Math.round(bytes / MIB));
  };
  return { engine, mibAfter };
}

test('LMDB counts the pages of deleted values as reusable', async () => {
  const { mibAfter } = await openLmdb();
  expect(await mibAfter('put', span(0, 4))).toEqual([1, 0]);
  expect(await mibAfter('delete', span(0, 4))).toEqual([0, 4]);
});

test('LMDB does not count the pages that a snapshot pins as reusable', async () => {
  const { engine, mibAfter } = await openLmdb();
  const reusableAfter = async (...change: Parameters<typeof mibAfter>) => (await mibAfter(...change))[1];
  await reusableAfter('put', span(0, 12));
  await reusableAfter('delete', span(0, 4));
  // Freed pages become usable two transactions later.
  await reusableAfter('delete', [4]);
  await reusableAfter('delete', [5]);
  const snapshot = engine.snapshot();
  expect(await reusableAfter('delete', [])).toBe(6);
  expect(await reusableAfter('delete', span(6, 12))).toBe(6);
  expect(await reusableAfter('put', [0])).toBe(5);
  expect(await reusableAfter('put', span(1, 8))).toBe(0);
  snapshot.close();
  expect(await reusableAfter('delete', [])).toBeGreaterThanOrEqual(6);
});
