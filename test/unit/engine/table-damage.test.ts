/** The readers of LevelDB's manifest and tables, on files that LevelDB wrote. */
import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Level } from 'level';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createLevelEngineFactory, isDamage } from '../../../src/engine/index.ts';
import { createRng } from '../../../src/env/rng.ts';
import { verifyBeforeOpen } from '../../../src/server/damage/scrub.ts';
import { type Table, tablesOf } from '../../../src/engine/level/tables/manifest.ts';
import { damageOf, STEP_BYTES } from '../../../src/engine/level/tables/verify.ts';

vi.setConfig({ testTimeout: 120_000 });

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'braid-tables-'));
});

afterEach(() => rmSync(directory, { recursive: true, force: true }));

/** Each round ends with a compaction. @returns the newest table */
async function write(rounds: readonly Readonly<Record<string, string>>[], compression = true): Promise<Table> {
  const db = new Level(directory, { compression, blockSize: 1024 }) as Level & {
    compactRange(start: string, end: string): Promise<void>;
  };
  for (const rows of rounds) {
    await db.batch(Object.entries(rows).map(([key, value]) => ({ type: 'put', key, value })));
    await db.compactRange('', '~');
  }
  await db.close();
  return (await tablesOf(directory))[0] as Table;
}

const rowsOf = (prefix: string, count: number): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`${prefix}/${i}`, String(i).repeat(50)]));

test('a damaged key, which LevelDB takes for an absent one, keeps the database from being opened', async () => {
  const { path } = await write([{ balance: '100' }], false);
  writeFileSync(path, readFileSync(path, 'latin1').replace('balance', 'balancd'), 'latin1');
  await expect(verifyBeforeOpen(directory)).rejects.toThrow(/is corrupt: the table .* has a block at byte 0/);
  expect(await verifyBeforeOpen(directory, 0)).toMatchObject([{ path }]);
  await using db = new Level(directory);
  expect(await db.get('balance')).toBeUndefined();
});

test.each([/^CURRENT/, /^MANIFEST/, /\.log$/])('a lost file %s is damage, not a fault that may pass', async (lost) => {
  const engines = createLevelEngineFactory();
  await (await engines.open({ path: directory, createIfMissing: true })).close();
  rmSync(join(directory, readdirSync(directory).find((name) => lost.test(name)) ?? ''));
  await expect(engines.open({ path: directory, createIfMissing: false })).rejects.toSatisfy(isDamage);
});

test('any flipped byte outside the padding of the footer is found, and any lost end', async () => {
  const table = await write([rowsOf('a-long-prefix-that-lets-the-index-be-compressed', 200)]);
  const sound = readFileSync(table.path);
  expect(await damageOf(table)).toBeUndefined();
  const rng = createRng(1);
  const places = [...sound.keys()].filter((at) =>
    at < sound.length - 48 ? rng.chance(0.05) : sound.readUInt8(at) !== 0,
  );
  for (const at of places) {
    for (const content of [sound.with(at, sound.readUInt8(at) ^ (1 << rng.below(7))), sound.subarray(0, at)]) {
      rmSync(table.path);
      writeFileSync(table.path, content);
      expect(await damageOf(table), `byte ${at}`).toBeDefined();
    }
  }
});

test('verification pauses once for each step, and skips a table that is gone', async () => {
  const table = await write([rowsOf('a', 2000)], false);
  let pauses = 0;
  expect(await damageOf(table, async () => void pauses++)).toBeUndefined();
  expect([pauses, Math.floor(table.bytes / STEP_BYTES)]).toEqual([2, 2]);
  expect(await damageOf({ ...table, bytes: table.bytes + 1 })).toMatch(`has ${table.bytes} of its`);
  appendFileSync(table.path, 'more');
  expect(await damageOf(table)).toBeUndefined();
  rmSync(table.path);
  expect(await damageOf(table)).toBeUndefined();
});

test('tables that were compacted away or never finished do not count, wherever the manifest ends', async () => {
  const rng = createRng(2);
  // Records with such keys span the blocks of the manifest.
  const long = Array.from({ length: 9000 }, () => rng.below(36).toString(36)).join('');
  await write(['a', 'b', 'a', 'c', 'b'].map((name) => rowsOf(name + long, 5)));
  const names = readdirSync(directory);
  writeFileSync(join(directory, '000999.ldb'), 'unfinished');
  expect((await tablesOf(directory)).map(({ path }) => basename(path)).toReversed()).toEqual(
    names.filter((name) => name.endsWith('.ldb')).toSorted(),
  );
  const path = join(directory, names.find((name) => name.startsWith('MANIFEST')) ?? '');
  const manifest = readFileSync(path);
  for (let end = manifest.length; end > 0; end -= 1 + rng.below(10_000)) {
    writeFileSync(path, manifest.subarray(0, end));
    expect(await verifyBeforeOpen(directory)).toEqual([]);
  }
});
