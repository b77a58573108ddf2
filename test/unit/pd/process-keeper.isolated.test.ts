import { describe, expect, test, vi } from 'vitest';
import { sleep } from '../../../src/env/clock.ts';
import { FEATURE_LEVEL, FLOOR_LEVEL, versionOfLevel } from '../../../src/meta/feature-level.ts';
import type { ClusterReport, ProcessReport } from '../../../src/meta/heartbeat.ts';
import type { PdNode } from '../../../src/pd/pd-node.ts';
import { processProblems } from '../../../src/pd/time/process-problems.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { Machine, store } from './machine.ts';
import { S } from './world.ts';

// A version may have the level of the last release, but these tests need a level to rise from.
vi.mock('../../../src/meta/feature-level.ts', async (original) => {
  const levels = await original<{ FEATURE_LEVEL: number }>();
  return { ...levels, FLOOR_LEVEL: levels.FEATURE_LEVEL - 1 };
});

const HOUR = 3_600_000;

const statsOf = (id: number) => ({
  storeId: S(id),
  capacityBytes: 1,
  availableBytes: 1,
  usedBytes: 0,
  regionCount: 0,
  sendingSnapshots: 0,
  receivingSnapshots: 0,
  applyingSnapshots: 0,
  startTimeSeconds: 1,
  isBusy: false,
  isStopping: false,
});

/** A store reports and gets its answer. @param offMs how far its clock is off; undefined if it says nothing about its process */
async function report(machine: Machine, node: PdNode, id: number, offMs: number | undefined): Promise<ClusterReport> {
  const own: ProcessReport = { wallMs: trueMs(machine) + (offMs ?? 0), featureLevel: FEATURE_LEVEL, version: '0.2.0' };
  expect(
    node.stores.onStoreHeartbeat({ ...statsOf(id), ...(offMs === undefined ? {} : { process: own }) }),
  ).toBeUndefined();
  return machine.settle(node.processes.report());
}

/** What a right clock shows: the machine's own may be off. */
const trueMs = (machine: Machine): number => TRUE_START + machine.clock.monoMs() + (passedMs.get(machine) ?? 0);
const TRUE_START = 1_700_000_000_000;
/** Time that passed before the present life of a machine. */
const passedMs = new WeakMap<Machine, number>();

/** Power loss; the next life begins `awayMs` later, with a clock that is `offMs` off. */
function restart(machine: Machine, awayMs: number, offMs: number): Promise<PdNode> {
  const passed = (passedMs.get(machine) ?? 0) + machine.clock.monoMs() + awayMs;
  passedMs.set(machine, passed);
  machine.crash();
  machine.clock = new ManualClock(TRUE_START + passed + offMs);
  return machine.start();
}

async function withStores(count: number): Promise<{ machine: Machine; node: PdNode }> {
  const machine = new Machine();
  const node = await machine.bootstrapped();
  for (let id = 2; id <= count; id++) {
    expect(await machine.settle(node.stores.putStore(store(id), 1, FEATURE_LEVEL))).toBeUndefined();
  }
  return { machine, node };
}

describe('cluster time', () => {
  test('is that of the majority, whichever one process is hours off', async () => {
    for (const offMs of [4 * HOUR, -4 * HOUR]) {
      const { machine, node } = await withStores(3);
      await report(machine, node, 1, offMs);
      await report(machine, node, 2, 0);
      const { timeMs } = await report(machine, node, 3, 0);
      expect(timeMs).toBeGreaterThan(trueMs(machine) - 1_000);
      expect(timeMs).toBeLessThanOrEqual(trueMs(machine));
    }
  });

  test('is not known to a new leader before enough processes have reported, and never goes back', async () => {
    const { machine, node } = await withStores(3);
    await report(machine, node, 1, 0);
    await report(machine, node, 2, 0);
    const before = (await report(machine, node, 3, 0)).timeMs as number;
    // Back at once, with a clock that is four hours ahead.
    const next = await restart(machine, 10, 4 * HOUR);
    expect((await report(machine, next, 1, 0)).timeMs).toBeUndefined();
    expect((await report(machine, next, 2, 0)).timeMs).toBeUndefined();
    await report(machine, next, 3, 0);
    await machine.settle(sleep(machine.clock, 1_000, 'test'));
    const { timeMs } = await report(machine, next, 3, 0);
    expect(timeMs).toBeGreaterThanOrEqual(before);
    expect(timeMs).toBeLessThanOrEqual(trueMs(machine));
    // One store stays away: the others are enough after a while.
    const last = await restart(machine, HOUR, -4 * HOUR);
    await report(machine, last, 2, 0);
    await report(machine, last, 3, 0);
    await machine.settle(sleep(machine.clock, 4_000, 'test'));
    const later = (await report(machine, last, 3, 0)).timeMs as number;
    expect(later).toBeGreaterThan((timeMs as number) + HOUR);
    expect(later).toBeLessThanOrEqual(trueMs(machine));
  });

  test('does not go back when all clocks were set back while nothing ran', async () => {
    const { machine, node } = await withStores(1);
    const before = (await report(machine, node, 1, 0)).timeMs as number;
    const next = await restart(machine, 0, -HOUR);
    const { timeMs } = await report(machine, next, 1, -HOUR);
    expect(timeMs).toBeGreaterThanOrEqual(before);
    expect(timeMs).toBeLessThan(before + 1_000);
  });

  test('timestamps do not follow the clock of a leader that is hours ahead', async () => {
    const { machine, node } = await withStores(3);
    const before = await machine.settle(node.timestamps.allocate(1));
    const next = await restart(machine, 0, 4 * HOUR);
    const after = await machine.settle(next.timestamps.allocate(1));
    expect(after.physical).toBeGreaterThan(before.physical);
    expect(after.physical).toBeLessThan(before.physical + 60_000);
    for (const id of [1, 2, 3]) {
      await report(machine, next, id, 0);
    }
    await machine.settle(sleep(machine.clock, 20_000, 'test'));
    const { physical } = await machine.settle(next.timestamps.allocate(1));
    expect(Math.abs(physical - trueMs(machine))).toBeLessThan(1_000);
  });
});

describe('feature level', () => {
  test('is at the floor before PD serves, so that an older store is refused', async () => {
    const machine = new Machine();
    const node = await machine.bootstrapped();
    expect(node.processes.featureLevel).toBe(FLOOR_LEVEL);
    expect(await machine.settle(node.stores.putStore(store(2), 1, FLOOR_LEVEL - 1))).toMatchObject({
      code: 'ProgramTooOld',
    });
  });

  test('rises when the last registered store has it, never goes down and outlives a restart', async () => {
    const machine = new Machine();
    const node = await machine.bootstrapped();
    expect(await machine.settle(node.stores.putStore(store(1)))).toBeUndefined();
    expect(await machine.settle(node.stores.putStore(store(2), 1, FEATURE_LEVEL))).toBeUndefined();
    expect((await report(machine, node, 1, undefined)).featureLevel).toBe(FLOOR_LEVEL);
    expect((await report(machine, node, 2, 0)).featureLevel).toBe(FLOOR_LEVEL);
    const [problem] = processProblems(node.processes.status());
    expect(problem?.message).toContain('store 1 runs an older version');
    expect(problem?.hint).toContain(versionOfLevel(FEATURE_LEVEL));
    // The last old store is upgraded.
    expect(await machine.settle(node.stores.putStore(store(1), 2, FEATURE_LEVEL))).toBeUndefined();
    expect((await report(machine, node, 1, 0)).featureLevel).toBe(FEATURE_LEVEL);
    expect(processProblems(node.processes.status())).toEqual([]);
    const next = await restart(machine, 0, 0);
    expect(next.processes.featureLevel).toBe(FEATURE_LEVEL);
    const refused = await machine.settle(next.stores.putStore(store(2), 3));
    expect(refused).toMatchObject({
      code: 'ProgramTooOld',
      message: expect.stringContaining(
        `store 2 runs braid ${versionOfLevel(FLOOR_LEVEL)} (feature level ${FLOOR_LEVEL}), but this cluster uses feature level ${FEATURE_LEVEL}`,
      ),
      hint: expect.stringContaining(`install braidkv ${versionOfLevel(FEATURE_LEVEL)} or newer`),
    });
  });

  test('waits for stores that a new leader has not heard from, and not for removed ones', async () => {
    const { machine, node } = await withStores(2);
    expect((await report(machine, node, 2, 0)).featureLevel).toBe(FLOOR_LEVEL);
    const options = { physicallyDestroyed: true, dryRun: false, actor: 'test' };
    expect(await machine.settle(node.stores.manager.setState(S(1), 'removing', options))).toBeUndefined();
    expect((await report(machine, node, 2, 0)).featureLevel).toBe(FEATURE_LEVEL);
  });

  test('does not rise while an old store registers', async () => {
    const { machine, node } = await withStores(1);
    const joining = node.stores.putStore(store(2));
    expect((await report(machine, node, 1, 0)).featureLevel).toBe(FLOOR_LEVEL);
    expect(await machine.settle(joining)).toBeUndefined();
    expect((await report(machine, node, 1, 0)).featureLevel).toBe(FLOOR_LEVEL);
    expect((await report(machine, node, 2, undefined)).featureLevel).toBe(FLOOR_LEVEL);
  });
});

describe('a store that is rolled back', () => {
  const OLD = FEATURE_LEVEL - 1;

  test.each([
    ['start count, although the clock went back', 1, 0],
    ['start time, if it has no start count', undefined, 9],
  ])('keeps the level down, because a late heartbeat is recognized by its %s', async (_, starts, startTimestamp) => {
    const { machine, node } = await withStores(2);
    await machine.settle(node.stores.putStore({ ...store(2), startTimestamp }, 2, OLD));
    const process = { wallMs: trueMs(machine), featureLevel: FEATURE_LEVEL, version: '', starts };
    node.stores.onStoreHeartbeat({ ...statsOf(2), process });
    expect((await report(machine, node, 1, 0)).featureLevel).toBe(OLD);
  });

  test('is heard, although its version sends no start count', async () => {
    const { machine, node } = await withStores(2);
    await machine.settle(node.stores.putStore({ ...store(2), startTimestamp: 9 }, 2, OLD));
    const process = { wallMs: trueMs(machine), featureLevel: OLD, version: '' };
    node.stores.onStoreHeartbeat({ ...statsOf(2), startTimeSeconds: 9, regionCount: 7, process });
    expect(node.placement.cluster.store(S(2))?.stats?.regionCount).toBe(7);
  });

  test('too late is reported until it is upgraded', async () => {
    const { machine, node } = await withStores(2);
    await report(machine, node, 1, 0);
    await machine.settle(node.stores.putStore(store(2), 2, OLD));
    expect(processProblems(node.processes.status())).toMatchObject([{ code: 'ProgramTooOld', storeId: 2 }]);
    await machine.settle(node.stores.putStore(store(2), 3, FEATURE_LEVEL));
    expect(processProblems(node.processes.status())).toEqual([]);
  });
});
