/**
 * Sweeps of stalls. At the k-th message of an operation, one link stalls or one store pauses, and nothing is lost. Meanwhile a
 * client writes, and readers ask every replica. No read may miss an acknowledged write, unless its bound allows that, and no
 * invariant may break.
 */
import { utf8 } from '../../src/base/bytes.ts';
import { peerId } from '../../src/base/ids.ts';
import { rangeContains } from '../../src/base/key-range.ts';
import { createRng } from '../../src/env/rng.ts';
import { violated } from './invariants/observed.ts';
import type { StoreCluster } from './store-cluster.ts';
import { checkAtRest, STALL_MS, start } from './sweep-run.ts';
import type { SweepScenario } from './sweep-scenarios.ts';
import { findStaleRead, type KeyWrite, type StaleRead } from '../../jepsen-lite/checker/staleness.ts';
import { readAtReplica } from './stale-readers.ts';

export interface Stall {
  readonly k: number;
  readonly from: number;
  /** Without a receiver, the store `from` pauses. */
  readonly to?: number;
  readonly forMs: number;
}

/** The clients continue for longer than a lease after the held messages have arrived. */
const AFTER_MS = 1_000;
const READ_EVERY_MS = 100;
/** Writes are rare, because a candidate that lacks an entry cannot win. */
const WRITE_EVERY_MS = 700;
/** There is one key on each side of the boundary that the scenarios split and merge. */
const KEYS = ['c', 'x'] as const;

/** Writes growing numbers, and reads them at every replica. */
class Clients {
  reads = 0;
  isOver = false;
  readonly #cluster: StoreCluster;
  /** The highest number of each key that a write has acknowledged or a read has returned. */
  readonly #seen = new Map<string, number>();
  readonly #writes: (KeyWrite & { readonly key: string; returnNs: number })[] = [];
  readonly #staleReads: StaleRead[] = [];

  constructor(cluster: StoreCluster) {
    this.#cluster = cluster;
    for (const key of KEYS) {
      void this.#keepWriting(key);
      void this.#keepReading(key);
    }
  }

  judgeStaleReads(): void {
    // A repeated write of a number is acknowledged after the first one, which is the one that counts.
    const firstOf = (key: string, value: string | null): KeyWrite => {
      const same = this.#writes.filter((write) => write.key === key && write.value === value);
      return { value, callNs: same[0]!.callNs, returnNs: Math.min(...same.map(({ returnNs }) => returnNs)) };
    };
    const problem = findStaleRead(this.#staleReads, (key) =>
      this.#writes.filter((write) => write.key === key).map(({ value }) => firstOf(key, value)),
    );
    if (problem !== undefined) {
      this.#cluster.inside(() => violated('S1', problem));
    }
  }

  #see(key: string, number: number): void {
    this.#seen.set(key, Math.max(number, this.#seen.get(key) ?? 0));
  }

  /** A write does not wait for the previous one, so it is conditional: one that arrives late must not lower the number. */
  async #keepWriting(key: string): Promise<void> {
    const cluster = this.#cluster;
    while (!this.isOver) {
      const last = this.#seen.get(key) ?? 0;
      const expected = last === 0 ? undefined : utf8(String(last));
      const op = {
        type: 'compare-and-swap',
        key: utf8(key),
        expected,
        value: utf8(String(last + 1)),
        expireAtMs: 0,
        deletes: false,
      } as const;
      const write = { key, value: String(last + 1), callNs: cluster.scheduler.nowMs * 1e6, returnNs: Infinity };
      this.#writes.push(write);
      // If the condition fails, the key already holds a higher number.
      void cluster.writeOnce([op], key).then(({ type }) => {
        if (type === 'ok') {
          this.#see(key, last + 1);
          write.returnNs = cluster.scheduler.nowMs * 1e6;
        }
      });
      await cluster.sleep(WRITE_EVERY_MS);
    }
  }

  async #keepReading(key: string): Promise<void> {
    while (!this.isOver) {
      for (const { id, clock } of this.#cluster.machines.values()) {
        clock.deliver(() => void this.#read(id, key), 'read');
        clock.deliver(() => readAtReplica(this.#cluster, id, key, this.#staleReads), 'stale-read');
      }
      await this.#cluster.sleep(READ_EVERY_MS);
    }
  }

  async #read(store: number, key: string): Promise<void> {
    const cluster = this.#cluster;
    const replica = cluster
      .machine(store)
      .store?.status()
      .find(({ region }) => region.peers.length > 0 && rangeContains(region.range, utf8(key)));
    if (replica === undefined) {
      return;
    }
    const atLeast = this.#seen.get(key) ?? 0;
    const answer = await cluster.readAt(store, replica.region, peerId(replica.peerId), key, replica.role !== 'leader');
    if ('value' in answer) {
      const number = Number(answer.value ?? 0);
      if (number < atLeast) {
        cluster.inside(() => violated('I21', `store ${store} returns ${number} for ${key} after ${atLeast} was seen`));
      }
      this.#see(key, number);
      this.reads++;
    }
  }
}

/** Returns every single stall of an operation. Its messages include those that the clients cause. */
export async function stallsOf(scenario: SweepScenario, seed: number): Promise<Stall[]> {
  const { cluster } = await start(scenario, seed);
  const { sent } = cluster;
  const clients = new Clients(cluster);
  scenario.act(cluster);
  await cluster.until(scenario.name, () => scenario.isDone(cluster));
  // The last messages of an operation leave after its result is visible.
  await cluster.advance(20);
  clients.isOver = true;
  const stores = [...cluster.machines.keys()];
  return Array.from({ length: cluster.sent - sent }, (_, i) =>
    stores.flatMap((from) => stores.map((to) => ({ k: i + 1, from, forMs: STALL_MS, ...(to === from ? {} : { to }) }))),
  ).flat();
}

/** Returns a sample of pairs. Their lengths differ, so that either stall may end first. */
export function pairsOf(stalls: readonly Stall[], count: number, seed: number): Stall[][] {
  const rng = createRng(seed).fork('pairs');
  const one = (): Stall => ({ ...rng.pick(stalls), forMs: 300 + rng.below(2 * STALL_MS) });
  return Array.from({ length: count }, () => [one(), one()]);
}

/** Runs the scenario once with these stalls, and throws if a guarantee is broken. */
export async function runWithStalls(
  scenario: SweepScenario,
  seed: number,
  stalls: readonly Stall[],
): Promise<{ readonly events: number }> {
  const { cluster, invariants } = await start(scenario, seed);
  const { sent, scheduler } = cluster;
  let ended = 0;
  cluster.messageFault = (number) => {
    for (const { from, to, forMs } of stalls.filter(({ k }) => number === sent + k)) {
      if (to === undefined) {
        cluster.machine(from).clock.stall(forMs);
      } else {
        scheduler.at(forMs, cluster.stalls.stall(from, to));
      }
      scheduler.at(forMs + AFTER_MS, () => ended++);
    }
    return undefined;
  };
  const clients = new Clients(cluster);
  scenario.act(cluster);
  await cluster.until('the stalls have ended', () => ended === stalls.length);
  const { reads } = clients;
  await cluster.until('reads are answered again', () => clients.reads > reads, 10_000);
  clients.isOver = true;
  clients.judgeStaleReads();
  await checkAtRest(scenario, cluster, invariants);
  return { events: scheduler.steps };
}
