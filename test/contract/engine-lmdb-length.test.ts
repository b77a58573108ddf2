/** An LMDB file may end before its last page. It has lost data only if a page that is in use is missing. */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { KIB } from '../../src/base/units.ts';
import { createLmdbEngineFactory, openLmdbForReading } from '../../src/engine/lmdb/lmdb-engine.ts';
import { hasAllUsedPages } from '../../src/engine/lmdb/used-pages.ts';
import type { Engine } from '../../src/env/engine.ts';
import { realClock } from '../../src/env/real/index.ts';
import { DamageGuard, type DamageGuardOptions } from '../../src/server/damage/damage-guard.ts';

const PAGE_BYTES = 8192;
let root: string;
let path: string;
let file: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'braid-lmdb-'));
  path = join(root, 'db');
  file = join(path, 'data.mdb');
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

const open = (): Promise<Engine> => createLmdbEngineFactory().open({ path, createIfMissing: true });

/** Opens it as a store does. */
function openGuarded(): Promise<Engine> {
  const env = { engines: createLmdbEngineFactory(), clock: realClock(), log: { info() {} } };
  const config = { server: { dataDir: root }, storage: { verifyAtStartBytes: 0 } };
  return new DamageGuard({ env, config } as unknown as DamageGuardOptions).open({ path, createIfMissing: true });
}

function write(engine: Engine, ...changes: readonly (readonly [key: string, bytes?: number])[]): Promise<void> {
  const batch = engine.createBatch();
  changes.forEach(([key, bytes]) =>
    bytes === undefined ? batch.del(utf8(key)) : batch.put(utf8(key), new Uint8Array(bytes)),
  );
  return engine.write(batch);
}

/** Leaves 2,001 rows in a file whose last pages were allocated and freed by one transaction. */
async function writeShortFile(): Promise<void> {
  const engine = await open();
  await write(engine, ...Array.from({ length: 2000 }, (_, i) => [`key ${i}`, i % 500 === 0 ? 20 * KIB : 30] as const));
  for (let i = 0; i < 4; i++) {
    await write(engine, ['counter', i]);
  }
  await write(engine, ['large', 256 * KIB], ['large']);
  const claimed = await engine.approximateSize(FULL_RANGE);
  await engine.close();
  expect(statSync(file).size).toBeLessThan(claimed);
}

async function rowsOf(engine: Engine): Promise<number> {
  const { entries } = await engine.scan({ range: FULL_RANGE, limit: 9999 });
  await engine.close();
  return entries.length;
}

function markAsEarlierReleases(): void {
  const finding = 'the last 270336 of 901120 bytes of data.mdb are lost';
  writeFileSync(join(path, 'SUSPECT'), `${finding}\n`);
  writeFileSync(join(root, 'DAMAGED'), `the database at ${path} lost writes that it had acknowledged: ${finding}\n`);
}

const marks = (): boolean[] => [join(path, 'SUSPECT'), join(root, 'DAMAGED')].map((mark) => existsSync(mark));

test('a value that is put and deleted in one transaction leaves a database that opens and grows', async () => {
  await writeShortFile();
  expect(await rowsOf(await openLmdbForReading(path))).toBe(2001);
  const engine = await open();
  await write(engine, ['large', 300 * KIB]);
  await engine.close();
  expect(await rowsOf(await open())).toBe(2002);
});

test('a sound directory that an earlier release fenced opens again', async () => {
  await writeShortFile();
  markAsEarlierReleases();
  expect([await rowsOf(await openLmdbForReading(path)), marks()]).toEqual([2001, [true, true]]);
  expect([await rowsOf(await openGuarded()), marks()]).toEqual([2001, [false, false]]);
});

test.each([
  ['is cut', () => truncateSync(file, 10 * PAGE_BYTES)],
  ['is empty', () => truncateSync(file, 0)],
  ['is gone', () => rmSync(file)],
  [
    'is marked for another reason',
    () => writeFileSync(join(path, 'SUSPECT'), 'the last 2 write batches are missing\n'),
  ],
])('a fenced directory whose file %s stays fenced', async (_, spoil) => {
  await writeShortFile();
  markAsEarlierReleases();
  spoil();
  for (let attempt = 0; attempt < 2; attempt++) {
    await expect(openGuarded()).rejects.toMatchObject({ code: 'EngineOpen', retryable: false });
    expect(marks()).toEqual([true, true]);
  }
});

test('the last byte of a large value at the end of the file is missed', async () => {
  await writeShortFile();
  const engine = await open();
  await write(engine, ['odd', 900 * KIB]);
  await engine.close();
  expect(await hasAllUsedPages(file, PAGE_BYTES)).toBe(true);
  truncateSync(file, statSync(file).size - 1);
  await expect(open()).rejects.toThrow(/lost writes/);
});

test('wherever the file is cut, it is refused or all of it can be read', async () => {
  await writeShortFile();
  const whole = readFileSync(file);
  let refused = 0;
  for (let end = whole.length; end >= 2 * PAGE_BYTES; end -= PAGE_BYTES) {
    writeFileSync(file, whole.subarray(0, end));
    const engine = await openLmdbForReading(path).catch(() => void refused++);
    expect(engine === undefined ? 2001 : await rowsOf(engine)).toBe(2001);
  }
  expect(refused).toBeGreaterThan(10);
});

test('a short file with pages of zeros or of noise is refused', async () => {
  await writeShortFile();
  const whole = readFileSync(file);
  for (const byte of [0, 0xfd, 0xfe]) {
    writeFileSync(file, whole.fill(byte, 2 * PAGE_BYTES));
    expect(await hasAllUsedPages(file, PAGE_BYTES)).toBe(false);
  }
});
