/** When a backup is taken as of one timestamp. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { type KeyRange, rangeContains } from '../../../src/base/key-range.ts';
import { parseManifest } from '../../../src/backup/format/manifest.ts';
import { ServerRefusedError } from '../../../src/client/core/errors.ts';
import { backupDirectory, World } from './backup-world.ts';

const { fresh } = backupDirectory();
const FLAGS = ['--no-documents', '--concurrency', '1'];

/** A cluster with transactions whose keys `a` and `x` are in two regions. `onRead` is called before each plain read. */
function open(onRead: (reads: number) => void = () => {}) {
  const world = new World({ a: '50', x: '50' });
  const { regions } = world;
  const state = { isVersioned: false, safePoint: 0n, ts: 100n, open: 0 };
  const hold = () => {
    state.open++;
    return { ts: ++state.ts, close: async () => void state.open-- };
  };
  const data = {
    read: async (range: KeyRange) => {
      onRead(regions.reads);
      return regions.read(range);
    },
    isVersioned: async () => state.isVersioned,
    safePoint: async () => state.safePoint,
    holdHistory: async () => hold(),
    leaveHistory: () => {},
    snapshot: async () => {
      const entries = [...regions.entries.values()];
      return {
        ...hold(),
        async *pages(range: KeyRange) {
          yield entries.filter(({ key }) => rangeContains(range, key));
          transfer();
        },
      };
    },
  };
  let moved = 0;
  const transfer = (): void => {
    state.isVersioned = true;
    moved++;
    regions.put(utf8('a'), utf8(String(50 - moved)));
    regions.put(utf8('x'), utf8(String(50 + moved)));
  };
  regions.borders = [utf8('m')];
  world.featureLevel = 6;
  world.overrides = { regionData: () => data };
  return { world, state, transfer };
}

const manifestOf = (dir: string) => parseManifest(readFileSync(join(dir, 'manifest.json'), 'utf8'), dir);

async function sumIn(dir: string): Promise<number> {
  const target = new World();
  expect(await target.run(['restore', dir])).toMatchObject({ code: 0 });
  return Object.values(target.content()).reduce((sum, value) => sum + Number(value), 0);
}

test.each([
  [false, [], undefined],
  [false, ['--consistent'], 102n],
  [true, [], 102n],
])('with versioned regions: %s, and %j, the timestamp is %s', async (isVersioned, flags, consistentAt) => {
  const { world, state } = open();
  state.isVersioned = isVersioned;
  const dir = fresh();
  const { stdout } = await world.run(['backup', dir, ...FLAGS, ...flags, '-o', 'json']);
  expect(JSON.parse(stdout)).toMatchObject({ consistentAt: consistentAt?.toString() ?? null });
  expect([manifestOf(dir).consistentAt, await sumIn(dir), state.open]).toEqual([consistentAt, 100, 0]);
});

test('the position of a consistent backup is from before its timestamp', async () => {
  const { world } = open();
  const before = (await world.regions.read({ start: utf8('a'), end: utf8('b') })).revision;
  const dir = fresh();
  await world.run(['backup', dir, ...FLAGS, '--consistent']);
  expect(manifestOf(dir).files.map(({ revision }) => revision)).toEqual([before, before]);
});

test('a first transaction between two regions starts the backup again, and leaves an archive unfinished', async () => {
  const opened = open((reads) => reads === 1 && opened.transfer());
  const dir = fresh();
  expect(await opened.world.run(['backup', dir, ...FLAGS])).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('starting the backup again') as string,
  });
  expect(await sumIn(dir)).toBe(100);
  const piped = open((reads) => reads === 1 && piped.transfer());
  const { code, stdout, stderr } = await piped.world.run(['backup', '-', ...FLAGS]);
  expect([code, stdout.includes('manifest.json'), stderr.includes('--consistent')]).toEqual([3, false, true]);
});

test.each(['still versioned', 'switched off again'])(
  'an interrupted backup is not resumed after a transaction in regions that are %s',
  async (how) => {
    let isBroken = true;
    const { world, state, transfer } = open((reads) => {
      if (isBroken && reads === 1) {
        throw new ServerRefusedError('no');
      }
    });
    const dir = fresh();
    expect((await world.run(['backup', dir, ...FLAGS])).code).toBe(1);
    isBroken = false;
    transfer();
    Object.assign(state, how === 'still versioned' ? {} : { isVersioned: false, safePoint: ++state.ts });
    expect((await world.run(['backup', dir, ...FLAGS])).stderr).toContain('starting the backup again');
    expect(await sumIn(dir)).toBe(100);
  },
);

test('--consistent says to upgrade a cluster without transactions', async () => {
  const { code, stderr } = await new World().run(['backup', fresh(), '--consistent']);
  expect([code, stderr.includes('upgrade all stores')]).toEqual([1, true]);
});
