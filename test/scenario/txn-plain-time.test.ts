/** Values that a plain region has treated as expired stay expired when it becomes versioned, even if PD's timestamps are behind. */
import { describe, expect, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { standsForRemoval } from '../../src/codec/command.ts';
import { WALL_START_MS } from '../sim/sim-clock.ts';
import { put } from '../support/store-harness.ts';
import { type Scenario, scenario } from './support/scenario.ts';
import { Transactions } from './support/transactions.ts';

const EXACT = { isExact: true };
const TTL_MS = 200;
const START = { type: 'versioning', enables: true } as const;

function withTimestampsAhead(s: Scenario, aheadMs: number): Transactions {
  const t = new Transactions(s);
  t.isTimelineFetched = true;
  t.aheadMs = aheadMs;
  return t;
}

/** Writes `b` and `c`, which expire together. */
async function writePair(s: Scenario, t: Transactions): Promise<void> {
  const nowMs = Math.floor(WALL_START_MS + s.cluster.scheduler.nowMs);
  // Some seeds tell a store a time that is seconds old.
  s.cluster.pdDeaf.add(1);
  s.cluster.store(1).cluster.observe({ timeMs: nowMs, featureLevel: 1 });
  for (const key of ['b', 'c']) {
    const op = { type: 'put', key: utf8(key), value: utf8('5'), expireAtMs: nowMs + TTL_MS } as const;
    expect(await s.cluster.run(t.plainWrite(key, op))).toBe('ok');
  }
}

/** Lets the pair expire. A read removes only `b`. */
async function expirePair(s: Scenario, t: Transactions): Promise<void> {
  await writePair(s, t);
  await s.cluster.advance(TTL_MS);
  expect(await s.cluster.run(t.plainGet('b'))).toBe('absent');
}

/** Adds 1 to `c`, and returns the result. It is 6 if the addition has found the value live. */
async function increment(s: Scenario, t: Transactions): Promise<string> {
  const op = { type: 'increment', key: utf8('c'), by: 1, expireAtMs: 0 } as const;
  for (let i = 0; i < 100 && (await s.cluster.run(t.plainWrite('c', op))) !== 'ok'; i++) {
    await s.cluster.advance(100);
  }
  t.aheadMs = 0;
  return s.cluster.run(t.plainGet('c'));
}

async function finish(s: Scenario, t: Transactions): Promise<void> {
  t.aheadMs = 0;
  s.cluster.pdDeaf.delete(1);
  await s.put('b', 'last');
  await s.put('c', 'last');
}

describe('the start of versioning', () => {
  scenario('waits for timestamps that are behind', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -600);
    await expirePair(s, t);
    expect((await s.cluster.run(t.ask('c', START))).type).not.toBe('refused');
    expect(await t.get('c', t.ts())).toBeUndefined();
    expect(await increment(s, t)).toBe('1');
    await finish(s, t);
  });

  scenario('is not starved by the writes that arrive while it waits', EXACT, async (s) => {
    const traffic = s.traffic(['x', 'y']);
    await s.cluster.until('the clients write', () => traffic.succeeded > 20);
    const t = withTimestampsAhead(s, -600);
    await expirePair(s, t);
    expect((await s.cluster.run(t.ask('a', START))).type).not.toBe('refused');
    await finish(s, t);
  });

  for (const isTimeKnown of [true, false]) {
    const reason = isTimeKnown ? 'timestamps are more than a second behind' : 'the time of timestamps is unknown';
    scenario(`is refused while ${reason}, but only for a while`, EXACT, async (s) => {
      const t = withTimestampsAhead(s, -5_000);
      await expirePair(s, t);
      t.hasTimeline = isTimeKnown;
      expect(await s.cluster.run(t.ask('c', START))).toMatchObject({
        error: { type: 'server-is-busy', reason: expect.stringContaining("PD's timestamps have yet to reach") },
      });
      await t.enable('c');
      t.hasTimeline = true;
      expect(await t.get('c', t.ts())).toBeUndefined();
      await finish(s, t);
    });

    scenario(`is not refused while ${reason}, if no value was found expired`, EXACT, async (s) => {
      const t = withTimestampsAhead(s, -5_000);
      await writePair(s, t);
      t.hasTimeline = isTimeKnown;
      expect((await s.cluster.run(t.ask('c', START))).type).not.toBe('refused');
      t.hasTimeline = true;
      await finish(s, t);
    });
  }
});

scenario(
  'a conditional write waits for timestamps that are behind after a merge with a plain region',
  EXACT,
  async (s) => {
    const { left, right } = await s.twoRegions();
    const t = withTimestampsAhead(s, -5_000);
    await t.enable('z');
    await expirePair(s, t);
    await s.mergeAway(s.region(left.id), s.region(right.id));
    expect(await increment(s, t)).toBe('1');
    await finish(s, t);
  },
);

scenario(
  'the time of a store does not stay behind a timestamp at which it has found a value expired',
  EXACT,
  async (s) => {
    const t = withTimestampsAhead(s, 600);
    await t.enable('c');
    await writePair(s, t);
    const touch = { type: 'touch', key: utf8('c'), expireAtMs: 0 } as const;
    expect(await s.cluster.run(t.plainWrite('c', touch))).toBe('ok');
    expect(await s.cluster.run(t.plainGet('b'))).toBe('absent');
    await finish(s, t);
  },
);

describe('a start that waits for its timestamp', () => {
  scenario('waits for an entry in flight that finds a value expired', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -600);
    await writePair(s, t);
    await s.cluster.advance(TTL_MS);
    const held = s.hold(() => true);
    const touched = t.plainWrite('b', { type: 'touch', key: utf8('b'), expireAtMs: 0 });
    await s.cluster.advance(10);
    const started = t.ask('c', START);
    await s.cluster.advance(20);
    held.release();
    await s.cluster.run(Promise.all([touched, started]));
    expect(await t.get('c', t.ts())).toBeUndefined();
    await finish(s, t);
  });

  for (const [event, happen] of Object.entries({
    'a split': (s: Scenario) => s.cluster.mustSplit('c'),
    'a split that leaves the key in a new region': (s: Scenario) => s.cluster.mustSplit('d'),
    'a restart': async (s: Scenario) => {
      await s.cluster.settle();
      await s.restart(1);
      await s.lead(1, 1);
    },
  })) {
    scenario(`still waits after ${event}`, EXACT, async (s) => {
      const t = withTimestampsAhead(s, -9_000);
      await expirePair(s, t);
      s.cluster.pdDeaf.delete(1);
      await happen(s);
      await t.enable('c');
      expect(await increment(s, t)).toBe('1');
      await finish(s, t);
    });
  }

  scenario('asks PD only a few times', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -600);
    await expirePair(s, t);
    const fetches = vi.spyOn(t, 'ts');
    await t.enable('c');
    expect(fetches.mock.calls.length).toBeLessThan(10);
    await finish(s, t);
  });

  scenario('leaves a slow PD enough time to answer after the pause', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -900);
    await expirePair(s, t);
    const started = t.ask('c', START);
    await s.cluster.advance(100);
    const held = t.holdTimestamps();
    await s.cluster.until('the store asks again', () => held.given.length > 0);
    await s.cluster.advance(400);
    held.release();
    expect((await s.cluster.run(started)).type).not.toBe('refused');
    await finish(s, t);
  });

  scenario('does not share a fetch with an earlier write', EXACT, async (s) => {
    const { left, right } = await s.twoRegions();
    const t = withTimestampsAhead(s, -600);
    await t.enable('z');
    await s.mergeAway(s.region(left.id), s.region(right.id));
    await expirePair(s, t);
    const held = t.holdTimestamps();
    const first = t.plainWrite('b', put('b', 'first'));
    await s.cluster.until('the store asks', () => held.given.length > 0);
    const second = t.plainWrite('b', put('b', 'second'));
    const started = t.ask('c', START);
    await s.cluster.advance(20);
    held.release();
    expect(await s.cluster.run(Promise.all([first, second]))).toEqual(['ok', 'ok']);
    expect((await s.cluster.run(started)).type).not.toBe('refused');
    await finish(s, t);
  });
});

scenario('a conditional write waits again after a second merge with a plain region', EXACT, async (s) => {
  await s.twoRegions();
  const [left, middle] = await s.cluster.mustSplit('d');
  await s.cluster.settle();
  await s.lead(left, 1);
  await s.lead(middle, 1);
  const t = withTimestampsAhead(s, 0);
  await t.enable('z');
  await s.mergeAway(s.regionAt('d'), s.regionAt('z'));
  const touch = { type: 'touch', key: utf8('e'), expireAtMs: 0 } as const;
  expect(await s.cluster.run(t.plainWrite('e', touch))).toBe('ok');
  t.aheadMs = -5_000;
  await expirePair(s, t);
  await s.mergeAway(s.regionAt('b'), s.regionAt('z'));
  expect(await increment(s, t)).toBe('1');
  await finish(s, t);
});

describe('a read that cannot remove an expired value from a full disk', () => {
  async function getOnFullDisk(s: Scenario, t: Transactions): Promise<string> {
    await writePair(s, t);
    await s.cluster.advance(TTL_MS + 1_100);
    const store = s.cluster.store(1);
    const write = store.write.bind(store);
    const noSpace = { type: 'disk-full', storeIds: [], reason: 'the disk is full' } as const;
    using _ = vi
      .spyOn(store, 'write')
      .mockImplementation((request) => write(request.ops.some(standsForRemoval) ? request : { ...request, noSpace }));
    return await s.cluster.run(t.plainGet('b'));
  }

  scenario('makes the start of versioning wait', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -5_000);
    expect(await getOnFullDisk(s, t)).toBe('absent');
    await t.enable('c');
    expect(await t.get('b', t.ts())).toBeUndefined();
    await finish(s, t);
  });

  for (const [lagMs, answer] of [
    [0, 'absent'],
    [5_000, 'disk-full'],
  ] as const) {
    scenario(`answers ${answer} in a versioned region whose timestamps lag by ${lagMs} ms`, EXACT, async (s) => {
      const t = withTimestampsAhead(s, -lagMs);
      await t.enable('c');
      expect(await getOnFullDisk(s, t)).toBe(answer);
      await finish(s, t);
    });
  }
});
