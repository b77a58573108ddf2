/** Under any constant or periodic degradation, placement comes to rest, and the cluster balances again afterwards. */
import { expect, test } from 'vitest';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { bySoak } from '../support/depth.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';

const BORDERS = [...'bcdefghijkl'];
const REGIONS = BORDERS.length + 1;
/** Probations double, so a periodic fault is at rest once they exceed its period. */
const SETTLE_MS = { constant: 30_000, periodic: 150_000 };
const REST_MS = { constant: bySoak(30_000, 60_000), periodic: 90_000 };

interface Site {
  readonly calm: CalmCluster;
  readonly rng: Rng;
  readonly machines: readonly Machine[];
  readonly victim: Machine;
}

/** Each function draws the strength of its fault, and returns one that keeps the fault in place for a time. */
type Fault = (site: Site) => (forMs: number) => Promise<void>;

const starve =
  (who: (site: Site) => readonly Machine[]): Fault =>
  (site) => {
    const stallMs = 200 + site.rng.below(200);
    return async (forMs) => {
      for (let ms = 0; ms < forMs; ms += 600) {
        who(site).forEach(({ clock }) => clock.stall(stallMs));
        await site.calm.sleep(600);
      }
    };
  };

const cut =
  (isCut: (from: string, to: string, victim: string) => boolean): Fault =>
  ({ calm, victim }) =>
  async (forMs) => {
    const block = (from: string, to: string): boolean => isCut(from, to, `store-${victim.id}`);
    calm.cluster.network.blocks.add(block);
    await calm.sleep(forMs);
    calm.cluster.network.blocks.delete(block);
  };

const FAULTS: Readonly<Record<string, Fault>> = {
  'a throttled store': starve(({ victim }) => [victim]),
  'overload of all stores': starve(({ machines }) => machines),
  'overload of each store that leads': starve(({ machines }) =>
    machines.filter(({ store }) => store!.leaderCount() > 0),
  ),
  'two throttled stores': starve(({ machines }) => machines.slice(0, 2)),
  'an isolated store': cut((from, to, victim) => from === victim || to === victim),
  'a link that works one way': cut((from, to, victim) => from === victim && to.startsWith('store')),
  'a store without PD': cut((from, to, victim) => [from, to].includes(victim) && [from, to].includes('pd')),
  'short freezes':
    ({ calm, victim }) =>
    async (forMs) => {
      for (let ms = 0; ms < forMs; ms += 12_000) {
        victim.clock.stall(1_800);
        await calm.sleep(12_000);
      }
    },
  'a slow line': ({ calm, rng, machines, victim }) => {
    const slowMs = 40 + rng.below(200);
    const delay = (delayMs: number): void => {
      for (const { id } of machines) {
        calm.cluster.network.line(`store-${id}`, `store-${victim.id}`).shape = { delayMs, bytesPerSecond: Infinity };
        calm.cluster.network.line(`store-${victim.id}`, `store-${id}`).shape = { delayMs, bytesPerSecond: Infinity };
      }
    };
    return async (forMs) => {
      delay(slowMs);
      await calm.sleep(forMs);
      delay(0);
    };
  },
};

/** Sums the terms and membership versions of all regions on the stores, which includes the changes that PD did not order. */
function changesSoFar(machines: readonly Machine[]): { leaders: number; replicas: number } {
  const byTerm = machines
    .flatMap(({ store }) => store!.status())
    .sort((a, b) => a.term - b.term || a.region.epoch.confVer - b.region.epoch.confVer);
  const latest = [...new Map(byTerm.map((status) => [status.region.id, status])).values()];
  return {
    leaders: latest.reduce((sum, { term }) => sum + term, 0),
    replicas: latest.reduce((sum, { region }) => sum + region.epoch.confVer, 0),
  };
}

const names = Object.keys(FAULTS);
const cases = Array.from({ length: bySoak(1, 2 * names.length) }, (_, seed) => ({
  seed,
  name: names[seed % names.length]!,
  rhythm: seed < names.length ? ('constant' as const) : ('periodic' as const),
}));

test.each(cases)(
  'placement comes to rest under $name, $rhythm, seed $seed',

  ({ seed, name, rhythm }) =>
    CalmCluster.run(
      BORDERS,
      async (calm) => {
        const rng = createRng(seed);
        const machines = [...calm.cluster.machines.values()];
        const isBalanced = async (): Promise<boolean> => {
          await calm.sleep(1_000);
          const counts = machines.map(({ store }) => store!.leaderCount());
          const [{ problems }, operators] = await Promise.all([calm.admin.status(), calm.admin.operators()]);
          return Math.max(...counts) - Math.min(...counts) <= 2 && problems.length + operators.length === 0;
        };
        await calm.until(isBalanced);
        const degrade = FAULTS[name]!({ calm, rng, machines, victim: rng.pick(machines) });
        const [badMs, goodMs] = [2_000 + rng.below(20_000), 2_000 + rng.below(35_000)];
        const changesDuring = async (forMs: number): Promise<ReturnType<typeof changesSoFar>> => {
          const before = changesSoFar(machines);
          for (const endMs = calm.cluster.scheduler.nowMs + forMs; calm.cluster.scheduler.nowMs < endMs;) {
            await (rhythm === 'constant' ? degrade(forMs) : degrade(badMs).then(() => calm.sleep(goodMs)));
          }
          const after = changesSoFar(machines);
          return { leaders: after.leaders - before.leaders, replicas: after.replicas - before.replicas };
        };
        const settling = await changesDuring(SETTLE_MS[rhythm]);
        expect(settling.leaders).toBeLessThanOrEqual((rhythm === 'constant' ? 1 : 4) * REGIONS);
        expect(settling.replicas).toBeLessThanOrEqual(REGIONS);
        expect(await changesDuring(REST_MS[rhythm])).toEqual({ leaders: 0, replicas: 0 });
        await calm.until(isBalanced);
      },
      { stores: 3 + (seed % 2), probesStores: true },
      { seed, limitMs: 1_200_000 },
    ),
);
