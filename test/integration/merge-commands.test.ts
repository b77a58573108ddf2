/** What the merge commands report, checked against the regions of real stores. */
import { randomBytes } from 'node:crypto';
import { afterEach, expect, test } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { KIB, MIB } from '../../src/base/units.ts';
import { type AdminClient, all, type Braid, prefix, type Submission } from '../../src/index.ts';
import { startCluster, type StartClusterOptions, type TestCluster } from '../../src/testing/index.ts';
import { braid, ensureBuilt, waitFor } from './cluster.ts';

let cluster: TestCluster;
let admin: AdminClient;
let db: Braid;

afterEach(() => cluster.close());

const ctl = (...words: (string | number)[]) => braid(['ctl', ...words.map(String), '--pd', cluster.pd.join()]);
const regions = async () => (await admin.regions()).regions;
const starts = async () => (await regions()).map(({ range }) => fromUtf8(range.start));

async function started(submit: () => Promise<Submission>) {
  const submission = await waitFor('an accepted operator', submit);
  return submission.type === 'started' ? submission.operator.id : expect.unreachable();
}

async function start(keys: string[], options: StartClusterOptions = {}) {
  ensureBuilt();
  const placement = { regionScheduleLimit: 0, leaderScheduleLimit: 0, mergeScheduleLimit: 0 };
  cluster = await startCluster({ stores: 2, replicas: 1, placement, ...options });
  [admin, db] = [await cluster.admin(), await cluster.connect({ timeoutMs: 60_000 })];
  const [first] = await regions();
  await admin.waitOperator(await started(() => admin.splitRegion(first!.id, keys)));
  await waitFor('leaders', async () => (await regions()).filter(({ leader }) => leader).length === keys.length + 1);
  return (await regions()).map(({ id }) => id) as [number, number, ...number[]];
}

async function fill(key: string, kib: number) {
  await Promise.all(Array.from({ length: kib / 10 }, (_, i) => db.put(`${key}${i}`, randomBytes(10 * KIB))));
  await waitFor('the size', async () => (await admin.region({ key })).region.sizeBytes >= kib * KIB);
}

async function moveAway(id: number) {
  const fromStore = (await admin.region(id)).region.peers[0]!.storeId;
  const toStore = cluster.stores.find((store) => store.id !== fromStore)!.id;
  await admin.waitOperator(await started(() => admin.moveRegion(id, { fromStore, toStore })));
}

test.each(['commit', 'rollback'])('a merge that is canceled after PrepareMerge reports its %s', async (end) => {
  const [source, target] = await start(['m'], { stores: 1 });
  using hold = cluster.holdMerge('frozen');
  const command = ctl('region', 'merge', source, target, '--wait');
  await hold.reached();
  expect(await admin.cancelOperator({ regionId: source })).toMatchObject({ status: 'canceled', outcome: 'pending' });
  await waitFor('the frozen merge in the list', async () =>
    (await admin.operators()).some(({ regionId }) => regionId === source),
  );
  if (end === 'rollback') {
    await admin.waitOperator(await started(() => admin.splitRegion(target, ['t'])));
  }
  hold.release();
  const { code, stdout, stderr } = await command;
  expect([code, await starts()], stderr).toEqual(end === 'commit' ? [0, ['']] : [3, ['', 'm', 't']]);
  expect(stdout + stderr).toContain(end === 'commit' ? 'success' : 'canceled');
  await expect
    .poll(
      async () => (await admin.events()).events.map(({ type }) => type).filter((type) => /^merge|^peers/.test(type)),
      { timeout: 30_000 },
    )
    .toEqual(['merge-prepared', end === 'commit' ? 'merge' : 'merge-rolled-back']);
});

test('after a restart of PD, a detached merge has ended, and a wait completes it', async () => {
  const [source, target] = await start(['m'], {
    raftstore: { snapshotRateBytes: MIB },
  });
  await moveAway(target);
  await fill('a', 6_000);
  const { stderr } = await ctl('region', 'merge', source, target, '--dry-run');
  expect(stderr).toContain(`the other direction is free: braid ctl region merge ${target} ${source}`);
  const id = await started(() => admin.mergeRegions({ source, target }));
  const progress = /^copied [\d.]+ .iB of 5\.\d+ MiB.* left$/;
  await waitFor('progress', async () => progress.test((await admin.operator(id)).phases[0]!.detail));
  await cluster.stopPdMember(1);
  await cluster.startPdMember(1);
  const watched = await ctl('operator', 'show', id, '--watch');
  expect([watched.code, watched.stderr]).toEqual([5, expect.stringContaining('PD restarted or changed its leader')]);
  expect(await admin.finishedOperators()).toContainEqual(
    expect.objectContaining({ id, reasonCode: 'PdLeaderChanged' }),
  );
  expect(await admin.waitOperator(id)).toMatchObject({ id, status: 'success' });
  expect(await starts()).toEqual(['']);
});

test('a merge that the store would split again warns, and names a way to keep it', async () => {
  const [source, target] = await start(['m'], { stores: 1, raftstore: { regionInitialSizeBytes: MIB } });
  await fill('a', 700);
  await fill('x', 700);
  const { stderr } = await ctl('region', 'merge', source, target, '--dry-run');
  expect(stderr).toMatch(new RegExp(`warning: the merged region will split again.*braid ctl region pin ${target}\n`));
  expect(await admin.mergeRange(all())).toMatchObject({ regionsAfter: 2, kept: [{ code: 'WouldSplitAgain' }] });
  await admin.pinRegion(target, true);
  expect(await admin.mergeRegions({ source, target })).not.toHaveProperty('warnings');
  await waitFor('a refused split', async () =>
    (await admin.events()).events.some(({ message }) => message.startsWith('not split')),
  );
  expect(await starts()).toEqual(['']);
});

test('a prefix becomes the fewest regions, also after an interruption', async () => {
  const ids = await start(['a', 'p/', ...Array.from('bcdefgh', (letter) => `p/${letter}`), 'p0', 'z']);
  await fill('p/b', 100);
  await fill('p/d', 500);
  await moveAway(ids[5]!);
  const { peers } = (await admin.region({ key: 'p/d' })).region;
  await admin.pinRegion(ids[9]!, true);
  const plan = JSON.parse((await ctl('region', 'merge', '--prefix', 'p/', '--dry-run', '-o', 'json')).stdout);
  expect(plan).toMatchObject({ regionsBefore: 8, regionsAfter: 2, kept: [{ key: 'p/h', code: 'RegionPinned' }] });
  expect(Math.floor(plan.bytesToCopy / (100 * KIB))).toBe(1);
  expect(await regions()).toHaveLength(12);

  const abort = new AbortController();
  const interrupted = admin.mergeRange(prefix('p/'), { signal: abort.signal, onProgress: () => abort.abort() });
  await expect(interrupted).rejects.toMatchObject({ code: 'Aborted' });
  await cluster.stopPdMember(1);
  await cluster.startPdMember(1);
  const { code, stdout, stderr } = await ctl('region', 'merge', '--start', 'p/', '--end', 'p0');
  expect([code, stdout, stderr]).toEqual([
    0,
    expect.stringMatching(/regions after\W+2/i),
    expect.stringContaining(' done'),
  ]);
  expect(await starts()).toEqual(['', 'a', 'p/', 'p/h', 'p0', 'z']);
  expect((await admin.region({ key: 'p/' })).region.peers).toMatchObject([{ storeId: peers[0]!.storeId }]);
  expect(await db.scan(prefix('p/')).toArray()).toHaveLength(60);
  expect(await admin.mergeRange({ prefix: 'p/' })).toMatchObject({ regionsBefore: 2, regionsAfter: 2, bytesToCopy: 0 });
  for (const target of [
    {},
    { prefix: undefined },
    { prefx: 'p/' },
    { prefix: 'p/', end: 'q' },
    { start: 'b', end: 'a' },
    'p/',
  ]) {
    await expect(admin.mergeRange(target as never)).rejects.toMatchObject({ code: 'InvalidArgument' });
  }
});
