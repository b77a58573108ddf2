/** A store whose disk hangs gives up its leaders, gets none until the disk works again, and says so. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { RECOVERY_MS, STALL_MS } from '../../src/engine/disk-watch.ts';
import type { Target } from '../sim/storage/device.ts';
import { type Scenario, scenario, type ScenarioOptions } from './support/scenario.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';

const HANG_MS = 30_000;
const LIMIT_MS = 10_000;
const OPTIONS: ScenarioOptions = {
  storage: { limits: {}, cacheBytes: 100_000, delays: { log: [0, 0], database: [0, 0] } },
  config: {
    consistencyCheckMs: 0,
    hibernateFromRegions: 1,
    abnormalLeaderMissingMs: 60_000,
    maxLeaderMissingMs: 120_000,
  },
};

/** Writes that begin from now on take so long. */
function delay(s: Scenario, store: number, target: Target, delayMs: number): void {
  s.cluster.machine(store).storage!.delays[target] = [delayMs, delayMs];
}

/** Lets one write of each of the stores hang. */
async function hang(s: Scenario, stores: readonly number[], target: Target, forMs: number = HANG_MS): Promise<void> {
  stores.forEach((store) => delay(s, store, target, forMs));
  const region = s.regionAt('x');
  for (let i = 0; i < 2; i++) {
    s.askWrite(s.cluster.leaderStore(region.id)!, region, 'x', 'hangs');
    await s.cluster.advance(400);
  }
  stores.forEach((store) => delay(s, store, target, 0));
}

const leaders = (s: Scenario, store: number): number => s.cluster.store(store).leaderCount();
const isStalled = (s: Scenario, store: number): boolean => s.cluster.store(store).diskStall !== undefined;

describe.each(['log', 'database'] as const)('a store whose %s hangs', (target) => {
  scenario('hands over all its leaders, hibernating ones too, and takes none until it recovers', OPTIONS, async (s) => {
    await s.cluster.mustAdmin(1, () => ({ type: 'split', keys: ['d', 'h', 'm'].map(utf8) }));
    await s.cluster.advance(3_000);
    for (const key of ['a', 'd', 'h', 'm']) {
      await s.cluster.mustTransferLeader(s.regionAt(key).id, 1);
    }
    await s.cluster.advance(2_000);
    await hang(s, [1], target);
    await s.cluster.until(
      'others lead',
      () => leaders(s, 2) + leaders(s, 3) === 4 && leaders(s, 1) === 0,
      LIMIT_MS - 800,
    );
    expect(s.cluster.store(1).diskStall?.reason).toBe('the disk is stalled: a write did not complete within 5 s');
    await s.cluster.mustPut('y', 'while stalled', 1_000);
    s.expectRow('y', 'while stalled');

    // An idle region, of which the stalled store has every entry.
    const idle = s.regionAt('a');
    const leader = s.cluster.leaderStore(idle.id)!;
    await s.cluster.run(s.cluster.admin(idle.id, { type: 'transfer-leader', peer: s.peerOn(idle, 1) }));
    await s.cluster.advance(2_000);
    s.cluster.crash(leader);
    const fromMs = s.cluster.scheduler.nowMs;
    await s.cluster.until('some time has passed', () => {
      expect(s.cluster.store(1).inspect().replicas.get(idle.id)?.fsm.replica.role).toBe('follower');
      return s.cluster.scheduler.nowMs > fromMs + 5_000;
    });
    await s.cluster.restart(leader);

    await s.cluster.until('the stall is over', () => !isStalled(s, 1), HANG_MS + RECOVERY_MS);
    await s.cluster.mustTransferLeader(idle.id, 1);
  });
});

scenario(
  'a leader with a stalled disk passes over a successor whose disk is stalled, too',
  { ...OPTIONS, stores: 5, firstPeers: [1, 2, 3, 4, 5].map((store) => [store, 'voter'] as const) },
  async (s) => {
    await s.cluster.advance(1_000);
    await hang(s, [1, 2], 'database');
    await s.cluster.until('a healthy store leads', () => (s.cluster.leaderStore(1) ?? 0) > 2, LIMIT_MS - 800);
  },
);

scenario('a store whose read hangs hands over its leadership, and can lead again afterwards', OPTIONS, async (s) => {
  const { disk, engine } = s.cluster.machine(1);
  disk.setBehavior({ readDelayMs: [HANG_MS, HANG_MS] });
  const read = engine!.scan({ range: FULL_RANGE, limit: 1 });
  await s.cluster.until('another store leads', () => (s.cluster.leaderStore(1) ?? 1) !== 1, HANG_MS - LIMIT_MS);
  expect(s.cluster.store(1).diskStall?.reason).toContain('a read did not complete');
  disk.setBehavior({ readDelayMs: [0, 0] });
  await s.put('y', 'while stalled');
  await s.cluster.until('the stall is over', () => !isStalled(s, 1), 2 * HANG_MS);
  await s.cluster.run(read);
  await s.cluster.mustTransferLeader(1, 1);
});

scenario('a slow write, or a process that was paused during one, is no stall', OPTIONS, async (s) => {
  await s.cluster.advance(1_000);
  await hang(s, [1], 'log', STALL_MS - 500);
  const isOver = (untilMs: number) => (): boolean => {
    expect([isStalled(s, 1), isStalled(s, 2)]).toEqual([false, false]);
    return s.cluster.scheduler.nowMs > untilMs;
  };
  await s.cluster.until('the write is over', isOver(s.cluster.scheduler.nowMs + STALL_MS));
  expect(s.cluster.leaderStore(1)).toBe(1);
  await hang(s, [2], 'log', 2_000);
  s.cluster.machine(2).clock.stall(2 * STALL_MS);
  await s.cluster.until('the pause is over', isOver(s.cluster.scheduler.nowMs + 3 * STALL_MS));
});

scenario('stores whose disks all stall at once serve again when they recover', OPTIONS, async (s) => {
  await s.cluster.advance(1_000);
  await hang(s, [1, 2, 3], 'log', 8_000);
  await s.cluster.until('all are stalled', () => [1, 2, 3].every((store) => isStalled(s, store)), LIMIT_MS);
  await s.cluster.mustPut('y', 'recovered', LIMIT_MS);
  s.expectRow('y', 'recovered');
});
