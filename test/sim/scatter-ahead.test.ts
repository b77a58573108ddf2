/** The regions of a bulk load are spread over the stores before it begins, on the whole stack. */
import { expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { Submission } from '../../src/client/admin/admin.ts';
import { BoundaryLease } from '../../src/client/admin/boundary-lease.ts';
import { scatterRegions } from '../../src/client/admin/scatter.ts';
import { splitRegions } from '../../src/client/admin/split-ahead.ts';
import { RefusedError, UnsupportedError } from '../../src/client/core/errors.ts';
import { bySoak } from '../support/depth.ts';
import { numbered } from '../support/stubs.ts';
import { CalmCluster } from './calm-cluster.ts';

const onStores = (
  stores: number,
  script: (calm: CalmCluster) => Promise<void>,
  zones?: string[],
  seed = 2,
): Promise<void> =>
  CalmCluster.run(['m'], script, { stores, balance: false, splitKeys: 0, ...(zones && { zones }) }, { seed });

/** Splits the keys from the prefix on, and returns how long that took. */
async function prepare(
  { admin, cluster }: CalmCluster,
  prefix: string,
  count: number,
  warnings: string[] = [],
): Promise<number> {
  const [startMs, lease] = [cluster.scheduler.nowMs, new BoundaryLease()];
  const keys = numbered(count, (i) => utf8(`${prefix}${i + 10}`));
  await splitRegions(
    admin,
    {
      start: utf8(prefix),
      bordersFor: () => keys,
      reason: 'test',
      lease,
      onNotSpread: (text) => void warnings.push(text),
    },
    {},
  );
  await lease[Symbol.asyncDispose]();
  return cluster.scheduler.nowMs - startMs;
}

async function layoutOf({ admin, cluster }: CalmCluster, range = {}) {
  const { regions } = await admin.regions(range);
  const stores = [...cluster.machines.values()].map(({ storeId }) => storeId);
  return {
    regions,
    replicas: stores.map((id) => regions.filter(({ peers }) => peers.some(({ storeId }) => storeId === id)).length),
    leaders: stores.map((id) => regions.filter(({ leader }) => leader?.storeId === id).length),
  };
}

const spread = (counts: readonly number[]): number => Math.max(...counts) - Math.min(...counts);

test.each(numbered(bySoak(2, 12), (i) => i + 2))(
  'five stores get equal shares of the replicas and the leaders, seed %i',
  (seed) =>
    onStores(
      5,
      async (calm) => {
        const tookMs = await prepare(calm, 'n', 28);
        const { replicas, leaders } = await layoutOf(calm);
        expect(spread(replicas)).toBeLessThanOrEqual(2);
        expect(spread(leaders)).toBeLessThanOrEqual(1);
        expect(tookMs).toBeLessThan(5_000);
      },
      undefined,
      seed,
    ),
);

test.each([0.25, 4])('a store with three times the leader weight of the others, %s, gets three shares', (unit) =>
  onStores(5, async (calm) => {
    const ids = [...calm.cluster.machines.values()].map(({ storeId }) => storeId);
    for (const id of ids) {
      await calm.admin.setStoreSettings(id, { leaderWeight: unit * (id === ids.at(-1) ? 3 : 1) });
    }
    await prepare(calm, 'n', 28);
    const { leaders } = await layoutOf(calm);
    expect(spread([...leaders.slice(0, -1), leaders.at(-1)! / 3])).toBeLessThanOrEqual(2);
  }),
);

test('the only store of a zone keeps a replica of every region', () =>
  onStores(
    5,
    async (calm) => {
      await calm.until(async () => (await layoutOf(calm)).replicas[0] === 2);
      await prepare(calm, 'n', 10);
      const [alone, ...others] = (await layoutOf(calm)).replicas;
      expect(alone).toBe(12);
      expect(spread(others)).toBeLessThanOrEqual(2);
    },
    ['z1', 'z2', 'z2', 'z3', 'z3'],
  ));

test('three stores share the leaders and copy nothing, and a pinned region stays as it is', () =>
  onStores(3, async (calm) => {
    await calm.admin.pinRegion((await calm.region('a')).id, true);
    const [pinned, { epoch }] = [await calm.region('a'), await calm.region('n')];
    await prepare(calm, 'a', 3);
    await prepare(calm, 'n', 10);
    const { regions, leaders } = await layoutOf(calm);
    expect(leaders).toEqual([4, 4, 4]);
    expect(regions[0]).toMatchObject({ epoch: pinned.epoch, leader: pinned.leader });
    expect(
      regions.filter((one) => one.epoch.confVer !== epoch.confVer).map(({ range }) => fromUtf8(range.start)),
    ).toEqual([]);
  }));

test.each(['empty', 'follower'])('the healthy stores get their shares although a store has just frozen: %s', (role) =>
  onStores(6, async (calm) => {
    const { replicas: before } = await layoutOf(calm);
    const { leader } = await calm.region('n');
    const machines = [...calm.cluster.machines.values()];
    const frozen = before.findIndex(
      (count, i) => count > 0 === (role === 'follower') && machines[i]!.storeId !== leader?.storeId,
    );
    machines[frozen]!.host!.clock.stall(60_000);
    const warnings: string[] = [];
    expect(await prepare(calm, 'n', 11, warnings)).toBeLessThan(15_000);
    const { replicas } = await layoutOf(calm);
    expect(Math.min(...replicas.toSpliced(frozen, 1)), replicas.join()).toBeGreaterThanOrEqual(6);
    expect(warnings).toEqual([]);
  }),
);

test('the regions of a range spread although the stores have equal numbers of replicas', () =>
  onStores(6, async (calm) => {
    const { admin } = calm;
    const [low, high] = [await calm.region('a'), await calm.region('n')];
    const isFree = (id: number): boolean => high.peers.every(({ storeId }) => storeId !== id);
    const free = [...calm.cluster.machines.values()].map(({ storeId }) => storeId).filter(isFree);
    const finish = async (submission: Submission) =>
      submission.type === 'started' && admin.waitOperator(submission.operator.id);
    for (const [i, { storeId }] of low.peers.entries()) {
      await finish(await admin.moveRegion(low.id, { fromStore: storeId, toStore: free[i]! }));
    }
    await finish(
      await admin.splitRegion(
        low.id,
        numbered(11, (i) => utf8(`a${i + 10}`)),
      ),
    );
    await finish(
      await admin.splitRegion(
        high.id,
        numbered(11, (i) => utf8(`n${i + 10}`)),
      ),
    );
    await calm.until(async () => (await layoutOf(calm)).replicas.every((count) => count === 12));
    const within = { start: utf8('m'), end: utf8('') };
    const starts = (await admin.regions(within)).regions.map(({ range }) => range.start);
    expect((await scatterRegions(admin, starts, { reason: 'test', within })).failures).toEqual([]);
    const { replicas, leaders } = await layoutOf(calm, within);
    expect(spread(replicas)).toBeLessThanOrEqual(2);
    expect(spread(leaders)).toBeLessThanOrEqual(2);
  }));

test('the load begins if PD refuses, lacks the call, or cannot finish a move', () =>
  onStores(5, async (calm) => {
    const scatter = vi.spyOn(calm.admin, 'scatterRegion');
    scatter.mockRejectedValue(new RefusedError('OperatorExists', 'the region has an operator'));
    const warnings: string[] = [];
    expect(await prepare(calm, 'n', 3, warnings)).toBeLessThan(3_000);
    expect(warnings).toEqual([expect.stringMatching(/^4 regions could not be spread.*has an operator/)]);
    scatter.mockRejectedValue(new UnsupportedError('PD is too old'));
    expect(await prepare(calm, 'o', 3)).toBeLessThan(1_000);
    scatter.mockRestore();
    const { replicas } = await layoutOf(calm);
    calm.cluster.machines.get(1 + replicas.indexOf(0))!.host!.clock.stall(60_000);
    expect(await prepare(calm, 'p', 3)).toBeLessThan(12_000);
  }));
