/**
 * Histories of the profile `transactions`: the full world under the workloads of jepsen-lite. A history ends when the cluster has
 * resolved all locks and collected all records by itself.
 */
import { checkHistory } from '../../../jepsen-lite/checkers.ts';
import { errorCode, outcomeOf } from '../../../jepsen-lite/perform.ts';
import { type Actor, sdkTransactor, type Transactor } from '../../../jepsen-lite/workloads/transactions/actor.ts';
import { APPEND } from '../../../jepsen-lite/workloads/transactions/append.ts';
import { BANK } from '../../../jepsen-lite/workloads/transactions/bank.ts';
import { PHANTOM } from '../../../jepsen-lite/workloads/transactions/phantom.ts';
import { AppError } from '../../../src/base/app-error.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { FullCase } from '../full-case.ts';
import { Failure, recordOutcome, toBytes } from '../full-clients.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import { FullNemesis, ledRegions } from '../full-nemesis.ts';
import { type FullRunOptions, FullWorld } from '../full-world.ts';
import { nameOf, recordsOn } from '../invariants/txn/disks.ts';
import { LoggedStaleReads } from '../logged-stale-reads.ts';
import type { RunResult } from '../run-result.ts';
import { hasStaleReaders } from '../stale-readers.ts';
import { WorldError } from '../world-error.ts';
import { type KeyGroup, keysOf, type Style, type TxnConfig } from './case.ts';
import { doomMerge, killClients, order, repeatRequests } from './faults.ts';
import { ResolvedWatch } from './resolved-watch.ts';
import { tikvTransactor } from './tikv-client.ts';

const WORKLOADS = { append: APPEND, bank: BANK, phantom: PHANTOM };
const CLIENT_TIMEOUT_MS = 1_500;
const LIMIT_MS = 120_000;
/** A dead client's snapshot holds the safe point back until its lease ends. */
const COLLECTION_MS_MAX = 400_000;
const LOOK_MS = 100;
const FINAL_READS_MAX = 20;

export class TxnWorld extends FullWorld {
  readonly #txn: TxnConfig;
  readonly #staleReads = hasStaleReaders(this.simCase.seed) ? new LoggedStaleReads(this) : undefined;
  #nextValue = 0;
  #beganMs = 0;
  protected isOver = false;

  constructor(simCase: FullCase, options: FullRunOptions = {}) {
    super(simCase, options);
    this.#txn = simCase.config.transactions as TxnConfig;
  }

  override async run(): Promise<void> {
    const { cluster, simCase } = this;
    const { config, schedule } = simCase;
    const own = await this.begin();
    const watch = this.#txn.isWatched ? new ResolvedWatch(own.braid, (check) => this.countCheck(check)) : undefined;
    await this.pump(Promise.resolve(watch?.ready), LIMIT_MS, 'starting the watch');
    const nemesis = new FullNemesis(cluster, own.braid.admin(), {
      count: (action) => this.count(action),
      fault: (text, lane, forMs) => this.story.fault(text, lane, forMs),
    });
    const faults = { isOver: () => this.isOver, count: (action: string) => this.count(action) };
    killClients(cluster, { ...faults, rng: cluster.rng.fork('deaths'), chance: this.#txn.deathChance });
    repeatRequests(cluster, own, { ...faults, rng: cluster.rng.fork('repeats'), chance: this.#txn.repeatChance });
    this.#beganMs = cluster.scheduler.nowMs;
    const clients = Promise.all(Array.from({ length: config.clients }, (_, n) => this.work(n)));
    const staleReader = this.#staleReads?.readUntil(() => this.isOver);
    for (const action of schedule) {
      const act = (): void => {
        if (action.kind !== 'retarget') {
          nemesis.act(action);
        } else if (doomMerge(cluster, action)) {
          this.count('doomed merge');
        }
      };
      cluster.scheduler.at(action.atMs, act, { node: 0, kind: `nemesis:${action.kind}` });
    }
    await this.pump(Promise.race([this.sleep(config.durationMs), clients]), config.durationMs + 1, 'the safety phase');
    this.assertNoFailStop();
    this.isOver = true;
    nemesis.heal();
    this.story.note('all faults healed');
    await this.pump(Promise.all([clients, staleReader]), LIMIT_MS, 'the last answers of clients');
    await this.pump(this.readAll(own), LIMIT_MS, 'the last reads');
    await this.pump(
      Promise.resolve(watch?.finish(cluster.invariants.model.txn.ledger)),
      LIMIT_MS,
      'the last resolved timestamp',
    );
    await this.finish();
  }

  /** Starts the cluster and makes the first splits. Returns a client that no fault kills. */
  async begin(): Promise<ClientProcess> {
    const { cluster } = this;
    const { splitAtStart, splitPoints = [] } = this.simCase.config;
    await this.start();
    const own = await this.pump(cluster.connect('admin'), LIMIT_MS, 'connecting');
    const admin = own.braid.admin();
    const switches = (['merge-checker', 'balance-leader', 'balance-region'] as const).map((name) =>
      admin.setSwitch(name, false),
    );
    await this.pump(Promise.all(switches), LIMIT_MS, 'setting switches');
    const rng = cluster.rng.fork('first-splits');
    const keys = [...new Set(Array.from({ length: splitAtStart }, () => rng.pick(splitPoints)))].sort().map(toBytes);
    if (keys.length > 0) {
      ledRegions(cluster).forEach((region) => order(cluster, region, { type: 'split', keys }));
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

  /** Returns a client of the workloads whose operations are recorded in the history. */
  actorOf(client: ClientProcess, group: KeyGroup, rng: Rng, style: Style = 'sdk'): Actor {
    const { history, cluster } = this;
    const { txnAnswers } = cluster.invariants;
    const onOutcome = (startTs: bigint, commitTs: bigint): void => {
      txnAnswers.claim(client.name, startTs, commitTs);
      this.#staleReads?.noteDecision(startTs);
    };
    const transactor: Transactor =
      style !== 'sdk'
        ? tikvTransactor(client.core, rng, onOutcome, style === 'pessimistic')
        : sdkTransactor(client.braid, rng.chance(0.1) ? 'snapshot' : 'serializable', { onCommitted: onOutcome });
    return {
      rng,
      db: client.braid,
      // Snapshots are rare, because that of a dead client delays the end of the history.
      transactor: rng.chance(0.2) ? transactor : { ...transactor, look: transactor.transact },
      keys: keysOf(group, this.simCase.config),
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
    const { groups, styles, lullMs } = this.#txn;
    const rng = cluster.rng.fork(`client-${n}`);
    let client: ClientProcess | undefined;
    for (let lives = 0; !this.isOver; ) {
      if (client === undefined || !cluster.clients.has(client)) {
        client = await cluster.connect(`client-${n}-${++lives}`, { timeoutMs: CLIENT_TIMEOUT_MS, lazy: true });
      }
      const atMs = cluster.scheduler.nowMs - this.#beganMs;
      // The last group has only plain calls.
      const group = rng.chance(0.12) ? (groups.at(-1) as KeyGroup) : rng.pick(groups.slice(0, -1));
      const isLull = atMs >= lullMs[0] && atMs < lullMs[1];
      if (!isLull || group.workload !== 'phantom') {
        await WORKLOADS[group.workload].step(
          this.actorOf(client, isLull ? { ...group, plainShare: 1 } : group, rng, styles[n]),
        );
      }
      await this.sleep(rng.float() * 2 * this.simCase.config.thinkMs);
    }
    client?.kill();
  }

  protected async readAll(client: ClientProcess): Promise<void> {
    const rng = this.cluster.rng.fork('reader');
    const readAll = async (group: KeyGroup): Promise<void> => {
      for (
        let attempt = 1;
        (await WORKLOADS[group.workload].readAll(this.actorOf(client, group, rng))) === undefined;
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

export const runTransactions = (simCase: FullCase, options: FullRunOptions = {}): Promise<RunResult> =>
  new TxnWorld(simCase, options).runToResult();
