/**
 * Histories of the profile `swarm`; the file to read first. They run on the whole stack with three PD members.
 *
 * ```text
 * case.ts ─► calls.ts under random faults ─► healing ─► progress.ts or cost.ts ─► model.ts, order.ts and all other invariants
 * ```
 */
import { LOOPBACK_SHAPE } from '../../../jepsen-lite/network/line.ts';
import { AppError } from '../../../src/base/app-error.ts';
import type { Lock } from '../../../src/client/coordination/lock.ts';
import type { SimCase } from '../case.ts';
import { ClientDiedError, type ClientProcess } from '../full-cluster.ts';
import type { RunResult } from '../run-result.ts';
import { SimClock } from '../scheduler.ts';
import { TxnWorld } from '../transactions/world.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { CALLS } from './calls.ts';
import type { SwarmConfig } from './case.ts';
import { checkCosts } from './cost.ts';
import { Model } from './model.ts';
import { Order } from './order.ts';
import { checkProgress, insist } from './progress.ts';
import { limitClients, NEIGHBOR_CALLS, probesOf } from './rights.ts';
import { type Call, holds, User } from './user.ts';

const LIMIT_MS = 120_000;
/** Times are rounded, and timestamps advance in steps. */
const ROUNDING_MS = 10;
/** No fault excuses these errors. */
export const BUG_CODES: readonly string[] = ['Internal', 'InvalidArgument', 'Codec', 'Unsupported', 'PermissionDenied'];
const LEARNER_RULES = [
  { group: 'swarm', id: 'voter', index: 1, override: true, role: 'voter', count: 1 },
  { group: 'swarm', id: 'learners', index: 2, role: 'learner', count: 2 },
] as const;

/** Sets limits of `scripts/sim-limits.js`, and returns their previous values. Only the bundle of `npm run sim` has them. */
export function setLimits(limits: SwarmConfig['limits']): SwarmConfig['limits'] {
  const { simLimits } = globalThis as { simLimits?: Record<string, (value: number) => number> };
  return Object.fromEntries(Object.entries(limits).map(([name, value]) => [name, simLimits?.[name]?.(value) ?? value]));
}

class SwarmWorld extends TxnWorld {
  readonly #swarm = this.simCase.config.swarm!;
  readonly #trueClock = new SimClock(this.cluster.scheduler, 0);
  readonly #model = new Model(this.simCase.config.splitPoints!, this.cluster.invariants.model, () =>
    this.#trueClock.wallMs(),
  );
  readonly #servers = [
    ...[...this.cluster.machines.keys()].map((id) => `store-${id}`),
    ...this.cluster.pdMembers.map(({ name }) => name),
  ];
  readonly #lines = this.#servers.flatMap((from) => this.#servers.map((to) => this.cluster.network.line(from, to)));
  #productLimits: SwarmConfig['limits'] = {};
  #holder: { readonly client: ClientProcess; readonly lock: Lock } | undefined;

  override async run(): Promise<void> {
    this.#productLimits = setLimits(this.#swarm.limits);
    await super.run().finally(() => setLimits(this.#productLimits));
  }

  override async begin(): Promise<ClientProcess> {
    const { cluster } = this;
    const own = await super.begin();
    await this.pump(this.#schedule(own, true), LIMIT_MS, 'starting the schedulers');
    if (this.#swarm.hasJumped) {
      await this.pump(
        insist(this, () => own.braid.admin().transferPlacementLeader()),
        LIMIT_MS,
        "moving PD's leadership",
      );
    }
    const knowsTime = () =>
      cluster.pdLeader.watched?.processes.nowMs() !== undefined &&
      [...cluster.machines.values()].every(({ store }) => store?.cluster.nowMs() !== undefined);
    await cluster.scheduler.pump(knowsTime, LIMIT_MS);
    const rng = cluster.rng.fork('distances');
    for (const line of this.#lines.filter(() => rng.chance(0.3))) {
      line.shape = { delayMs: rng.float() * this.#swarm.distanceMs, bytesPerSecond: rng.pick([100_000, Infinity]) };
    }
    this.#followTime();
    this.#followCommits();
    if (this.#swarm.isLimited) {
      limitClients(cluster, (check) => this.countCheck(check));
    }
    return own;
  }

  /** Starts or stops what PD does automatically. */
  async #schedule({ braid }: ClientProcess, isOn: boolean): Promise<void> {
    const { automaticMerge, balance } = this.simCase.config;
    const admin = braid.admin();
    for (const name of ['merge-checker', 'balance-leader', 'balance-region'] as const) {
      await insist(this, () => admin.setSwitch(name, isOn && (name === 'merge-checker' ? automaticMerge : balance)));
    }
    for (const rule of this.#swarm.hasLearners ? LEARNER_RULES : []) {
      await insist(this, () => (isOn ? admin.rules.set(rule) : admin.rules.delete(rule.group, rule.id)));
    }
  }

  /** The fast path commits and answers between the rounds of a store. The model must know of a change before any client does. */
  #followCommits(): void {
    const { network, scheduler, machines, invariants } = this.cluster;
    const [{ onSend }, { afterEvent }] = [network, scheduler];
    const senders = new Set<number>();
    network.onSend = (host) => {
      senders.add(host.node);
      return onSend?.(host) ?? false;
    };
    scheduler.afterEvent = (node, kind) => {
      afterEvent?.(node, kind);
      for (const sender of senders) {
        senders.delete(sender);
        invariants.learnCommits(machines.get(sender)?.storeId ?? 0);
      }
    };
  }

  /** Each process estimates the cluster time from delayed messages. The model allows for the largest error that occurred. */
  #followTime(): void {
    const { scheduler, machines } = this.cluster;
    const { afterEvent } = scheduler;
    const model = this.#model;
    scheduler.afterEvent = (node, kind) => {
      afterEvent?.(node, kind);
      const { issuedTs } = this.cluster.invariants.model.txn.ledger;
      if (issuedTs !== model.issued.at(-1)?.ts) {
        model.issued.push({ ts: issuedTs, atMs: model.nowMs() });
      }
      const timeMs = (machines.get(node)?.store?.cluster ?? this.cluster.pdLeader.watched?.processes)?.nowMs();
      model.slackMs = Math.max(model.slackMs, Math.abs((timeMs ?? model.nowMs()) - model.nowMs()) + ROUNDING_MS);
    };
  }

  protected override async work(n: number): Promise<void> {
    const { users, isLimited } = this.#swarm;
    const habits = users[n]!;
    const clients = [this.#runClient(`client-${n}`, habits, CALLS)];
    if (isLimited && n === 0) {
      const calm = { ...habits, timeoutMs: 1_500, thinkMs: 30, distanceMs: 5, chasing: 0.8 };
      const probes = probesOf(this.cluster, (check) => this.countCheck(check));
      clients.push(
        this.#runClient('neighbor', { ...calm, calls: Object.keys(NEIGHBOR_CALLS) }, NEIGHBOR_CALLS),
        this.#runClient('client-prober', { ...calm, thinkMs: 8, calls: Object.keys(probes) }, probes),
      );
    }
    await Promise.all(clients);
  }

  /** Makes calls until the faults end, and starts the client again whenever it dies. */
  async #runClient(
    id: string,
    habits: SwarmConfig['users'][number],
    calls: Readonly<Record<string, Call>>,
  ): Promise<void> {
    const { cluster } = this;
    const rng = cluster.rng.fork(id);
    for (let life = 1; !this.isOver; life++) {
      const client = await cluster.connect(`${id}-${life}`, { timeoutMs: habits.timeoutMs, lazy: true });
      for (const server of this.#servers) {
        cluster.network.line(client.name, server).shape = {
          ...LOOPBACK_SHAPE,
          delayMs: rng.float() * habits.distanceMs,
        };
      }
      const user = new User(client, rng, this.#model, habits);
      user.onGrant = (lock) => this.#onGrant(client, lock);
      while (!this.isOver && cluster.clients.has(client)) {
        const name = rng.pick(habits.calls);
        await Promise.race([calls[name]!(user), client.died]).then(
          () => {
            this.counts.ok++;
            this.countCheck(`calls of ${name}`);
          },
          (error: unknown) => this.#onError(error),
        );
        await this.sleep(rng.float() * 2 * habits.thinkMs);
      }
      await Promise.race([client.braid.close(), client.died.catch(() => undefined)]);
      client.kill();
    }
  }

  #onError(error: unknown): void {
    if (error instanceof AppError && !BUG_CODES.includes(error.code)) {
      this.counts[error.outcome === 'not-applied' ? 'failed' : 'unknown']++;
      this.count(`error:${error.code}`);
    } else if (!(error instanceof ClientDiedError)) {
      throw error;
    }
  }

  /** K1 and K2 of `transactions/locks.ts`, between clients with different TTLs. */
  #onGrant(client: ClientProcess, lock: Lock): void {
    const last = this.#holder;
    if (last !== undefined && this.cluster.clients.has(last.client) && !last.lock.signal.aborted) {
      throw new WorldError('K1', `${client.name} gets the lock while ${last.client.name} holds it`);
    }
    if (last !== undefined && lock.token <= last.lock.token) {
      throw new WorldError('K2', `${client.name} gets token ${lock.token} after token ${last.lock.token}`);
    }
    this.#holder = { client, lock };
  }

  protected override async readAll(own: ClientProcess): Promise<void> {
    this.#lines.forEach((line) => (line.shape = LOOPBACK_SHAPE));
    const user = new User(own, this.cluster.rng.fork('reader'), this.#model, this.#swarm.users[0]!);
    const fromMs = this.#model.nowMs();
    const values = await insist(this, () => user.db.getMany(user.keys));
    user.keys.forEach((key, i) => user.saw('the last read', fromMs, [holds(key, values[i])]));
    await this.#schedule(own, false);
    // The snapshots of dead clients would delay the end of the history by a minute.
    const { transactions } = own.braid.admin();
    await insist(this, async () =>
      Promise.all((await transactions.status()).services.map(({ id }) => transactions.release(id))),
    );
  }

  override async finish(): Promise<void> {
    const { ending } = this.#swarm;
    await this.converge();
    // The budgets of time and cost are those of the product's own limits.
    setLimits(this.#productLimits);
    this.story.note(ending);
    await this.pump(ending === 'cost' ? checkCosts(this) : checkProgress(this, ending), LIMIT_MS, ending);
    this.countCheck(`endings with ${ending}`);
    await super.finish();
    this.#model.checkWrites();
    new Order(this.#model).check();
  }
}

export const runSwarm = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new SwarmWorld(simCase, options).runToResult();
