/** Locks, old values and safe points through splits, merges, snapshots, crashes and the garbage collection. */
import { describe, expect } from 'vitest';
import { compareBytes, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE, intersectRanges } from '../../src/base/key-range.ts';
import { storedRanges } from '../../src/engine/families.ts';
import { NO_MAINTENANCE } from '../../src/meta/maintenance.ts';
import { delRange, put } from '../support/store-harness.ts';
import { commit, prewrite, rollback } from '../support/txn-requests.ts';
import { EARLY_GC, type Scenario, scenario } from './support/scenario.ts';
import { shown, Transactions } from './support/transactions.ts';

/** Counts the key states, outcomes and old values on a store's disk. */
function recordsOn(s: Scenario, store: number): number {
  const { view } = s.cluster.machine(store).disk.database('db')!;
  return storedRanges(FULL_RANGE, ({ needsVersioning }) => needsVersioning === true).flatMap(({ start, end }) =>
    [...view.entriesFrom(start)].filter(([key]) => compareBytes(key, end) < 0),
  ).length;
}

/** Commits the primary `a`, and leaves the lock on the secondary `z`, as a client does that dies at this moment. */
async function halfCommitted(s: Scenario, t: Transactions): Promise<{ startTs: bigint; commitTs: bigint }> {
  await t.enable('a', 'z');
  const startTs = t.ts();
  await t.must('a', prewrite(startTs, { a: 'new' }));
  await t.must('z', prewrite(startTs, { z: 'new' }, { primary: utf8('a') }));
  const commitTs = t.ts();
  expect(shown(await t.must('a', commit(startTs, commitTs, 'a')))).toBe('done');
  ['a', 'z'].forEach((key) => s.expectRow(key, 'new'));
  return { startTs, commitTs };
}

const setMode = (s: Scenario, key: string, to: 'draining' | 'paused' | 'unavailable' | 'available') =>
  s.cluster.mustAdmin(s.regionAt(key).id, () => ({
    type: 'set-maintenance',
    change: {
      changeId: `${to}-${key}`,
      expectVersion: (s.regionAt(key).maintenance ?? NO_MAINTENANCE).version,
      to,
      reason: '',
      by: '',
      resumeAtMs: 0,
      holder: '',
      lock: undefined,
    },
  }));

describe('T-18 no write without a timestamp follows the start of versioning', () => {
  scenario('with puts in flight', {}, async (s) => {
    const traffic = s.traffic(['b', 'y']);
    await s.cluster.until('the clients write', () => traffic.succeeded > 20);
    const t = new Transactions(s);
    const early = t.ts();
    await t.enable('a');
    expect(await t.get('a', early, { isStrict: true })).toBe('too-early');
    expect(await t.get('a', early)).toBe('1');
    const ts = t.ts();
    const before = await t.scan(ts);
    await s.cluster.advance(300);
    expect(await t.scan(ts)).toEqual(before);
  });

  for (const versionedKey of ['a', 'z']) {
    const plainKey = versionedKey === 'a' ? 'z' : 'a';
    scenario(
      `when the versioned region is the ${versionedKey === 'a' ? 'source' : 'target'} of a merge with a plain one`,
      {},
      async (s) => {
        const { left, right } = await s.twoRegions();
        const t = new Transactions(s);
        await t.enable(versionedKey);
        const beforeMerge = t.ts();
        const old = await t.get(versionedKey, beforeMerge);
        await s.put(versionedKey, 'new');
        s.traffic(['b', 'y']);
        await s.mergeAway(left, right);
        await s.put(plainKey, 'new');
        expect(await t.get(versionedKey, beforeMerge, { isStrict: true })).toBe(old);
        expect(await t.get(plainKey, beforeMerge, { isStrict: true })).toBe('too-early');
        const ts = t.ts();
        const rows = await t.scan(ts);
        await s.put(plainKey, 'newer');
        expect(await t.scan(ts)).toEqual(rows);
      },
    );
  }
});

scenario('T-22 of two transactions that fill an empty range while it splits, only one commits', {}, async (s) => {
  const t = new Transactions(s);
  await t.enable('a');
  const range = { start: utf8('cc'), end: utf8('xx') };
  const [first, second] = [t.ts(), t.ts()];
  expect([await t.scan(first, range), await t.scan(second, range)]).toEqual([[], []]);
  await t.must('dd', prewrite(first, { dd: 'first' }));
  await s.twoRegions();
  const validate = async (startTs: bigint, commitTs: bigint) => {
    const results = [];
    for (const key of ['dd', 'ww']) {
      const ranges = [intersectRanges(range, s.regionAt(key).range)!];
      results.push(shown(await t.must(key, { type: 'validate', startTs, commitTs, keys: [], ranges })));
    }
    return results;
  };
  const commitTs = t.ts();
  expect(await validate(first, commitTs)).toEqual(['done', 'done']);
  await t.must('ww', prewrite(second, { ww: 'second' }));
  expect(await validate(second, t.ts())).toEqual(['locked', 'done']);
  await t.must('dd', commit(first, commitTs, 'dd'));
  s.expectRow('dd', 'first');
  expect(await validate(second, t.ts())).toEqual(['conflict', 'done']);
  await t.must('ww', rollback(second, 'ww'));
});

scenario('both parts of a split keep their locks and old values', {}, async (s) => {
  const t = new Transactions(s);
  await t.enable('a');
  const startTs = t.ts();
  await t.write({ b: 'created', y: 'created' });
  await t.must('a', prewrite(startTs, { a: 'new', z: undefined }));
  await s.twoRegions();
  expect(await s.cluster.run(t.plainWrite('a', put('a', 'through the lock')))).not.toBe('ok');
  expect([await t.get('b', startTs, { isStrict: true }), await t.get('y', startTs, { isStrict: true })]).toEqual([
    undefined,
    undefined,
  ]);
  await t.must('a', rollback(startTs, 'a'));
  await t.must('z', rollback(startTs, 'z'));
});

describe('T-20 a replica that has missed a prewrite and its commit', () => {
  scenario('gets them with CommitMerge', {}, async (s) => {
    const { left, right } = await s.twoRegions();
    const t = new Transactions(s);
    await t.enable('a', 'z');
    await s.put('b', 'the start of versioning is known to be committed everywhere');
    await s.cluster.advance(1_000);
    const heal = s.starve(left, 3, {});
    const { startTs, commitTs } = await halfCommitted(s, t);
    await s.cluster.prepareMerge(left.id, right.id);
    await s.gone(left, [3]);
    heal();
    await s.lead(right, 3);
    expect([await t.get('a', startTs), await t.get('a', commitTs)]).toEqual(['1', 'new']);
    expect(shown(await t.must('z', commit(startTs, commitTs, 'a', 'z')))).toBe('done');
  });

  scenario('gets them with a snapshot', { config: EARLY_GC }, async (s) => {
    const t = new Transactions(s);
    const heal = s.cluster.isolate(3);
    const { startTs, commitTs } = await halfCommitted(s, t);
    // This moves the outcome from the key state into a record.
    await s.put('a', 'newer');
    await s.fill('m', 40);
    await s.cluster.until('the log is truncated', () => s.status(1, 1)!.firstIndex > s.status(3, 1)!.lastIndex + 1);
    heal();
    await s.caughtUp(1, [1, 2, 3]);
    await s.lead(1, 3);
    expect([await t.get('a', startTs), await t.get('a', commitTs)]).toEqual(['1', 'new']);
    expect(shown(await t.must('a', rollback(startTs, 'a')))).toBe('already-committed');
    expect(shown(await t.must('z', commit(startTs, commitTs, 'z')))).toBe('done');
  });
});

scenario('a store that gives a region away deletes its records', { stores: 4 }, async (s) => {
  const t = new Transactions(s);
  await t.enable('a');
  await t.write({ a: 'new', b: 'created' });
  // The second commit gives the outcome of the first a record.
  await t.write({ a: 'newer' });
  await s.addVoter(1, 4);
  await s.caughtUp(1, [1, 2, 3, 4]);
  expect([recordsOn(s, 3), recordsOn(s, 4)]).toEqual([6, 6]);
  await s.remove(1, 3);
  await s.cluster.until('store 3 has no records', () => recordsOn(s, 3) === 0);
});

scenario('T-17 the secondary of a client that died after its commit is resolved without a reader', {}, async (s) => {
  await s.twoRegions();
  await halfCommitted(s, new Transactions(s));
  await s.cluster.advance(5_000);
  expect(await s.cluster.valueOn(1, 'z')).toBe('new');
});

scenario('T-17 a plain get of such a secondary shows the new value', { isExact: true }, async (s) => {
  await s.twoRegions();
  const t = new Transactions(s);
  await halfCommitted(s, t);
  expect(await s.cluster.run(t.plainGet('z'), 1_000)).toBe('new');
});

scenario(
  'T-23 a snapshot sees every key of a range whose deletion a crash has interrupted',
  { config: { cleanBatchKeys: 2 } },
  async (s) => {
    await s.fill('m', 9);
    const t = new Transactions(s);
    await t.enable('a');
    const ts = t.ts();
    const rows = await t.scan(ts);
    const pages = () => s.actors.posted(1, 1, 'range-page');
    void t.plainWrite('m', delRange('m', 'n'));
    await s.cluster.until('some pages are deleted', () => pages() >= 4);
    await s.restart(1);
    await s.lead(1, 1);
    expect(await t.scan(ts)).toEqual(rows);
    expect(await t.scan(ts, FULL_RANGE, true, 4)).toEqual(rows.toReversed().slice(0, 4));
    expect(await t.scan(t.ts())).toEqual(['a=1', 'z=2']);
    Array.from({ length: 9 }, (_, i) => s.expectRow(`m${i}`, undefined));
  },
);

describe('the garbage collection', () => {
  scenario('ends with no records and no versioned region, and versioning can start again', {}, async (s) => {
    await s.twoRegions();
    const t = new Transactions(s);
    const { startTs } = await halfCommitted(s, t);
    const isVersioned = () => ['a', 'z'].some((key) => s.regionAt(key).versioning !== undefined);
    for (let walks = 0; walks < 30 && isVersioned(); walks++) {
      await s.put('b', `plain ${walks}`);
      await t.collect();
    }
    expect(isVersioned()).toBe(false);
    await s.cluster.until('no store has records', () => s.stores().every((store) => recordsOn(s, store) === 0));
    expect(await t.get('a', startTs)).toBe('too-old');
    // The outcome is gone, so a rollback must not claim that the transaction never committed.
    expect(shown(await t.must('a', rollback(startTs, 'a')))).toBe('too-old');
    await t.write({ a: 'again' });
  });

  scenario(
    'reports a smaller size after old versions were collected',
    { isExact: true, seedsMax: 2, config: { splitCheckMs: 500, regionSplitSizeBytes: 40_000 } },
    async (s) => {
      const t = new Transactions(s);
      const reportedBytes = (): number => [...s.cluster.heartbeats.values()][0]?.approximateSizeBytes ?? 0;
      await t.enable('a');
      for (let i = 0; i < 20; i++) {
        await s.put('a', String(i).padEnd(1_000));
      }
      await s.cluster.until('the old versions are counted', () => reportedBytes() > 10_000);
      await s.cluster.advance(5_000);
      expect(await t.collect()).toBe(true);
      await s.cluster.until('the size follows', () => reportedBytes() < 3_000);
    },
  );

  scenario('does not end versioning under a snapshot that holds the safe point', { isExact: true }, async (s) => {
    const t = new Transactions(s);
    await t.enable('a');
    await s.cluster.advance(1_000);
    const ts = t.ts();
    await s.put('a', 'new');
    for (const outcomeSafePoint of [0n, ts, ts]) {
      t.safePoints = { safePoint: ts, outcomeSafePoint };
      await s.cluster.advance(1_000);
      expect(await t.walk()).toBe(true);
    }
    expect(await t.get('a', ts, { isStrict: true })).toBe('1');
  });

  for (const mode of ['paused', 'unavailable'] as const) {
    scenario(
      `T-21 keeps an outcome while a region with a lock of its transaction is ${mode}`,
      { isExact: true },
      async (s) => {
        await s.twoRegions();
        const t = new Transactions(s);
        const { commitTs } = await halfCommitted(s, t);
        await setMode(s, 'z', mode);
        for (let walks = 0; walks < 4; walks++) {
          expect(await t.collect()).toBe(false);
        }
        expect(await t.get('a', commitTs)).toBe('too-old');
        await setMode(s, 'z', 'available');
        expect(await t.collect()).toBe(true);
        expect(await s.cluster.mustGet('z')).toBe('new');
      },
    );
  }

  scenario(
    'a region that was paused during a walk refuses a lock below its safe point',
    { isExact: true },
    async (s) => {
      const t = new Transactions(s);
      await t.enable('a');
      const startTs = t.ts();
      await setMode(s, 'a', 'paused');
      expect(await t.collect()).toBe(true);
      await setMode(s, 'a', 'available');
      expect(shown(await t.must('a', prewrite(startTs, { a: 'late' })))).toBe('too-old');
    },
  );

  for (const [source, target] of [
    ['a', 'z'],
    ['z', 'a'],
  ] as const) {
    scenario(
      `T-13 misses no lock when the region of ${source} merges away during a walk`,
      { isExact: true },
      async (s) => {
        await s.twoRegions();
        const t = new Transactions(s);
        const { startTs } = await halfCommitted(s, t);
        t.safePoints = { safePoint: t.ts(), outcomeSafePoint: 0n };
        const collect = { type: 'collect', ...t.safePoints } as const;
        expect(await t.must('a', collect)).toMatchObject({ range: s.regionAt('a').range });
        await s.mergeAway(s.regionAt(source), s.regionAt(target));
        expect(shown(await t.must('b', prewrite(startTs + 1n, { b: 'below the safe point' })))).toBe('too-old');
        expect(await t.must('k', collect)).toMatchObject({ range: s.regionAt('a').range });
        expect(await t.must('a', { type: 'scan-locks', range: FULL_RANGE, maxTs: t.ts(), limit: 0 })).toMatchObject({
          locks: [],
        });
      },
    );
  }
});

scenario(
  'a draining region takes no new lock for a put, lets commits pass, and is not drained while it has a lock',
  { isEmpty: true, isExact: true, config: { splitCheckMs: 200 } },
  async (s) => {
    const t = new Transactions(s);
    await t.enable('a');
    const startTs = t.ts();
    await t.must('a', prewrite(startTs, { a: 'new' }, { lockTtlMs: 60_000 }));
    await setMode(s, 'a', 'draining');
    const isDrained = () =>
      s.cluster.store(1).inspect().replicas.get(s.region(1).id)!.fsm.replica.upkeep.drainedVersion !== undefined;
    await s.cluster.advance(1_500);
    expect(isDrained()).toBe(false);
    expect(shown(await s.cluster.run(t.ask('b', prewrite(t.ts(), { b: 'refused' }))))).toBe('maintenance');
    expect(shown(await t.must('a', commit(startTs, t.ts(), 'a')))).toBe('done');
    await t.write({ a: undefined });
    await s.cluster.until('the region is drained', isDrained);
    await setMode(s, 'a', 'available');
  },
);
