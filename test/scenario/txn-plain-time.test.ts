/** Values that a plain region has treated as expired stay expired when it becomes versioned, even if PD's timestamps are behind. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { WALL_START_MS } from '../sim/sim-clock.ts';
import { type Scenario, scenario } from './support/scenario.ts';
import { Transactions } from './support/transactions.ts';

const EXACT = { isExact: true };
const TTL_MS = 200;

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
  for (const isTimeKnown of [true, false]) {
    scenario(
      `waits for timestamps that are behind, whose time is ${isTimeKnown ? 'known' : 'unknown'}`,
      EXACT,
      async (s) => {
        const t = withTimestampsAhead(s, -600);
        await expirePair(s, t);
        t.hasTimeline = isTimeKnown;
        await t.enable('c');
        t.hasTimeline = true;
        expect(await t.get('c', t.ts())).toBeUndefined();
        expect(await increment(s, t)).toBe('1');
        await finish(s, t);
      },
    );
  }

  scenario('is not starved by the writes that arrive while it waits', EXACT, async (s) => {
    const traffic = s.traffic(['b', 'y']);
    await s.cluster.until('the clients write', () => traffic.succeeded > 20);
    const t = withTimestampsAhead(s, -600);
    expect((await s.cluster.run(t.ask('a', { type: 'versioning', enables: true }))).type).not.toBe('refused');
  });

  scenario('is refused if timestamps are more than a second behind and a value may expire', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -5_000);
    await expirePair(s, t);
    expect(await s.cluster.run(t.ask('c', { type: 'versioning', enables: true }))).toMatchObject({
      error: { type: 'server-is-busy', reason: expect.stringMatching(/ms ahead of PD's/) },
    });
    await finish(s, t);
  });

  scenario('is not refused for that if nothing can expire', EXACT, async (s) => {
    const t = withTimestampsAhead(s, -5_000);
    expect((await s.cluster.run(t.ask('c', { type: 'versioning', enables: true }))).type).not.toBe('refused');
  });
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
