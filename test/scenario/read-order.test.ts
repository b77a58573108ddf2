/** No read shows less than an earlier one did, also where the Raft log and the database of a store are slow separately. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { openPart } from '../../src/region/changes/boundary.ts';
import { regionId } from '../../src/base/ids.ts';
import type { Target } from '../sim/storage/device.ts';
import { type Scenario, scenario, type ScenarioOptions } from './support/scenario.ts';

const SLOW_MS = 300;

/** No periodic work interrupts the fast path. */
const withStorage = (hasFastPath: boolean): ScenarioOptions => ({
  isExact: true,
  storage: { limits: {}, cacheBytes: 100_000, delays: { log: [0, 0], database: [0, 0] } },
  config: {
    deputyFromRegions: Number(hasFastPath),
    consistencyCheckMs: 0,
    pdHeartbeatMs: 60_000,
    maintenanceTickMs: 4_000,
  },
});

function slowDown(s: Scenario, store: number, target: Target, delayMs: number): void {
  s.cluster.machine(store).storage!.delays[target] = [delayMs, delayMs];
}

/** The stores begin to use the Raft log files with their first periodic work. */
async function untilLogFiles(s: Scenario): Promise<void> {
  await s.cluster.advance(4_200);
  await s.put('k', 'first');
  expect(s.cluster.storageCounts['log segments created']).toBe(3);
}

const read = (s: Scenario, store: number, key: string, isReplicaRead = false) =>
  s.cluster.readAt(store, s.region(1), s.peerOn(1, store).id, key, isReplicaRead, true);

const fastPathOn = (s: Scenario, store: number) => s.cluster.store(store).mailboxes.replicas.get(regionId(1))?.fastPath;

/** Commits `k=new` through the followers alone, and lets them know with a second entry. The leader has executed neither. */
async function commitAheadOfOwnLog(s: Scenario, leader: number): Promise<void> {
  slowDown(s, leader, 'log', 3 * SLOW_MS);
  const put = s.askWrite(leader, s.region(1), 'k', 'new');
  await s.cluster.advance(15);
  s.askWrite(leader, s.region(1), 'other', '1');
  await s.cluster.advance(15);
  expect(put.answers).toEqual([]);
  s.expectRow('k', 'new');
}

async function expectNewAt(s: Scenario, leader: number): Promise<void> {
  const later = read(s, leader, 'k');
  slowDown(s, leader, 'log', 0);
  expect(await s.cluster.run(later)).toEqual({ value: 'new' });
}

describe.each([false, true])('a leader whose log is late, with the fast path: %s', (hasFastPath) => {
  for (const [who, store] of [
    ['the previous leader', 1],
    ['a follower of the previous leader', 3],
  ] as const) {
    scenario(`shows what a read has shown that waited at ${who}`, withStorage(hasFastPath), async (s) => {
      await untilLogFiles(s);
      // One batch keeps the database busy, so that the next one holds both the old value and the new one.
      slowDown(s, store, 'database', SLOW_MS);
      await s.put('busy', '1');
      await s.put('busy', '2');
      await s.cluster.advance(40);
      await s.put('k', 'old');
      const waiting = read(s, store, 'k', store !== 1);
      await s.cluster.advance(10);
      s.askAdmin(1, s.region(1), { type: 'transfer-leader', peer: s.peerOn(1, 2) });
      await s.cluster.until('store 2 leads', () => s.cluster.leaderStore(1) === 2, 50);
      await s.cluster.advance(40);
      expect(await s.cluster.run(read(s, 2, 'k'))).toEqual({ value: 'old' });
      await commitAheadOfOwnLog(s, 2);
      expect(await s.cluster.run(waiting)).toEqual({ value: 'new' });
      slowDown(s, store, 'database', 0);
      await expectNewAt(s, 2);
    });
  }

  scenario('shows what a follower has applied, and reads other keys meanwhile', withStorage(hasFastPath), async (s) => {
    await untilLogFiles(s);
    for (let i = 0; i < 8; i++) {
      await s.put('k', `old ${i}`);
      await s.cluster.advance(30);
    }
    await commitAheadOfOwnLog(s, 1);
    await s.cluster.advance(25);
    expect(await s.cluster.valueOn(2, 'k')).toBe('new');
    if (hasFastPath) {
      const fromMs = s.cluster.scheduler.nowMs;
      expect(await s.cluster.run(read(s, 1, 'a'))).toEqual({ value: '1' });
      expect(s.cluster.scheduler.nowMs - fromMs).toBeLessThan(1);
    }
    expect(fastPathOn(s, 1) !== undefined).toBe(hasFastPath);
    await expectNewAt(s, 1);
  });
});

scenario('a leader shows the change that a follower has for a watcher', withStorage(true), async (s) => {
  await untilLogFiles(s);
  const wish = { keepsPrevious: false, retentionMs: 60_000, untilMs: 0 };
  await s.cluster.mustAdmin(1, () => ({ type: 'capture', wish }));
  await s.put('k', 'old');
  await s.cluster.advance(50);
  slowDown(s, 2, 'database', SLOW_MS);
  await commitAheadOfOwnLog(s, 1);
  // A waiting watcher is given these without a read index.
  const store = s.cluster.store(2);
  const changes = store.historyTail(regionId(1))?.changesOf(openPart(store.regionById(regionId(1))!)!) ?? [];
  expect(changes.at(-1)?.change).toMatchObject({ value: utf8('new') });
  slowDown(s, 2, 'database', 0);
  await expectNewAt(s, 1);
});

scenario('a late store sends its waiting reads to the next leader', withStorage(false), async (s) => {
  await untilLogFiles(s);
  await commitAheadOfOwnLog(s, 1);
  const waiting = read(s, 1, 'k');
  await s.cluster.advance(10);
  s.askAdmin(1, s.region(1), { type: 'transfer-leader', peer: s.peerOn(1, 2) });
  await s.cluster.until('store 2 leads', () => s.cluster.leaderStore(1) === 2, 50);
  await s.cluster.advance(40);
  s.cluster.machine(1).clock.stall(SLOW_MS);
  expect(await s.cluster.run(waiting)).toMatchObject({ error: { type: 'not-leader', leader: s.peerOn(1, 2) } });
  slowDown(s, 1, 'log', 0);
});
