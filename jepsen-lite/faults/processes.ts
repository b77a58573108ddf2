/** Stores that die or stand still. */
import type { FailpointName } from '../../src/env/failpoint-names.ts';
import type { Member } from '../cluster/member.ts';
import { RunFailure } from '../run/verdict.ts';
import { within } from '../run/waiting.ts';
import { aLeader, aReplica, type Effect, type Fault, inTurn, namesOf, stakeOf, type Strike } from './fault.ts';

/** Moments between two steps that belong together. */
const CRASH_POINTS: readonly FailpointName[] = [
  'apply::before-commit-merge',
  'split::before-create',
  'install::after-wipe',
  'apply::before-prepare-merge',
  'apply::before-change-peer',
  'split::after-create',
  'install::after-state',
  'clean::before-forget',
];
const CRASH_POINT_LIMIT_MS = 10_000;

/** Half of the time they are back at once, before anybody has missed them. */
export async function killAndStart(strike: Strike, victims: readonly Member[]): Promise<void> {
  const dying = victims.map((victim) => victim.kill());
  strike.hit(namesOf(victims).join(' '));
  await Promise.all(dying);
  await strike.hold(0, strike.rng.pick([0, 3000]));
  await strike.cluster.start();
}

async function kill(strike: Strike, victims: readonly Member[]): Promise<Effect> {
  const stake = stakeOf(strike, victims);
  await killAndStart(strike, victims);
  return stake && `died with ${stake}`;
}

async function pause(strike: Strike, victim: Member, minMs: number, maxMs: number): Promise<Effect> {
  const stake = stakeOf(strike, [victim]);
  await victim.stopWhile(() => {
    strike.hit(victim.name);
    return strike.hold(minMs, maxMs);
  });
  await strike.layout.refresh();
  return stake && `was paused with ${stake}; then it led ${strike.layout.ledBy(victim.storeId).length}`;
}

async function crashAtPoint(strike: Strike): Promise<Effect> {
  const [victim, point] = [aReplica(strike), inTurn(strike, CRASH_POINTS)];
  await victim.kill();
  strike.hit(victim.name);
  victim.mayEnd = true;
  await victim.start({ BRAID_FAILPOINTS: `${point}=crash` });
  const hasDied = await within(CRASH_POINT_LIMIT_MS, () => !victim.isRunning);
  await victim.kill();
  if (victim.lastEnd !== 'SIGKILL') {
    throw new RunFailure('crash', `${victim.name} ended with ${victim.lastEnd} before ${point}: ${victim.output}`);
  }
  victim.mayEnd = false;
  await victim.start();
  return hasDied === true && `died at ${point}`;
}

export const PROCESS_FAULTS: readonly Fault[] = [
  {
    name: 'kill',
    about: 'kill -9 of a store that leads',
    layer: 'process',
    strike: (strike) => kill(strike, [aLeader(strike)]),
  },
  {
    name: 'kill-all',
    about: 'kill -9 of all stores and PD members simultaneously',
    strike: (strike) => kill(strike, strike.cluster.all),
  },
  {
    name: 'crash-point',
    about: 'a store dies in the middle of a split, merge, snapshot or change of members',
    strike: crashAtPoint,
  },
  {
    name: 'pause',
    about: 'SIGSTOP of a store for up to 4 s',
    layer: 'process',
    strike: (strike) => pause(strike, aReplica(strike), 200, 4000),
  },
  {
    name: 'pause-leader',
    about: 'SIGSTOP of a leader, from just inside its lease to just beyond an election',
    layer: 'process',
    strike: (strike) => pause(strike, aLeader(strike), 600, 2600),
  },
];
