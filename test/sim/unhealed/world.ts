/**
 * The profile `unhealed`: stores die permanently while an administrator changes rules, replica counts, labels and drains through
 * the real PD. In the end, the administrator only takes back what the surviving stores cannot meet.
 *
 * - K1: A region that had a live majority keeps it.
 * - K2: PD removes no live surplus voter while the region keeps one that PD could have known to be dead.
 * - K3: An operator that needs a dead store ends, unless its merge is prepared.
 * - K4: Within a bounded time, all regions are repaired and merge into one.
 * - K5: That region accepts writes, and has every acknowledged one.
 * - PL2: Its replicas and its leader then come to rest.
 */
import { utf8 } from '../../../src/base/bytes.ts';
import type { StoreId } from '../../../src/base/ids.ts';
import type { PdNode } from '../../../src/pd/pd-node.ts';
import type { AdminClient } from '../../../src/client/admin/admin.ts';
import type { RuleSettings } from '../../../src/client/admin/rules.ts';
import type { Braid } from '../../../src/client/kv/kv.ts';
import type { SimCase } from '../case.ts';
import { errorCode, registerKeys } from '../full-clients.ts';
import { FullWorld } from '../full-world.ts';
import { checkComesToRest, type LedRegion } from '../invariants/placement.ts';
import { LoggedStaleReads } from '../logged-stale-reads.ts';
import type { Action } from '../nemesis/faults.ts';
import { RealPdNemesis } from '../nemesis/real-pd.ts';
import type { RunResult } from '../run-result.ts';
import { hasStaleReaders } from '../stale-readers.ts';
import { WorldError } from '../world-error.ts';
import type { RunOptions } from '../world.ts';
import { Deaths } from './deaths.ts';

/** Counts from when the last store is down. It is less than the timeout of a merge, which would hide a stuck one. */
const REPAIR_MS = 45_000;
const CHECK_MS = 100;
const SETUP_MS = 30_000;
const ZONES = 3;
const REST = { settleMs: 30_000, restMs: 3_000 };

class UnhealedWorld extends FullWorld {
  readonly #deaths = new Deaths(this.cluster);
  readonly #written: string[] = [];
  readonly #requests: Promise<void>[] = [];
  readonly #staleReads = hasStaleReaders(this.simCase.seed) ? new LoggedStaleReads(this) : undefined;
  #replicas = 3;

  override async run(): Promise<void> {
    const { cluster } = this;
    const { config } = this.simCase;
    await this.start();
    const { braid } = await this.pump(cluster.connect('admin'), SETUP_MS, 'connecting');
    const admin = braid.admin();
    await this.pump(this.#prepare(admin), SETUP_MS, 'preparing the cluster');
    const nemesis = new RealPdNemesis(this, admin);
    this.schedule((action) => this.#act(admin, nemesis, action));
    const endMs = cluster.scheduler.nowMs + config.durationMs;
    const clients = Promise.all([
      this.#write(braid),
      this.#staleReads?.readUntil(() => cluster.scheduler.nowMs >= endMs),
    ]);
    await this.#checkUntil(() => false, config.durationMs);
    const voters = await this.pump(this.#makeFeasible(admin), SETUP_MS, 'the last changes');
    if (!(await this.#checkUntil(() => this.#isRepaired(voters), config.storeDownMs + REPAIR_MS))) {
      throw new WorldError('K4', `there is no single region with ${voters} live voters\n${this.#describe()}`);
    }
    this.countCheck('converged');
    await this.pump(
      clients.then(() => this.#checkData(braid)),
      SETUP_MS,
      'the last reads',
    );
    this.#staleReads?.judge();
    const rest = { regions: () => this.#ledRegions(), sleep: (ms: number) => this.sleep(ms), ...REST };
    await this.pump(checkComesToRest(rest), 2 * REST.settleMs, 'the wait for rest');
  }

  #ledRegions(): LedRegion[] {
    return [...this.cluster.machines.values()].flatMap(({ store, storeId }) =>
      (store?.status() ?? [])
        .filter(({ role }) => role === 'leader')
        .map(({ region }) => ({ region, leader: storeId })),
    );
  }

  async #checkUntil(isDone: () => boolean, limitMs: number): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < limitMs && !isDone(); waitedMs += CHECK_MS) {
      await this.pump(this.sleep(CHECK_MS), CHECK_MS + 1, 'a pause');
      this.assertNoFailStop();
      this.#deaths.check();
    }
    return isDone();
  }

  /** Repeats a call whose connection broke. The caller limits the time. */
  async #insist<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await call();
      } catch {
        await this.sleep(CHECK_MS);
      }
    }
  }

  async #prepare(admin: AdminClient): Promise<void> {
    const { config, seed } = this.simCase;
    await this.#insist(() => admin.setSwitch('merge-checker', config.automaticMerge));
    await this.#insist(() => admin.setSwitch('balance-region', config.balance));
    for (const machine of this.cluster.machines.values()) {
      await this.#insist(() => admin.setStoreSettings(machine.storeId, { labels: { zone: `z${machine.id % ZONES}` } }));
    }
    await this.#insist(() => this.#setReplicas(admin, config.stores >= 5 && seed % 2 === 1 ? 5 : 3));
    while (!this.#isRepaired(this.#replicas)) {
      await this.sleep(CHECK_MS);
    }
    const keys = registerKeys(config);
    const boundaries = [1, 2, 3].map((quarter) => utf8(keys[Math.floor((keys.length * quarter) / 4)] ?? ''));
    while (this.cluster.ledRegions().length === 1) {
      await admin.splitRegion(this.cluster.ledRegions()[0]?.id ?? 0, boundaries).catch(() => undefined);
      await this.sleep(CHECK_MS);
    }
  }

  #setReplicas(admin: AdminClient, replicas: number): Promise<unknown> {
    this.#deaths.beforeReplicasChange(this.#replicas);
    this.#replicas = replicas;
    return admin.documents.apply([
      { kind: 'Config', metadata: { name: 'placement' }, spec: { 'max-replicas': replicas } },
    ]);
  }

  #act(admin: AdminClient, nemesis: RealPdNemesis, action: Action): void {
    const { kind, a, b, c } = action;
    const machine = this.cluster.machine(1 + (a % this.cluster.machines.size));
    const { storeId } = machine;
    const ask = (request: Promise<unknown>): void => {
      this.story.note(`${kind}, store ${storeId}`);
      this.#requests.push(
        request.then(
          () => this.count(kind),
          (error: unknown) => this.count(`${kind}:${errorCode(error)}`),
        ),
      );
    };
    if (kind === 'crash') {
      if (this.#deaths.kill(machine)) {
        this.count(kind);
        this.story.fault('dies permanently', machine.id, 0);
      }
    } else if (kind === 'set-replicas') {
      ask(this.#setReplicas(admin, b % 2 === 0 ? 3 : 1 + (c % 5)));
    } else if (kind === 'set-rule') {
      const rule = this.#drawRule(action);
      ask(a % 5 === 0 ? admin.rules.delete(rule.group, rule.id) : admin.rules.set(rule));
    } else if (kind === 'label') {
      ask(admin.setStoreSettings(storeId, { labels: { zone: `z${b % ZONES}` } }));
    } else if (kind === 'drain-store') {
      this.cluster.drainedStores.add(storeId);
      ask(admin.setStoreState(storeId, b % 4 === 0 ? 'up' : 'removing'));
    } else if (kind === 'remove-peer') {
      const regions = this.cluster.ledRegions();
      const region = regions[b % regions.length];
      ask(admin.removePeer(region?.id ?? 0, region?.peers[c % region.peers.length]?.storeId ?? storeId));
    } else {
      nemesis.act(action);
    }
  }

  #drawRule({ a, b, c }: Action): RuleSettings {
    const zone = { key: 'zone', values: [`z${c % ZONES}`] };
    switch (b % 4) {
      case 0:
        return {
          group: 'sim',
          id: 'extra',
          index: 2,
          role: c % 2 === 0 ? 'learner' : 'follower',
          count: 1,
          constraints: [{ ...zone, op: 'in' }],
        };
      case 1:
        return {
          group: 'sim',
          id: 'range',
          index: 3,
          override: true,
          start: utf8('k'),
          role: 'voter',
          count: 2 + (a % 2),
          constraints: [{ ...zone, op: 'not-in' }],
        };
      default:
        return { group: 'sim', id: 'all', index: 1, override: true, role: 'voter', count: 2 + (c % 4) };
    }
  }

  /** Returns the number of voters that each region must reach. */
  async #makeFeasible(admin: AdminClient): Promise<number> {
    await Promise.all(this.#requests);
    const stores = (): readonly { id: number; state: string }[] =>
      this.#placement.cluster
        .stores()
        .map(({ record }) => record.store)
        .filter(({ id }) => this.#deaths.isAlive(id));
    const usable = (): number => stores().filter(({ state }) => state === 'up').length;
    for (const { id } of usable() === 0 ? stores() : []) {
      await admin.setStoreState(id, 'up').catch(() => undefined);
    }
    const { cluster } = this.#placement;
    for (const id of ['extra', 'range']) {
      await this.#insist(async () => cluster.rules.get('sim', id) && (await admin.rules.delete('sim', id)));
    }
    const count = cluster.rules.get('sim', 'all')?.count;
    const voters = Math.min(count ?? this.#replicas, usable());
    await this.#insist(() =>
      count === undefined
        ? this.#setReplicas(admin, voters)
        : admin.rules.set({ group: 'sim', id: 'all', index: 1, override: true, role: 'voter', count: voters }),
    );
    await this.#insist(() => admin.setSwitch('merge-checker', true));
    return voters;
  }

  get #placement(): PdNode['placement'] {
    return this.cluster.pdLeader.watched!.placement;
  }

  #isRepaired(voters: number): boolean {
    const [region] = this.cluster.ledRegions();
    const isUp = (id: StoreId): boolean =>
      this.#deaths.isAlive(id) && this.#placement.cluster.store(id)?.record.store.state === 'up';
    return (
      region?.peers.length === voters &&
      region.range.start.length + region.range.end.length === 0 &&
      region.peers.every(({ role, storeId }) => role === 'voter' && isUp(storeId))
    );
  }

  #describe(): string {
    const { controller, coordinator, cluster } = this.#placement;
    return [
      ...cluster.stores().map(({ record: { store } }) => `store ${store.id} is ${store.state}`),
      ...this.cluster.ledRegions().map(({ id }) => `region ${id}: ${coordinator.blockedReason(id)?.message ?? ''}`),
      ...[...controller.running(), ...controller.history().slice(0, 4)].map(
        (one) =>
          `${one.maker}: ${one.brief}: ${one.status} ${one.reason?.text ?? ''} ${one.stepTimes[one.currentIndex]?.detail ?? ''}`,
      ),
      this.cluster.describe(),
    ].join('\n');
  }

  async #write(braid: Braid): Promise<void> {
    const { config } = this.simCase;
    const rng = this.cluster.rng.fork('writer');
    const endMs = this.cluster.scheduler.nowMs + config.durationMs;
    for (let n = 0; this.cluster.scheduler.nowMs < endMs; n++) {
      const key = `${rng.pick(registerKeys(config))}/${n}`;
      try {
        await braid.put(key, key);
        this.#written.push(key);
        this.counts.ok++;
      } catch {
        this.counts.unknown++;
      }
      await this.sleep(config.thinkMs);
    }
  }

  async #checkData(braid: Braid): Promise<void> {
    await this.#insist(() => braid.put('last', 'last'));
    const values = await Promise.all(this.#written.map((key) => this.#insist(() => braid.get(key))));
    const missing = this.#written.filter((_, at) => values[at] === undefined);
    if (missing.length > 0) {
      throw new WorldError('K5', `acknowledged keys are missing: ${missing.join(', ')}`);
    }
  }
}

export const runUnhealed = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new UnhealedWorld(simCase, options).runToResult();
