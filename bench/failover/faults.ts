/** The faults of the failover benchmark. Each resolves when its machine works again. */
import { setTimeout as wait } from 'node:timers/promises';
import { flapLinks, type Heal, slowLinks, starve } from '../../jepsen-lite/cluster/degrade.ts';
import type { Service } from '../../jepsen-lite/cluster/service.ts';
import type { System } from './system.ts';

const SLOW_MS = 10_000;
const ONE_WAY_DELAY_MS = 200;
const CPU_QUOTA = { badMs: 200, goodMs: 400 };
const FLAP = { badMs: 3_000, goodMs: 2_000 };
const FLAPS = 3;

async function lasting(ms: number, heal: Heal): Promise<void> {
  await wait(ms);
  await heal();
}

export const FAULTS: Readonly<
  Record<string, (system: System, victim: Service, round: number, outage: () => Promise<void>) => Promise<void>>
> = {
  killed: async (_, victim, _round, outage) => {
    await victim.kill();
    await outage();
    await victim.start();
  },
  frozen: (_, victim, _round, outage) => victim.stopWhile(outage),
  slow: (system, victim, round) =>
    lasting(SLOW_MS, round % 2 === 0 ? starve(victim) : slowLinks(system, victim, ONE_WAY_DELAY_MS)),
  throttled: (_, victim) => lasting(SLOW_MS, starve(victim, CPU_QUOTA)),
  flapping: (system, victim) =>
    lasting(FLAPS * (FLAP.badMs + FLAP.goodMs) - FLAP.goodMs, flapLinks(system, victim, FLAP)),
};
