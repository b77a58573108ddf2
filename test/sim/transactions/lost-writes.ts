/**
 * Histories of the profile `lost-writes`. Clients add to a few counters, under the faults of the profile `transactions`. In addition,
 * their connections often break: after a request was sent, or before it arrives. Such a request still reaches its store, up to seconds later.
 *
 *   X1  A counter is the number of its acknowledged additions, plus at most those whose outcome stayed unknown.
 *   X2  Every addition returns the value that it has written, so no two of them return the same one.
 *
 * In histories with transactions, all stores also lose power twice. They then remember no write, so only the commit ids that they have
 * stored can tell an outcome (TX13).
 */
import { AppError } from '../../../src/base/app-error.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { BATCH_METHOD } from '../../../src/client/core/wire.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { type Numbers, numbersOf } from '../../support/txn-progress.ts';
import type { SimCase } from '../case.ts';
import type { ClientProcess } from '../full-cluster.ts';
import { interceptSends } from '../intercepted-net.ts';
import type { Action } from '../nemesis/faults.ts';
import type { RunResult } from '../run-result.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { drawTxnCase } from './case.ts';
import { withKnownOutcome } from './sdk-client.ts';
import { TxnWorld } from './world.ts';

const DURATION_MS = 4_000;
const TIMEOUT_MS = 20_000;
const KEYS = ['c0', 'c1', 'c2', 'c3', 'c4', 'c5'];
const LOSS_CHANCE = 0.08;
const POWER_LOSSES_MS = [3_600];
/** After this time, the next commit of a transaction is followed by another power loss. */
const AIMED_LOSS_MS = 600;
const OUTAGE_MS = 100;

/** Transactions may make regions versioned, which half of the histories avoid. */
const hasTransactions = (seed: number): boolean => seed % 2 === 0;

export function drawLostWritesCase(seed: number): SimCase {
  const { config, schedule } = drawTxnCase(seed, DURATION_MS);
  const powerLosses = POWER_LOSSES_MS.filter(() => hasTransactions(seed)).map(
    (atMs): Action => ({ atMs, kind: 'crash-all', a: 0, b: seed, c: 0, forMs: OUTAGE_MS }),
  );
  return {
    seed,
    profile: 'lost-writes',
    config: {
      ...config,
      clients: 4,
      redirectsSdk: false,
      splitPoints: KEYS,
      transactions: {
        ...config.transactions!,
        isWatched: false,
        lateWatchMs: undefined,
        deathChance: 0,
        repeatChance: 0,
      },
    },
    schedule: [...schedule.filter(({ kind }) => kind !== 'wall-jump'), ...powerLosses],
  };
}

/** Each returns the new value of the counter, or undefined if another client was faster. */
const ADDITIONS: Record<string, (db: Numbers, key: string) => Promise<number | undefined>> = {
  increment: (db, key) => db.increment(key, 1),
  update: async (db, key) => (await db.update(key, (value = 0) => value + 1)).value,
  'swap by value': async (db, key) => {
    const expected = await db.get(key);
    const { swapped, previous = 0 } = await db.compareAndSwap(key, { expected, value: (expected ?? 0) + 1 });
    return swapped ? previous + 1 : undefined;
  },
  'swap by revision': async (db, key) => {
    const entry = await db.get(key, { details: true });
    const { swapped, previous = 0 } =
      entry?.revision === undefined
        ? { swapped: false }
        : await db.compareAndSwap(key, { ifRevision: entry.revision, value: entry.value + 1 });
    return swapped ? previous + 1 : undefined;
  },
};

/** Each returns the new value of the counter. It may also read another one. */
const TRANSACTIONS: readonly ((db: Numbers, key: string, other: string) => Promise<number>)[] = [
  (db, key) => db.transaction((tx) => tx.increment(key, 1)),
  (db, key, other) =>
    db.transaction(async (tx) => {
      const value = ((await tx.getMany([key, other]))[0] ?? 0) + 1;
      tx.put(key, value);
      return value;
    }),
];

class LostWritesWorld extends TxnWorld {
  readonly #counters = new Map(KEYS.map((key) => [key, { returned: [] as number[], unknown: 0 }]));

  /** A power loss at a random time seldom falls between a commit and its answer. */
  async #losePowerAfterCommit(): Promise<void> {
    const { cluster } = this;
    const commits = (): number => cluster.invariants.counts['one-region commits in the log'] ?? 0;
    await this.sleep(AIMED_LOSS_MS);
    for (const before = commits(); commits() === before && !this.isOver;) {
      await this.sleep(0.2);
    }
    const ids = this.isOver ? [] : [...cluster.machines.keys()];
    ids.forEach((id) => cluster.crashStore(id, 'power-loss'));
    await this.sleep(OUTAGE_MS);
    ids.forEach((id) => cluster.bootStore(id));
  }

  protected override async work(n: number): Promise<void> {
    const powerLoss = n === 0 && hasTransactions(this.simCase.seed) ? this.#losePowerAfterCommit() : undefined;
    const rng = this.cluster.rng.fork(`client-${n}`);
    const process = await this.cluster.connect(`client-${n}`, { lazy: true });
    const db = await this.#connectBadly(process, rng);
    const transactionShare = hasTransactions(this.simCase.seed) ? 0.6 : 0;
    // Half of those histories have no transaction across regions, so their regions mostly stay plain.
    const isNear = this.simCase.seed % 4 === 0;
    while (!this.isOver) {
      const keys = isNear || rng.chance(0.8) ? this.keysOfOneRegion(KEYS, rng) : KEYS;
      const [key, other] = [rng.pick(keys), rng.pick(keys)];
      if (rng.chance(transactionShare)) {
        const add = rng.pick(TRANSACTIONS);
        await this.#add(key, () => withKnownOutcome(process.host.clock, TIMEOUT_MS, () => add(db, key, other)));
      } else {
        const add = ADDITIONS[rng.chance(0.5) ? 'increment' : rng.pick(Object.keys(ADDITIONS))]!;
        await this.#add(key, () => add(db, key));
      }
      await this.sleep(rng.below(30));
    }
    await Promise.all([db.close(), powerLoss]);
    process.kill();
  }

  async #connectBadly({ core, host }: ClientProcess, rng: Rng): Promise<Numbers> {
    const net = interceptSends(host.net, BATCH_METHOD, ({ deliver, breakStream }) => {
      if (this.isOver || !rng.chance(LOSS_CHANCE)) {
        return false;
      }
      this.count('lost request');
      host.clock.setTimer(rng.pick([0, 3, 20, 200, 2_000]) * rng.float(), deliver, 'late-request');
      host.clock.setTimer(rng.float() * 5, breakStream, 'lost-request');
      return true;
    });
    return numbersOf(
      await connectWith({ ...core.env, net }, { pd: core.options.pd, timeoutMs: TIMEOUT_MS, lazy: true }),
    );
  }

  async #add(key: string, add: () => Promise<number | undefined>): Promise<void> {
    const counter = this.#counters.get(key)!;
    try {
      const value = await add();
      this.counts.ok++;
      if (value !== undefined) {
        counter.returned.push(value);
        this.countCheck('acknowledged additions');
      }
    } catch (error) {
      if (!(error instanceof AppError)) {
        throw error;
      }
      this.counts[error.outcome === 'unknown' ? 'unknown' : 'failed']++;
      counter.unknown += error.outcome === 'unknown' ? 1 : 0;
      this.countCheck(`additions that failed with ${error.code}`);
    }
  }

  protected override async readAll({ braid }: ClientProcess): Promise<void> {
    for (const [key, { returned, unknown }] of this.#counters) {
      const value = (await numbersOf(braid).get(key, { timeoutMs: 60_000 })) ?? 0;
      if (value < returned.length || value > returned.length + unknown) {
        throw new WorldError('X1', `${key} is ${value} after ${returned.length} additions and ${unknown} unknown ones`);
      }
      if (new Set(returned).size < returned.length || returned.some((each) => each < 1 || each > value)) {
        throw new WorldError('X2', `the additions to ${key} returned ${returned.join(', ')}, and it is ${value}`);
      }
    }
  }
}

export const runLostWrites = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new LostWritesWorld(simCase, options).runToResult();
