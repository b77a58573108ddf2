/** The cluster of a tour: two adjacent regions with three replicas each, a client that writes to both, and the merge between them. */
import { AppError } from '../base/app-error.ts';
import { fromUtf8 } from '../base/bytes.ts';
import type { AdminClient, Submission } from '../client/admin/admin.ts';
import type { MergeProgress, RegionDetails } from '../client/admin/admin-wire.ts';
import { type Clock, sleep } from '../env/clock.ts';
import type { StartClusterOptions, TestCluster, TestStore } from '../testing/index.ts';
import { Writer } from './writer.ts';

const DAY_MS = 86_400_000;
const WAIT_MS = 60_000;
const POLL_MS = 25;

/** The source holds the keys before this one, and the target the others. */
const BOUNDARY = 'm';

/** A step may stay on the screen for a long time, and no operator may time out meanwhile. */
export const clusterOptions = (own: StartClusterOptions): StartClusterOptions => ({
  stores: 3,
  ...own,
  placement: { fastStepMs: DAY_MS, slowStepMs: DAY_MS },
});

export class Stage {
  readonly cluster: TestCluster;
  readonly admin: AdminClient;
  readonly clock: Clock;
  readonly writers: Readonly<Record<'source' | 'target', Writer>>;
  #operatorId = 0;

  constructor(cluster: TestCluster, admin: AdminClient, clock: Clock) {
    this.cluster = cluster;
    this.admin = admin;
    this.clock = clock;
    this.writers = { source: new Writer(clock, 'a/'), target: new Writer(clock, 'z/') };
  }

  /** Polls the cluster, which does not announce what its stores do. */
  async until<T>(what: string, read: () => Promise<T | false> | T | false): Promise<T> {
    const deadlineMs = this.clock.monoMs() + WAIT_MS;
    while (this.clock.monoMs() < deadlineMs) {
      const found = await read();
      if (found !== false) {
        return found;
      }
      await sleep(this.clock, POLL_MS, 'tour');
    }
    throw new AppError('TestCluster', `the tour waited in vain for ${what}`, { hint: 'run it again' });
  }

  /** The source is led by the first store and the target by the second. With four stores, each region lacks one store. */
  async arrange(): Promise<void> {
    const [first, second, ...others] = this.cluster.stores.map(({ id }) => id) as [number, number, ...number[]];
    await this.admin.setSwitch('scheduling', false);
    await this.#finish(this.admin.splitRegion((await this.region('target')).id, [BOUNDARY]));
    await this.#place('source', [first, second, ...others]);
    await this.#place('target', [second, ...others, first]);
    await Promise.all(Object.values(this.writers).map((writer) => writer.start(this.cluster)));
    await this.write('source', 5);
  }

  /** The store that leads neither region. */
  get follower(): TestStore {
    return this.cluster.stores[2] as TestStore;
  }

  region(side: 'source' | 'target'): Promise<RegionDetails> {
    return this.until(`a leader of the ${side}`, async () => {
      const { region } = await this.admin.region({ key: side === 'source' ? '\0' : BOUNDARY });
      return region.leader !== undefined && region.pendingPeers.length === 0 && region;
    });
  }

  /** Resolves when the client has written so many more keys. */
  async write(side: 'source' | 'target', count: number): Promise<void> {
    const { acknowledged } = this.writers[side];
    const goal = acknowledged.length + count;
    await this.until(`writes to the ${side}`, () => acknowledged.length >= goal);
  }

  async requestMerge(): Promise<void> {
    const [source, target] = [await this.region('source'), await this.region('target')];
    const submission = await this.admin.mergeRegions({ source: source.id, target: target.id }, { reason: 'the tour' });
    this.#operatorId = submission.type === 'started' ? submission.operator.id : 0;
  }

  /** Returns undefined if a running store has answered too late, as on a busy machine, so that no step shows it as unreachable. */
  async progress(): Promise<MergeProgress | undefined> {
    const { merge } = await this.admin.operator(this.#operatorId, { timeoutMs: WAIT_MS });
    const isLate = ({ id, isRunning }: TestStore): boolean =>
      isRunning && merge?.stores.some(({ storeId, state }) => storeId === id && state === 'unreachable') === true;
    return this.cluster.stores.some(isLate) ? undefined : merge;
  }

  /** Makes each store lead in turn, and returns the acknowledged keys that it lacks or has a wrong value for. */
  async findLostWrites(): Promise<Map<number, string[]>> {
    const writers = Object.values(this.writers);
    await Promise.all(writers.map((writer) => writer.stop()));
    const keys = writers.flatMap(({ acknowledged }) => acknowledged);
    const db = await this.cluster.connect({ timeoutMs: WAIT_MS });
    const lost = new Map<number, string[]>();
    for (const { storeId } of (await this.region('target')).peers.toSorted((a, b) => a.storeId - b.storeId)) {
      for (const { id } of (await this.admin.regions()).regions) {
        await this.#lead(id, storeId);
      }
      const values = await db.getMany(keys);
      lost.set(
        storeId,
        keys.filter((key, i) => values[i] === undefined || fromUtf8(values[i]) !== key),
      );
    }
    return lost;
  }

  /** Moves the replicas to the first stores of the list, and the leader to the very first. */
  async #place(side: 'source' | 'target', stores: readonly [number, ...number[]]): Promise<void> {
    const { id, peers } = await this.region(side);
    const [wanted, actual] = [stores.slice(0, peers.length), peers.map(({ storeId }) => storeId)];
    const [fromStore, toStore] = [
      actual.find((one) => !wanted.includes(one)),
      wanted.find((one) => !actual.includes(one)),
    ];
    if (fromStore !== undefined && toStore !== undefined) {
      await this.#finish(this.admin.moveRegion(id, { fromStore, toStore }));
    }
    await this.#lead(id, stores[0]);
  }

  async #lead(region: number, store: number): Promise<void> {
    await this.until(`the replicas of region ${region}`, async () => {
      const { leader, pendingPeers } = (await this.admin.region(region)).region;
      return leader !== undefined && pendingPeers.length === 0;
    });
    await this.#finish(this.admin.transferLeader(region, store));
  }

  async #finish(request: Promise<Submission>): Promise<void> {
    const submission = await request;
    if (submission.type === 'started') {
      await this.admin.waitOperator(submission.operator.id, { timeoutMs: WAIT_MS });
    }
  }
}
