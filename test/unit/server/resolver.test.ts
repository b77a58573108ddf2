/** The store's resolver against the fake cluster. The keys `a` and `x` are in different regions, and `a` is the primary. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import type { LockInfo } from '../../../src/meta/txn.ts';
import { Resolver, storeClient } from '../../../src/server/txn/resolver.ts';
import { FakeCluster } from '../client/fake-cluster.ts';
import { NO_TXN_SERVICES } from '../../../src/region/txn/services.ts';

const TTL_MS = 3000;

function open() {
  const cluster = new FakeCluster({ splits: ['m'] });
  const { txn, clock } = cluster;
  const resolver = new Resolver(storeClient(cluster.env, ['pd:1'], cluster.clusterId), NO_TXN_SERVICES.times);
  const startTs = txn.timestamp();
  const prewrite = (key: string, isAsync = false) =>
    txn.execute(
      {
        type: 'prewrite',
        startTs,
        primary: utf8('a'),
        mutations: [{ op: 'put', key: utf8(key), value: utf8('v'), ttlMs: 0, assertion: 'none' }],
        lockTtlMs: TTL_MS,
        txnSize: 2,
        minCommitTs: 0n,
        isOnePhase: false,
        isAsync,
        secondaries: key === 'a' ? [utf8('x')] : [],
        maxCommitTs: 0n,
        reads: [],
      },
      FULL_RANGE,
    );
  const resolve = (key: string, isForced = false) =>
    clock.drive(resolver.resolve([txn.locks.get(key) as LockInfo], isForced));
  return { cluster, txn, clock, startTs, prewrite, resolve };
}

test('a lock whose primary has committed is committed', async () => {
  const { cluster, txn, startTs, prewrite, resolve } = open();
  ['a', 'x'].forEach((key) => prewrite(key));
  txn.execute({ type: 'commit', startTs, commitTs: txn.timestamp(), keys: [utf8('a')] }, FULL_RANGE);
  expect([await resolve('x'), cluster.keys()]).toEqual([true, ['a', 'x']]);
});

test.each([[['a', 'x']], [['x']]])(
  'with locks on %j, the transaction is rolled back only once it has expired',
  async (keys) => {
    const { cluster, txn, clock, prewrite, resolve } = open();
    keys.forEach((key) => prewrite(key));
    expect([await resolve('x'), txn.locks.size]).toEqual([false, keys.length]);
    await clock.advance(TTL_MS + 10);
    expect([await resolve('x'), txn.locks.size, cluster.keys()]).toEqual([true, 0, []]);
    expect(prewrite('a').type).toBe('failed');
  },
);

test('an expired async commit with all of its locks commits at their largest timestamp', async () => {
  const { cluster, txn, clock, prewrite, resolve } = open();
  ['a', 'x'].forEach((key) => prewrite(key, true));
  const largest = txn.locks.get('x')?.minCommitTs;
  expect(await resolve('a')).toBe(false);
  await clock.advance(TTL_MS + 10);
  expect(await resolve('a')).toBe(true);
  expect([...cluster.data.values()].map(({ revision }) => revision)).toEqual([largest, largest]);
});

test.each(['missing', 'ordinary'])('an async commit with a secondary lock that is %s is rolled back', async (state) => {
  const { cluster, txn, prewrite, resolve } = open();
  prewrite('a', true);
  if (state === 'ordinary') {
    prewrite('x');
  }
  expect([await resolve('a', true), txn.locks.has('a'), cluster.keys()]).toEqual([true, false, []]);
  expect(prewrite(state === 'missing' ? 'x' : 'a', true).type).toBe('failed');
});

test('an attempt that cannot reach the primary gives up without an error', async () => {
  const { cluster, prewrite, resolve } = open();
  prewrite('x');
  [1, 2, 3].forEach((store) => cluster.stopStore(store));
  expect(await resolve('x', true)).toBe(false);
});
