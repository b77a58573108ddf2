/** Blocks that are staged in value files, on LevelDB and real files. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { encodePairFrame } from '../../src/codec/pair-frame.ts';
import { dataKey, stagedChunkKey } from '../../src/engine/keyspace.ts';
import { readStore } from '../../src/storage/store-content.ts';
import { EngineBench } from '../support/engine-bench.ts';

const STAGING_KEY = stagedChunkKey(1, 0);
const row = (i: number, bytes: number) => [dataKey(utf8(`k${i}`)), new Uint8Array(bytes).fill(i)] as const;
const ROWS = Array.from({ length: 8 }, (_, i) => row(i, i % 2 === 0 ? 2_000 : 20));
const VALUES = ROWS.map(([, value]) => value);

const stage = ({ engine }: EngineBench) => engine.write(engine.staging!.blockOf(STAGING_KEY, ROWS));
const discard = (bench: EngineBench) => bench.write([[STAGING_KEY]]);
const read = ({ engine }: EngineBench) => engine.getMany(ROWS.map(([key]) => key));
const inspect = ({ engine }: EngineBench) => readStore(engine, () => Promise.resolve());

async function install({ engine }: EngineBench) {
  for (const batch of (await engine.staging!.load(STAGING_KEY))!) {
    await engine.write(batch);
  }
}

test('a block is invisible, survives garbage collection and a restart, and is installed without a copy', async () => {
  const bench = await EngineBench.open();
  const [before, after] = [row(20, 90_000), row(21, 600)];
  await Promise.all([bench.write([before]), stage(bench), bench.write([after])]);
  await bench.write([[before[0]], [after[0]]]);
  expect(await read(bench)).toEqual(ROWS.map(() => undefined));
  await bench.collect();
  await bench.restart();
  await bench.collect();
  bench.takeCalls();
  await install(bench);
  expect(bench.takeCalls(/^write .*values/)).toEqual([]);
  await discard(bench);
  await bench.collect();
  await bench.restart();
  expect([await read(bench), await bench.engine.get(after[0]), bench.numbers('.values')]).toEqual([
    VALUES,
    undefined,
    [2],
  ]);
});

test('the offline commands count the large values of a block, and accept a chunk in the database', async () => {
  const bench = await EngineBench.open();
  await stage(bench);
  await bench.write([[stagedChunkKey(2, 0), encodePairFrame(ROWS)]]);
  const { staged, bad } = await inspect(bench);
  expect([staged.map(({ bytes }) => Math.floor(bytes / 1_000)), bad]).toEqual([[8, 8], []]);
});

test('a discarded block leaves no file', async () => {
  const bench = await EngineBench.open();
  await stage(bench);
  await bench.collect();
  await discard(bench);
  await bench.collect();
  expect(bench.numbers('.values')).toEqual([]);
});

test.each([1, 2])(
  'a block that is staged while its file is judged, and installed %i lookups later, stays',
  async (lookups) => {
    const bench = await EngineBench.open();
    const dead = row(20, 90_000);
    await bench.write([dead]);
    await bench.write([[dead[0]]]);
    const judging = bench.pause(/^got/);
    await bench.collect();
    await judging.reached;
    await stage(bench);
    const batches = (await bench.engine.staging!.load(STAGING_KEY))!;
    const evacuating = bench.pause(/^got/, lookups - 1);
    judging.resume();
    await bench.idle();
    await Promise.all(batches.map((batch) => bench.engine.write(batch)));
    await discard(bench);
    evacuating.resume();
    await bench.collect();
    await bench.restart();
    expect(await read(bench)).toEqual(VALUES);
  },
);

test.each([0, 30, 3_000, -1])(
  'a flipped bit in byte %i of a block is found before anything is installed',
  async (at) => {
    const bench = await EngineBench.open();
    await stage(bench);
    const path = join(bench.path, '000001.values');
    const bytes = readFileSync(path);
    bytes[(at + bytes.length) % bytes.length]! ^= 1;
    writeFileSync(path, bytes);
    expect((await inspect(bench)).bad).toMatchObject([{ what: 'a record of staged snapshot 1' }]);
    await expect(install(bench)).rejects.toMatchObject({ code: 'Corruption' });
    expect(await read(bench)).toEqual(ROWS.map(() => undefined));
  },
);

test.each([/^open empty .*values/, /^write .*values/, /^commit/])(
  'a full disk at %s leaves no block and no file',
  async (call) => {
    const bench = await EngineBench.open();
    bench.fail(call, 'ENOSPC');
    await expect(stage(bench)).rejects.toMatchObject({ code: 'EnginePoisoned' });
    await bench.restart();
    expect([await bench.engine.staging!.load(STAGING_KEY), bench.numbers('.values')]).toEqual([undefined, []]);
  },
);

test('a full disk during the installation lets it be repeated', async () => {
  const bench = await EngineBench.open();
  await stage(bench);
  bench.fail(/^commit/, 'ENOSPC');
  await expect(install(bench)).rejects.toMatchObject({ code: 'EnginePoisoned' });
  await bench.restart();
  await bench.collect();
  await install(bench);
  expect(await read(bench)).toEqual(VALUES);
});
