/** When a disk counts as full, and how soon the store and PD learn of it. */
import { execFileSync } from 'node:child_process';
import { expect, test, vi } from 'vitest';
import { type StoreId, storeId } from '../../../src/base/ids.ts';
import { GIB, MIB } from '../../../src/base/units.ts';
import { fileSystemSpace } from '../../../src/server/data-dir.ts';
import { type FreeSpaceOptions, FreeSpaceWatch } from '../../../src/server/free-space.ts';
import { drainMicrotasks, ManualClock } from '../../support/manual-clock.ts';
import { SpaceBudget } from '../../../src/region/write/space-budget.ts';

function setUp(capacityBytes = 128 * MIB) {
  const clock = new ManualClock();
  const state = {
    availableBytes: capacityBytes,
    setting: 0,
    workingBytes: 10 * MIB,
    reusableBytes: 0,
    pd: [] as number[] | 'fails' | 'hangs',
    reports: 0,
    noted: [] as number[],
  };
  const cluster = { fullStores: [] as readonly StoreId[], space: new SpaceBudget() };
  const engine = {
    bytesWritten: 0,
    space: async () => state,
    noteFreeSpace: (...figures: number[]) => (state.noted = figures),
  };
  const store = {
    storeId: 1,
    lockedBytes: () => 0,
    regionsByKey: () => [{ peers: [1, 2, 3].map((id) => ({ storeId: id })) }],
  };
  const ballast = { bytes: 0, growthBytes: 0, adjust: vi.fn(), release: vi.fn() };
  const watch = new FreeSpaceWatch({
    env: { clock, log: { warn() {}, info() {}, debug() {} } },
    cluster,
    ballast,
    reserveBytes: () => state.setting,
    measureDisk: async () => ({ capacityBytes, availableBytes: state.availableBytes }),
    part: () => ({ engine, store }),
    async report() {
      state.reports++;
      await (state.pd === 'hangs' ? new Promise(() => {}) : undefined);
      watch.noteFullStores(Array.isArray(state.pd) ? state.pd.map(storeId) : undefined);
    },
  } as unknown as FreeSpaceOptions);
  watch.start();
  /** Runs the next check. @returns the time until it came */
  const check = async (): Promise<number> => {
    await drainMicrotasks();
    const beforeMs = clock.monoMs();
    await clock.step();
    return clock.monoMs() - beforeMs;
  };
  return { state, ballast, cluster, engine, watch, clock, check };
}

test.each([
  // Capacity, setting, reusable bytes, the least free space that is not full.
  [128 * MIB, 0, 0, 26 * MIB],
  [GIB, 0, 0, 74 * MIB],
  [5000 * MIB, 0, 0, 110 * MIB],
  [500 * GIB, 0, 0, 266 * MIB],
  [128 * MIB, 5 * MIB, 0, 5 * MIB],
  [128 * MIB, 0, 6 * MIB, 20 * MIB],
  [128 * MIB, 0, 64 * MIB, 6.5 * MIB],
  [128 * MIB, 0, 96 * MIB, 3.25 * MIB],
])(
  'a disk of %i bytes with the setting %i and %i reusable bytes is full below %i',
  async (capacity, setting, reusableBytes, least) => {
    const { state, cluster, check } = setUp(capacity);
    Object.assign(state, { setting, reusableBytes, availableBytes: least });
    await check();
    expect([cluster.fullStores, state.reports, state.noted[0]]).toEqual([[], 0, least]);
    state.availableBytes--;
    await check();
    expect([cluster.fullStores, state.reports]).toEqual([[1], 1]);
  },
);

test('the ballast yields to a replica that lacks space, and does not grow for a while', async () => {
  const { ballast, cluster, clock, check } = setUp();
  await check();
  cluster.space.noteNeed(cluster.space.measured.allowances.minority + MIB);
  cluster.space.noteNeed(0);
  ballast.adjust.mockClear();
  await check();
  const startMs = clock.monoMs();
  for (let i = 0; i < 1_000 && ballast.adjust.mock.calls.length === 0; i++) {
    await check();
  }
  expect([ballast.release.mock.calls, Math.round((clock.monoMs() - startMs) / 1_000)]).toEqual([[[MIB, 0]], 30]);
});

test.each([
  [16 * MIB, 1],
  [16 * MIB + 1, 0],
])('after another program has taken %i bytes, the ballast yields %i times', async (takenBytes, times) => {
  const { state, ballast, cluster, check } = setUp();
  await check();
  state.availableBytes -= takenBytes;
  cluster.space.noteNeed(GIB);
  await check();
  expect(ballast.release).toHaveBeenCalledTimes(times);
});

test('is measured more often near the reserve, and not after a stop', async () => {
  const { state, watch, clock, check } = setUp(500 * GIB);
  expect(await check()).toBe(1000);
  state.availableBytes = 267 * MIB;
  await check();
  expect(await check()).toBe(25);
  watch.stop();
  expect(clock.pendingCount).toBe(0);
});

test('while a disk is full, PD is asked again after each MiB and each second', async () => {
  const { state, cluster, engine, check } = setUp();
  Object.assign(state, { availableBytes: 25 * MIB, pd: [1] });
  await check();
  state.pd = [1, 2];
  await check();
  expect([cluster.fullStores, state.reports]).toEqual([[1], 1]);
  engine.bytesWritten += MIB;
  await check();
  expect(cluster.fullStores).toEqual([1, 2]);
  state.availableBytes = 27 * MIB;
  await check();
  expect(cluster.fullStores).toEqual([2]);
  state.pd = [];
  for (let ms = 0; ms < 1000;) {
    ms += await check();
  }
  expect([cluster.fullStores, state.reports]).toEqual([[], 4]);
});

test.each(['fails', 'hangs'] as const)(
  'if PD %s, the other replicas are taken to be as full as this one',
  async (pd) => {
    const { state, cluster, check } = setUp();
    Object.assign(state, { availableBytes: 25 * MIB, pd });
    for (let i = 0; i < 12; i++) {
      await check();
    }
    expect(cluster.fullStores).toEqual([1, 2, 3]);
    state.availableBytes = 27 * MIB;
    await check();
    expect(cluster.fullStores).toEqual([]);
  },
);

test.each([
  [
    [2, 3],
    [2, 3],
  ],
  [[1, 2, 3], []],
])('a store that has room and loses PD, which named %j as full, goes by %j', async (told, full) => {
  const { watch, cluster } = setUp();
  watch.noteFullStores(told.map(storeId));
  watch.noteFullStores(undefined);
  expect(cluster.fullStores).toEqual(full);
});

test('the capacity of a file system leaves out reserved blocks, as df does', async ({ skip }) => {
  skip(process.platform !== 'linux');
  const [, row = ''] = execFileSync('df', ['-Pk', '.'], { encoding: 'utf8' }).split('\n');
  const [, , usedKib = 0, availableKib = 0] = row.split(/\s+/).map(Number);
  const { capacityBytes } = await fileSystemSpace('.');
  // Other processes write meanwhile, which moves blocks from one term of the sum to the other.
  expect(capacityBytes / (1024 * (usedKib + availableKib))).toBeCloseTo(1, 2);
});
