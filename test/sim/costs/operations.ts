/** What each operation of the table does, on two regions with rows of 1 KiB. */
import { createCipheriv } from 'node:crypto';
import { keyOf, Tracker } from '../../../bench/table/tracker-workload.ts';
import { transactInBraid } from '../../../bench/transactions/transact.ts';
import { ARCHIVE_DEFAULTS, runArchive } from '../../../src/backup/archive/run.ts';
import { assert } from '../../../src/base/assert.ts';
import { KIB } from '../../../src/base/units.ts';
import { createRng } from '../../../src/env/rng.ts';
import { all, prefix, range } from '../../../src/index.ts';
import { MemoryObjectStore } from '../../support/memory-object-store.ts';
import type { CalmCluster } from '../calm-cluster.ts';
import type { CountedEngines } from './engines.ts';
import type { OperationName } from './table.ts';

const ROWS = 256;
const REGION_ROWS = ROWS / 2;
const SCAN_ROWS = 50;
const KEYS = Array.from({ length: ROWS }, (_, row) => `row/${String(row).padStart(6, '0')}`);
export const BOUNDARY: string = KEYS[REGION_ROWS]!;

/** The values are a key stream, because an archive could compress anything that repeats. */
const noise = createCipheriv('aes-128-ctr', new Uint8Array(16), new Uint8Array(16));
const ZEROS = new Uint8Array(KIB);
const nextValue = (): Uint8Array => noise.update(ZEROS);
/** The odd step visits every row before it repeats one. */
const rowOf = (n: number): number => (n * 197) % ROWS;

export interface Load {
  /** It is undefined for the work of the cluster itself. */
  readonly callers?: number;
  /** The costs are divided by this number. */
  readonly count: number;
}

export interface Operation {
  /** The operation is the periodic work itself, so the cluster has its default settings. */
  readonly isIdle?: boolean;
  readonly stores?: number;
  /** How many records of history and versions may remain after a load. */
  readonly garbageMax?: number;
  readonly warmUp?: Load;
  readonly loads: readonly Load[];
  /** The virtual time for a load and the collection of its garbage. It is a multiple of the heartbeat intervals. */
  readonly periodMs?: number;
  /** It may return a check of the work in the background, which gets the number of operations so far. */
  readonly prepare?: (calm: CalmCluster, engines: CountedEngines) => Promise<((count: number) => void) | void>;
  readonly run: (calm: CalmCluster, load: Load) => Promise<void>;
}

const loadsOf = (alone: number, together: number): Pick<Operation, 'warmUp' | 'loads'> => ({
  warmUp: { callers: 4, count: 8 },
  loads: [
    { callers: 1, count: alone },
    { callers: 64, count: together },
  ],
});

const calling =
  (call: (calm: CalmCluster, n: number) => Promise<unknown>): Operation['run'] =>
  async (calm, { callers = 1, count }) => {
    await Promise.all(
      Array.from({ length: callers }, async (_, caller) => {
        for (let n = caller; n < count; n += callers) {
          await call(calm, n);
        }
      }),
    );
  };

const puts = calling(({ db }, n) => db.put(KEYS[rowOf(n)]!, nextValue()));
const PUTS: Operation = { ...loadsOf(128, 512), periodMs: 30_000, run: puts };

/** Writes all rows, and gives each region a leader on a store of its own. */
export async function fill(calm: CalmCluster): Promise<void> {
  for (const name of ['balance-leader', 'balance-region'] as const) {
    await calm.admin.setSwitch(name, false);
  }
  for (const [i, key] of ['', BOUNDARY].entries()) {
    const { id, peers } = await calm.region(key);
    await calm.carryOut(calm.admin.transferLeader(id, peers[i]!.storeId));
  }
  // Later puts use another order, so that they leave live values in each file.
  await calling(({ db }, row) => db.put(KEYS[row]!, nextValue()))(calm, { callers: 64, count: ROWS });
}

/** Returns a check that a watch has delivered enough changes for a number of operations. */
async function watchAll(
  { db }: CalmCluster,
  fits: (changes: number, count: number) => boolean,
): Promise<(count: number) => void> {
  const watch = db.watch(all());
  await watch.ready;
  let changes = 0;
  void (async () => {
    for await (const _ of watch) {
      changes++;
    }
  })();
  return (count) => assert(fits(changes, count), `the watch has delivered ${changes} changes of ${count} operations`);
}

const TRACKER_REGIONS = 16;
const TRACKER_ISSUES = 1_920;
const tracker = new Tracker(TRACKER_ISSUES);
const choices = createRng(1);

/** Loads the issue tracker into its regions, whose leaders take turns among the stores, and gives it a stream and a worker. */
async function loadTracker(calm: CalmCluster): Promise<(count: number) => void> {
  const { admin, cluster, db } = calm;
  // The workload takes the ids of new issues from this clock.
  Date.now = () => 1.8e12 + Math.floor(cluster.scheduler.nowMs);
  const entries = Array.from({ length: TRACKER_ISSUES }, (_, n) =>
    tracker.loaded(n, Buffer.from(nextValue()).toString('base64', 0, 700)),
  );
  await db.writeMany(entries.flat().map((entry) => ({ type: 'put', ...entry })));
  const starts = Array.from({ length: TRACKER_REGIONS }, (_, i) => keyOf((i * tracker.tenants) / TRACKER_REGIONS));
  await calm.carryOut(admin.splitRegion((await calm.region('')).id, starts.slice(1)));
  await calm.sleep(2_000);
  for (const [i, key] of starts.entries()) {
    const { id, peers } = (await admin.region({ key })).region;
    await calm.carryOut(admin.transferLeader(id, peers[i % peers.length]!.storeId));
  }
  await admin.streams.create('tracker', { prefix: keyOf(), retentionMs: 10_000 });
  return watchAll(calm, (changes, count) => changes > count);
}

async function archive(calm: CalmCluster): Promise<(count: number) => void> {
  const store = new MemoryObjectStore();
  const storedBytes = (): number => [...store.objects.values()].reduce((sum, { length }) => sum + length, 0);
  // Restore points release the history, so an idle archive must make them more often than by default.
  void runArchive(calm.db, store, {}, { ...ARCHIVE_DEFAULTS, idleMs: 5_000, pollMs: 5_000 });
  await calm.sleep(10_000);
  const baseBytes = storedBytes();
  return (count) => assert(storedBytes() - baseBytes > count * KIB, 'the archive lacks some of the puts');
}

/** A transaction reads and writes two rows. No two callers share a row, so there are no conflicts. */
const transactions = (distance: number): Operation => ({
  ...loadsOf(64, 128),
  periodMs: 40_000,
  run: calling(({ db }, n) =>
    db.transaction(async (tx) => {
      const keys = [KEYS[rowOf(n)]!, KEYS[rowOf(n) ^ distance]!];
      await Promise.all(keys.map((key) => tx.get(key)));
      keys.forEach((key) => tx.put(key, nextValue()));
    }),
  ),
});

const MERGES = 8;
const MOVES = 4;

/** Moves one replica of the first region to the store that has none. */
const moves = calling(async (calm) => {
  const { id, peers } = await calm.region('');
  const free = [...calm.cluster.machines.values()].find((machine) =>
    peers.every(({ storeId }) => storeId !== machine.storeId),
  )!;
  await calm.carryOut(calm.admin.moveRegion(id, { fromStore: peers.at(-1)!.storeId, toStore: free.storeId }));
});

export const DEFINITIONS: Readonly<Record<OperationName, Operation>> = {
  get: {
    ...loadsOf(128, 512),
    run: calling(async ({ db }, n) => assert((await db.get(KEYS[rowOf(n)]!))?.length === KIB, 'a row is missing')),
  },
  'follower-get': {
    ...loadsOf(128, 512),
    run: calling(async ({ db }, n) => {
      assert((await db.get(KEYS[rowOf(n)]!, { read: 'follower' }))?.length === KIB, 'a row is missing');
    }),
  },
  scan: {
    ...loadsOf(32, 64),
    run: calling(async ({ db }, n) => {
      const rows = await db.scan(range(KEYS[rowOf(n) % (ROWS - SCAN_ROWS)]!, 'z'), { limit: SCAN_ROWS }).toArray();
      assert(rows.length === SCAN_ROWS, 'a row is missing');
    }),
  },
  // Half of these ranges are empty, and the others have one row.
  'small-scan': {
    ...loadsOf(128, 512),
    run: calling(async ({ db }, n) => {
      const rows = await db.scan(prefix(KEYS[rowOf(n)]! + '/'.repeat(n % 2)), { limit: 5 }).toArray();
      assert(rows.length === 1 - (n % 2), 'a row is missing');
    }),
  },
  put: PUTS,
  'put-archived': { ...PUTS, prepare: archive },
  'put-archived-cold': {
    ...PUTS,
    prepare: (calm, engines) => {
      engines.makeCold();
      return archive(calm);
    },
  },
  'put-watched': {
    ...PUTS,
    prepare: (calm) => watchAll(calm, (changes, count) => changes === count),
  },
  'put-versioned': {
    ...PUTS,
    periodMs: 40_000,
    run: async (calm, load) => {
      const snapshot = await calm.db.snapshot();
      await Promise.all([snapshot.get(KEYS[0]!), snapshot.get(BOUNDARY)]);
      await puts(calm, load);
      await snapshot.close();
    },
  },
  'txn-one-region': transactions(REGION_ROWS / 2),
  'txn-two-regions': transactions(REGION_ROWS),
  tracker: {
    // A stream keeps one more record on each replica than a watch does.
    garbageMax: 3 * (TRACKER_REGIONS + 1) * 5,
    warmUp: { callers: 16, count: 128 },
    loads: [
      { callers: 1, count: 128 },
      { callers: 64, count: 512 },
    ],
    periodMs: 40_000,
    prepare: loadTracker,
    run: calling(({ db }) => tracker.operation(transactInBraid(db))(() => choices.u32() / 2 ** 32)),
  },
  'moved-row': {
    stores: 4,
    warmUp: { count: REGION_ROWS },
    loads: [{ count: MOVES * REGION_ROWS }],
    periodMs: 30_000,
    run: (calm, { count }) => moves(calm, { count: count / REGION_ROWS }),
  },
  'tiny-move': {
    stores: 4,
    warmUp: { count: MOVES },
    loads: [{ count: 2 * MOVES }],
    periodMs: 30_000,
    prepare: async (calm) => {
      await calm.carryOut(calm.admin.splitRegion((await calm.region('')).id, [Buffer.from(KEYS[4]!)]));
      await calm.sleep(2_000);
    },
    run: moves,
  },
  merge: {
    warmUp: { count: 1 },
    loads: [{ count: MERGES }],
    periodMs: 10_000,
    prepare: async (calm) => {
      const boundaries = Array.from({ length: MERGES + 1 }, (_, i) => Buffer.from(KEYS[8 * (i + 1)]!));
      await calm.carryOut(calm.admin.splitRegion((await calm.region('')).id, boundaries));
      await calm.sleep(2_000);
    },
    run: calling(async (calm) => {
      const [target, source] = (await calm.admin.regions({ limit: 2 })).regions;
      await calm.carryOut(calm.admin.mergeRegions({ source: source!.id, target: target!.id }));
    }),
  },
  'idle-minute': { isIdle: true, loads: [{ count: 1 }], run: (calm) => calm.sleep(60_000) },
};
