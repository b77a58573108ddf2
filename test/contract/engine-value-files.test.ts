/** The files of large values: their limits, their garbage collection and its races, readers, restarts and failures. */
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { MIB } from '../../src/base/units.ts';
import { dataKey, dataRange } from '../../src/engine/index.ts';
import type { Limits } from '../../src/engine/level/limits.ts';
import { ownKey, readOwnRecords } from '../../src/engine/level/own-records.ts';
import type { EngineSnapshot } from '../../src/env/engine.ts';
import { type Change, EngineBench } from '../support/engine-bench.ts';

/** With its checksum, a value of the default length takes 100 bytes. */
const SMALL_FILES = { largeValueBytes: 96, valueFileBytes: 800 };
const keyOf = (i: number): Uint8Array => dataKey(Uint8Array.of(i >> 8, i));
const valueOf = (i: number, bytes = 96): Uint8Array => new Uint8Array(bytes).fill(i);
const span = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);
const puts = (numbers: readonly number[]): Change[] => numbers.map((i) => [keyOf(i), valueOf(i)]);
const deletes = (numbers: readonly number[]): Change[] => numbers.map((i) => [keyOf(i)]);
const pathOf = (bench: EngineBench, file: number): string =>
  join(bench.path, `${String(file).padStart(6, '0')}.values`);

/** File 1 holds the keys 0 to 7, file 2 the keys 8 to 15, and so on. */
async function withFiles(count: number, limits: Partial<Limits> = {}): Promise<EngineBench> {
  const bench = await EngineBench.open({ ...SMALL_FILES, ...limits });
  for (const file of span(0, count)) {
    await bench.write(puts(span(8 * file, 8 * file + 8)));
  }
  await bench.collect();
  bench.takeCalls();
  return bench;
}

/** The last byte of each value, read from the disk. */
async function contentOf({ engine }: EngineBench, snapshot?: EngineSnapshot): Promise<(number | undefined)[]> {
  const { entries } = await engine.scan({
    range: dataRange(FULL_RANGE),
    limit: 2000,
    maxBytes: 9 * MIB,
    ...(snapshot && { snapshot }),
  });
  return entries.map(([, value]) => value.at(-1));
}

function flipByte(path: string, at: number): void {
  const bytes = readFileSync(path);
  writeFileSync(path, bytes.with(at, bytes.readUInt8(at) ^ 1));
}

async function stepsOf(steps: AsyncIterable<number> | undefined): Promise<number[]> {
  const all: number[] = [];
  for await (const step of steps ?? []) {
    all.push(step);
  }
  return all;
}

describe('writing', () => {
  test.each([
    ['user data of 511 bytes', keyOf(1), 511, 2, 0],
    ['user data of 512 bytes', keyOf(1), 512, 2, 516],
    ['other records', utf8('state'), 9000, 2, 0],
    ['the first format', keyOf(1), 9000, 1, 0],
  ])('puts only large user data into files: %s', async (_, key, bytes, format, beside) => {
    const bench = await EngineBench.open({}, { format });
    await bench.write([[key, valueOf(1, bytes)]]);
    await bench.restart();
    expect(await bench.engine.bytesInValueFiles(FULL_RANGE)).toBe(beside);
    expect(bench.numbers('.values')).toHaveLength(Math.sign(beside));
    expect(await bench.engine.get(key)).toEqual(valueOf(1, bytes));
  });

  test.each([
    [795, [1]],
    [796, [1, 2]],
  ])('begins a new file once one is full: after %i bytes', async (bytes, files) => {
    const bench = await withFiles(0);
    await bench.write([[keyOf(1), valueOf(1, bytes)]]);
    await bench.write(puts([2]));
    expect([bench.numbers('.values'), await contentOf(bench)]).toEqual([files, [1, 2]]);
  });

  test('makes the name of a file and its values durable before their pointers', async () => {
    const bench = await withFiles(0);
    for (const call of [/^sync directory/, /^write/, /^commit/]) {
      const pause = bench.pause(call);
      let isAcknowledged = false;
      const written = bench.write(puts(span(0, 8))).then(() => (isAcknowledged = true));
      await pause.reached;
      await bench.idle();
      expect([bench.takeCalls().at(-1), isAcknowledged]).toEqual([expect.stringMatching(call), false]);
      pause.resume();
      await written;
    }
  });

  test.each([/^open/, /^sync directory/, /^write/, /^commit/])('that fails at %s loses nothing else', async (call) => {
    const bench = await withFiles(1);
    bench.fail(call, 'ENOSPC');
    await expect(bench.write(puts([9]))).rejects.toMatchObject({ code: 'EnginePoisoned' });
    await expect(bench.write(puts([10]))).rejects.toMatchObject({ code: 'EnginePoisoned' });
    await bench.restart();
    expect([bench.numbers('.values'), await contentOf(bench)]).toEqual([[1], span(0, 8)]);
  });

  test.each([6 * MIB - 4, 6 * MIB - 3])('takes a value of %i bytes, around the size of its buffer', async (bytes) => {
    const bench = await EngineBench.open();
    await bench.write([[keyOf(1), valueOf(1, bytes)]]);
    await bench.write([[keyOf(2), valueOf(2, 4000)]]);
    expect([await contentOf(bench), statSync(pathOf(bench, 1)).size]).toEqual([[1, 2], bytes + 4008]);
  });
});

describe('a restart', () => {
  test('never writes into a file that has values, whatever gaps their numbers have', async () => {
    const bench = await withFiles(11);
    const gone = [...span(0, 8), ...span(16, 72)];
    await bench.write(deletes(gone));
    await bench.collect();
    expect(bench.numbers('.values')).toEqual([2, 10, 11]);
    for (const i of [100, 101]) {
      await bench.restart();
      await bench.write(puts([i]));
    }
    expect(bench.numbers('.values')).toEqual([2, 10, 11, 12, 13]);
    expect(await contentOf(bench)).toEqual([...span(8, 16), ...span(72, 88), 100, 101]);
  });

  test('removes the value files that the database does not know, and nothing with a similar name', async () => {
    const bench = await withFiles(1);
    await bench.stop();
    const others = ['000002.values.bak', 'x000002.values', '000002xvalues', '0000000000000001.raft.bak', '1.raft'];
    [...others, '000002.values', '000010.values'].forEach((name) => writeFileSync(join(bench.path, name), 'x'));
    await bench.start();
    expect(bench.takeCalls(/^remove/)).toEqual(['remove 000002.values', 'remove 000010.values']);
  });

  test('resumes the collection without a write', async () => {
    const bench = await withFiles(2);
    await bench.write(deletes(span(0, 8)));
    await bench.restart();
    await bench.collect();
    expect(bench.numbers('.values')).toEqual([2]);
  });
});

describe('the garbage collection', () => {
  test.each([
    [29, [1]],
    [28, [2]],
  ])('rewrites a file when less than 45 percent of it is live: %i of 64 values', async (live, files) => {
    const bench = await withFiles(0);
    await bench.write(puts(span(0, 64)));
    await bench.write(deletes(span(0, 64 - live)));
    await bench.collect();
    expect([bench.numbers('.values'), await contentOf(bench)]).toEqual([files, span(64 - live, 64)]);
  });

  test.each([
    [2, [1]],
    [3, [2]],
  ])('samples a file that has more lists than samples: one value in %i is live', async (every, files) => {
    const bench = await withFiles(0, { valueFileBytes: 1500 * 100 });
    for (const list of span(0, 100)) {
      await bench.write(puts(span(15 * list, 15 * list + 15)));
    }
    await bench.write(deletes(span(0, 1500).filter((i) => i % every > 0)));
    await bench.collect();
    const live = span(0, 1500).filter((i) => i % every === 0);
    expect([bench.numbers('.values'), await contentOf(bench)]).toEqual([files, live.map((i) => i % 256)]);
  });

  test('weighs values by their bytes, and is not misled by a regular pattern', async () => {
    const bench = await withFiles(0);
    await bench.write([...puts(span(1, 20)), [keyOf(0), valueOf(0, 9000)]]);
    await bench.write(puts(span(256, 512)));
    await bench.write(deletes([...span(1, 20), ...span(256, 512).filter((i) => i % 4 > 0)]));
    await bench.collect();
    expect(bench.numbers('.values')).toEqual([1, 3]);
  });

  test.each([
    [100, 3],
    [101, 2],
    [300, 1],
    [301, 1],
  ])('moves three values in steps of %i bytes, and then drops the file and its records', async (stepBytes, steps) => {
    const bench = await withFiles(1, { rewriteStepBytes: stepBytes });
    await bench.write(deletes([1, 2, 4, 5, 6]));
    bench.takeCalls();
    await bench.collect();
    const moves = span(0, steps).flatMap(() => ['write 000002.values', 'commit']);
    expect(bench.takeCalls(/^write|commit|^remove/)).toEqual([...moves, 'commit', 'remove 000001.values']);
    expect(await readOwnRecords(bench.database, ownKey('value-list', 1))).toEqual([]);
    await bench.restart();
    expect([await contentOf(bench), await bench.engine.bytesInValueFiles(FULL_RANGE)]).toEqual([[0, 3, 7], 300]);
    expect(await stepsOf(bench.engine.verifyBeside?.())).toEqual([288]);
  });

  describe.each([/^got/, /^read/])('that waits at %s', (call) => {
    test.each<[string, Change, number[]]>([
      ['deleted', [keyOf(0)], [7]],
      ['replaced by a small one', [keyOf(0), valueOf(50, 12)], [50, 7]],
      ['replaced by one at the same offset of another file', [keyOf(0), valueOf(50)], [50, 7]],
    ])('does not bring back a value that was %s meanwhile', async (_, change, content) => {
      const bench = await withFiles(1);
      await bench.write(deletes(span(1, 7)));
      // The first answer of the database is the sample, the second the list of live values.
      const pause = bench.pause(call, Number(call.test('got')));
      await bench.collect();
      await pause.reached;
      await bench.write([change]);
      pause.resume();
      await bench.collect();
      expect([bench.numbers('.values').includes(1), await contentOf(bench)]).toEqual([false, content]);
    });
  });

  test('lets a write wait that arrives during its last check, so that the write wins', async () => {
    const bench = await withFiles(1);
    await bench.write(deletes(span(1, 8)));
    const pause = bench.pause(/^got/, 2);
    await bench.collect();
    const written = bench.write([[keyOf(0), valueOf(50)]]);
    await bench.idle();
    pause.resume();
    await written;
    await bench.collect();
    expect(await contentOf(bench)).toEqual([50]);
  });

  test('moves the newest of several versions in one file, and what was added to that file while it looked', async () => {
    const bench = await withFiles(0);
    for (const version of [1, 2, 3, 4]) {
      await bench.write([[keyOf(0), valueOf(version)]]);
    }
    const [sampling, commit] = [bench.pause(/^got/), bench.pause(/^commit/)];
    await bench.collect();
    const written = bench.write(puts([9]));
    await commit.reached;
    sampling.resume();
    await bench.idle();
    commit.resume();
    await written;
    await bench.collect();
    expect([bench.numbers('.values'), await contentOf(bench)]).toEqual([[2], [4, 9]]);
    expect(statSync(pathOf(bench, 2)).size).toBe(200);
  });

  test('leaves the newest file open when it drops an older one', async () => {
    const bench = await withFiles(1);
    await bench.write([...puts([8]), ...deletes(span(0, 8))]);
    await bench.collect();
    await bench.write(puts([9]));
    expect(bench.numbers('.values')).toEqual([2]);
  });

  test('keeps a file with a corrupt live value or a lost list, and collects the others', async () => {
    const bench = await withFiles(2);
    await bench.write(puts(span(16, 23)));
    await bench.write(puts([23]));
    await bench.write(puts(span(24, 32)));
    flipByte(pathOf(bench, 1), 50);
    const batch = bench.database.batch();
    batch.del(ownKey('value-list', 3, 700));
    await batch.write({ sync: true });
    await bench.write(deletes([...span(1, 23), ...span(24, 32)]));
    await bench.collect();
    expect([bench.numbers('.values'), bench.engine.health().type]).toEqual([[1, 3], 'ok']);
    await expect(bench.engine.get(keyOf(0))).rejects.toMatchObject({ code: 'Corruption' });
    expect(await bench.engine.get(keyOf(23))).toEqual(valueOf(23));
  });

  test.each([
    [/^write/, 0],
    [/^commit/, 0],
    [/^commit/, 1],
    [/^remove/, 0],
  ])('that fails at %s number %i is completed after a restart', async (call, skip) => {
    const bench = await withFiles(1);
    await bench.write(deletes(span(1, 7)));
    bench.fail(call, 'EIO', skip);
    await bench.collect();
    expect(bench.numbers('.values')).toContain(1);
    await bench.restart();
    await bench.collect();
    expect([bench.numbers('.values'), await contentOf(bench)]).toEqual([[2], [0, 7]]);
  });

  test('pauses after each file that it keeps, and runs only after writes of user data', async () => {
    const bench = await withFiles(0, { patrolRestMs: 8000 });
    await bench.write([[keyOf(99), valueOf(1, 5)]]);
    expect(await bench.collect()).toEqual([]);
    for (const numbers of [span(0, 8), span(8, 16), [16], [17]]) {
      await bench.write(puts(numbers));
    }
    await bench.write(deletes(span(8, 16)));
    expect((await bench.collect()).map(Math.round)).toEqual([8000, 401, 402]);
    await bench.write([[utf8('state'), valueOf(1)]]);
    expect(await bench.collect()).toEqual([]);
  });

  test('skips four pauses for each new file, and runs again after a write during a round', async () => {
    const bench = await withFiles(6, { patrolRestMs: 8000 });
    await bench.write(deletes(span(90, 99)));
    const pause = bench.pause(/^got/);
    await bench.collect();
    await bench.write(puts(span(48, 56)));
    pause.resume();
    expect((await bench.collect()).map(Math.round)).toEqual([401, 401, 8000, 401, ...span(0, 5).map(() => 400), 401]);
  });

  test('ends with the engine, without looking at further files', async () => {
    const bench = await withFiles(3);
    await bench.write(deletes(span(90, 99)));
    const pause = bench.pause(/^got/);
    await bench.collect();
    bench.takeCalls();
    const stopped = bench.stop();
    await bench.idle();
    expect(bench.takeCalls()).toEqual([]);
    pause.resume();
    await stopped;
    expect(bench.takeCalls()).toEqual(['close database']);
  });

  test('reads no list until enough writes could have made a file worth rewriting', async () => {
    const bench = await withFiles(1);
    const scans = [];
    for (const key of span(0, 5)) {
      await bench.write(deletes([key]));
      bench.takeCalls();
      await bench.collect();
      scans.push(bench.takeCalls(/^scan/).length > 0);
    }
    expect([scans, bench.numbers('.values')]).toEqual([[false, false, false, false, true], [2]]);
  });

  test('can be switched off', async () => {
    const bench = await withFiles(1, { patrolRestMs: Infinity });
    await bench.write(deletes(span(0, 8)));
    expect(await bench.collect()).toEqual([]);
  });
});

describe('a reader', () => {
  test.each([false, true])('pins only files that existed when it began (restart before: %s)', async (restarts) => {
    const bench = await withFiles(2);
    await (restarts ? bench.restart() : undefined);
    const slow = bench.engine.snapshot();
    for (const _ of span(0, 5)) {
      await bench.write(span(0, 16).map((i) => [keyOf(i), valueOf(99)]));
      await bench.collect();
    }
    expect([bench.numbers('.values'), await contentOf(bench, slow)]).toEqual([[1, 2, 7], span(0, 16)]);
    slow.close();
    await bench.idle();
    expect([bench.numbers('.values'), [...bench.handles]]).toEqual([[7], []]);
  });

  test.each([[[0, 1, 2]], [[2, 1, 0]], [[1, 0, 2]]])(
    'frees a file when the last one that may read it ends, in the order %j',
    async (order) => {
      const bench = await withFiles(0);
      const snapshots: EngineSnapshot[] = [];
      // Snapshot 0 may read file 1. Snapshot 1 may read files 1 and 2, which are dropped before snapshot 2 begins.
      for (const version of [0, 1, 2]) {
        await bench.write(span(0, 8).map((i) => [keyOf(i), valueOf(version)]));
        await (version === 2 ? bench.collect() : undefined);
        snapshots.push(bench.engine.snapshot());
      }
      await bench.write(deletes(span(0, 8)));
      await bench.collect();
      const open = new Set([0, 1, 2]);
      for (const version of order) {
        expect(await contentOf(bench, snapshots[version])).toEqual(span(0, 8).map(() => version));
        snapshots[version]?.close();
        open.delete(version);
        await bench.idle();
        const pinned = [open.has(0) || open.has(1), open.has(1), open.has(2)];
        expect(bench.numbers('.values')).toEqual([1, 2, 3].filter((_, i) => pinned[i]));
      }
    },
  );

  test.each(['get', 'scan', 'closed snapshot'])('keeps a file that is dropped during its %s', async (kind) => {
    const bench = await withFiles(1);
    const snapshot = kind === 'closed snapshot' ? bench.engine.snapshot() : undefined;
    const drop = async (): Promise<void> => {
      await bench.write(deletes(span(0, 8)));
      await bench.collect();
    };
    await (snapshot && drop());
    const pause = bench.pause(/^got|^scan/);
    const read = kind === 'scan' ? contentOf(bench) : bench.engine.get(keyOf(7), snapshot);
    await pause.reached;
    snapshot?.close();
    await drop();
    expect(bench.numbers('.values')).toEqual([1]);
    pause.resume();
    expect((await read)?.at(-1)).toBe(7);
    await bench.idle();
    expect(bench.numbers('.values')).toEqual([]);
  });

  test.each([
    [20_000, 1],
    [20_001, 2],
  ])('reads two values %i bytes apart in %i calls', async (gap, reads) => {
    const bench = await EngineBench.open({ largeValueBytes: 96 });
    await bench.write([...puts([0, 1]), [keyOf(9), valueOf(9, gap - 4)], ...puts([2, 3])]);
    const { entries } = await bench.engine.scan({ range: { start: keyOf(1), end: keyOf(9) }, limit: 9 });
    expect(entries.map(([, value]) => value)).toEqual([1, 2, 3].map((i) => valueOf(i)));
    expect(bench.takeCalls(/^read/)).toHaveLength(reads);
  });

  test('does not join neighbouring offsets of different files', async () => {
    const bench = await withFiles(2);
    await bench.write(deletes(span(1, 9)));
    expect(await contentOf(bench)).toEqual([0, ...span(9, 16)]);
  });

  test('keeps only so many files open, and closes one only after its reads', async () => {
    const bench = await withFiles(0, { valueFileBytes: 1, openValueFilesMax: 16 });
    for (const i of span(0, 18)) {
      await bench.write(puts([i]));
    }
    const pause = bench.pause(/^read/);
    const first = bench.engine.get(keyOf(0));
    await pause.reached;
    expect(await contentOf(bench)).toEqual(span(0, 18));
    expect(bench.handles.size).toBe(17);
    pause.resume();
    expect([await first, bench.handles.size]).toEqual([valueOf(0), 16]);
  });
});

describe('verification', () => {
  test('takes the newest file first, in steps of 1 MiB, and reaches the last byte', async () => {
    const bench = await EngineBench.open({ valueFileBytes: MIB });
    await bench.write([MIB / 2 - 4, MIB / 2 - 4, 4000].map((bytes, i) => [keyOf(i), valueOf(i, bytes)]));
    await bench.write([[keyOf(3), valueOf(3, 5000)]]);
    expect(await stepsOf(bench.engine.verifyBeside?.())).toEqual([5000, MIB - 8, 4000]);
    flipByte(pathOf(bench, 1), MIB + 4003);
    await expect(stepsOf(bench.engine.verifyBeside?.())).rejects.toMatchObject({ code: 'Corruption' });
  });

  test('skips a file that is dropped meanwhile, and tells a refused read from corruption', async () => {
    const bench = await withFiles(1);
    bench.fail(/^read/);
    await expect(stepsOf(bench.engine.verifyBeside?.())).rejects.toMatchObject({ code: 'Corruption', retryable: true });
    const pause = bench.pause(/^end scan/);
    const verified = stepsOf(bench.engine.verifyBeside?.());
    await pause.reached;
    await bench.write(deletes(span(0, 8)));
    await bench.collect();
    pause.resume();
    expect(await verified).toEqual([0]);
  });
});
