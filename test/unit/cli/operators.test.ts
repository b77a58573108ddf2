/** `ctl operator add` and `history`: each change by name, what is asked of the service, and what is refused before. */
import { describe, expect, test } from 'vitest';
import { FakeAdmin } from './fake-admin.ts';

const REQUESTS: readonly (readonly [args: readonly string[], request: object])[] = [
  [['transfer-leader', '2', '3'], { regionId: 2, toStore: 3 }],
  [['transfer-peer', '2', '1', '3'], { regionId: 2, fromStore: 1, toStore: 3 }],
  [['add-peer', '2', '3'], { regionId: 2, storeId: 3, learner: false }],
  [['add-learner', '2', '3'], { regionId: 2, storeId: 3, learner: true }],
  [['remove-peer', '2', '3'], { regionId: 2, storeId: 3 }],
  [['merge-region', '4', '2'], { sourceId: 4, targetId: 2 }],
  [['split-region', '2', 'c', 'd'], { regionId: 2 }],
  [['split-region', '2'], { regionId: 2, keys: [] }],
  [['scatter-region', '2'], { regionId: 2 }],
];

describe('operator add', () => {
  test.each(REQUESTS)('%j', async (args, request) => {
    const admin = new FakeAdmin();
    const { code, stderr } = await admin.run(['ctl', 'operator', 'add', ...args, '--reason', 'drill', '--dry-run']);
    expect(code, stderr).toBe(0);
    expect(admin.changes).toHaveLength(1);
    expect(admin.changes[0]).toMatchObject({ ...request, options: { dryRun: true, reason: 'drill' } });
  });

  test('keys are read in the format that was asked for', async () => {
    const admin = new FakeAdmin();
    await admin.run(['ctl', 'operator', 'add', 'split-region', '2', '6364', '--key-format', 'hex']);
    expect(admin.changes[0]).toMatchObject({ keys: [new Uint8Array([0x63, 0x64])] });
  });

  test.each([
    [['transfer-leadr', '2', '3'], 'did you mean transfer-leader?'],
    [['add-peer', '2'], 'braid ctl operator add add-peer REGION STORE'],
    [['scatter-region', '2', '3'], 'takes 0 arguments'],
    [['remove-peer', 'two', '3'], 'two'],
    [['add-peer', '2', '-'], 'store'],
  ])('%j is refused before anything is asked', async (args, words) => {
    const admin = new FakeAdmin();
    const { code, stderr, stdout } = await admin.run(['ctl', 'operator', 'add', ...args]);
    expect([code, stdout]).toEqual([1, '']);
    expect(stderr).toContain(words);
    expect(admin.changes).toEqual([]);
  });

  test('a refusal of the service ends with 3 and its words', async () => {
    const admin = new FakeAdmin();
    admin.refuse = 'LastVoter';
    const { code, stderr } = await admin.run(['ctl', 'operator', 'add', 'remove-peer', '2', '1']);
    expect(code).toBe(3);
    expect(stderr).toContain('LastVoter');
  });
});

describe('region scatter with a range', () => {
  test('names the range in each request, and fails if regions stay', async () => {
    const admin = new FakeAdmin();
    admin.refuse = 'RegionPaused';
    admin.processes!.list[0]!.featureLevel = 14;
    const { code, stdout, stderr } = await admin.run(['ctl', 'region', 'scatter', '--prefix', 'a', '-o', 'json']);
    const range = { start: Uint8Array.of(0x61), end: Uint8Array.of(0x62) };
    expect(admin.changes).toMatchObject([range, range]);
    expect(JSON.parse(stdout)).toMatchObject({ kind: 'RangeScatter', regions: 2, moved: 0, failed: 2 });
    expect([code, stderr]).toEqual([3, expect.stringContaining('2 regions could not be spread')]);
  });

  test('is refused by an older PD, which would ignore the range', async () => {
    const admin = new FakeAdmin();
    const { code, stderr } = await admin.run(['ctl', 'region', 'scatter', '--prefix', 'a']);
    expect([code, stderr, admin.changes]).toEqual([3, expect.stringContaining('upgrade PD first'), []]);
  });

  test.each([[[]], [['2', '--prefix', 'a']], [['--prefix', 'a', '--dry-run']], [['--prefix', '']]])(
    '%j is refused',
    async (args) => {
      const admin = new FakeAdmin();
      expect((await admin.run(['ctl', 'region', 'scatter', ...args])).code).toBe(1);
      expect(admin.changes).toEqual([]);
    },
  );
});

test('history is what list --ended shows', async () => {
  const admin = new FakeAdmin();
  const history = await admin.run(['ctl', 'operator', 'history', '-o', 'json']);
  const list = await admin.run(['ctl', 'operator', 'list', '--ended', '-o', 'json']);
  expect(history.code).toBe(0);
  expect(JSON.parse(history.stdout)).toEqual(JSON.parse(list.stdout));
  expect(history.stdout).not.toBe((await admin.run(['ctl', 'operator', 'list', '-o', 'json'])).stdout);
});

test('the merge of a range warns of versioning before it starts, so that a failure cannot hide the warning', async () => {
  const { stderr } = await new FakeAdmin().run(['ctl', 'region', 'merge', '--prefix', 'logs/']);
  expect(stderr).toMatch(/^warning: 2 plain regions will become versioned.*\nerror: cannot merge regions/);
});
