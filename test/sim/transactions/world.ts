/**
 * Histories of the profile `transactions`: the full world under the workloads of jepsen-lite. A history ends when the cluster has
 * resolved all locks and collected all records by itself.
 */
import { checkHistory } from '../../../jepsen-lite/checkers.ts';
import { errorCode, outcomeOf } from '../../../jepsen-lite/perform.ts';
import { type Actor, type Transactor } from '../../../jepsen-lite/workloads/transactions/actor.ts';
import { APPEND } from '../../../jepsen-lite/workloads/transactions/append.ts';
import { BANK } from '../../../jepsen-lite/workloads/transactions/bank.ts';
import { PHANTOM } from '../../../jepsen-lite/workloads/transactions/phantom.ts';
import { AppError } from '../../../src/base/app-error.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { SimCase } from '../case.ts';
import { Failure, recordOutcome, toBytes } from '../full-clients.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import { FullWorld } from '../full-world.ts';
import { checkOneState, type KeyRead } from '../invariants/txn/attempts.ts';
import { nameOf, recordsOn } from '../invariants/txn/disks.ts';
import { LoggedStaleReads } from '../logged-stale-reads.ts';
import { RealPdNemesis } from '../nemesis/real-pd.ts';
import type { RunResult } from '../run-result.ts';
import { hasStaleReaders } from '../stale-readers.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { BlindWrites } from './blind-writes.ts';
import { type KeyGroup, keysOf, type Load, type Style, type TxnConfig } from './case.ts';
import { doomMerge, killClients, order, repeatRequests } from './faults.ts';
import { watchCommits } from './late-watch.ts';
import { ResolvedWatch } from './resolved-watch.ts';
import { checkedTransactor } from './sdk-client.ts';
import { tikvTransactor } from './tikv-client.ts';

const WORKLOADS = { append: APPEND, bank: BANK, phantom: PHANTOM };
const CLIENT_TIMEOUT_MS = 1_500;
const LIMIT_MS = 120_000;
/** A dead client's snapshot holds the safe point back until its lease ends. */
const COLLECTION_MS_MAX = 400_000;
const LOOK_MS = 100;
const FINAL_READS_MAX = 20;
/** The shares of steps that are atomic writes without reads, and that read those. */
const BLIND_SHARES: Readonly<Record<Load, { readonly write: number; readonly read: number }>> = {
  mixed: { write: 0.05, read: 0.03 },
  'one-region': { write: 0.15, read: 0.12 },
  blind: { write: 0.85, read: 0.4 },
};

export class TxnWorld extends FullWorld {
  readonly #txn: TxnConfig;
  readonly #staleReads = hasStaleReaders(this.simCase.seed) ? new LoggedStaleReads(this) : undefined;
  readonly #blindWrites = new BlindWrites();
  readonly #attempts: { readonly client: string; readonly atMs: number; readonly reads: readonly KeyRead[] }[] = [];
  #nextValue = 0;
  #beganMs = 0;

  constructor(simCase: SimCase, options: RunOptions = {}) {
    super(simCase, options);
    this.#txn = simCase.config.transactions as TxnConfig;
  }

  override async run(): Promise<void> {
    const { cluster, simCase } = this;
    const { config } = simCase;
    const own = await this.begin();
    const watch = this.#txn.isWatched ? new ResolvedWatch(own.braid, (check) => this.countCheck(check)) : undefined;
    await this.pump(Promise.resolve(watch?.ready), LIMIT_MS, 'starting the watch');
    const nemesis = new RealPdNemesis(this, own.braid.admin());
    const faults = { isOver: () => this.isOver, count: (action: string) => this.count(action) };
    killClients(cluster, { ...faults, rng: cluster.rng.fork('deaths'), chance: this.#txn.deathChance });
    repeatRequests(cluster, own, { ...faults, rng: cluster.rng.fork('repeats'), chance: this.#txn.repeatChance });
    this.#beganMs = cluster.scheduler.nowMs;
    const clients = Promise.all(Array.from({ length: config.clients }, (_, n) => this.work(n)));
    const endOfWatch = new AbortController();
    const lateWatch = this.#watchLate(own, endOfWatch.signal);
    lateWatch.catch(() => undefined);
    const staleReader = this.#staleReads?.readUntil(() => this.isOver);
    this.schedule((action) => {
      if (action.kind !== 'retarget') {
        nemesis.act(action);
      } else if (doomMerge(cluster, action)) {
        this.count('doomed merge');
      }
    });
    await this.pump(Promise.race([this.sleep(config.durationMs), clients]), config.durationMs + 1, 'the safety phase');
    this.assertNoFailStop();
    nemesis.heal();
    await this.pump(Promise.all([clients, staleReader]), LIMIT_MS, 'the last answers of clients');
    await this.pump(this.readAll(own), LIMIT_MS, 'the last reads');
    endOfWatch.abort();
    await this.pump(lateWatch, LIMIT_MS, 'the end of the late watch');
    await this.pump(
      Promise.resolve(watch?.finish(cluster.invariants.model.txn.ledger)),
      LIMIT_MS,
      'the last resolved timestamp',
    );
    await this.finish();
  }

  async #watchLate({ braid }: ClientProcess, signal: AbortSignal): Promise<void> {
    const { lateWatchMs } = this.#txn;
    if (lateWatchMs !== undefined) {
      await this.sleep(lateWatchMs);
      const count = (): void => this.countCheck('commit timestamps of a late watch');
      // The watch begins under faults, so a region may have no leader until they are healed.
      const db = braid.with({ timeoutMs: LIMIT_MS });
      await watchCommits(db, this.cluster.invariants.model.txn.ledger, signal, () => this.sleep(10), count);
    }
  }

  /** Starts the cluster and makes the first splits. Returns a client that no fault kills. */
  async begin(): Promise<ClientProcess> {
    const { cluster } = this;
    const { splitAtStart, splitPoints = [] } = this.simCase.config;
    await this.start();
    const own = await this.pump(cluster.connect('admin'), LIMIT_MS, 'connecting');
    const admin = own.braid.admin();
    const switches = (['merge-checker', 'balance-leader', 'balance-region'] as const).map(async (name) => {
      // The simulated network may already reset connections.
      while ((await admin.setSwitch(name, false).catch(() => undefined)) === undefined) {
        await this.sleep(200);
      }
    });
    await this.pump(Promise.all(switches), LIMIT_MS, 'setting switches');
    const rng = cluster.rng.fork('first-splits');
    const keys = [...new Set(Array.from({ length: splitAtStart }, () => rng.pick(splitPoints)))].sort().map(toBytes);
    if (keys.length > 0) {
      cluster.ledRegions().forEach((region) => order(cluster, region, { type: 'split', keys }));
    }
    return own;
  }

  /** Waits for the collection, and judges everything that has happened. Faults and clients must have ended. */
  async finish(): Promise<void> {
    const { cluster } = this;
    const { invariants } = cluster;
    const collected = ['key states collected', 'versioning: stop'].map((name) => invariants.counts[name] ?? 0);
    await this.#awaitCollection();
    await this.converge();
    await this.checkNothingWaits();
    this.assertNoFailStop();
    invariants.checkDisksAtRest();
    invariants.txnAnswers.judge();
    this.#staleReads?.judge();
    const { ledger } = invariants.model.txn;
    this.#blindWrites.judge(ledger);
    for (const { client, atMs, reads } of this.#attempts.filter((attempt) => attempt.reads.length > 1)) {
      checkOneState(ledger, `the attempt that ${client} began at ${atMs.toFixed(1)} ms`, reads);
      this.countCheck('attempts with several reads');
    }
    const [problem] = checkHistory(this.history.events).problems;
    if (problem !== undefined) {
      throw new WorldError('TX5', `${problem.promise}: ${problem.text}`);
    }
    this.#countHistories(collected);
  }

  #countHistories([keyStates, stops]: readonly number[]): void {
    const { counts } = this.cluster.invariants;
    const reached = {
      'collection under load': keyStates,
      'versioning stopped under load': stops,
      'one-region commits in a region that is plain again':
        counts['one-region commits in a region that is plain again'],
      'a commit that dropped an old value': counts['old values that commits with timestamps dropped'],
      'a merge': counts['merges committed'],
      'a rollback of a merge': counts['merges rolled back'],
      'a move': this.actions['move'],
      'a new PD leader': this.actions['crash-pd'],
      'a dead client': this.actions['client dies'],
      'a pessimistic lock': counts['pessimistic locks'],
      'a committed transaction': counts['transactions committed'],
    };
    for (const [what, count = 0] of Object.entries(reached)) {
      if (count > 0) {
        this.countCheck(`histories with ${what}`);
      }
    }
  }

  /** TX10, and the part of TX7 about records outside a store's regions. */
  async #awaitCollection(): Promise<void> {
    const { scheduler, machines, invariants } = this.cluster;
    const leftover = (): string | undefined => {
      for (const { id, versioning, mergedInto } of invariants.model.regions.values()) {
        if (versioning !== undefined && mergedInto === undefined) {
          return `region ${id} is versioned, with the safe points ${versioning.safePoint} and ${versioning.outcomeSafePoint}`;
        }
      }
      for (const { id, disk } of machines.values()) {
        const view = disk.database('db')?.view;
        const [record] = view === undefined ? [] : recordsOn(view);
        if (record !== undefined) {
          return `machine ${id} has ${nameOf(record)}`;
        }
      }
      return undefined;
    };
    const endMs = scheduler.nowMs + COLLECTION_MS_MAX;
    for (let left = leftover(); left !== undefined; left = leftover()) {
      if (scheduler.nowMs > endMs) {
        throw new WorldError(
          'TX10',
          `${COLLECTION_MS_MAX} ms after the last client, ${left}\n${this.cluster.describe()}`,
        );
      }
      await this.pump(this.sleep(LOOK_MS), LOOK_MS + 1, 'the collection');
      this.assertNoFailStop();
    }
  }

  /** Returns those of the keys that are now in the same region as a random one. */
  protected keysOfOneRegion(keys: readonly string[], rng: Rng): string[] {
    const range = this.cluster.invariants.model.rangeOf(toBytes(rng.pick(keys)));
    return keys.filter((key) => rangeContains(range, toBytes(key)));
  }

  /** Returns a client of the workloads whose operations are recorded in the history. */
  actorOf(client: ClientProcess, group: KeyGroup, rng: Rng, style: Style = 'sdk', load: Load = 'mixed'): Actor {
    const { history, cluster } = this;
    const { txnAnswers, model } = cluster.invariants;
    const keys = keysOf(group, this.simCase.config);
    const isNear = load === 'one-region' || (style === 'sdk' && load === 'mixed' && rng.chance(0.25));
    const onOutcome = (startTs: bigint, commitTs: bigint): void => {
      txnAnswers.claim(client.name, startTs, commitTs);
      this.#staleReads?.noteDecision(startTs);
    };
    const transactor: Transactor =
      style !== 'sdk'
        ? tikvTransactor(client.core, rng, onOutcome, { isPessimistic: style === 'pessimistic' })
        : checkedTransactor(client, {
            rng,
            ledger: model.txn.ledger,
            isolation: rng.chance(0.15) ? 'snapshot' : 'serializable',
            onOutcome: !isNear && rng.chance(0.5) ? onOutcome : undefined,
            onAttempt: (reads) => this.#attempts.push({ client: client.name, atMs: cluster.scheduler.nowMs, reads }),
          });
    return {
      rng,
      db: client.braid,
      // Snapshots are rare, because that of a dead client delays the end of the history.
      transactor: rng.chance(0.2) ? transactor : { ...transactor, look: transactor.transact },
      keys,
      nearKeys: isNear ? this.keysOfOneRegion(keys, rng) : undefined,
      plainShare: group.plainShare,
      read: rng.chance(0.25) ? 'follower' : 'leader',
      unique: () => `v${this.#nextValue++}`,
      record: async (request, carry) => {
        const process = history.newProcess();
        history.invoke(process, request);
        const outcome = await Promise.race([carry(), client.died]).catch((error: unknown) => {
          if (!(error instanceof AppError || error instanceof ClientDiedError)) {
            throw error;
          }
          return new Failure(outcomeOf(request, error), errorCode(error));
        });
        cluster.scheduler.trace.add(outcome instanceof Failure ? outcome.type : 'ok', process);
        recordOutcome(history, process, outcome, this.counts);
        return outcome instanceof Failure ? undefined : outcome;
      },
    };
  }

  protected async work(n: number): Promise<void> {
    const { cluster } = this;
    const { styles, phases = [] } = this.#txn;
    const rng = cluster.rng.fork(`client-${n}`);
    // A process that acts as TiKV's clients do claims the whole history with every timestamp, so each style has its own.
    const clients = new Map<Style, ClientProcess>();
    if (phases.length > 0) {
      // The first splits would divide the first transactions, and so make the regions versioned from the start.
      await this.sleep(LOOK_MS);
    }
    for (let lives = 0; !this.isOver;) {
      const atMs = cluster.scheduler.nowMs - this.#beganMs;
      const load = phases.find(({ untilMs }) => atMs < untilMs)?.load ?? 'mixed';
      const style = load === 'mixed' ? (styles[n] ?? 'sdk') : 'sdk';
      let client = clients.get(style);
      if (client === undefined || !cluster.clients.has(client)) {
        client = await cluster.connect(`client-${n}-${++lives}`, { timeoutMs: CLIENT_TIMEOUT_MS, lazy: true });
        clients.set(style, client);
      }
      await this.#step(client, rng, style, load);
      // The steps of the other loads take few messages, and must be frequent to meet each other.
      await this.sleep(rng.float() * (load === 'mixed' ? 2 : 0.7) * this.simCase.config.thinkMs);
    }
    clients.forEach((client) => client.kill());
  }

  async #step(client: ClientProcess, rng: Rng, style: Style, load: Load): Promise<unknown> {
    const { groups, lullMs } = this.#txn;
    const atMs = this.cluster.scheduler.nowMs - this.#beganMs;
    // The last group has only plain calls.
    const group = rng.chance(0.12) ? (groups.at(-1) as KeyGroup) : rng.pick(groups.slice(0, -1));
    const isLull = atMs >= lullMs[0] && atMs < lullMs[1];
    const actor = this.actorOf(client, isLull ? { ...group, plainShare: 1 } : group, rng, style, load);
    if (group.workload === 'phantom') {
      // It reads and deletes its whole range, so its keys can have no neighbors.
      return isLull ? undefined : PHANTOM.step(actor);
    }
    const mayBeBlind = style === 'sdk' && actor.plainShare < 1;
    if (mayBeBlind && rng.chance(BLIND_SHARES[load].write)) {
      return this.#blindWrites.write(client, actor);
    }
    return mayBeBlind && rng.chance(BLIND_SHARES[load].read)
      ? this.#blindWrites.read(client, actor)
      : WORKLOADS[group.workload].step(actor);
  }

  protected async readAll(client: ClientProcess): Promise<void> {
    const rng = this.cluster.rng.fork('reader');
    const readAll = async (group: KeyGroup): Promise<void> => {
      for (
        let attempt = 1;
        (await WORKLOADS[group.workload].readAll({ ...this.actorOf(client, group, rng), nearKeys: undefined })) ===
        undefined;
        attempt++
      ) {
        if (attempt === FINAL_READS_MAX) {
          throw new WorldError(
            'liveness',
            `the keys of ${group.prefix} cannot be read: ${JSON.stringify(this.history.events.at(-1))}\n${this.cluster.describe()}`,
          );
        }
        await this.sleep(LOOK_MS);
      }
    };
    await Promise.all(this.#txn.groups.map(readAll));
  }
}

export const runTransactions = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new TxnWorld(simCase, options).runToResult();
