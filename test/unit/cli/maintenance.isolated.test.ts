/** `braid ctl maintenance`: which regions are meant, what is asked for, what is shown, and how it ends. */
import { describe, expect, test, vi } from 'vitest';
import { FLOOR_LEVEL } from '../../../src/meta/feature-level.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import type { RegionDetails } from '../../../src/client/admin/admin-wire.ts';
import { DrainProgress } from '../../../src/cli/ctl/maintenance/drain-progress.ts';
import { FakeAdmin, region, store } from './fake-admin.ts';

interface Asked {
  readonly which: { readonly $case: string; readonly value: unknown };
  readonly to: string;
  readonly forMs: number;
  readonly expectVersion?: number;
  readonly dryRun: boolean;
  readonly header: { readonly reason: string };
}

const askedOf = (admin: FakeAdmin): Asked[] => admin.changes as Asked[];
const json = async (admin: FakeAdmin, ...words: string[]): Promise<unknown> =>
  JSON.parse((await admin.run(['ctl', 'maintenance', ...words, '-o', 'json'])).stdout) as unknown;

describe('a change of the state of regions', () => {
  test('names what is wanted, for how long and why, and shows it in force', async () => {
    const admin = new FakeAdmin();
    const words = ['ctl', 'maintenance', 'pause', '2', '--for', '15m', '--reason', 'disk'];
    const { code, stdout } = await admin.run(words);
    expect(code).toBe(0);
    expect(askedOf(admin)[0]).toMatchObject({
      which: { $case: 'regionId', value: 2 },
      to: 'paused',
      forMs: 900_000,
      dryRun: false,
      header: { reason: 'disk' },
    });
    expect(stdout).toMatch(/REGION +RANGE +STATE +VERSION +OUTCOME +DETAIL\n +2 .* available -> paused +1 +changed/);
    expect(stdout).toContain('paused by braid-cli until 2000-01-01T00:15:00.000Z: disk');
    expect((await admin.run(['ctl', 'region', 'show', '2'])).stdout).toMatch(/paused +yes, for maintenance/);
    const again = await admin.run(words);
    expect([again.code, again.stderr]).toEqual([0, expect.stringContaining('nothing to do')]);
  });

  test.each<[string[], unknown, string]>([
    [['set', 'Unavailable', '--key', 'k'], { $case: 'key', value: utf8('k') }, 'unavailable'],
    [['set', 'available', '2'], { $case: 'regionId', value: 2 }, 'available'],
    [['drain', '--partition', 'orders'], { $case: 'partition', value: 'orders' }, 'draining'],
    [
      ['resume', '--start', 'a', '--end', 'c'],
      { $case: 'range', value: { start: utf8('a'), end: utf8('c') } },
      'resume',
    ],
    [['pause', '--prefix', 'a'], { $case: 'range', value: { start: utf8('a'), end: utf8('b') } }, 'paused'],
  ])('%j asks for just that', async (words, which, to) => {
    const admin = new FakeAdmin();
    expect((await admin.run(['ctl', 'maintenance', ...words])).code).toBe(0);
    const [asked] = askedOf(admin);
    expect([asked?.which, asked?.to]).toEqual([which, to]);
  });

  test.each([
    [['pause']],
    [['pause', 'x']],
    [['pause', '2', '--key', 'k']],
    [['pause', '--prefix', 'a', '--start', 'b']],
    [['pause', '2', '--for', 'soon']],
    [['pause', '2', '--wait', '--detach']],
    [['drain', '2', '--for', '1m']],
    [['set', 'asleep', '2']],
  ])('%j is refused before anything is asked', async (words) => {
    const admin = new FakeAdmin();
    expect(await admin.run(['ctl', 'maintenance', ...words])).toMatchObject({ code: 1, stdout: '' });
    expect(admin.changes).toEqual([]);
  });

  test('that is only planned, or not waited for, says so and what it is to become', async () => {
    const admin = new FakeAdmin();
    const planned = await admin.run(['ctl', 'maintenance', 'drain', '2', '--dry-run']);
    expect(planned.stdout).toMatch(/available -> draining +0 +planned/);
    expect(planned.stderr).toContain('dry run');
    expect(await json(admin, 'drain', '2', '--detach')).toMatchObject({
      kind: 'MaintenanceChangeList',
      items: [{ regionId: 2, outcome: 'started', from: 'available', to: 'draining', operatorId: 95, refusal: null }],
    });
    expect(admin.operatorCalls).toBe(0);
  });

  test('that is refused ends with 3; of several regions with 2, and the list says which', async () => {
    const admin = new FakeAdmin();
    admin.maintenance.refused.set(4, 'MaintenanceLocked');
    const alone = await admin.run(['ctl', 'maintenance', 'pause', '4']);
    expect([alone.code, alone.stdout]).toEqual([3, '']);
    expect(alone.stderr).toContain('(Refused: MaintenanceLocked)');
    const both = await admin.run(['ctl', 'maintenance', 'pause', '--start', 'a']);
    expect(both.code).toBe(2);
    expect(both.stdout).toMatch(/ 4 .* available +0 +refused +MaintenanceLocked: refused as/);
    admin.maintenance.refused.set(2, 'MaintenanceLocked');
    expect((await admin.run(['ctl', 'maintenance', 'resume', '--start', 'a'])).code).toBe(3);
  });

  test('of regions that change meanwhile is asked for again until all are as wanted', async () => {
    const admin = new FakeAdmin();
    admin.maintenance.refused.set(4, 'EpochChanged');
    admin.onOperator = () => admin.maintenance.refused.delete(4);
    const { code, stdout } = await admin.run(['ctl', 'maintenance', 'pause', '--start', 'a']);
    expect([code, askedOf(admin).length]).toEqual([0, 2]);
    expect(stdout.match(/available -> paused/g)).toHaveLength(2);
  });
});

describe('a reload', () => {
  test('takes regions one after the other and says how each ended', async () => {
    const admin = new FakeAdmin();
    admin.maintenance.refused.set(4, 'MaintenanceLocked');
    const { code, stdout, stderr } = await admin.run(['ctl', 'maintenance', 'reload', '--start', 'a', '--keep-paused']);
    expect(code).toBe(2);
    expect(admin.changes).toMatchObject([{ keepPaused: true, authoritative: false }]);
    expect(stdout).toMatch(/ 2 .* available +reloaded/);
    expect(stdout).toMatch(/ 4 .* refused +MaintenanceLocked/);
    expect(stderr).toContain('reload 1: 2 of 2 regions, 1 refused');
  });

  test('that nobody can decide says what to do, and ends with 2 because the regions are now unavailable', async () => {
    const admin = new FakeAdmin();
    admin.maintenance.refused.set(2, 'ReplicaDamaged').set(4, 'ReplicaDamaged');
    const { code, stderr } = await admin.run(['ctl', 'maintenance', 'reload', '2', '4']);
    expect([code, stderr]).toEqual([2, expect.stringContaining('--authoritative')]);
  });

  test('that changed no region ends with 3', async () => {
    const admin = new FakeAdmin();
    admin.maintenance.refused.set(2, 'NoLeader').set(4, 'NoLeader');
    expect((await admin.run(['ctl', 'maintenance', 'reload', '2', '4'])).code).toBe(3);
  });

  test('of a named store is refused while older stores would not say whether they compared it', async () => {
    const admin = new FakeAdmin();
    const ended = await admin.run(['ctl', 'maintenance', 'reload', '--store', '1']);
    expect(ended).toMatchObject({ code: 3, stderr: expect.stringContaining('finish the upgrade') });
  });

  test('that has not compared the named store ends with 2, because the regions were reloaded', async () => {
    const admin = new FakeAdmin();
    admin.processes!.featureLevel = FLOOR_LEVEL;
    admin.maintenance.refused.set(2, 'StoreNotCompared').set(4, 'StoreNotCompared');
    const ended = await admin.run(['ctl', 'maintenance', 'reload', '--store', '1']);
    expect(ended).toMatchObject({ code: 2, stdout: expect.stringMatching(/refused +StoreNotCompared/) });
  });

  test.each([
    ['--dry-run', 0],
    ['--authoritative', 1],
  ])('with %s begins nothing unasked', async (word, code) => {
    const admin = new FakeAdmin();
    admin.processes!.featureLevel = FLOOR_LEVEL;
    expect(await admin.run(['ctl', 'maintenance', 'reload', '--store', '1', word])).toMatchObject({ code });
    expect(admin.changes).toEqual([]);
  });
});

describe('draining', () => {
  test('is watched to its last key', async () => {
    const admin = new FakeAdmin();
    const left = [900, 400, 0];
    admin.onRegions = () => {
      const keys = left.length > 1 ? left.shift() : left[0];
      admin.maintenance.keys.set(2, keys as number);
    };
    const { code, stdout, stderr } = await admin.run(['ctl', 'maintenance', 'drain', '2', '--wait']);
    expect(code).toBe(0);
    expect(stderr).toMatch(/region 2: 400 of 1,234 keys left, 67 % done/);
    expect(stdout).toContain('no key left');
  });

  test('tells pace and estimate from what is gone in the last minute, and never 100 % too early', () => {
    const progress = new DrainProgress();
    const at = (keys: number): RegionDetails[] => [
      { ...region(7, '', ''), keys, maintenance: { keysAtStart: 1000, drained: false } } as unknown as RegionDetails,
    ];
    // A count from before the drain, and counts that lie minutes apart.
    const slow = new DrainProgress();
    slow.line(at(3), 0);
    slow.line(at(1000), 1_000);
    expect(slow.line(at(400), 301_000)).toContain('2 keys/s');
    expect(progress.line(at(1000), 0)).toBe('region 7: 1,000 of 1,000 keys left, 0 % done, no estimate yet');
    expect(progress.line(at(800), 10_000)).toBe(
      'region 7: 800 of 1,000 keys left, 20 % done, 20 keys/s, about 40.0s left',
    );
    expect(progress.line(at(1), 20_000)).toContain('99 % done');
  });
});

describe('the status', () => {
  test('lists what is not simply available, and any region that is named', async () => {
    const admin = new FakeAdmin();
    expect((await admin.run(['ctl', 'maintenance', 'status'])).stderr).toContain('no region is in maintenance');
    await admin.run(['ctl', 'maintenance', 'drain', '4', '--reason', 'moved']);
    expect(await json(admin, 'status')).toMatchObject({
      kind: 'MaintenanceStatus',
      items: [
        {
          regionId: 4,
          state: 'draining',
          version: 1,
          since: '2000-01-01T00:00:00.000Z',
          until: null,
          by: 'braid-cli',
          reason: 'moved',
          lock: null,
          drain: { keysLeft: 1234, keysAtStart: 1234, drained: false, after: null },
        },
      ],
    });
    expect(await json(admin, 'status', '2')).toMatchObject({
      items: [{ regionId: 2, state: 'available', version: 0 }],
    });
    expect((await admin.run(['ctl', 'maintenance', 'status'])).stdout).toContain('1,234 of 1,234 keys left (0 % done)');
    const shown = await admin.run(['ctl', 'region', 'show', '4']);
    expect(shown.stdout).toMatch(/maintenance +draining by braid-cli: moved; /);
    expect((await admin.run(['ctl', 'region', 'list'])).stdout).toContain('maintenance: draining');
  });

  test('of a region that is not there is a no', async () => {
    expect((await new FakeAdmin().run(['ctl', 'maintenance', 'status', '9'])).code).toBe(5);
  });
});

test('taking a region away waits for all replicas that run, and names those that are missing', async () => {
  const admin = new FakeAdmin();
  const run = (...more: string[]) => admin.run(['ctl', 'maintenance', 'set', 'unavailable', '2', ...more]);
  expect((await run()).stderr).toContain('applied on 3/3 replicas');
  admin.lagging.add(2);
  // Its time passes at once, behind the first look at the replicas.
  let looks = 0;
  const now = performance.now.bind(performance);
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + (looks > 1 ? 31_000 : 0));
  admin.onRegions = () => void looks++;
  const late = await run().finally(() => clock.mockRestore());
  expect([late.code, late.stderr]).toEqual([4, expect.stringContaining('not confirmed by region 2 on store 2')]);
  admin.stores[1] = { ...store(2), isClosed: true };
  expect((await run()).stderr).toContain('applied on 2/3 replicas; skipped because unreachable: store 2');
});

test.each([
  ['set paused 2 --then merge'],
  ['drain 2 --then explode'],
  ['drain --store 1 --then merge'],
  ['pause 2 --all-replicas --detach'],
  ['lock'],
])('"%s" is refused before anything is asked', async (words) => {
  const admin = new FakeAdmin();
  expect([(await admin.run(['ctl', 'maintenance', ...words.split(' ')])).code, admin.changes]).toEqual([1, []]);
});

test('a region shows as error with its cause, unless it is unavailable', async () => {
  const admin = new FakeAdmin();
  admin.regions = admin.regions.map((one) => ({ ...one, fault: 'store 1: EIO' }));
  await json(admin, 'pause', '2');
  await json(admin, 'set', 'unavailable', '4');
  expect(await json(admin, 'status')).toMatchObject({
    items: [
      { regionId: 2, state: 'error', reason: 'store 1: EIO' },
      { regionId: 4, state: 'unavailable' },
    ],
  });
});
