/** Pessimistic locks and resolved timestamps while regions change. */
import { expect } from 'vitest';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { delRange, put } from '../support/store-harness.ts';
import { commit, pessimisticLock, prewrite, prewriteLocked, rollback } from '../support/txn-requests.ts';
import { scenario } from './support/scenario.ts';
import { shown, Transactions } from './support/transactions.ts';

const LASTING = { lockTtlMs: 3_600_000 };

scenario(
  'T-15 a pessimistic lock commits after a split, a leader transfer, a merge rollback and a merge',
  {},
  async (s) => {
    const t = new Transactions(s);
    await t.enable('a');
    const startTs = t.ts();
    // After this commit, a prewrite succeeds only if it finds the lock.
    await t.write({ a: 'later' });
    const forUpdateTs = t.ts();
    expect(shown(await t.must('a', pessimisticLock(startTs, 'a', { forUpdateTs, ...LASTING })))).toBe('acquired');
    const { left, right } = await s.twoRegions();
    await s.lead(left, 2);
    const release = await s.prepareHeld(left, right);
    await s.untilState(left, 'merging');
    await s.cluster.mustSplit('x');
    release();
    await s.untilState(left, 'normal');
    await s.mergeAway(left, s.regionAt('w'));
    expect(shown(await t.must('a', pessimisticLock(t.ts(), 'a')))).toBe('locked');
    expect(await t.get('a', t.ts())).toBe('later');
    expect(shown(await t.must('a', prewriteLocked(startTs, forUpdateTs, 'a', LASTING)))).toBe('prewritten');
    expect(shown(await t.must('a', commit(startTs, t.ts(), 'a')))).toBe('done');
    s.expectRow('a', 'locked');
  },
);

scenario(
  'a waiter is told of a conflict when the holder ends, unless it forces its lock',
  { isExact: true },
  async (s) => {
    const t = new Transactions(s);
    await t.enable('a');
    const [holder, ordinary, forcing] = [t.ts(), t.ts(), t.ts()];
    await t.must('a', pessimisticLock(holder, 'a', LASTING));
    expect(shown(await t.must('a', pessimisticLock(ordinary, 'a'), { lockWaitMs: 50 }))).toBe('locked');
    expect(await s.cluster.run(t.plainWrite('a', put('a', 'plain')))).toBe('server-is-busy');
    const requests = [pessimisticLock(ordinary, 'a'), pessimisticLock(forcing, 'a', { isForced: true })];
    const waiting = Promise.all(requests.map((request) => t.ask('a', request, { lockWaitMs: 3_000 })));
    await s.cluster.advance(500);
    await t.must('a', prewriteLocked(holder, holder, 'a', { isOnePhase: true }));
    expect((await s.cluster.run(waiting)).map(shown)).toEqual(['conflict', 'acquired']);
    await t.must('a', rollback(forcing, 'a'));
    s.expectRow('a', 'locked');
  },
);

scenario(
  'T-14 an old lock holds the resolved timestamp back after a merge into a region that was further',
  {},
  async (s) => {
    const { left, right } = await s.twoRegions();
    const t = new Transactions(s);
    await t.enable('a', 'z');
    const resolvedAt = async (key: string) => {
      const ts = t.ts();
      const answer = await t.must(key, { type: 'resolved-ts', range: FULL_RANGE, ts });
      return answer.type === 'resolved' && (answer.ts === ts ? 'now' : answer.ts);
    };
    expect(await resolvedAt('a')).toBe('now');
    const startTs = t.ts();
    await t.must('a', prewrite(startTs, { a: 'new' }, LASTING));
    expect([await resolvedAt('a'), await resolvedAt('z')]).toEqual([startTs, 'now']);
    await s.mergeAway(left, right);
    expect(await resolvedAt('z')).toBe(startTs);
    await t.must('a', commit(startTs, t.ts(), 'a'));
    expect(await resolvedAt('z')).toBe('now');
    s.expectRow('a', 'new');
  },
);

scenario('a plain write resolves all abandoned locks that it meets at once', { isExact: true }, async (s) => {
  const t = new Transactions(s);
  await t.enable('a');
  const keys = Array.from({ length: 300 }, (_, i) => `a${i}`);
  const startTs = t.ts();
  await t.must('a', prewrite(startTs, Object.fromEntries(keys.map((key) => [key, 'v'])), LASTING));
  await t.must('a', commit(startTs, t.ts(), 'a0'));
  expect(await s.cluster.run(t.plainWrite('a', delRange('a0', 'a:')))).toBe('ok');
  expect(await t.get('a299', t.ts())).toBeUndefined();
});

scenario(
  'a pessimistic lock returns its whole value from an entry that replaces large values',
  { isExact: true },
  async (s) => {
    const t = new Transactions(s);
    await t.enable('a');
    const large = 'v'.repeat(800_000);
    for (const key of ['a', 'b', 'c', 'd']) {
      await t.write({ [key]: large });
    }
    const locker = t.ts();
    const [written, locked] = await s.cluster.run(
      Promise.all([
        t.ask('a', prewrite(t.ts(), { a: '1', b: '1', c: '1' }, { isOnePhase: true })),
        t.ask('d', pessimisticLock(locker, 'd')),
      ]),
    );
    expect(shown(written)).toBe('prewritten');
    expect(locked.type === 'acquired' && locked.keys[0]?.value?.length).toBe(large.length);
    await t.must('d', rollback(locker, 'd'));
    ['a', 'b', 'c'].forEach((key) => s.expectRow(key, '1'));
  },
);
