/** The order of timestamps, writes and reads in the queue of a versioned region, also across changes of leader and range. */
import { describe, expect } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { LATEST_TS } from '../../src/meta/txn.ts';
import { WALL_START_MS } from '../sim/sim-clock.ts';
import { put } from '../support/store-harness.ts';
import { commit, mutation, prewrite } from '../support/txn-requests.ts';
import { type Scenario, scenario } from './support/scenario.ts';
import { shown, Transactions } from './support/transactions.ts';

const EXACT = { isExact: true };

async function versioned(s: Scenario): Promise<Transactions> {
  const t = new Transactions(s);
  await t.enable('a', 'z');
  return t;
}

/** Queues a put of `a`, and returns when PD has given it a timestamp that has not reached the store yet. */
async function heldPut(s: Scenario, t: Transactions) {
  const held = t.holdTimestamps();
  const answer = t.plainWrite('a', put('a', 'new'));
  await s.cluster.until('the store asks for a timestamp', () => held.given.length > 0);
  return { held, answer };
}

/** A write waits only a second for its timestamp. */
async function transferQuickly(s: Scenario, from: number, to: number): Promise<void> {
  await s.caughtUp(1, [1, 2, 3]);
  expect(await s.answer(s.askAdmin(from, s.region(1), { type: 'transfer-leader', peer: s.peerOn(1, to) }))).toBe('ok');
  await s.cluster.until(`store ${to} leads`, () => s.cluster.leaderStore(1) === to, 200);
}

describe('a write that has its timestamp and is not applied yet', () => {
  const reads = {
    'a get at a later timestamp': [
      (t: Transactions) => t.ask('a', { type: 'get', keys: [utf8('a')], ts: t.ts() }).then(shown),
      'new',
    ],
    'a scan at a later timestamp': [
      (t: Transactions) =>
        t
          .ask('a', {
            type: 'scan',
            range: FULL_RANGE,
            ts: t.ts(),
            reverse: false,
            limit: 1,
            maxBytes: Infinity,
            keysOnly: false,
          })
          .then(shown),
      'new',
    ],
    'T-24 a plain get': [(t: Transactions) => t.plainGet('a'), 'new'],
    'a validation': [
      (t: Transactions, startTs: bigint) =>
        t.ask('a', { type: 'validate', startTs, commitTs: t.ts(), keys: [utf8('a')], ranges: [] }).then(shown),
      'conflict',
    ],
  } as const;
  for (const [name, [read, expected]] of Object.entries(reads)) {
    scenario(`${name} waits for it`, EXACT, async (s) => {
      const t = await versioned(s);
      const startTs = t.ts();
      const { held, answer } = await heldPut(s, t);
      const reading = read(t, startTs);
      expect(await s.cluster.run(t.plainGet('z'))).toBe('2');
      await s.cluster.advance(100);
      held.release();
      expect(await s.cluster.run(Promise.all([answer, reading]))).toEqual(['ok', expected]);
      expect(await t.get('a', startTs)).toBe('1');
      s.expectRow('a', 'new');
    });
  }

  scenario('T-10 a follower refuses to read at a timestamp', EXACT, async (s) => {
    const t = await versioned(s);
    const { held, answer } = await heldPut(s, t);
    const read = t.ask('a', { type: 'get', keys: [utf8('a')], ts: t.ts() }, { store: 2 });
    expect(shown(await s.cluster.run(read))).toBe('not-leader');
    held.release();
    expect(await s.cluster.run(answer)).toBe('ok');
    s.expectRow('a', 'new');
  });

  scenario('T-9 a later check for absence does not overtake it', EXACT, async (s) => {
    const t = await versioned(s);
    const held = t.holdTimestamps();
    const insert = t.ask(
      'n',
      prewrite(t.ts(), {}, { mutations: [mutation('n', 'v', { op: 'insert' })], isOnePhase: true }),
    );
    await s.cluster.until('the store asks for a timestamp', () => held.given.length > 0);
    const check = t.ask('n', prewrite(t.ts(), {}, { mutations: [mutation('n', '', { op: 'check-not-exists' })] }));
    await s.cluster.advance(100);
    held.release();
    expect((await s.cluster.run(Promise.all([insert, check]))).map(shown)).toEqual(['prewritten', 'already-exists']);
  });

  scenario('T-19 it does not keep the timestamp when the leadership goes away and comes back', EXACT, async (s) => {
    const t = await versioned(s);
    const { held, answer } = await heldPut(s, t);
    await transferQuickly(s, 1, 2);
    const readTs = t.ts();
    expect(await t.get('a', readTs)).toBe('1');
    await transferQuickly(s, 2, 1);
    held.release();
    expect(await s.cluster.run(answer)).toBe('stale-command');
    await s.put('a', 'new');
    expect(await t.get('a', readTs)).toBe('1');
  });

  scenario(
    'T-19 it does not keep the timestamp when its region merges into one that is led elsewhere',
    EXACT,
    async (s) => {
      const { left, right } = await s.twoRegions();
      await s.lead(right, 2);
      const t = await versioned(s);
      await s.cluster.settle();
      const { held, answer } = await heldPut(s, t);
      await s.cluster.mustMerge(left.id, right.id);
      const readTs = t.ts();
      expect(await t.get('a', readTs)).toBe('1');
      held.release();
      expect(await s.cluster.run(answer)).not.toBe('ok');
      await s.put('a', 'new');
      expect(await t.get('a', readTs)).toBe('1');
    },
  );

  scenario('T-19 it does not keep the timestamp when its key is split off and merged back', EXACT, async (s) => {
    const t = await versioned(s);
    const { held, answer } = await heldPut(s, t);
    const [left, right] = await s.cluster.mustSplit('k');
    const readTs = t.ts();
    expect(await t.get('a', readTs)).toBe('1');
    await s.cluster.mustMerge(left.id, right.id);
    held.release();
    expect(await s.cluster.run(answer)).toBe('epoch-not-match');
    expect(await t.get('a', readTs)).toBe('1');
  });

  scenario('it is refused, with the reason, if PD does not answer', EXACT, async (s) => {
    const t = await versioned(s);
    const { held, answer } = await heldPut(s, t);
    expect(await s.cluster.run(Promise.all([answer, t.plainGet('a')]), 1_500)).toEqual(['server-is-busy', '1']);
    held.release();
    await s.put('z', 'later');
  });
});

describe('T-1 a write commits above an earlier read', () => {
  scenario('that was served by the source of a merge', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    await s.lead(right, 2);
    const t = await versioned(s);
    await t.write({ z: 'warm' });
    const [startTs, readTs] = [t.ts(), t.ts()];
    expect(await t.get('a', readTs)).toBe('1');
    await s.mergeAway(left, right);
    expect(await t.write({ a: 'new' }, startTs)).toBeGreaterThan(readTs);
    expect(await t.get('a', readTs, { isStrict: true })).toBe('1');
  });

  scenario('that was served by the previous leader', {}, async (s) => {
    const t = await versioned(s);
    await t.write({ z: 'warm' });
    const [startTs, readTs] = [t.ts(), t.ts()];
    expect(await t.get('a', readTs)).toBe('1');
    await s.depose(1);
    expect(await t.write({ a: 'new' }, startTs)).toBeGreaterThan(readTs);
    expect(await t.get('a', readTs)).toBe('1');
  });
});

scenario('T-7 no read shows the old value of an async commit that is acknowledged', {}, async (s) => {
  const t = await versioned(s);
  const startTs = t.ts();
  const locked = await t.must('a', prewrite(startTs, { a: 'new' }, { isAsync: true }));
  const commitTs = locked.type === 'prewritten' ? locked.minCommitTs : 0n;
  expect(await t.get('a', LATEST_TS)).toBe('locked');
  const plain = t.plainGet('a');
  await s.cluster.advance(100);
  expect(shown(await t.must('a', commit(startTs, commitTs, 'a')))).toBe('done');
  expect(await s.cluster.run(plain)).toBe('new');
  s.expectRow('a', 'new');
});

scenario('T-8 a reader never sees a transaction without one that was acknowledged before it', {}, async (s) => {
  await s.twoRegions();
  await s.lead(s.regionAt('z'), 2);
  const t = await versioned(s);
  await t.write({ z: 'warm' });
  const early = t.ts();
  const firstTs = await t.write({ a: 'first' });
  const secondTs = await t.write({ z: 'second' }, early);
  expect(secondTs).toBeGreaterThan(firstTs);
  expect([await t.get('a', secondTs - 1n), await t.get('z', secondTs - 1n)]).toEqual(['first', 'warm']);
});

scenario(
  'T-16 a transaction sees the put before it and conflicts with the put after it, whichever clock is ahead',
  {},
  async (s) => {
    const t = new Transactions(s);
    t.aheadMs = -2_000;
    await t.enable('a');
    for (const aheadMs of [-2_000, 4_000]) {
      t.aheadMs = aheadMs;
      await s.put('a', `before ${aheadMs}`);
      const startTs = t.ts();
      expect(await t.get('a', startTs)).toBe(`before ${aheadMs}`);
      await s.put('a', `after ${aheadMs}`);
      expect(await t.get('a', startTs)).toBe(`before ${aheadMs}`);
      expect(shown(await t.must('a', prewrite(startTs, { a: 'lost update' })))).toBe('conflict');
    }
  },
);

describe('plain calls that meet a lock', () => {
  scenario('a put waits, and is applied after the commit', EXACT, async (s) => {
    const t = await versioned(s);
    const startTs = t.ts();
    await t.must('a', prewrite(startTs, { a: 'committed' }));
    const answer = t.plainWrite('a', put('a', 'plain'));
    await s.cluster.advance(100);
    const commitTs = t.ts();
    expect(shown(await t.must('a', commit(startTs, commitTs, 'a')))).toBe('done');
    expect(await s.cluster.run(answer)).toBe('ok');
    expect(await t.get('a', commitTs)).toBe('committed');
    s.expectRow('a', 'plain');
  });

  scenario('a scan passes all keys that are newer than its timestamp in one page', EXACT, async (s) => {
    const t = await versioned(s);
    await t.write({ a0: 'old' });
    const ts = t.ts();
    await t.write(Object.fromEntries(Array.from({ length: 40 }, (_, i) => [`a1${i}`, 'new'])));
    expect(await t.plainPage('a1', 'a2', ts)).toEqual({ keys: [], isLast: true });
    expect(await t.plainPage('a0', 'a2', ts, true)).toEqual({ keys: ['a0'], isLast: true });
  });

  scenario('writes are refused after a second, and all succeed when the lock has expired', EXACT, async (s) => {
    const t = await versioned(s);
    await t.must('a', prewrite(t.ts(), { a: 'abandoned' }));
    const range = { type: 'delete-range', range: FULL_RANGE } as const;
    const writes = Promise.all([t.plainWrite('a', put('a', 'plain')), t.plainWrite('a', range)]);
    const read = t.plainGet('a');
    expect(await s.cluster.run(writes, 1_500)).toEqual(['server-is-busy', 'server-is-busy']);
    expect(await s.cluster.run(read, 9_000)).toBe('1');
    await s.put('a', 'plain');
  });

  scenario(
    'a get of two keys shows all of a transaction or nothing, and does not wait for newer ones',
    EXACT,
    async (s) => {
      const t = await versioned(s);
      const first = t.ts();
      await t.must('a', prewrite(first, { a: 'first', z: 'first' }));
      const commitTs = t.ts();
      await t.must('a', commit(first, commitTs, 'a'));
      const plain = t.plainGet('a', 'z');
      await s.cluster.advance(20);
      const second = t.ts();
      await s.cluster.run(
        Promise.all([
          t.ask('a', commit(first, commitTs, 'z')),
          t.ask('a', prewrite(second, { a: 'second', z: 'second' })),
        ]),
      );
      expect(await s.cluster.run(plain, 100)).toBe('first,first');
      await t.must('a', commit(second, t.ts(), 'a', 'z'));
      ['a', 'z'].forEach((key) => s.expectRow(key, 'second'));
    },
  );
});

describe('a conditional write whose timestamp has no known time', () => {
  const cases = [
    ['takes a new one if the stored value has expired meanwhile', 'stored', 400, '5', '1'],
    ['takes a new one if a queued value has expired meanwhile', 'queued', 400, '5', '1'],
    ['takes a new one if the value of a queued transaction may have expired', 'transaction', 60_000, '5', '6'],
    ['takes a new one if a queued value has a TTL, whose end is not known yet', 'ttl', 60_000, '5', '6'],
    ['keeps it if the stored value is still live', 'stored', 60_000, '6', '6'],
    ['keeps it if the queued value is still live', 'queued', 60_000, '6', '6'],
    ['keeps it if the value had expired before', 'stored', -1_000, '1', '1'],
  ] as const;
  for (const [title, origin, ttlMs, inSnapshot, atEnd] of cases) {
    scenario(title, EXACT, async (s) => {
      const t = await versioned(s);
      const nowMs = Math.floor(WALL_START_MS + s.cluster.scheduler.nowMs);
      // Some seeds tell a store a time that is seconds old.
      s.cluster.pdDeaf.add(1);
      s.cluster.store(1).cluster.observe({ timeMs: nowMs, featureLevel: 1 });
      const command = prewrite(
        t.ts(),
        {},
        { primary: utf8('a'), mutations: [mutation('a', '5', { ttlMs })], isOnePhase: true },
      );
      const lifetime = origin === 'ttl' ? { expireAtMs: 0, ttlMs } : { expireAtMs: nowMs + ttlMs };
      const first = t.plainWrite(
        'a',
        origin === 'transaction'
          ? { type: 'txn', command }
          : { type: 'put', key: utf8('a'), value: utf8('5'), ...lifetime },
      );
      if (origin === 'stored') {
        await s.cluster.run(first);
      }
      t.hasTimeline = false;
      const held = t.holdTimestamps();
      const second = t.plainWrite('a', { type: 'increment', key: utf8('a'), by: 1, expireAtMs: 0 });
      await s.cluster.until('the store asks for a timestamp', () => held.given.length > 0);
      const snapshotTs = t.ts();
      await s.cluster.advance(800);
      held.release();
      expect(await s.cluster.run(Promise.all([first, second]))).toEqual(['ok', 'ok']);
      t.hasTimeline = true;
      expect([await t.get('a', snapshotTs), await t.get('a', t.ts())]).toEqual([inSnapshot, atEnd]);
      s.cluster.pdDeaf.delete(1);
      await s.put('a', 'last');
    });
  }
});

describe('a one-phase commit that has scanned a range', () => {
  const commitAfterScan = (t: Transactions, startTs: bigint) =>
    t.ask(
      'z',
      prewrite(startTs, { z: 'sum' }, { isOnePhase: true, readRanges: [{ start: utf8('a'), end: utf8('b') }] }),
    );

  scenario('conflicts with an insert into it that is still in the queue', EXACT, async (s) => {
    const t = await versioned(s);
    const startTs = t.ts();
    const { held, answer } = await heldPut(s, t);
    const committed = commitAfterScan(t, startTs);
    await s.cluster.advance(50);
    held.release();
    expect([await s.cluster.run(answer), shown(await s.cluster.run(committed))]).toEqual(['ok', 'conflict']);
    s.expectRow('a', 'new');
  });

  scenario('conflicts with an insert into it that is answered but not yet in the engine', EXACT, async (s) => {
    const t = await versioned(s);
    const startTs = t.ts();
    expect(await s.cluster.run(t.plainWrite('a', put('a', 'new')))).toBe('ok');
    expect(shown(await s.cluster.run(commitAfterScan(t, startTs)))).toBe('conflict');
    s.expectRow('a', 'new');
  });
});
