/** Every restore point is a state that has existed, for plain writes and transactions together. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { keyRangeOf } from '../../src/backup/archive/manifest.ts';
import { findPoint } from '../../src/backup/archive/points.ts';
import { ArchiveReader } from '../../src/backup/archive/reader.ts';
import { assemble } from '../../src/backup/archive/restore.ts';
import { ARCHIVE_DEFAULTS, runArchive } from '../../src/backup/archive/run.ts';
import type { ArchiveEvent } from '../../src/backup/index.ts';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { RegionId } from '../../src/base/ids.ts';
import { TxnCalls } from '../../src/client/txn/calls.ts';
import { openStream } from '../../src/rpc/call.ts';
import { adminMethods } from '../../src/rpc/services/admin.ts';
import { barrierMethods, HoldStep } from '../../src/rpc/services/barrier.ts';
import { HOLD_MS_MAX } from '../../src/server/service/barrier-service.ts';
import { StorePd } from '../../src/server/pd-client.ts';
import { longTest } from '../support/depth.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';
import type { Machine } from './full-cluster.ts';

type Style = 'put' | 'transaction' | 'two regions';

/** Each key has its own region and its own leader. One worker counts a payment and then its shipment, and another copies that. */
const [PAID, SHIPPED, BILLED] = ['a', 'y', 'z'];
const CONFIG = { stores: 3, balance: false, splitKeys: 0, redirectsSdk: false };
/** A write that was held takes less virtual time than this, unless its own store is distant. */
const HELD_MS_MAX = 60;

const nameOf = ({ id }: Machine) => `store-${id}`;

class Shop {
  readonly calm: CalmCluster;
  readonly events: ArchiveEvent[] = [];
  /** The longest time that a write of each key has taken. */
  readonly slowestMs = new Map<string, number>();
  readonly #store = new MemoryObjectStore();
  readonly #stop = new AbortController();
  readonly #tasks: Promise<unknown>[] = [];

  private constructor(calm: CalmCluster) {
    this.calm = calm;
  }

  /** Runs a script, and then checks all restore points. */
  static async run(regions: number, script: (shop: Shop) => Promise<void>) {
    // The client loads this on demand, and virtual time would not wait for that.
    await import('../../src/taskgroup/saved.ts');
    const borders = [...Array.from({ length: regions - 3 }, (_, i) => `m${100 + i}`), SHIPPED, BILLED];
    const play = async (calm: CalmCluster) => {
      const shop = new Shop(calm);
      for (const [i, key] of [PAID, SHIPPED, BILLED].entries()) {
        await shop.moveLeader(key, i);
      }
      // Slower links make the workers cheaper.
      calm.cluster.network.config = { delayMs: [1, 2], retransmitChance: 0, resetChance: 0 };
      await script(shop);
      shop.#stop.abort();
      await Promise.all(shop.#tasks);
      await shop.#checkPoints();
    };
    await CalmCluster.run(borders, play, CONFIG, { limitMs: 30_000 });
  }

  get points(): number[] {
    return this.events.flatMap((event) => (event.type === 'point' ? event.untilMs : []));
  }

  async moveLeader(key: string, store: number): Promise<void> {
    const { calm } = this;
    const { id, peers, leader } = await calm.region(key);
    const to = peers.map(({ storeId }) => storeId).sort((a, b) => a - b)[store % 3]!;
    if (to !== leader?.storeId) {
      await calm.carryOut(calm.admin.transferLeader(id, to));
    }
  }

  async leaderOf(key: string): Promise<Machine> {
    return this.calm.machineOf((await this.calm.region(key)).leader);
  }

  /** Moves the store that leads a key away from PD. */
  async distantLeaderOf(key: string, delayMs: number): Promise<Machine> {
    const machine = await this.leaderOf(key);
    this.#delay(nameOf(machine), this.#pdNames, delayMs);
    return machine;
  }

  async stallFromPd(machine: Machine, forMs: number): Promise<void> {
    const ends = this.#pdNames.map((pd) => this.calm.cluster.network.stalls.stall(pd, nameOf(machine)));
    await this.calm.sleep(forMs);
    ends.forEach((end) => end());
  }

  get #pdNames(): string[] {
    return this.calm.cluster.pdMembers.map(({ name }) => name);
  }

  #delay(host: string, others: readonly string[], delayMs: number): void {
    const { network } = this.calm.cluster;
    for (const other of others) {
      network.line(host, other).shape = network.line(other, host).shape = { delayMs, bytesPerSecond: Infinity };
    }
  }

  /** The archiver is 50 ms away from all servers. */
  async startArchiver(): Promise<void> {
    const { cluster } = this.calm;
    this.#delay('archiver', [...this.#pdNames, ...[...cluster.machines.values()].map(nameOf)], 25);
    const { braid } = await cluster.connect('archiver', { regionCacheMax: 1_000 });
    const options = { signal: this.#stop.signal, onEvent: (event: ArchiveEvent) => void this.events.push(event) };
    this.#tasks.push(runArchive(braid, this.#store, options, { ...ARCHIVE_DEFAULTS, intervalMs: 100, idleMs: 100 }));
    await this.morePoints(1);
  }

  repeat(step: (round: number) => Promise<unknown>): void {
    const loop = async () => {
      for (let round = 1; !this.#stop.signal.aborted; round++) {
        await step(round);
      }
    };
    this.#tasks.push(loop());
  }

  startWorkers(pays: Style, ships: Style, bills: Style): void {
    this.repeat(async (count) => {
      await this.write(pays, PAID, count);
      await this.write(ships, SHIPPED, count);
    });
    this.repeat(async () => this.write(bills, BILLED, (await numbersOf(this.calm.db).get(SHIPPED)) ?? 0));
  }

  async morePoints(count: number): Promise<void> {
    const goal = this.points.length + count;
    await Promise.race([...this.#tasks, this.calm.until(async () => this.points.length >= goal)]);
  }

  async write(style: Style, key: string, count: number): Promise<void> {
    const { scheduler } = this.calm.cluster;
    const [db, startMs] = [numbersOf(this.calm.db), scheduler.nowMs];
    const keys = style === 'two regions' ? [key, `m100/${key}`] : [key];
    await (style === 'put' ? db.put(key, count) : db.transaction((tx) => keys.forEach((one) => tx.put(one, count))));
    this.slowestMs.set(key, Math.max(this.slowestMs.get(key) ?? 0, scheduler.nowMs - startMs));
  }

  async states(): Promise<Record<string, number>[]> {
    const archive = await ArchiveReader.open(this.#store);
    const range = keyRangeOf(archive.manifest.range);
    const states: Record<string, number>[] = [];
    for (const ms of this.points) {
      const workspace = { store: new MemoryObjectStore(), memoryBytes: Infinity };
      const source = await assemble(archive, await findPoint(archive, ms), range, workspace, {});
      const state: Record<string, number> = {};
      for (const file of source.manifest.files) {
        for await (const block of source.blocks(file)) {
          block.forEach(({ key, value }) => (state[fromUtf8(key)] = Number(fromUtf8(value))));
        }
      }
      states.push(state);
    }
    return states;
  }

  async #checkPoints(): Promise<void> {
    const states = await this.states();
    const hasExisted = (state: Record<string, number>): boolean => {
      const { [PAID]: paid = 0, [SHIPPED]: shipped = 0, [BILLED]: billed = 0 } = state;
      const isWhole = [PAID, SHIPPED, BILLED].every((key) => (state[`m100/${key}`] ?? state[key]) === state[key]);
      return isWhole && (paid === shipped || paid === shipped + 1) && billed <= shipped;
    };
    expect(states.filter((state) => !hasExisted(state))).toEqual([]);
    expect(states.at(-1)![BILLED]).toBeGreaterThan(0);
  }
}

const keepsOrder = (pays: Style, ships: Style, bills: Style, regions: number) =>
  Shop.run(regions, async (shop) => {
    await shop.startArchiver();
    shop.startWorkers(pays, ships, bills);
    await shop.morePoints(regions > 5 ? 3 : 5);
    expect(shop.events.filter(({ type }) => type === 'retrying')).toEqual([]);
  });

/** Runs a step once, when the store next begins to hold its writes. */
function duringHold({ store }: Machine, step: () => unknown): Promise<unknown> {
  const prepareHold = store!.prepareHold.bind(store);
  return new Promise((resolve) => {
    const spy = vi.spyOn(store!, 'prepareHold').mockImplementation((range) => {
      const hold = prepareHold(range)!;
      const begin = hold.begin.bind(hold);
      hold.begin = (limitMs) => {
        spy.mockRestore();
        begin(limitMs);
        resolve(step());
      };
      return hold;
    });
  });
}

test.each<[Style, Style, Style]>([
  ['put', 'transaction', 'put'],
  ['transaction', 'put', 'transaction'],
  ['two regions', 'put', 'transaction'],
  ['put', 'two regions', 'put'],
])('no point has a shipment without its payment: %s, then %s, copied by %s', (...styles) => keepsOrder(...styles, 5));

longTest.each<[Style]>([['transaction'], ['put']])('the order of each %s is kept in 100 regions', (style) =>
  keepsOrder(style, style, style, 100),
);

test('a distant store delays only its own writers', () =>
  Shop.run(5, async (shop) => {
    await shop.distantLeaderOf(BILLED, 60);
    await shop.startArchiver();
    shop.startWorkers('put', 'put', 'put');
    await shop.morePoints(3);
    expect(Math.max(shop.slowestMs.get(PAID)!, shop.slowestMs.get(SHIPPED)!)).toBeLessThan(HELD_MS_MAX);
  }));

test('a store that is not released lets its writers continue, and the attempt makes no point', () =>
  Shop.run(5, async (shop) => {
    const { calm } = shop;
    await shop.startArchiver();
    shop.startWorkers('put', 'put', 'put');
    const machine = await shop.leaderOf(BILLED);
    await duringHold(machine, () => shop.stallFromPd(machine, 300));
    await shop.morePoints(2);
    await duringHold(machine, () => calm.cluster.pdHost!.clock.stall(300));
    await shop.morePoints(2);
    expect(Math.max(...shop.slowestMs.values())).toBeLessThan(HELD_MS_MAX);
  }));

test('a region whose leader has left and returned during the hold has no position', () =>
  Shop.run(5, async (shop) => {
    const { calm } = shop;
    const [far, near] = [await shop.distantLeaderOf(BILLED, 150), await shop.leaderOf(PAID)];
    const { id: regionId, peers } = await calm.region(BILLED);
    const transfer = (from: Machine, to: Machine) => {
      const { id } = peers.find(({ storeId }) => storeId === to.storeId)!;
      const peer = from.store!.regionById(regionId as RegionId)!.peers.find((one) => one.id === id)!;
      const body = { type: 'transfer-leader', peer } as const;
      from.store!.admin({ regionId: regionId as RegionId, epoch: undefined, body, respond: () => {} });
      return calm.sleep(50);
    };
    await shop.startArchiver();
    await duringHold(far, async () => {
      const stalled = shop.stallFromPd(far, 700);
      // The timestamp has been taken, and the other stores are released.
      await calm.sleep(200);
      await transfer(far, near);
      const { braid } = await calm.cluster.connect('client-2');
      for (const key of [PAID, SHIPPED, BILLED]) {
        await numbersOf(braid).put(key, 1);
      }
      await transfer(near, far);
      expect(far.store!.inspect().replicas.get(regionId as RegionId)?.fsm.replica.isLeader).toBe(true);
      await stalled;
    });
    await shop.morePoints(2);
  }));

test.each(['during', 'after'])('a commit whose timestamp arrives %s the hold depends on no later write', (when) =>
  Shop.run(5, async (shop) => {
    const { calm } = shop;
    const [db, lock] = [numbersOf(calm.db), `${BILLED}/lock`];
    const first = await shop.distantLeaderOf(PAID, 100);
    await shop.distantLeaderOf(BILLED, 20);
    await Promise.all([db.put(PAID, 1), db.put(SHIPPED, 1)]);
    await shop.startArchiver();
    // oxlint-disable-next-line typescript/unbound-method
    const { timestamps } = StorePd.prototype;
    const slow = vi.spyOn(StorePd.prototype, 'timestamps');
    onTestFinished(() => slow.mockRestore());
    let unlocked: Promise<unknown> | undefined;
    slow.mockImplementationOnce(async function (this: StorePd, count) {
      // The hold of this store lasts from 120 ms to 160 ms after that of the first store has begun.
      const [ts] = await Promise.all([timestamps.call(this, count), calm.sleep(when === 'during' ? 125 : 200)]);
      unlocked = db.delete(lock);
      await calm.sleep(15);
      return ts;
    });
    // The check that the lock is absent holds only because of a deletion that the point lacks.
    await db.transaction(async (tx) => {
      if (!(await tx.has(lock)) && unlocked === undefined) {
        await db.put(lock, 1);
        await duringHold(first, () => {});
        tx.put(BILLED, 1);
      }
    });
    await unlocked;
    await db.put(BILLED, 1);
    await shop.morePoints(2);
    expect((await shop.states()).filter((state) => lock in state && BILLED in state)).toEqual([]);
  }),
);

test('a store holds its writes only if it is the one that was meant, and for at most a second', () =>
  Shop.run(5, async (shop) => {
    const { core } = shop.calm.admin;
    const { storeId } = await shop.leaderOf(BILLED);
    const { address } = (await shop.calm.admin.stores()).find(({ id }) => id === storeId)!;
    const heldMs = async (meant: number) => {
      const stream = openStream(core.env.net.dial(address), barrierMethods.hold);
      const all = { clusterId: String(core.pd.clusterId), startKey: EMPTY_BYTES, endKey: EMPTY_BYTES };
      [HoldStep.PREPARE, HoldStep.HOLD].forEach((step) =>
        stream.send({ ...all, step, storeId: meant, limitMs: 9_000 }),
      );
      await shop.calm.sleep(20);
      await shop.write('put', BILLED, 1);
      return shop.slowestMs.get(BILLED);
    };
    await shop.write('put', PAID, 1);
    await shop.write('put', SHIPPED, 1);
    expect(await heldMs(storeId + 1)).toBeLessThan(HELD_MS_MAX);
    expect(await heldMs(storeId)).toBeCloseTo(HOLD_MS_MAX, -2);
    await shop.startArchiver();
  }));

test('callers in a loop leave the writers most of the time', () =>
  Shop.run(5, async (shop) => {
    const { calm } = shop;
    const { core } = calm.admin;
    await shop.distantLeaderOf(BILLED, 25);
    await shop.startArchiver();
    shop.startWorkers('put', 'put', 'put');
    const request = { header: undefined, startKey: EMPTY_BYTES, endKey: EMPTY_BYTES };
    let barriers = 0;
    for (let i = 0; i < 3; i++) {
      shop.repeat(() => core.pd.call(adminMethods.takeBarrier, request, { timeoutMs: 5_000 }).then(() => barriers++));
    }
    const startMs = calm.cluster.scheduler.nowMs;
    await shop.morePoints(2);
    // Each barrier holds the distant store for one of its four round trips, and the pause after it takes four more.
    expect((50 * barriers) / (calm.cluster.scheduler.nowMs - startMs)).toBeLessThan(1 / 8);
  }));

test('a point waits for a transaction whose second key is still locked', () =>
  Shop.run(5, async (shop) => {
    await shop.write('two regions', PAID, 0);
    await shop.startArchiver();
    let commits = 0;
    // oxlint-disable-next-line typescript/unbound-method
    const { send } = TxnCalls.prototype;
    const spy = vi.spyOn(TxnCalls.prototype, 'send');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(async function (this: TxnCalls, ...args) {
      if (args[0].type === 'commit') {
        commits++;
        await shop.calm.sleep(1_500);
      }
      return send.apply(this, args);
    });
    for (const key of [PAID, SHIPPED, BILLED]) {
      await shop.write(key === PAID ? 'two regions' : 'put', key, 1);
    }
    await shop.morePoints(3);
    expect(commits).toBeGreaterThan(0);
  }));

longTest('points continue while a store is frozen', () =>
  Shop.run(5, async (shop) => {
    await shop.startArchiver();
    const { clock } = await shop.leaderOf(BILLED);
    await duringHold(await shop.leaderOf(PAID), () => clock.stall(30_000));
    await shop.morePoints(1);
    shop.startWorkers('put', 'transaction', 'put');
    await shop.morePoints(5);
    expect(clock.stalledMs).toBeGreaterThan(0);
  }),
);

longTest('points continue while regions split, merge and change their leaders', () =>
  Shop.run(5, async (shop) => {
    const { calm } = shop;
    const { admin } = calm;
    await shop.startArchiver();
    shop.startWorkers('put', 'transaction', 'put');
    // A distant client reaches a region only if that stays the same for a few of its round trips.
    shop.repeat((round) => shop.moveLeader(BILLED, round).then(() => calm.sleep(150)));
    shop.repeat(async () => {
      await calm.carryOut(admin.splitRegion((await calm.region(PAID)).id, [utf8('b')]));
      await calm.sleep(200);
      const [source, target] = [(await calm.region(PAID)).id, (await calm.region('b')).id];
      await calm.carryOut(admin.mergeRegions({ source, target }));
      await calm.sleep(200);
    });
    await shop.morePoints(6);
  }),
);
