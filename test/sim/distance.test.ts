/** Merges, transfers and snapshots finish under writes across distant and slow links, and a leader without PD steps down. */
import { expect, test } from 'vitest';
import { KIB, MIB } from '../../src/base/units.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';
import { longTest } from '../support/depth.ts';

const DEFAULTS = {
  maxSizePerMsgBytes: MIB,
  maxInflightMsgs: 256,
  maxCommittedPerReadyBytes: 16 * MIB,
  proposalBatchOpsMax: 1024,
  balance: false,
  splitKeys: 0,
};
const nameOf = ({ id }: Machine) => `store-${id}`;

/** Returns the lines to the machine. */
function moveAway({ cluster }: CalmCluster, far: Machine, roundTripMs: number, bytesPerSecond = Infinity) {
  return [...cluster.machines.values()].map((other) => {
    const line = cluster.network.line(nameOf(other), nameOf(far));
    line.shape = { delayMs: roundTripMs / 2, bytesPerSecond };
    cluster.network.line(nameOf(far), nameOf(other)).shape = line.shape;
    return line;
  });
}

/** Fails if a put fails. Returns the bytes that were written. */
async function underWrites(calm: CalmCluster, pauseMs: number, valueBytes: number, work: () => Promise<void>) {
  const puts: Promise<unknown>[] = [];
  const done = calm
    .sleep(500)
    .then(work)
    .then(() => true);
  while ((await Promise.race([done, calm.sleep(pauseMs)])) !== true) {
    expect(puts.length).toBeLessThan(3_000);
    puts.push(calm.db.put(`a${puts.length % 50}`, new Uint8Array(valueBytes)));
  }
  await Promise.all(puts);
  return puts.length * valueBytes;
}

async function aFollower(calm: CalmCluster) {
  const { peers, leader } = await calm.region('a');
  return calm.machineOf(peers.find(({ id }) => id !== leader?.id));
}

test.each([
  ['many entries', 5, 10],
  ['more bytes than an entry', 25, 800 * KIB],
])('a merge finishes while a distant replica always lacks %s', (_, pauseMs, valueBytes) =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      moveAway(calm, await aFollower(calm), 300);
      const [source, target] = [(await calm.region('a')).id, (await calm.region('x')).id];
      await underWrites(calm, pauseMs, valueBytes, () => calm.carryOut(calm.admin.mergeRegions({ source, target })));
      expect((await calm.region('a')).id).toBe(target);
    },
    { ...DEFAULTS, stores: 3 },
  ),
);

longTest('leadership moves to a distant replica that always lacks many entries', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const far = await aFollower(calm);
      const { id } = await calm.region('a');
      moveAway(calm, far, 300);
      await underWrites(calm, 1, 10, () => calm.carryOut(calm.admin.transferLeader(id, far.storeId)));
      expect((await calm.region('a')).leader?.storeId).toBe(far.storeId);
    },
    { ...DEFAULTS, stores: 3, logGcCountLimit: 65_536 },
  ),
);

test('a replica joins over a slow line with one snapshot, while the log outgrows its limit', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const dataBytes = 50 * 16 * KIB;
      await calm.admin.setSwitch('balance-region', false);
      await calm.admin.setSwitch('balance-leader', false);
      await Promise.all(Array.from({ length: 50 }, (_, n) => calm.db.put(`b${n}`, new Uint8Array(dataBytes / 50))));
      const { id, peers } = await calm.region('a');
      const far = [...calm.cluster.machines.values()].find((one) => peers.every((p) => p.storeId !== one.storeId))!;
      const lines = moveAway(calm, far, 200, 300 * KIB);
      const fromStore = (await aFollower(calm)).storeId;
      const written = await underWrites(calm, 60, 8 * KIB, async () => {
        await calm.carryOut(calm.admin.moveRegion(id, { fromStore, toStore: far.storeId }));
      });
      expect(lines.reduce((sum, line) => sum + line.sentBytes, 0)).toBeLessThan(1.15 * (dataBytes + written));
    },
    { ...DEFAULTS, stores: 4, logGcCountLimit: 20, snapshotChunkBytes: 16 * KIB },
  ));

test.each([
  ['moves if only its store', true],
  ['stays if every store', false],
])('leadership %s cannot reach PD', (_, isAlone) =>
  CalmCluster.run(['m'], async (calm) => {
    await calm.db.transaction((tx) => tx.put('a', '1'), { details: true });
    const machine = calm.machineOf((await calm.region('a')).leader);
    const led = () =>
      machine.store
        ?.status()
        .filter(({ role }) => role === 'leader')
        .map(({ term }) => term);
    const before = led();
    calm.cluster.network.blocks.add((from, to) => to === 'pd' && from.startsWith(isAlone ? nameOf(machine) : 'store'));
    expect(
      await calm.db.put('a', '2').then(
        () => true,
        () => false,
      ),
    ).toBe(isAlone);
    await calm.sleep(8_000);
    expect(led()).toEqual(isAlone ? [] : before);
    const { problems } = await calm.admin.status();
    expect(problems.filter(({ message }) => message.includes('cannot reach PD')).map(({ storeId }) => storeId)).toEqual(
      isAlone ? [machine.storeId] : [],
    );
  }),
);

test('a learner of an idle region is promoted only after it has installed its snapshot', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      await calm.admin.setSwitch('balance-region', false);
      const { id, peers } = await calm.region('a');
      const to = [...calm.cluster.machines.values()].find((one) => peers.every((p) => p.storeId !== one.storeId))!;
      const role = async () => (await calm.region('a')).peers.find(({ storeId }) => storeId === to.storeId)?.role;
      const fromStore = (await aFollower(calm)).storeId;
      calm.cluster.failpoints.set(`${to.id}!snapshot::before-install`, { type: 'pause' });
      const moved = calm.carryOut(calm.admin.moveRegion(id, { fromStore, toStore: to.storeId }));
      await calm.sleep(5_000);
      expect(await role()).toBe('learner');
      calm.cluster.failpoints.clear();
      await moved;
      expect(await role()).toBe('voter');
    },
    { ...DEFAULTS, stores: 4 },
  ));

test('a learner of an idle region is promoted although the report of its installation is lost', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      await calm.admin.setSwitch('balance-region', false);
      const { id, peers } = await calm.region('a');
      const to = [...calm.cluster.machines.values()].find((one) => peers.every((p) => p.storeId !== one.storeId))!;
      const fromStore = (await aFollower(calm)).storeId;
      const lost: unknown[] = [];
      for (const { store } of calm.cluster.machines.values()) {
        const receive = store!.receive.bind(store);
        store!.receive = (message) =>
          message.body.type === 'copy-progress' ? void lost.push(message) : receive(message);
      }
      await calm.carryOut(calm.admin.moveRegion(id, { fromStore, toStore: to.storeId }));
      expect(lost).toMatchObject([{ body: { phase: 'installed' } }]);
      expect((await calm.region('a')).peers).toContainEqual(
        expect.objectContaining({ storeId: to.storeId, role: 'voter' }),
      );
    },
    { ...DEFAULTS, stores: 4, raftstore: { hibernateFromRegions: 1 } },
  ));

test('a client connects although the first answer of PD takes three seconds', () =>
  CalmCluster.run(['m'], async ({ cluster }) => {
    const line = cluster.network.line('pd', 'client-2');
    line.shape = { delayMs: 3_000, bytesPerSecond: Infinity };
    const { braid } = await cluster.connect('client-2', { connectTimeoutMs: 30_000 });
    line.shape = { ...line.shape, delayMs: 0 };
    expect(await braid.get('a')).toBeUndefined();
  }));
