/** What PD, the SDK and the command line say about a merge that is held at each of its phases. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { finish } from '../../src/cli/demo/reshape.ts';
import type { Frame, OperatorRow } from '../../src/dashboard/model.ts';
import type { LoadMonitor } from '../../src/dashboard/load/load-monitor.ts';
import { Observer } from '../../src/dashboard/observe/observer.ts';
import { Tracked } from '../../src/dashboard/observe/tracked.ts';
import type { AdminClient, Braid, OperatorInfo } from '../../src/index.ts';
import { startCluster, type TestCluster, type TestStore } from '../../src/testing/index.ts';
import { Program, waitFor } from './cluster.ts';

let cluster: TestCluster;
let admin: AdminClient;
let db: Braid;

beforeAll(async () => {
  cluster = await startCluster({ stores: 3 });
  [admin, db] = [await cluster.admin(), await cluster.connect({ timeoutMs: 60_000 })];
  await admin.setSwitch('scheduling', false);
});

afterAll(() => cluster.close());

const LIMITS = { timeoutMs: 60_000 };

const regionOf = async (key: string) => (await admin.region({ key })).region;
const split = async (key: string): Promise<void> => finish(admin, admin.splitRegion((await regionOf(key)).id, [key]));

/** Starts to merge the region of `a` into that of `m`. */
async function merge(): Promise<number> {
  const submission = await admin.mergeRegions(
    { source: (await regionOf('a')).id, target: (await regionOf('m')).id },
    LIMITS,
  );
  return submission.type === 'started' ? submission.operator.id : 0;
}

/** Splits at `m`, and returns the store that leads neither part. */
async function arrange(): Promise<TestStore> {
  await split('m');
  const leaders = await waitFor('both leaders', async () => {
    const stores = [await regionOf('a'), await regionOf('m')].map(({ leader }) => leader?.storeId);
    return stores.includes(undefined) ? undefined : stores;
  });
  return cluster.stores.find(({ id }) => !leaders.includes(id))!;
}

const phases = ({ phases }: OperatorInfo): string => phases.map(({ title, state }) => `${title} ${state}`).join(', ');
const steps = ({ merge }: OperatorInfo): string[] =>
  (merge?.stores ?? []).map(({ step, state }) => `${step} ${state}`).toSorted();
const thrice = (step: string): string[] => [step, step, step];

const seen = (id: number, expected: { phases: string; steps: readonly string[] }): Promise<OperatorInfo> =>
  waitFor(JSON.stringify(expected), async () => {
    const operator = await admin.operator(id);
    return phases(operator) === expected.phases && steps(operator).join() === expected.steps.join()
      ? operator
      : undefined;
  });

const COMMITTING = 'alignment done, PrepareMerge done, CatchUpLogs waiting, CommitMerge running';
const MERGED = {
  phases: 'alignment done, PrepareMerge done, CatchUpLogs done, CommitMerge done',
  steps: thrice('CommitMerge done'),
};

async function show(id: number, ...flags: string[]): Promise<string> {
  const program = new Program(['ctl', 'operator', 'show', String(id), '--pd', cluster.pd.join(), ...flags]);
  expect(await program.ended, program.stderr).toMatchObject({ code: 0 });
  return program.stdout;
}

test('a merge that is requested directly after a split is not refused', async () => {
  for (let i = 0; i < 4; i++) {
    await split('m');
    await seen(await merge(), MERGED);
  }
});

test('a held merge shows its phase and the stores that it waits for, and the wait counts as CommitMerge', async () => {
  await arrange();
  using prepare = cluster.holdMerge('prepare');
  using frozen = cluster.holdMerge('frozen');
  using commit = cluster.holdMerge('commit');
  const id = await merge();
  await seen(id, {
    phases: 'alignment done, PrepareMerge running, CatchUpLogs waiting, CommitMerge waiting',
    steps: thrice('PrepareMerge running'),
  });

  prepare.release();
  const held = await seen(id, {
    phases: COMMITTING,
    steps: ['CommitMerge running', 'CommitMerge waiting', 'CommitMerge waiting'],
  });
  const leader = held.merge?.stores.find(({ target }) => target?.isLeader)?.storeId;
  expect(held.merge).toMatchObject({
    waitingFor: [leader],
    summary: `the merge waits for store ${leader} (CommitMerge)`,
  });

  frozen.release();
  await seen(id, { phases: COMMITTING, steps: thrice('CommitMerge running') });
  expect(await show(id)).toMatch(/^CommitMerge +running .*the merge waits for store/m);
  const releasedUnixMs = Date.now();
  commit.release();

  const [, prepared, catchUp, committed] = (await seen(id, MERGED)).phases;
  expect(catchUp?.finishedUnixMs).toBe(catchUp?.startedUnixMs);
  expect(committed?.startedUnixMs).toBe(prepared?.finishedUnixMs);
  expect(committed?.finishedUnixMs).toBeGreaterThanOrEqual(releasedUnixMs);
  // Lists ask no store, and agree about the phases that PD knows.
  expect((await admin.finishedOperators()).find((one) => one.id === id)?.phases.at(-1)).toEqual(committed);
});

test('a store that catches up is shown after the operator has succeeded, with the entries that it took from CommitMerge', async () => {
  const { id: storeId, number: store } = await arrange();
  await db.put('a', 'on all stores');
  using _log = await cluster.holdLog((await regionOf('a')).id, { store });
  using catchUp = cluster.holdMerge('catch-up', { store });
  await db.put('b', 'missed');
  const id = await merge();
  await admin.waitOperator(id);
  const operator = await seen(id, {
    phases: 'alignment done, PrepareMerge done, CatchUpLogs running, CommitMerge done',
    steps: ['CatchUpLogs running', 'CommitMerge done', 'CommitMerge done'],
  });
  expect(operator).toMatchObject({ status: 'success', merge: { waitingFor: [storeId] } });
  const lagging = operator.merge?.stores.find((one) => one.storeId === storeId);
  const carried = lagging?.entriesFromCommitMerge;
  expect(carried).toBeGreaterThanOrEqual(2);
  const last = lagging?.source?.lastIndex ?? 0;
  await waitFor('the entries before PrepareMerge', async () =>
    new RegExp(`^ *${storeId} +CatchUpLogs +running +${last - 1} +${last} +${carried} +catch-up `, 'm').test(
      await show(id),
    ),
  );
  expect(JSON.parse(await show(id, '-o', 'json'))).toMatchObject({
    phases: [{ name: 'align' }, { name: 'prepare' }, { name: 'catch-up', title: 'CatchUpLogs' }, { name: 'commit' }],
    merge: { summary: `the merge has taken effect, and still waits for store ${storeId} (CatchUpLogs)` },
  });

  catchUp.release();
  expect((await seen(id, MERGED)).merge).toMatchObject({
    waitingFor: [],
    summary: 'the merge has taken effect on every store',
  });
  expect(await cluster.mergePaths()).toContainEqual(
    expect.objectContaining({ store, path: 'catch-up', missing: carried }),
  );
});

test('a rollback needs no cancel, is shown as RollbackMerge, and is not confused with the next attempt', async () => {
  await arrange();
  using rollback = cluster.holdMerge('rollback');
  using splitting = await cluster.holdSplit('t');
  const id = await merge();
  await seen(id, { phases: COMMITTING, steps: ['CommitMerge running', 'CommitMerge waiting', 'CommitMerge waiting'] });
  splitting.release();
  const before = 'alignment done, PrepareMerge done, CatchUpLogs skipped';
  await seen(id, { phases: `${before}, RollbackMerge running`, steps: thrice('RollbackMerge running') });
  rollback.release();
  const rolledBack = { phases: `${before}, RollbackMerge done`, steps: thrice('RollbackMerge done') };
  expect(await seen(id, rolledBack)).toMatchObject({ status: 'canceled', reasonCode: 'RolledBack' });

  await seen(await merge(), MERGED);
  await seen(id, rolledBack);
});

test('the dashboard follows a canceled merge until its stores have rolled it back', async () => {
  const load = { follow: () => undefined, rows: new Tracked() };
  const observer = new Observer(admin, load as unknown as LoadMonitor, {
    health: () => admin.check({ check: 'health', staleAfterMs: 0, certificateNoticeMs: 0 }),
    operator: () => Promise.resolve(undefined),
  });
  const rows = new Map<number, OperatorRow>();
  observer.watch((frame) => (JSON.parse(frame) as Frame).operators?.put.forEach((row) => rows.set(row.id, row)));
  const shown = (id: number, isOpen: boolean): Promise<boolean> =>
    waitFor('the row', () => Promise.resolve(rows.get(id)?.status === 'canceled' && rows.get(id)?.isOpen === isOpen));
  try {
    await arrange();
    using frozen = cluster.holdMerge('frozen');
    const id = await merge();
    await waitFor('the frozen source', async () => phases(await admin.operator(id)) === COMMITTING);
    await admin.cancelOperator(id);
    await shown(id, true);
    // This split ends after the merge's operator, so the merge is no longer among the latest results.
    await split('p');
    await waitFor('the split', () => Promise.resolve([...rows.values()].some((row) => row.id > id && !row.isOpen)));
    frozen.release();
    await shown(id, false);
    expect(rows.get(id)?.phases.at(-1)).toMatchObject({ title: 'RollbackMerge', state: 'done' });
  } finally {
    observer.close();
  }
  const [source, target] = [(await regionOf('p')).id, (await regionOf('m')).id];
  await finish(admin, admin.mergeRegions({ source, target }, LIMITS));
  await seen(await merge(), MERGED);
});

test('the holds refuse what they cannot hold', async () => {
  const { id, leader } = await regionOf('a');
  const store = cluster.stores.find((one) => one.id === leader?.storeId)?.number ?? 0;
  await expect(cluster.holdLog(id, { store })).rejects.toThrow('has no follower of region');
  await expect(cluster.holdSplit('t')).rejects.toThrow('did not begin to split');
});

test('a PrepareMerge that only the leader has is shown as not committed', async () => {
  await arrange();
  await db.put('a', 'before the hold');
  const { id: source, leader } = await regionOf('a');
  const [one, other] = cluster.stores.filter(({ id }) => id !== leader?.storeId);
  using first = await cluster.holdLog(source, { store: one!.number });
  using second = await cluster.holdLog(source, { store: other!.number });
  const id = await merge();
  const unapplied = await waitFor('the proposal', async () =>
    (await admin.operator(id)).merge?.stores.map((store) => store.unapplied).find(Boolean),
  );
  expect(unapplied).toMatchObject({ name: 'PrepareMerge', isCommitted: false });
  first.release();
  second.release();
  await seen(id, MERGED);
});

test('a held merge keeps its phases, its stores and its duration across a restart of PD', async () => {
  await arrange();
  using frozen = cluster.holdMerge('frozen');
  const id = await merge();
  const held = { phases: COMMITTING, steps: ['CommitMerge running', 'CommitMerge waiting', 'CommitMerge waiting'] };
  await seen(id, held);
  await cluster.stopPdMember(1);
  await cluster.startPdMember(1);
  await seen(id, held);
  expect((await admin.operators()).map((operator) => operator.id)).toEqual([id]);
  const releasedMs = Date.now();
  const ended = admin.waitOperator(id, LIMITS);
  frozen.release();
  expect((await ended).finishedUnixMs).toBeGreaterThanOrEqual(releasedMs - 100);
  await seen(id, MERGED);
  expect((await admin.finishedOperators())[0]?.id).toBe(id);
});

test('a waiting caller is told which store is down', async () => {
  const { id: storeId, number } = await arrange();
  using frozen = cluster.holdMerge('frozen');
  const id = await merge();
  await seen(id, { phases: COMMITTING, steps: ['CommitMerge running', 'CommitMerge waiting', 'CommitMerge waiting'] });
  await cluster.stopStore(number);
  await admin.waitOperator(id, {
    ...LIMITS,
    onProgress: ({ merge }) => merge?.summary.includes(`store ${storeId} (unreachable)`) && frozen.release(),
  });
  await seen(id, { ...MERGED, steps: ['CommitMerge done', 'CommitMerge done', 'unknown unreachable'] });
});
