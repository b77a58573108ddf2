/**
 * Histories of the profile `conflicts`. Most of their transactions stay within one region, and use all calls of the SDK on a few hot
 * keys, so that the leader's memory of recent writes must decide. Plain writes, expiry, splits, merges, elections and reloads change
 * the same keys. `invariants/txn/serial-order.ts` lists the invariants.
 */
import { AppError } from '../../../src/base/app-error.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { type Numbers, numbersOf } from '../../support/txn-progress.ts';
import type { SimCase } from '../case.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import {
  type ObservedAttempt,
  type ObservedTransaction,
  SerialOrder,
  type UniquePut,
} from '../invariants/txn/serial-order.ts';
import type { Action } from '../nemesis/faults.ts';
import { CALM_MS } from '../profiles/real-pd.ts';
import type { RunResult } from '../run-result.ts';
import { BUG_CODES, setLimits } from '../swarm/world.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { drawTxnCase } from './case.ts';
import { countConflictPaths } from './conflict-paths.ts';
import { type Call, partOf, rangeOf, READS, runProgram, WRITES } from './random-steps.ts';
import { TxnWorld } from './world.ts';

/** Most transactions stay within one block, and most boundaries of regions are between blocks. */
const BLOCKS = ['k', 'l', 'm'].map((prefix) => Array.from({ length: 7 }, (_, n) => `${prefix}${n}`));
const KEYS = BLOCKS.flat();
/** Each put has another multiple of this as its value, and the additions to a key stay far below it. */
const PUT_UNIT = 10_000;
/** A versioned region needs the longer time to become plain again. */
const DURATIONS_MS = [...Array<number>(9).fill(500), 2_200];
const SPLIT_MS = 100;
const CLIENT_TIMEOUT_MS = 1_500;
const LIMIT_MS = 60_000;
/** A store that learns the cluster time later differs from the running ones by no more than this. */
const TIME_ERROR_MS = 20;
const PAGE_LIMITS = [
  'client/core/defaults SCAN_PAGE_DEFAULT',
  'client/core/defaults SCAN_ASK_MAX',
  'server/service/count-call PAGE_KEYS',
];

const PLAIN_CALLS = ['put', 'put', 'delete', 'conditional put', 'swap', 'increment', 'touch', 'deleteRange'] as const;

export function drawConflictsCase(seed: number): SimCase {
  const rng = createRng(seed).fork('case-conflicts');
  const durationMs = rng.pick(DURATIONS_MS);
  const { config, schedule } = drawTxnCase(seed, CALM_MS + durationMs);
  const actionOf = (kind: Action['kind'], c: number): Action => ({
    kind,
    atMs: durationMs * 0.8 * rng.float(),
    a: 1 + 3 * rng.below(1_000),
    b: rng.u32(),
    c,
    forMs: 0,
  });
  const changes = Array.from({ length: 2 + rng.below(4) }, () =>
    actionOf(rng.pick(['merge', 'split', 'transfer'] as const), rng.u32()),
  );
  // Checking the time of an expiry needs right clocks, and three stores leave no place for a move.
  const faults = schedule.filter(({ kind }) => kind !== 'wall-jump' && kind !== 'move' && rng.chance(0.6));
  return {
    seed,
    profile: 'conflicts',
    config: {
      ...config,
      durationMs,
      stores: 3,
      clients: rng.pick([3, 4, 5]),
      thinkMs: durationMs * rng.pick([0.02, 0.03, 0.05]),
      delayMs: [0.1, rng.pick([1, 1, 3])],
      writeDelayMs: [0.1, rng.pick([1, 1, 4])],
      raftstore: { ...config.raftstore, storeHeartbeatMs: 100 },
      expiryCheckMs: rng.pick([50, 1_000]),
      regionsMax: 4,
      splitPoints: ['l0', 'm0', ...(rng.chance(0.2) ? ['k3', 'l4'] : [])],
      splitAtStart: rng.pick([0, 1, 3]),
      transactions: {
        ...config.transactions!,
        groups: [],
        historyMs: 300,
        isWatched: false,
        lateWatchMs: rng.chance(0.1) ? rng.below(durationMs / 2) : undefined,
        deathChance: rng.pick([0, 0, 0.003]),
      },
    },
    schedule: [
      ...faults.map((action) => ({ ...action, atMs: action.atMs - CALM_MS })),
      ...changes,
      ...(rng.chance(0.1) ? [actionOf('reload', 1)] : []),
    ].toSorted((a, b) => a.atMs - b.atMs),
  };
}

/** Some histories have only a few kinds of calls, so that the others cannot hide their faults. */
function someOf<T>(all: readonly T[], rng: Rng): readonly T[] {
  return rng.chance(0.4) ? all : [rng.pick(all), ...all.filter(() => rng.chance(0.3))];
}

class ConflictsWorld extends TxnWorld {
  readonly #rng = this.cluster.rng.fork('conflicts');
  readonly #reads: readonly Call[] = someOf(READS, this.#rng);
  readonly #writes: readonly Call[] = someOf(WRITES, this.#rng);
  readonly #plainCalls = someOf(PLAIN_CALLS, this.#rng);
  readonly #blocks = this.#rng.pick([BLOCKS, BLOCKS, BLOCKS.slice(0, 2), BLOCKS.slice(1, 2)]);
  readonly #plainShare = this.#rng.pick([0.1, 0.4, 0.6]);
  readonly #ttlShare = this.#rng.pick([0, 0.2, 0.6]);
  readonly #pauseMsMax = this.#rng.pick([3, 15, 50]);
  /** A transaction across regions, or one with `details`, makes regions versioned. They end early, and most histories have none. */
  readonly #farShare = this.#rng.pick([0, 0, 0.1]);
  readonly #transactions: ObservedTransaction[] = [];
  readonly #knownPuts: UniquePut[] = [];
  #puts = 0;
  #farUntilMs = 0;

  readonly #unique = (): number => ++this.#puts * PUT_UNIT;

  readonly #ttlOf = (rng: Rng): { ttlMs?: number } =>
    rng.chance(this.#ttlShare) ? { ttlMs: rng.pick([10, 30, 100, 5_000]) + rng.below(20) } : {};

  /** Values expire by the stores' cluster time. It lags the true time if the reports of their clocks were slow to reach a new PD. */
  #clusterTimes(trueMs: number): number[] {
    const known = [...this.cluster.machines.values()].flatMap(({ store }) => store?.cluster.nowMs() ?? []);
    return [trueMs, ...known];
  }

  override async run(): Promise<void> {
    const pageKeys = this.#rng.pick([1, 2, undefined]);
    const limits = setLimits(Object.fromEntries(PAGE_LIMITS.flatMap((name) => (pageKeys ? [[name, pageKeys]] : []))));
    const stopCounting = countConflictPaths((name) => this.countCheck(name));
    try {
      await super.run();
    } finally {
      stopCounting();
      setLimits(limits);
    }
  }

  override async begin(): Promise<ClientProcess> {
    const own = await super.begin();
    await this.pump(this.sleep(SPLIT_MS), LIMIT_MS, 'the first splits');
    this.#farUntilMs = this.cluster.scheduler.nowMs + 300;
    return own;
  }

  protected override async work(n: number): Promise<void> {
    const { cluster } = this;
    const rng = cluster.rng.fork(`client-${n}`);
    let client: ClientProcess | undefined;
    for (let lives = 0; !this.isOver;) {
      if (client === undefined || !cluster.clients.has(client)) {
        client = await cluster.connect(`client-${n}-${++lives}`, { timeoutMs: CLIENT_TIMEOUT_MS, lazy: true });
      }
      const [db, keys] = [numbersOf(client.braid), rng.pick(this.#blocks)];
      await (rng.chance(this.#plainShare)
        ? this.#outcomeOf(client, this.#callPlainly(db, keys, rng))
        : this.#transact(client, keys, rng));
      await this.sleep(rng.float() * 2 * this.simCase.config.thinkMs);
    }
    client?.kill();
  }

  async #outcomeOf({ died }: ClientProcess, call: Promise<unknown>): Promise<ObservedTransaction['outcome']> {
    try {
      await Promise.race([call, died]);
      this.counts.ok++;
      return 'ok';
    } catch (error) {
      if (!(error instanceof AppError ? !BUG_CODES.includes(error.code) : error instanceof ClientDiedError)) {
        throw error;
      }
      const isRefused = error instanceof AppError && error.outcome !== 'unknown';
      this.counts[isRefused ? 'failed' : 'unknown']++;
      this.countCheck(`calls that failed with ${error instanceof AppError ? error.code : 'the death of the client'}`);
      return isRefused ? 'fail' : 'info';
    }
  }

  async #callPlainly(db: Numbers, keys: readonly string[], rng: Rng): Promise<unknown> {
    const [key, value] = [rng.pick(keys), this.#unique()];
    switch (rng.pick(this.#plainCalls)) {
      case 'put':
        await db.put(key, value, this.#ttlOf(rng));
        return this.#knownPuts.push({ key, value });
      case 'delete':
        return db.delete(key);
      case 'conditional put':
        return db.update(key, () => value);
      case 'swap':
        return db.compareAndSwap(key, { expected: rng.chance(0.5) ? undefined : await db.get(key), value });
      case 'increment':
        return db.increment(key, 1);
      case 'touch':
        return db.touch(key, 20 + rng.below(200));
      case 'deleteRange':
        return db.deleteRange(rangeOf(partOf(keys, rng)));
    }
  }

  async #transact(client: ClientProcess, block: readonly string[], rng: Rng): Promise<void> {
    const { scheduler, invariants } = this.cluster;
    const isFar = scheduler.nowMs < this.#farUntilMs && rng.chance(this.#farShare);
    const keys = isFar ? KEYS : rng.chance(0.2) ? block.slice(0, 2) : block;
    const isReadOnly = rng.chance(0.25);
    const calls = Array.from({ length: 1 + rng.below(4) }, () =>
      rng.pick(isReadOnly || rng.chance(0.65) ? this.#reads : this.#writes),
    );
    const [seed, lastKey] = [rng.u32(), isReadOnly ? undefined : rng.pick(keys)];
    const attempts: ObservedAttempt[] = [];
    const pause = async (): Promise<void> => {
      // A long pause outlasts a turn, or a change of the region.
      const ms = rng.chance(0.02) ? 250 : rng.chance(0.35) ? this.#pauseMsMax : 0;
      await (ms === 0 ? undefined : Promise.race([this.sleep(ms * rng.float()), client.died]));
    };
    const name = `the transaction that ${client.name} began at ${scheduler.nowMs.toFixed(1)} ms`;
    const knownPuts = this.#knownPuts.length;
    const running = numbersOf(client.braid).transaction(async (tx) => {
      const expiredMs = {
        read: Math.min(...this.#clusterTimes(client.host.clock.wallMs())) - TIME_ERROR_MS,
        commit: 0,
      };
      const attempt = { steps: [], expiredMs, request: invariants.model.txn.ledger.request };
      attempts.push(attempt);
      const program = { keys, calls, lastKey, rng: createRng(seed), unique: this.#unique, ttlOf: this.#ttlOf, pause };
      await runProgram(tx, program, attempt);
      expiredMs.commit = Math.min(...this.#clusterTimes(client.host.clock.wallMs())) - TIME_ERROR_MS;
    });
    const outcome = await this.#outcomeOf(client, running);
    scheduler.trace.add(outcome, attempts.length);
    const endMs =
      outcome === 'info' ? Infinity : Math.max(...this.#clusterTimes(client.host.clock.wallMs())) + TIME_ERROR_MS;
    this.#transactions.push({ name, attempts, knownPuts, outcome, endMs });
    if (outcome === 'ok') {
      this.#noteKnownPuts(attempts.at(-1)!);
    }
  }

  /** Later transactions must see what this one has written, and what it has read if it wrote nothing. */
  #noteKnownPuts({ steps, lastPut }: ObservedAttempt): void {
    const rows = steps.flatMap((step) =>
      step.type === 'scan' ? step.rows : step.type === 'get' ? [[step.key, step.found] as const] : [],
    );
    const read = rows.flatMap(([key, value]) => (value !== undefined && value % PUT_UNIT === 0 ? { key, value } : []));
    this.#knownPuts.push(...(lastPut === undefined ? read : [lastPut]));
  }

  /** A write to every key resolves the remaining locks, and shows that no turn holds commits back for good. */
  protected override async readAll({ braid }: ClientProcess): Promise<void> {
    const db = numbersOf(braid).with({ timeoutMs: LIMIT_MS });
    const results = await db.writeMany(KEYS.map((key) => ({ type: 'put', key, value: 0 })));
    const failed = results.find((result) => result.type === 'failed');
    if (failed !== undefined) {
      throw new WorldError('liveness', `the last write fails: ${failed.error.message}\n${this.cluster.describe()}`);
    }
  }

  /** The profile `transactions` waits until the cluster is at rest, which would cost more than the whole history. */
  override async finish(): Promise<void> {
    this.assertNoFailStop();
    const order = new SerialOrder(this.cluster.invariants.model.txn.ledger, KEYS, this.#knownPuts);
    for (const transaction of this.#transactions) {
      const commits = order.check(transaction);
      this.countCheck('committed attempts replayed', commits);
      this.countCheck('other attempts replayed', transaction.attempts.length - commits);
    }
  }
}

export const runConflicts = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new ConflictsWorld(simCase, options).runToResult();
