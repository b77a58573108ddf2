/** Machines that lose their power, and disks that are full, failing, slow or hanging. */
import type { Trouble } from '../cluster/disk.ts';
import type { Member } from '../cluster/member.ts';
import { demand } from '../run/waiting.ts';
import { aLeader, aReplica, type Effect, type Fault, lineUp, namesOf, type Strike } from './fault.ts';

/** A store whose disk hangs has so long to give up its leaders, and the placement service so long again to show it. */
const HANDOVER_LIMIT_MS = 10_000;
const TRANSFER_LIMIT_MS = 2_000;

const powerLoss = (name: string, whose: string, choose: (strike: Strike) => readonly Member[]): Fault => ({
  name,
  about: `power loss of ${whose}: what was not synced is gone or torn`,
  needs: ['ledger'],
  strike: async (strike) => {
    const victims = choose(strike);
    const dead = strike.hold(150, 500).then(() => Promise.all(victims.map((victim) => victim.kill())));
    // A quick disk is hardly ever caught between a write and its sync.
    await Promise.all(victims.map(({ disk }) => disk.troubleWhile('slow', () => dead)));
    strike.hit(namesOf(victims).join(' '));
    const lost = victims.reduce((sum, { disk }) => sum + disk.losePower(strike.rng), 0);
    await strike.cluster.start();
    return lost > 0 && `${lost} bytes that were not synced are gone`;
  },
});

const troubled = (name: string, about: string, trouble: Trouble, toll: string): Fault => ({
  name,
  about,
  needs: ['ledger'],
  strike: async (strike) => {
    const victim = aReplica(strike);
    const calls = await victim.disk.troubleWhile(trouble, () => {
      strike.hit(victim.name);
      return strike.hold(2000, 4000);
    });
    await demand(
      `${victim.name} to open its database again`,
      async () => (await strike.admin.store(victim.storeId)).storageError === undefined,
    );
    return calls > 0 && `${calls} ${toll}`;
  },
});

/** The disk hangs until every region takes writes again and the cluster shows the stall. */
async function hang(strike: Strike): Promise<Effect> {
  const { admin, layout } = strike;
  const victim = aLeader(strike);
  const led = layout.ledBy(victim.storeId).length;
  const isStalled = async (): Promise<boolean> => (await admin.store(victim.storeId)).storageError !== undefined;
  const calls = await victim.disk.troubleWhile('hang', async () => {
    strike.hit(victim.name);
    await layout.writable(HANDOVER_LIMIT_MS);
    await demand(`${victim.name} to report its stalled disk`, isStalled, HANDOVER_LIMIT_MS);
    await demand(
      `${victim.name} to lead no region`,
      async () => (await layout.look()) && layout.ledBy(victim.storeId).length === 0,
      HANDOVER_LIMIT_MS,
    );
    await strike.hold(0, 2000);
  });
  await demand(`${victim.name} to recover`, async () => !(await isStalled()));
  return calls > 0 && `${calls} calls hung; it gave up ${led} leaders`;
}

/** Reads wait for the database of a leader, whose regions then go to a store whose Raft log is late. */
async function slowDatabase(strike: Strike): Promise<Effect> {
  const { admin, layout } = strike;
  const [victim, successor] = lineUp(strike);
  const handOver = async (): Promise<void> => {
    const regions = layout.ledBy(victim.storeId);
    const options = { timeoutMs: TRANSFER_LIMIT_MS };
    // A region may have moved, split or merged meanwhile.
    await Promise.allSettled(regions.map(({ id }) => admin.transferLeader(id, successor.storeId, options)));
    await strike.hold(0, 100);
    await successor.disk.troubleWhile('slow', () => strike.hold(500, 1500));
  };
  const calls = await victim.disk.troubleWhile('slow-database', async () => {
    strike.hit(victim.name);
    await strike.hold(1000, 2000);
    await handOver();
  });
  return calls > 0 && `${calls} syncs of the database were slow`;
}

export const DISK_FAULTS: readonly Fault[] = [
  powerLoss('power-one', 'a store that leads', (strike) => [aLeader(strike)]),
  powerLoss('power-minority', 'the largest minority of the stores', (strike) =>
    lineUp(strike).slice(1, Math.ceil(strike.plan.stores / 2)),
  ),
  powerLoss('power-majority', 'a majority of the stores', (strike) =>
    lineUp(strike).slice(0, Math.floor(strike.plan.stores / 2) + 1),
  ),
  powerLoss('power-all', 'all stores simultaneously', ({ cluster }) => cluster.stores),
  powerLoss('power-pd', 'all PD members and a store', (strike) => [...strike.cluster.placement, aLeader(strike)]),
  troubled('disk-full', 'writes of a store fail with ENOSPC', 'flush', 'writes failed'),
  troubled('sync-fails', 'syncs of a store fail with EIO', 'fdatasync', 'syncs failed'),
  troubled('disk-slow', 'syncs of a store take 200 ms', 'slow', 'syncs were slow'),
  {
    name: 'database-slow',
    about: "syncs of a leader's database take 200 ms while its Raft log is quick; then its leaders move",
    needs: ['ledger'],
    strike: slowDatabase,
  },
  {
    name: 'disk-hangs',
    about: 'writes of a store that leads neither complete nor fail',
    needs: ['ledger'],
    strike: hang,
  },
];
