/** Followers replace a leader as soon as their promise has ended, and never earlier, whatever the settings of each store are. */
import { describe, expect } from 'vitest';
import { LatencyHistogram } from '../../src/base/histogram.ts';
import { DEFAULT_LEASE_MS } from '../../src/raft/lease-length.ts';
import { type Scenario, scenario } from './support/scenario.ts';

const LONG = { electionTicks: 50, leaderLeaseMs: 4_000 };

async function servesImmediately(s: Scenario): Promise<boolean> {
  const { answers } = s.askRead(1, s.regionAt('z'), 'z');
  await s.cluster.advance(0.1);
  return answers[0] === 'ok';
}

/** Returns the time until a store other than 1 is the leader. */
async function untilReplaced(s: Scenario): Promise<number> {
  const startMs = s.cluster.scheduler.nowMs;
  await s.cluster.until('another leads', () => [2, 3].some((store) => s.status(store, 1)?.role === 'leader'));
  return s.cluster.scheduler.nowMs - startMs;
}

async function restartWith(s: Scenario, stores: readonly number[], config: Partial<typeof LONG>): Promise<void> {
  for (const store of stores) {
    s.cluster.ownConfigs.set(store, config);
    s.cluster.crash(store);
    s.cluster.reboot(store);
  }
  await s.cluster.until('the stores run', () => stores.every((store) => s.cluster.isUp(store)));
}

describe.each([
  ['an awake', 0, 278, 320],
  ['a hibernating', 1, 300, 650],
])('%s region', (_, hibernateFromRegions, soonestMs, latestMs) => {
  const config = {
    hibernateFromRegions,
    leaderLeaseMs: DEFAULT_LEASE_MS,
    consistencyCheckMs: 0,
    abnormalLeaderMissingMs: 60_000,
    maxLeaderMissingMs: 120_000,
  };
  const options = { isExact: true, config };

  async function withLease(s: Scenario): Promise<void> {
    await s.cluster.mustTransferLeader(1, 1);
    await s.cluster.advance(8_000);
    await s.put('a', 'old');
    await s.cluster.mustGet('a');
    expect(await servesImmediately(s)).toBe(true);
    expect(s.status(2, 1)?.isAsleep).toBe(hibernateFromRegions === 1);
  }

  for (const fault of ['crash', 'isolate'] as const) {
    scenario(`has one election when the promise ends after a ${fault} with a reset`, options, async (s) => {
      await withLease(s);
      const { term } = s.status(2, 1)!;
      s.cluster[fault](1);
      s.cluster.resetConnections(1);
      const tookMs = await untilReplaced(s);
      expect(tookMs).toBeGreaterThan(soonestMs - 10);
      expect(tookMs).toBeLessThan(latestMs);
      expect(s.status(2, 1)?.term).toBe(term + 1);
      expect(fault === 'isolate' && (await servesImmediately(s))).toBe(false);
    });
  }

  for (const lagging of [2, 3]) {
    scenario(`elects the other follower soon if store ${lagging} lacks an entry`, options, async (s) => {
      await withLease(s);
      s.cluster.drop(({ from, to }) => from.storeId === 1 && to.storeId === lagging);
      await s.put('a', 'new');
      s.cluster.crash(1);
      s.cluster.resetConnections(1);
      expect(await untilReplaced(s)).toBeLessThan(latestMs + 200);
      expect(await s.cluster.mustGet('a')).toBe('new');
    });
  }

  scenario(
    'keeps its leader through resets, and waits for the timeout if that leader falls silent',
    options,
    async (s) => {
      await withLease(s);
      const { term } = s.status(2, 1)!;
      for (let i = 0; i < 10; i++) {
        s.cluster.resetConnections(1);
        await s.cluster.advance(370);
      }
      expect(s.status(2, 1)?.term).toBe(term);
      await s.put('a', 'new');
      s.cluster.isolate(1);
      expect(await untilReplaced(s)).toBeGreaterThan(890);
    },
  );

  scenario('serves no stale read if only its leader has a long lease', options, async (s) => {
    await restartWith(s, [1], LONG);
    await withLease(s);
    s.cluster.isolate(1);
    expect(await untilReplaced(s)).toBeLessThan(3_000);
    expect(await servesImmediately(s)).toBe(false);
  });

  scenario('keeps a long promise through a restart with a short timeout', options, async (s) => {
    await restartWith(s, [1, 2, 3], LONG);
    await withLease(s);
    s.cluster.isolate(1);
    await s.cluster.advance(1_000);
    expect(await servesImmediately(s)).toBe(true);
    await restartWith(s, [2, 3], {});
    await untilReplaced(s);
    expect(await servesImmediately(s)).toBe(false);
    const startMs = s.cluster.scheduler.nowMs;
    await restartWith(s, [2], {});
    expect(s.cluster.scheduler.nowMs - startMs).toBeLessThan(100);
  });

  for (const roundTripMs of [2, 60, 200]) {
    scenario(`serves its reads locally with a round trip of ${roundTripMs} ms`, options, async (s) => {
      await withLease(s);
      // A hibernating leader wakes once to announce its last commit.
      await s.cluster.advance(6_000);
      s.cluster.setNetwork({ delayMs: [roundTripMs / 2, roundTripMs / 2] });
      const served: boolean[] = [];
      for (let i = 0; i < 200; i++) {
        served.push(await servesImmediately(s));
        await s.cluster.advance(47);
      }
      expect(served.slice(70)).not.toContain(false);
    });
  }
});

scenario('a leader whose syncs take a second waits longer for its followers', { isExact: true }, async (s) => {
  await s.cluster.mustTransferLeader(1, 1);
  // A leader whose store hears no other store steps down without a quorum check.
  s.cluster.machine(1).store?.fitness.links.watch([2, 3]);
  const syncs = new LatencyHistogram();
  syncs.observe(1_000);
  Object.defineProperty(s.cluster.machine(1).engine, 'writes', { value: { syncs, pendingMs: 0, waiting: 0 } });
  s.cluster.drop(({ to, body }) => to.storeId === 1 && body.type === 'raft');
  await s.cluster.advance(3_000);
  expect(s.status(1, 1)?.role).toBe('leader');
  await s.cluster.until('it steps down', () => s.status(1, 1)?.role !== 'leader');
});
