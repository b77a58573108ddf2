/** The stage of a scripted scenario: one cluster under continuous invariants, with rows and clients that last to the end. */
import { assert } from '../../../src/base/assert.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { RaftstoreConfig } from '../../../src/region/config.ts';
import type { ApplyResult } from '../../../src/region/messages.ts';
import { type Invariants, InvariantError } from '../../sim/invariants.ts';
import { type ClusterObserver, type ClusterOptions, StoreCluster } from '../../sim/store-cluster.ts';
import { Actors } from './actors.ts';
import { Traffic } from './traffic.ts';
import { Line, type LineShape } from '../../../jepsen-lite/network/line.ts';

const CONFIG: Partial<RaftstoreConfig> = {
  pdHeartbeatMs: 500,
  maintenanceTickMs: 200,
  splitCheckMs: 60_000,
  abnormalLeaderMissingMs: 2_000,
  maxLeaderMissingMs: 4_000,
  logGcThreshold: 1_000_000,
  mergeCheckMs: 100,
};

/** From this seed on, one store is 300 ms away from the others, over a line of 200 kB/s. The seeds take the stores in turn. */
const FIRST_DISTANT_SEED = 1_001;
const DISTANT: LineShape = { delayMs: 150, bytesPerSecond: 200_000 };

export interface StageOptions extends Partial<Omit<ClusterOptions, 'seed'>> {
  /** Fair actors and quick links in every seed: the script counts messages or needs exact moments. */
  readonly isExact?: boolean;
  /** Without the rows `a` and `z`: the script counts what is there. */
  readonly isEmpty?: boolean;
}

/** What became of merges, told by the results of apply: an attempt is committed or rolled back, never both (I14). */
class MergeLedger {
  readonly #ends: Map<string, 'committed' | 'rolled back'> = new Map();
  commits = 0;
  rollbacks = 0;

  onApplied({ results }: ApplyResult): void {
    for (const result of results) {
      if (result.type === 'commit-merge') {
        this.commits++;
        this.#note(`${result.source.id}@${result.source.epoch.version}`, 'committed');
      } else if (result.type === 'rollback-merge') {
        this.rollbacks++;
        this.#note(`${result.region.id}@${result.region.epoch.version - 1}`, 'rolled back');
      }
    }
  }

  #note(attemptName: string, end: 'committed' | 'rolled back'): void {
    const known = this.#ends.get(attemptName);
    if (known !== undefined && known !== end) {
      throw new InvariantError('I14', `the merge of ${attemptName} was ${known} and ${end}`);
    }
    this.#ends.set(attemptName, end);
  }
}

interface Running {
  readonly cluster: StoreCluster;
  readonly actors: Actors;
  readonly invariants: Invariants;
}

export class Stage {
  readonly seed: number;
  readonly rng: Rng;
  readonly merges: MergeLedger = new MergeLedger();
  protected readonly rows: Map<string, string | undefined> = new Map();
  protected readonly clients: Traffic[] = [];
  #running: Running | undefined;

  constructor(seed: number) {
    this.seed = seed;
    this.rng = createRng(seed * 7919 + 13);
  }

  #started(): Running {
    assert(this.#running !== undefined, 'the scenario has not started a cluster');
    return this.#running;
  }

  get cluster(): StoreCluster {
    return this.#started().cluster;
  }

  get actors(): Actors {
    return this.#started().actors;
  }

  get invariants(): Invariants {
    return this.#started().invariants;
  }

  describe(): string {
    return this.#running?.cluster.describe() ?? 'no cluster';
  }

  /**
   * A cluster whose first region is led by store 1 and holds `a` and `z`. The first seed is calm; in the others the
   * network, the disks and the scheduler of the actors have moods of their own.
   */
  async start({ isExact = false, isEmpty = false, ...options }: StageOptions = {}): Promise<StoreCluster> {
    assert(this.#running === undefined, 'the scenario has a cluster already');
    const { rng, seed } = this;
    const isCalm = seed === 1 || isExact;
    const delays = [
      [0.2, 2],
      [0.1, 0.4],
      [0.2, 12],
      [1, 25],
      [5, 30],
    ] as const;
    const cluster = await StoreCluster.start({
      stores: 3,
      ...options,
      seed,
      // Every third seed takes the long way for plain writes too.
      config: { ...CONFIG, deputyFromRegions: seed % 3 === 0 ? 0 : 1, ...options.config },
      network: isCalm
        ? { ...options.network }
        : { delayMs: rng.pick(delays), duplicateChance: rng.pick([0, 0.05]), ...options.network },
    });
    const unfair = [
      { chance: 0.02, maxMs: 20 },
      { chance: 0.1, maxMs: 5 },
      { chance: 0.01, maxMs: 150 },
      { chance: 0.3, maxMs: 2 },
    ];
    const actors = new Actors(cluster, rng.fork('actors'), isCalm ? { chance: 0, maxMs: 0 } : rng.pick(unfair));
    actors.onPost = ({ msg }) => {
      if (msg.type === 'applied') {
        this.merges.onApplied(msg.result);
      }
    };
    const writeDelays = [
      [0.2, 2],
      [0.05, 0.2],
      [0.5, 15],
      [2, 20],
    ] as const;
    for (const { id, disk } of cluster.machines.values()) {
      if (!isCalm) {
        disk.setBehavior({ writeDelayMs: rng.pick(writeDelays) });
      }
      actors.attach(id, cluster.store(id));
    }
    const invariants = cluster.newInvariants();
    cluster.observer = observerOf(cluster, invariants, actors);
    this.#running = { cluster, actors, invariants };
    await cluster.mustLeader(1);
    await cluster.mustTransferLeader(1, 1);
    if (seed >= FIRST_DISTANT_SEED) {
      moveAway(cluster, 1 + ((seed - FIRST_DISTANT_SEED) % cluster.machines.size));
    }
    if (!isEmpty) {
      await this.put('a', '1');
      await this.put('z', '2');
    }
    return cluster;
  }

  // ------------------------------------------------------------------------------------------ rows and clients

  /** Writes a row that must be there at the end. */
  async put(key: string, value: string): Promise<void> {
    await this.cluster.mustPut(key, value);
    this.rows.set(key, value);
  }

  /** What the end expects of a key. */
  expectRow(key: string, value: string | undefined): void {
    this.rows.set(key, value);
  }

  /**
   * Writes `count` rows `prefix0`, `prefix1` …
   * @param valueBytes values are padded to this length
   */
  async fill(prefix: string, count: number, valueBytes: number = 0): Promise<void> {
    for (let i = 0; i < count; i++) {
      await this.put(`${prefix}${i}`, `${prefix}-${i}`.padEnd(valueBytes, '.'));
    }
  }

  /** Clients that read and write `keys` until the end; what they saw must be linearizable. */
  traffic(keys: readonly string[], clients: number = 3 * keys.length): Traffic {
    const traffic = new Traffic(this.cluster, this.rng.fork(`traffic-${this.clients.length}`), keys, clients);
    this.clients.push(traffic);
    return traffic;
  }
}

function moveAway(cluster: StoreCluster, far: number): void {
  const [inbound, outbound] = [new Line(), new Line()];
  inbound.shape = outbound.shape = DISTANT;
  cluster.travelMs = (from, to, bytes) => {
    const { nowMs } = cluster.scheduler;
    return from === far || to === far ? (to === far ? inbound : outbound).carry(bytes, nowMs) - nowMs : 0;
  };
}

function observerOf(cluster: StoreCluster, invariants: Invariants, actors: Actors): ClusterObserver {
  return {
    afterEvent: (node, kind) => invariants.afterEvent(node, kind),
    onSend: (message, store) => invariants.onSend(message, store),
    onReceive: (message, store) => invariants.onReceive(message, store),
    beforeDeath: (store) => invariants.beforeDeath(store),
    onBoot: (store) => {
      invariants.onBoot(store);
      actors.attach(store, cluster.store(store));
    },
  };
}
