/** What people do to a running cluster on purpose, as the manual says. */
import { all } from '../../src/client/kv/ranges.ts';
import type { Member } from '../cluster/member.ts';
import { demand, within } from '../run/waiting.ts';
import { endOf } from './churn.ts';
import { aLeader, type Effect, type Fault, inTurn, stakeOf, type Strike } from './fault.ts';
import { placementIsWhole } from './placement.ts';

/** Regions that are being split, merged or moved refuse, and people ask again. */
const ASK_LIMIT_MS = 10_000;

async function resumeRegions({ admin, layout }: Strike): Promise<void> {
  await demand('all regions to serve again', async () => {
    await admin.maintenance.set({ range: all() }, 'available', { force: true });
    // A request whose answer was lost may still be at work.
    const isChanging = (await admin.operators({ includeWaiting: true })).some(({ desc }) =>
      desc.includes('maintenance'),
    );
    return (
      !isChanging &&
      (await layout.look()).every(({ maintenance }) => (maintenance?.mode ?? 'available') === 'available')
    );
  });
}

async function tendRegion(strike: Strike): Promise<Effect> {
  const { admin, layout, rng } = strike;
  const state = inTurn(strike, ['paused', 'draining', 'unavailable', 'reload'] as const);
  const regionId = await within(ASK_LIMIT_MS, async () => {
    const { id } = rng.pick(await layout.look());
    const [result] = await admin.maintenance.set({ regionId: id }, state);
    return result?.operator !== undefined && (await endOf(admin, result.operator.id)) === 'success' && id;
  });
  if (regionId !== undefined) {
    strike.hit(`region ${regionId}`);
    await strike.hold(500, 3000);
  }
  await resumeRegions(strike);
  return regionId !== undefined && `it was ${state === 'reload' ? 'reloaded' : state}`;
}

async function reload(strike: Strike): Promise<Effect> {
  const { maintenance } = strike.admin;
  const started = await within(ASK_LIMIT_MS, () => maintenance.reload([all()]));
  strike.hit('all regions');
  const { done } = await demand('the reload to end', async () => {
    const job = await maintenance.reloadStatus();
    return job?.state !== 'running' && (job ?? { done: 0 });
  });
  return started !== undefined && done > 0 && `${done} regions were read again and compared`;
}

/** @returns whether the state came into force; without a majority elsewhere the cluster refuses it */
async function restWhile(
  { admin }: Strike,
  { storeId, name }: Member,
  state: 'paused' | 'unavailable',
  meanwhile: () => Promise<void>,
): Promise<boolean> {
  const isInForce =
    (await within(ASK_LIMIT_MS, () => admin.maintenance.setStore(storeId, state))) !== undefined &&
    (await within(ASK_LIMIT_MS, async () => {
      const { pause, isClosed } = await admin.store(storeId);
      return state === 'paused' ? pause?.leadersLeft === 0 : isClosed;
    }));
  await meanwhile();
  await demand(`${name} to be resumed`, () => admin.maintenance.setStore(storeId, 'available'));
  await demand(`${name} to open its database`, async () => (await admin.store(storeId)).isClosed !== true);
  return isInForce === true;
}

async function restart(strike: Strike): Promise<Effect> {
  const store = inTurn(strike, strike.cluster.stores);
  const stake = stakeOf(strike, [store]);
  strike.hit(store.name);
  const hasRested = await restWhile(strike, store, 'paused', () => store.end().then(() => store.start()));
  return stake && `restarted with ${stake}, ${hasRested ? 'after' : 'without'} a pause`;
}

async function closeStore(strike: Strike): Promise<Effect> {
  const store = aLeader(strike);
  strike.hit(store.name);
  return (
    (await restWhile(strike, store, 'unavailable', () => strike.hold(500, 2000))) &&
    'it closed its database and opened it again'
  );
}

/** Versions stay mixed for a while at each step, and the first store goes back once. */
async function upgrade(strike: Strike): Promise<Effect> {
  const { cluster, admin, layout } = strike;
  let mixed: Effect = false;
  strike.hit('all members');
  for (const member of cluster.all) {
    const goesBack = member === cluster.stores[0];
    for (const program of goesBack ? [cluster.program, member.program, cluster.program] : [cluster.program]) {
      await member.end();
      member.program = program;
      await member.start();
      await placementIsWhole(strike);
      await layout.writable();
      await strike.hold(1000, 2000);
      const { processes } = await demand('the status', () => admin.status());
      const levels = new Set(processes?.list.flatMap(({ featureLevel }) => featureLevel ?? []));
      mixed = levels.size > 1 ? `the feature levels ${[...levels].join(' and ')} served together` : mixed;
    }
  }
  return mixed;
}

export const MAINTENANCE_FAULTS: readonly Fault[] = [
  {
    name: 'maintenance',
    about: 'a region is paused, drained, taken away or reloaded',
    layer: 'people',
    strike: tendRegion,
  },
  { name: 'reload', about: 'all regions are reloaded, one after the other', strike: reload },
  { name: 'close-store', about: 'a store is made unavailable, and closes its database', strike: closeStore },
  {
    name: 'restart',
    about: 'rolling restart: the next store is paused, ended, started and resumed',
    layer: 'process',
    strike: restart,
  },
  {
    name: 'upgrade',
    about: 'rolling restart from the version of --old, with one step back',
    layer: 'process',
    needs: ['old version'],
    isOnce: true,
    strike: upgrade,
  },
];
