/** Ways to make a machine work badly without stopping it. Each function returns one that heals the machine. */
import { setTimeout as wait } from 'node:timers/promises';
import { bothWays, callsTo, CLIENTS, type Direction, type Network } from '../network/network.ts';
import type { Service } from './service.ts';

interface Cluster {
  readonly network: Network;
  readonly all: readonly Service[];
}

/** Resolves when the fault is over, with what it was seen to do, or with false if it did nothing. */
export type Heal = () => Promise<string | false>;

/** A fault that begins with its bad phase, and then alternates. */
export interface Rhythm {
  readonly badMs: number;
  readonly goodMs: number;
}

/** The process runs for a twentieth of the time, and never pauses for long enough to cause an election. */
const STARVED: Rhythm = { badMs: 380, goodMs: 20 };

/** @returns a function that ends the repetition, and resolves with the number of bad phases */
function repeat(
  { badMs, goodMs }: Rhythm,
  during: (phase: () => Promise<void>) => Promise<void>,
): () => Promise<number> {
  const healed = new AbortController();
  const pause = (ms: number): Promise<void> => wait(ms, undefined, { signal: healed.signal }).catch(() => undefined);
  const run = async (): Promise<number> => {
    let phases = 0;
    for (; !healed.signal.aborted; phases++) {
      await during(() => pause(badMs));
      await pause(goodMs);
    }
    return phases;
  };
  const running = run();
  return () => {
    healed.abort();
    return running;
  };
}

/** Starves a process of CPU, as a container's quota does. */
export function starve(victim: Pick<Service, 'stopWhile'>, rhythm: Rhythm = STARVED): Heal {
  const end = repeat(rhythm, (phase) => victim.stopWhile(phase));
  return async () => `was stopped ${await end()} times for ${rhythm.badMs} ms`;
}

const callersOf = ({ all }: Cluster): string[] => [...all.map(({ name }) => name), CLIENTS];
const linksOf = (cluster: Cluster, { name }: Service): Direction[] => bothWays([name], callersOf(cluster));

/** Delays all connections of a machine, also those of clients, in each direction. It needs proxies. */
export function slowLinks(cluster: Cluster, victim: Service, oneWayMs: number): Heal {
  const heal = cluster.network.disturb(linksOf(cluster, victim), { type: 'delay', ms: oneWayMs });
  return () => {
    const { count, of } = heal();
    return Promise.resolve(count > 0 && `${count} ${of}`);
  };
}

/** Cuts all connections of a machine again and again, also those of clients. It needs proxies. */
export function flapLinks(cluster: Cluster, victim: Service, rhythm: Rhythm): Heal {
  let lostBytes = 0;
  const end = repeat(rhythm, async (phase) => {
    const heal = cluster.network.disturb(linksOf(cluster, victim), { type: 'cut' });
    await phase();
    lostBytes += heal().count;
  });
  return async () => {
    const cuts = await end();
    return lostBytes > 0 && `${lostBytes} bytes never arrived in ${cuts} cuts`;
  };
}

/** Drops all connections to a machine, as a firewall does, while its own connections work. It needs proxies. */
export function blockCalls(cluster: Cluster, victim: Service): Heal {
  const heal = cluster.network.disturb(callsTo(victim.name, callersOf(cluster)), { type: 'cut' });
  return () => {
    const { count, of } = heal();
    return Promise.resolve(count > 0 && `${count} ${of}`);
  };
}
