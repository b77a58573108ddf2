/** `braid ctl maintenance migrate`: where regions are to go, move after move, and how it ends. */
import { expect, test } from 'vitest';
import { FakeAdmin } from './fake-admin.ts';

const run = (admin: FakeAdmin, ...words: string[]) => admin.run(['ctl', 'maintenance', 'migrate', ...words]);

test('regions move one after the other, each until it is there', async () => {
  const admin = new FakeAdmin();
  admin.movesLeft = 2;
  const { code, stdout } = await run(admin, '--start', 'a', '--to-engine', 'lmdb', '--reason', 'faster reads');
  expect(code).toBe(0);
  expect(admin.changes).toMatchObject([
    { regionId: 2, to: { $case: 'engine', value: 'lmdb' }, header: { reason: 'faster reads' } },
    { regionId: 2 },
    { regionId: 4 },
  ]);
  expect(stdout.match(/ changed/g)).toHaveLength(2);
});

test('a store is named with the replica that goes, and a plan starts nothing', async () => {
  const admin = new FakeAdmin();
  const { stdout, stderr } = await run(
    admin,
    '2',
    '--to-store',
    '3',
    '--from-store',
    '1',
    '--dry-run',
    '--expect-version',
    '3.7',
  );
  expect(admin.changes).toMatchObject([
    {
      regionId: 2,
      to: { $case: 'store', value: 3 },
      fromStore: 1,
      options: { dryRun: true, expectEpoch: { confVer: 3, version: 7 } },
    },
  ]);
  expect([stdout, stderr]).toEqual([expect.stringMatching(/ 2 .* planned/), expect.stringContaining('dry run')]);
  expect(admin.operatorCalls).toBe(0);
});

test('what is refused ends with 3, and with several regions the list says why', async () => {
  const admin = new FakeAdmin();
  admin.refuse = 'NoTargetStore';
  expect(await run(admin, '2', '--to-engine', 'lmdb')).toMatchObject({ code: 3, stdout: '' });
  const both = await run(admin, '--start', 'a', '--to-engine', 'lmdb');
  expect([both.code, both.stdout]).toEqual([3, expect.stringMatching(/ 4 .* refused +NoTargetStore/)]);
});

test.each([
  [['2']],
  [['--to-store', '3']],
  [['2', '--to-store', '3', '--to-engine', 'lmdb']],
  [['2', '--to-engine', 'lmdb', '--from-store', '1']],
])('%j is refused before anything is asked', async (words) => {
  const admin = new FakeAdmin();
  expect(await run(admin, ...words)).toMatchObject({ code: 1, stdout: '' });
  expect(admin.changes).toEqual([]);
});

test('a migration that is refused after some replicas have moved ends with 2', async () => {
  const admin = new FakeAdmin();
  admin.movesLeft = 2;
  admin.refuseAfterMoves = 'NoTargetStore';
  const { code, stdout } = await run(admin, '2', '--to-engine', 'lmdb');
  expect([code, stdout]).toEqual([2, expect.stringMatching(/NoTargetStore.*after 2 replicas had moved/)]);
});
