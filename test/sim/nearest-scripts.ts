/** Moments at which a nearest read could break its promise. Each script throws if one does; `nearest-defects.js` plants the faults. */
import type { StaleRead } from '../../jepsen-lite/checker/staleness.ts';
import { HistoryRecorder, type Request } from '../../jepsen-lite/history.ts';
import { utf8 } from '../../src/base/bytes.ts';
import type { TraceEvent } from '../../src/client/core/trace.ts';
import type { ReadOptions } from '../../src/client/kv/kv-types.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { SimConfig } from './case.ts';
import type { Machine } from './full-cluster.ts';
import { checkPromptReads } from './prompt-reads.ts';
import { judgeStaleReads, readWithSdk } from './stale-readers.ts';

const BOUND_MS = 1_500;

/** Three stores in three zones, with the regions of `a` and `x`. Store 1 leads both, and store 3 is the near one. */
export class Zones {
  readonly calm: CalmCluster;
  readonly near: Machine;
  /** The requests that the clients of {@link connect} have sent to stores. */
  readonly sent: Extract<TraceEvent, { type: 'rpc' }>[] = [];
  readonly reads: StaleRead[] = [];
  readonly #history: HistoryRecorder;
  #count = 0;

  private constructor(calm: CalmCluster) {
    this.calm = calm;
    this.near = calm.cluster.machines.get(3)!;
    this.#history = new HistoryRecorder(() => Math.round(calm.cluster.scheduler.nowMs * 1e6));
  }

  static run(script: (zones: Zones) => Promise<void>, config: Partial<SimConfig> = {}, seed = 2): Promise<void> {
    const play = async (calm: CalmCluster) => {
      const zones = new Zones(calm);
      await calm.admin.setSwitch('balance-leader', false);
      for (const key of ['a', 'x']) {
        await zones.#gather(key);
        await zones.lead(key, 1);
      }
      await script(zones);
      judgeStaleReads(zones.reads, zones.#history.events);
    };
    return CalmCluster.run(
      ['m'],
      play,
      {
        stores: 3,
        zones: ['z1', 'z2', 'z3'],
        balance: false,
        splitKeys: 0,
        ...config,
      },
      { seed },
    );
  }

  /** Moves the replica on a fourth machine to the one of the first three that lacks it. */
  async #gather(key: string): Promise<void> {
    const { calm } = this;
    const { id, peers } = await calm.region(key);
    const stores = [...calm.cluster.machines.values()].map(({ storeId }) => storeId);
    const toStore = stores.slice(0, 3).find((store) => !peers.some(({ storeId }) => storeId === store));
    if (toStore !== undefined) {
      await calm.carryOut(calm.admin.moveRegion(id, { fromStore: stores[3]!, toStore }));
    }
  }

  async lead(key: string, machine: number): Promise<void> {
    const { calm } = this;
    const { storeId } = calm.cluster.machines.get(machine)!;
    await calm.carryOut(calm.admin.transferLeader((await calm.region(key)).id, storeId));
  }

  /** @param zone null for a client that chooses by round trips */
  async connect(zone: string | null = 'z3'): Promise<Braid> {
    const onTrace = (event: TraceEvent) =>
      void (event.type === 'rpc' && event.storeId !== undefined && this.sent.push(event));
    const options = { zone: zone ?? undefined, onTrace, regionCacheMax: 100, timeoutMs: 5_000 };
    return (await this.calm.cluster.connect(`client-near-${this.#count++}`, options)).braid;
  }

  /** Separates the near store and its clients from everything else. */
  cutZone(): void {
    const isInside = (name: string) => name === 'store-3' || name.startsWith('client-near');
    this.calm.cluster.network.blocks.add((from, to) => isInside(from) !== isInside(to));
  }

  delayToNear(delayMs: number): void {
    this.calm.cluster.network.line('store-1', 'store-3').shape = { delayMs, bytesPerSecond: Infinity };
  }

  /** Gives the keys a new value, in a transaction if there are several. */
  async write(...keys: string[]): Promise<void> {
    const { db } = this.calm;
    const [process, value] = [this.#history.newProcess(), `v${this.#count++}`];
    const request: Request = { f: 'batch', pairs: keys.map((key) => [key, value]), isAtomic: true };
    this.#history.invoke(process, request);
    await (keys.length === 1
      ? db.put(keys[0]!, value)
      : db.transaction((tx) => keys.forEach((key) => tx.put(key, value))));
    this.#history.ok(process, { f: 'done' });
  }

  /** Reads the keys ten times a second while `work` runs. */
  async whileReading(
    db: Braid,
    keys: readonly string[],
    work: () => Promise<unknown>,
    maxStaleMs: number = BOUND_MS,
  ): Promise<void> {
    const rng = this.calm.cluster.rng.fork(`reader-${this.#count++}`);
    const done = work().then(() => true);
    const reads: Promise<unknown>[] = [];
    do {
      const read = { callNs: this.#history.nowNs(), maxStaleMs, by: 'the client' };
      reads.push(readWithSdk(db, rng, keys, read).then((found) => this.reads.push(...found)));
    } while ((await Promise.race([done, this.calm.sleep(100)])) !== true);
    await Promise.all(reads);
  }

  async keepWriting(key: string, forMs: number): Promise<void> {
    for (let ms = 0; ms < forMs; ms += 200) {
      await Promise.all([this.write(key), this.calm.sleep(200)]);
    }
  }
}

export const SCRIPTS = {
  'the answers of the leader take longer than the bound': (): Promise<void> =>
    Zones.run(async (zones) => {
      zones.delayToNear(2_000);
      await zones.whileReading(await zones.connect(), ['a'], () => zones.keepWriting('a', 6_000));
    }),

  'a leader was replaced while it was paused': (): Promise<void> =>
    Zones.run(async (zones) => {
      const { calm, near } = zones;
      const db = await zones.connect();
      await zones.lead('a', 3);
      await zones.whileReading(db, ['a'], () => zones.keepWriting('a', 1_000));
      calm.cutOff(near);
      near.host!.clock.stall(8_000);
      await calm.sleep(4_000);
      await zones.write('a');
      await calm.sleep(3_900);
      await zones.whileReading(db, ['a'], () => calm.sleep(1_000));
    }),

  'a lagging replica splits': (): Promise<void> =>
    Zones.run(async (zones) => {
      const { calm } = zones;
      const db = await zones.connect();
      const split = async () => calm.carryOut(calm.admin.splitRegion((await calm.region('a')).id, [utf8('c')]));
      zones.delayToNear(2_000);
      const work = () => Promise.all([zones.keepWriting('a', 8_000), calm.sleep(3_000).then(split)]);
      await zones.whileReading(db, ['a'], work);
    }),

  'a replica of the source does not learn that its merge is committed': (): Promise<void> =>
    Zones.run(async (zones) => {
      const { calm } = zones;
      await zones.lead('x', 2);
      const [source, target] = [(await calm.region('a')).id, (await calm.region('x')).id];
      await zones.whileReading(await zones.connect(), ['a'], async () => {
        await zones.keepWriting('a', 1_000);
        calm.cluster.network.blocks.add((from, to) => from === 'store-2' && to === 'store-3');
        await calm.carryOut(calm.admin.mergeRegions({ source, target }));
        await zones.keepWriting('a', 3_000);
      });
    }),

  'a transaction is acknowledged long before its last key is committed': (): Promise<void> =>
    Zones.run(async (zones) => {
      const { calm } = zones;
      await zones.write('a', 'x');
      await zones.whileReading(await zones.connect(), ['a', 'x'], async () => {
        await calm.sleep(1_500);
        calm.cluster.interceptTxn = (request, _, serve) =>
          calm.sleep(request.type === 'commit' ? 2_800 : 0).then(serve);
        await zones.write('a', 'x');
        await calm.sleep(3_000);
      });
    }),
} as const;

/** Runs invariant S2 while a follower lags by seconds, and then while no region has a leader. Returns the counts of its checks. */
export async function readPastFaults(options: ReadOptions): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  await Zones.run(async (zones) => {
    const { calm } = zones;
    const { network } = calm.cluster;
    const countCheck = (name: string): void => void (counts[name] = (counts[name] ?? 0) + 1);
    const world = { cluster: calm.cluster, sleep: (ms: number) => calm.sleep(ms), countCheck };
    // The lagging follower is the nearest replica, and the leader comes next.
    network.line('prompt-reader', 'store-1').shape = { delayMs: 10, bytesPerSecond: Infinity };
    network.line('prompt-reader', 'store-2').shape = { delayMs: 20, bytesPerSecond: Infinity };
    let isOver = false;
    const faults = async (): Promise<void> => {
      await zones.keepWriting('a', 2_000);
      zones.delayToNear(3_500);
      await zones.keepWriting('a', 8_000);
      network.blocks.add((from, to) => from.startsWith('store') && to.startsWith('store'));
      await calm.sleep(8_000);
      network.blocks.clear();
      zones.delayToNear(0);
      isOver = true;
    };
    await Promise.all([
      faults(),
      checkPromptReads(
        world,
        () => ['a'],
        () => isOver,
        [options],
      ),
    ]);
  });
  return counts;
}
