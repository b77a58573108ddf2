/** Machines that are slow, flap or accept no connections. Some strikes last until the cluster has moved leaders away. */
import { blockCalls, flapLinks, type Heal, slowLinks, starve } from '../cluster/degrade.ts';
import type { Member } from '../cluster/member.ts';
import { aLeader, type Fault, inTurn, placementLeader, type Strike } from './fault.ts';

type Degrade = (strike: Strike, victim: Member) => Heal;

const slow: Degrade = (strike, victim) =>
  inTurn(strike, [() => starve(victim), () => slowLinks(strike.cluster, victim, 150 + strike.rng.below(250))])();

/** The cuts last from less than an election timeout to several. */
const flap: Degrade = ({ cluster, rng }, victim) =>
  flapLinks(cluster, victim, { badMs: 500 + rng.below(3500), goodMs: 1000 + rng.below(2000) });

/** These faults strike alone, because they use both the signals and the links of a machine. */
const degraded = (
  name: string,
  about: string,
  choose: (strike: Strike) => Member | Promise<Member>,
  degrade: Degrade,
): Fault => ({
  name,
  about,
  needs: choose === placementLeader ? ['proxies', 'three PD members'] : ['proxies'],
  strike: async (strike) => {
    const victim = await choose(strike);
    const heal = degrade(strike, victim);
    strike.hit(victim.name);
    await strike.hold(6000, choose === placementLeader ? 10_000 : 20_000);
    return heal();
  },
});

export const DEGRADED_FAULTS: readonly Fault[] = [
  degraded('slow', 'a store that leads is starved of CPU, or all its connections are slow', aLeader, slow),
  degraded('flap', 'the links of a store that leads fail and recover every few seconds', aLeader, flap),
  degraded(
    'unreachable',
    'nobody can connect to a store that leads, but its own connections work',
    aLeader,
    ({ cluster }, victim) => blockCalls(cluster, victim),
  ),
  degraded('slow-pd', 'the PD leader is starved of CPU, or all its connections are slow', placementLeader, slow),
  degraded('flap-pd', 'the links of the PD leader fail and recover every few seconds', placementLeader, flap),
];
