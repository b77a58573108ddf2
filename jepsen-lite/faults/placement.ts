/** Members of the placement service die, stand still, are cut off, and are replaced. */
import type { Member } from '../cluster/member.ts';
import { demand, within } from '../run/waiting.ts';
import { aLeader, type Effect, type Fault, placementLeader, stakeOf, type Strike } from './fault.ts';
import { around, disturb } from './links.ts';
import { killAndStart } from './processes.ts';

const ELECTION_LIMIT_MS = 10_000;
const FAILOVER_LIMIT_MS = 20_000;

export async function placementIsWhole({ admin, cluster }: Strike): Promise<void> {
  await demand(
    'all PD members to vote',
    async () =>
      (await admin.placementMembers()).filter(({ isVoter, isAnswering }) => isVoter && isAnswering).length ===
      cluster.placement.length,
  );
}

async function succession({ admin }: Strike, old: Member): Promise<Effect> {
  const next = await within(ELECTION_LIMIT_MS, async () =>
    (await admin.placementMembers()).find(({ isLeader, name }) => isLeader && name !== old.name),
  );
  return next !== undefined && `${next.name} became the leader`;
}

async function kill(strike: Strike): Promise<Effect> {
  await killAndStart(strike, [await placementLeader(strike)]);
  return `died while it led; then ${(await placementLeader(strike)).name} led`;
}

async function pause(strike: Strike): Promise<Effect> {
  const leader = await placementLeader(strike);
  return leader.stopWhile(() => {
    strike.hit(leader.name);
    return succession(strike, leader);
  });
}

async function isolate(strike: Strike): Promise<Effect> {
  const leader = await placementLeader(strike);
  const next = succession(strike, leader);
  return (await disturb(strike, around(strike, leader.name), { type: 'cut' }, () => next)) && next;
}

async function replace(strike: Strike): Promise<Effect> {
  const { admin, cluster } = strike;
  await placementIsWhole(strike);
  const victim = await placementLeader(strike);
  await victim.kill();
  strike.hit(victim.name);
  await demand(
    `${victim.name} to be removed`,
    async () =>
      (await admin.placementMembers()).every(({ name }) => name !== victim.name) ||
      admin.removePlacementMember(victim.name),
  );
  victim.disk.wipe();
  victim.firstArgs = ['--join', cluster.endpoints.filter((address) => address !== victim.address).join()];
  await victim.start();
  await placementIsWhole(strike);
  return 'an empty member joined in its place, and votes';
}

/** The remaining stores have to elect leaders and take writes without the placement service. */
async function killStoreWithoutPlacement(strike: Strike): Promise<Effect> {
  const { cluster, layout } = strike;
  // Until then a move may have left a region with no majority beside the victim. It also shows the probing client every region.
  await layout.calm();
  await layout.writable();
  const victim = aLeader(strike);
  const stake = stakeOf(strike, [victim]);
  await Promise.all(cluster.placement.map((member) => member.kill()));
  await strike.hold(0, 2000);
  await victim.kill();
  strike.hit(victim.name);
  await layout.writable(FAILOVER_LIMIT_MS, true);
  await cluster.start();
  return stake && `died with ${stake} while all PD members were down; the others took writes`;
}

export const PLACEMENT_FAULTS: readonly Fault[] = [
  { name: 'kill-pd', about: 'kill -9 of the PD leader', strike: kill },
  {
    name: 'pause-pd',
    about: 'SIGSTOP of the PD leader until another one leads',
    needs: ['three PD members'],
    strike: pause,
  },
  {
    name: 'isolate-pd',
    about: 'the PD leader is cut off until another one leads',
    needs: ['three PD members', 'cuts'],
    strike: isolate,
  },
  {
    name: 'replace-pd',
    about: 'the PD leader loses its disk, is removed, and joins again',
    needs: ['three PD members'],
    strike: replace,
  },
  {
    name: 'kill-without-pd',
    about: 'kill -9 of all PD members, and then of a store that leads',
    strike: (strike) => strike.layout.multiwaySplits.runExclusive(() => killStoreWithoutPlacement(strike)),
  },
];
