/**
 * Histories of the profile `features`. Small applications with rules of their own run beside the features that the seed has chosen,
 * under the faults of the profile `transactions`.
 *
 * ```text
 * auctions (F1)   renewals (F2)   carts (F3)   orders (F4)   sales (F5)      each in rounds, by two clients
 * a watch   an archive   a TiKV reader   follower reads         who else uses the regions
 * a distant or suspended PD   slow disks   new leaders          what makes a write or a read wait
 * ```
 */
import { LOOPBACK_SHAPE } from '../../../jepsen-lite/network/line.ts';
import { rangeContains } from '../../../src/base/key-range.ts';
import type { Rng } from '../../../src/env/rng.ts';
import { all, json, utf8 } from '../../../src/index.ts';
import type { SimCase } from '../case.ts';
import { toBytes } from '../full-clients.ts';
import type { ClientProcess } from '../full-cluster.ts';
import type { RunResult, RunStats } from '../run-result.ts';
import { Archiver } from '../transactions/archiver.ts';
import { order } from '../transactions/faults.ts';
import { tikvTransactor } from '../transactions/tikv-client.ts';
import { TxnWorld } from '../transactions/world.ts';
import type { RunOptions } from '../world.ts';
import { holdAuction } from './auctions.ts';
import { fillCart } from './carts.ts';
import { type Feature, PREFIXES } from './case.ts';
import { Orders } from './orders.ts';
import { renewKeys } from './renewals.ts';
import { sellProducts } from './sales.ts';
import { type Round, unlessFailed } from './workload.ts';

const SPLIT_MS = 100;
const LIMIT_MS = 60_000;
const CLIENT_OPTIONS = { timeoutMs: 1_500, lazy: true };
const CODECS = { key: utf8, value: json<number>() };

type Clients = Pick<Round, 'db' | 'other'>;

class FeaturesWorld extends TxnWorld {
  readonly #rng = this.cluster.rng.fork('features');
  readonly #pdDistanceMs = this.#has('far-pd') ? this.#rng.pick([10, 40, 40]) : 0;
  readonly #archiver = this.#has('archive') ? new Archiver(this) : undefined;
  readonly #orders = new Orders();
  /** The features that have taken effect. A workload counts once it has judged an answer. */
  readonly #active = new Set<Feature>();
  #rounds = 0;

  #has(feature: Feature): boolean {
    return this.simCase.config.features?.includes(feature) === true;
  }

  override async begin(): Promise<ClientProcess> {
    const own = await super.begin();
    const { machines, network, pdLeader } = this.cluster;
    // The first splits would divide the first transactions, and so make the regions versioned from the start.
    await this.pump(this.sleep(SPLIT_MS), LIMIT_MS, 'the first splits');
    if (this.#has('watch')) {
      await this.pump(this.#watch(own), LIMIT_MS, 'starting the watches');
      this.#active.add('watch');
    }
    if (this.#archiver !== undefined) {
      await this.pump(this.#archiver.start(this.#rng), LIMIT_MS, 'the first restore point');
      this.#active.add('archive');
    }
    for (const { id, disk } of machines.values()) {
      if (this.#has('far-pd')) {
        const shape = { ...LOOPBACK_SHAPE, delayMs: this.#pdDistanceMs };
        network.line(`store-${id}`, pdLeader.name).shape = shape;
        network.line(pdLeader.name, `store-${id}`).shape = shape;
        this.#active.add('far-pd');
      }
      if (this.#has('slow-disks')) {
        disk.setBehavior({ writeDelayMs: [5, 20] });
        this.#active.add('slow-disks');
      }
    }
    return own;
  }

  /** The leader removes watched values as soon as they expire. Most watches therefore follow other keys of the same regions. */
  async #watch({ braid }: ClientProcess): Promise<void> {
    const watches = this.#rng.chance(0.25) ? [braid.watch(all())] : PREFIXES.map((key) => braid.watchKey(key));
    for (const watch of watches) {
      void unlessFailed(Array.fromAsync(watch.events()));
    }
    await Promise.all(watches.map(({ ready }) => ready));
  }

  protected override async work(): Promise<void> {
    const connect = async (name: string) => (await this.cluster.connect(name, CLIENT_OPTIONS)).braid.withCodec(CODECS);
    const clients = { db: await connect('client-1'), other: await connect('client-2') };
    const workloads = [
      ['auction', holdAuction],
      ['auction', holdAuction],
      ['renewal', renewKeys],
      ['renewal', renewKeys],
      ['renewal', renewKeys],
      ['expiryOf', fillCart],
      ['sales', sellProducts],
    ] as const;
    await Promise.all([
      ...workloads.map(([feature, play], n) =>
        this.#repeat(this.#has(feature), `workload-${n}`, 10, (rng) => play(this.#newRound(feature, clients, rng))),
      ),
      this.#repeat(this.#has('tikv') || this.#has('archive'), 'orders', 80, () => this.#orders.place(clients.db)),
      this.#has('tikv') ? this.#readAsTikv() : undefined,
    ]);
  }

  /** Repeats a step until the load ends, with a random pause of at most `pauseMsMax` before each time. */
  async #repeat(isOn: boolean, name: string, pauseMsMax: number, step: (rng: Rng) => Promise<unknown>): Promise<void> {
    const rng = this.#rng.fork(name);
    while (isOn && !this.isOver) {
      await this.sleep(pauseMsMax * rng.float());
      await (this.isOver ? undefined : step(rng));
    }
  }

  #newRound(feature: Feature, clients: Clients, rng: Rng): Round {
    const { scheduler } = this.cluster;
    const read = this.#has('followers') && rng.chance(0.8) ? 'follower' : 'leader';
    return {
      ...clients,
      rng,
      read,
      name: `${rng.pick(PREFIXES)}/${feature}-${this.#rounds++}`,
      ttlMs: 30 + rng.below(30) + 3 * this.#pdDistanceMs + (this.#has('slow-disks') ? 60 : 0),
      aimAt: async (key) => {
        const leftMs = await unlessFailed(clients.db.ttl(key));
        if (leftMs === undefined) {
          return undefined;
        }
        const expiryMs = scheduler.nowMs + leftMs;
        const until = (offsetMs: number) => this.sleep(Math.max(0, expiryMs + offsetMs - scheduler.nowMs));
        if (this.#has('handover') && rng.chance(0.7)) {
          void until(-2).then(() => this.#handOver(key, rng));
        }
        return until;
      },
      sleep: (ms) => this.sleep(ms),
      count: (check) => {
        this.counts.ok++;
        this.countCheck(check);
        this.#active.add(feature);
        if (read === 'follower' && feature !== 'expiryOf') {
          this.#active.add('followers');
        }
      },
    };
  }

  /** A follower becomes the leader of the key's region, while the reads that it has just begun still wait for its disk. */
  async #handOver(key: string, rng: Rng): Promise<void> {
    const region = this.cluster.ledRegions().find(({ range }) => rangeContains(range, toBytes(key)));
    const leader = region && this.cluster.machines.get(this.cluster.leaderStore(region.id) ?? 0)?.storeId;
    const isUp = (storeId: number): boolean => this.cluster.machineOfStore(storeId)?.store !== undefined;
    const followers = region?.peers.filter(({ storeId }) => storeId !== leader && isUp(storeId)) ?? [];
    if (region !== undefined && followers.length > 0) {
      const peer = rng.pick(followers);
      const { disk } = this.cluster.machineOfStore(peer.storeId)!;
      disk.setBehavior({ readDelayMs: [0.1, rng.pick([1, 150, 150])] });
      await this.sleep(15 * rng.float() + 5);
      disk.setBehavior({ readDelayMs: [0.02, 0.2] });
      order(this.cluster, region, { type: 'transfer-leader', peer, candidates: [peer] });
      this.#active.add('handover');
    }
  }

  /** Its first read makes a region versioned, so it begins at a random moment. */
  async #readAsTikv(): Promise<void> {
    const { core } = await this.cluster.connect('client-tikv', CLIENT_OPTIONS);
    const tikv = tikvTransactor(core, this.#rng.fork('tikv'), () => {}, { isStrict: false });
    await this.#repeat(true, 'snapshots', 300, async (rng) => {
      if (await this.#orders.readSnapshot(tikv, () => this.sleep(rng.pick([0, 60, 250]) * rng.float()))) {
        this.countCheck('snapshots of a TiKV client');
        this.#active.add('tikv');
      }
    });
  }

  protected override async readAll(): Promise<void> {
    for await (const [{ untilMs }, values] of this.#archiver?.stop() ?? []) {
      this.#orders.judgeRestorePoint(untilMs, values);
    }
  }

  /** The other profiles wait until the cluster is at rest, which would cost more than the whole history. */
  override async finish(): Promise<void> {
    this.assertNoFailStop();
  }

  protected override stats(): Partial<RunStats> {
    const active = [...this.#active, ...(this.actions['suspend-pd'] === undefined ? [] : ['suspend-pd'])];
    return {
      ...super.stats(),
      cells: Object.fromEntries(active.flatMap((a) => active.map((b) => [`${a} × ${b}`, 1]))),
    };
  }
}

export const runFeatures = (simCase: SimCase, options: RunOptions = {}): Promise<RunResult> =>
  new FeaturesWorld(simCase, options).runToResult();
