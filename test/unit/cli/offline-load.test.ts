/** `braid offline load` on the directory of a real store with two regions. */
import { readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { regionId } from '../../../src/base/ids.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { ReaderGoneError } from '../../../src/cli/io.ts';
import { LIST_MODES } from '../../../src/cli/output/mode.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { decodeApplyState } from '../../../src/codec/raft-records.ts';
import { applyStateKey, createLevelEngineFactory, dataRange, userKeyOf } from '../../../src/engine/index.ts';
import { connect } from '../../../src/index.ts';
import { maintenanceOf } from '../../../src/meta/maintenance.ts';
import { savedTtlFreeRanges } from '../../../src/storage/region-records.ts';
import { backupDirectory, World } from './backup-world.ts';
import { OfflineWorld, offline, putState, readRecords, stateOf } from './offline-store.ts';

vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 });

const { fresh, backupOf } = backupDirectory();
let world: OfflineWorld;
let left: number;
let right: number;

beforeAll(async () => {
  world = await OfflineWorld.make();
  [left, right] = world.regions as [number, number];
});
afterAll(() => world.close());

/** A copy of the store in which these regions are unavailable. */
const storeWith = (...unavailable: readonly number[]): Promise<string> =>
  world.changed(async (batch, engine) => {
    for (const id of unavailable) {
      const state = await stateOf(engine, id);
      const maintenance = { ...maintenanceOf(state.region), mode: 'unavailable' as const, version: 1 };
      putState(batch, { ...state, region: { ...state.region, maintenance } });
    }
  });

function fileOf(content: string | Uint8Array): string {
  const path = fresh();
  writeFileSync(path, content);
  return path;
}

const textOf = (...rows: readonly (readonly string[])[]): string =>
  rows.map(([key, value, expireAt]) => `${JSON.stringify({ key, value, expireAt })}\n`).join('');

const rowsIn = (dir: string) =>
  readRecords(dir, async (engine) => {
    const { entries } = await engine.scan({ range: dataRange(FULL_RANGE), limit: 9999, maxBytes: 1e9 });
    return new Map(
      entries.map(([key, stored]) => [Buffer.from(userKeyOf(key)).toString('latin1'), decodeDataValue(stored)!]),
    );
  });

const valuesIn = async (dir: string): Promise<Record<string, string>> =>
  Object.fromEntries([...(await rowsIn(dir))].map(([key, { value }]) => [key, Buffer.from(value).toString()]));

async function load(...args: readonly string[]) {
  const outcome = await offline(['load', ...args, '-o', 'json']);
  return { ...outcome, summary: outcome.stdout === '' ? undefined : (JSON.parse(outcome.stdout) as unknown) };
}

test('adds and replaces rows with a new revision, skips expired ones, and names the reload', async () => {
  const dir = await storeWith(left, right);
  const [before, values] = [await rowsIn(dir), await valuesIn(dir)];
  const later = '2999-01-01T00:00:00.123Z';
  const rows = textOf(
    ['m', 'early'],
    ['a1', 'new'],
    ['c', ''],
    ['l', 'x', later],
    ['old', 'x', '2001-01-01'],
    ['m', 'late'],
  );
  const { code, summary, stderr } = await load(dir, fileOf(rows));
  expect([code, summary]).toMatchObject([
    0,
    {
      rows: 5,
      written: 3,
      expired: 1,
      deleted: 0,
      regions: [
        { id: left, rows: 3 },
        { id: right, rows: 2 },
      ],
    },
  ]);
  expect(stderr).toContain(`maintenance reload ${left} ${right} --store ${world.storeId} --authoritative`);
  expect(await valuesIn(dir)).toEqual({ ...values, a1: 'new', l: 'x', m: 'late' });
  const after = await rowsIn(dir);
  expect([after.get('c'), after.get('l')?.expireAtMs]).toEqual([before.get('c'), Date.parse(later)]);
  expect([...before.values()].filter(({ revision }) => revision >= after.get('a1')!.revision)).toEqual([]);
  const apply = await readRecords(dir, (engine) => engine.get(applyStateKey(regionId(left))));
  expect(decodeApplyState(apply!).maxRevision).toBe(after.get('a1')?.revision);
  expect(await offline(['verify', dir])).toMatchObject({ code: 0 });

  expect((await load(dir, fileOf(rows))).summary).toMatchObject({ written: 0 });
  const twin = await storeWith(left, right);
  await load(twin, fileOf(rows));
  expect([await rowsIn(dir), await rowsIn(twin)]).toEqual([after, after]);
});

test('makes the store search for values with a TTL again', async () => {
  const dir = await world.changed(async (batch) => savedTtlFreeRanges.put(batch, undefined, [FULL_RANGE]));
  expect(await load(dir, fileOf(textOf(['l', 'x', '2999-01-01'])), '--force')).toMatchObject({ code: 0 });
  expect(await readRecords(dir, (engine) => savedTtlFreeRanges.load(engine, undefined))).toBeUndefined();
});

test('an empty prefix needs --allow-empty only with --replace', async () => {
  const args = [await storeWith(left, right), fileOf(textOf(['a1', 'new'])), '--prefix', ''];
  expect((await load(...args, '--replace', '--yes')).stderr).toContain('--allow-empty');
  expect((await load(...args)).summary).toMatchObject({ deleted: 0, written: 1 });
});

test('with --replace brings back exactly what a dump had, from stdin or compressed', async () => {
  const dir = await storeWith(left, right);
  const { stdout: dump } = await offline(['dump', dir]);
  const many = Array.from({ length: 2049 }, (_, i) => [`k${i}`, i === 7 ? 'x'.repeat(5000) : 'v']);
  expect(await offline(['load', dir, '-'], { typed: textOf(...many, ['a1', 'new']) })).toMatchObject({ code: 0 });
  expect((await rowsIn(dir)).size).toBe(2054);
  const file = fileOf(gzipSync(dump));
  expect(await load(dir, file, '--replace')).toMatchObject({ code: 1, stderr: expect.stringContaining('--yes') });
  expect((await load(dir, file, '--replace', '--yes')).summary).toMatchObject({ deleted: 2054, written: 5 });
  expect((await offline(['dump', dir])).stdout).toBe(dump);
});

test('a dump that is cut short does not pass for a whole one', async () => {
  const { code, stderr } = await offline(['dump', world.store], { outputError: new ReaderGoneError() });
  expect([code, stderr]).toEqual([1, expect.stringContaining('the output is incomplete')]);
});

test.each(['directory', 'archive'])('takes a backup as a %s, and replaces only what it speaks for', async (form) => {
  const from = new World({ a2: 'saved', d: 'not in the backup' });
  const source =
    form === 'directory'
      ? await backupOf(from, '--prefix', 'a')
      : fileOf((await from.run(['backup', '-', '--prefix', 'a'])).stdoutBytes);
  const dir = await storeWith(left);
  const { a1: _, ...others } = await valuesIn(dir);
  expect(await load(dir, source, '--replace', '--yes')).toMatchObject({ code: 0, summary: { deleted: 1, written: 1 } });
  expect(await valuesIn(dir)).toEqual({ ...others, a2: 'saved' });
});

test('selects by region and by keys, and refuses regions that serve', async () => {
  const dir = await storeWith(left);
  const values = await valuesIn(dir);
  const file = fileOf(textOf(['d', '1'], ['e', '2'], ['m', '3']));
  expect(await load(dir, file)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining(`region ${right} is not unavailable`),
  });
  expect(await load(dir, file, '--region', '999')).toMatchObject({ code: 3 });
  expect(await load(dir, file, '--region', String(left), '--prefix', 'm')).toMatchObject({ code: 1 });
  expect(await valuesIn(dir)).toEqual(values);
  expect((await load(dir, file, '--start', 'd', '--end', 'e')).summary).toMatchObject({ written: 1, unselected: 2 });
  expect((await load(dir, file, '--region', String(left))).summary).toMatchObject({ written: 1, unselected: 1 });
  expect(await valuesIn(dir)).toEqual({ ...values, d: '1', e: '2' });
});

test('with --force leaves a store that serves the rows and writes on', async () => {
  const dir = await storeWith();
  expect(await load(dir, fileOf(textOf(['n', 'loaded'])), '--force')).toMatchObject({ code: 0 });
  await world.run(dir, async (pd) => {
    await using db = await connect({ pd: [pd], timeoutMs: 30_000 });
    expect(fromUtf8((await db.get('n'))!)).toBe('loaded');
    await db.put('n', 'later');
    expect(await db.get('n')).toEqual(utf8('later'));
  });
});

test('exits with 2 for rows that the store has no replica for, and refuses a replica that is being installed', async () => {
  const withState = (state: 'tombstone' | 'applying'): Promise<string> =>
    world.changed(async (batch, engine) => putState(batch, { ...(await stateOf(engine, right)), state }));
  const file = fileOf(textOf(['d', '1'], ['m', '3']));
  const partly = await load(await withState('tombstone'), file, '--force');
  expect(partly).toMatchObject({ code: 2, summary: { written: 1, withoutReplica: 1 } });
  expect(await load(await withState('applying'), file, '--force')).toMatchObject({ code: 3, stdout: '' });
});

test('writes nothing from a source that is bad anywhere, in a dry run, or while the store runs', async () => {
  const dir = await storeWith(left, right);
  const before = await rowsIn(dir);
  const good = textOf(['d', '1']);
  const backup = await backupOf(new World({ d: '1' }));
  const range = join(backup, 'range-000001.braid');
  truncateSync(range, readFileSync(range).length - 1);
  for (const [source, message] of [
    [fileOf(`${good}id,name\n`), 'line 2 is not a row'],
    [backup, 'range-000001.braid is'],
    [fresh(), 'no such file'],
  ] as const) {
    expect(await load(dir, source, '--replace', '--yes')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(message),
    });
  }
  for (const mode of LIST_MODES) {
    const { code, stdout } = await offline(['load', dir, fileOf(good), '--replace', '--dry-run', '-o', mode]);
    expect([code, stdout]).toEqual([0, expect.stringContaining(String(left))]);
  }
  const running = await createLevelEngineFactory().open({ path: join(dir, 'db'), createIfMissing: false });
  expect((await load(dir, fileOf(good))).stderr).toContain('in use');
  await running.close();
  expect(await rowsIn(dir)).toEqual(before);
});
