/** Pessimistic locks on real processes, and what an administrator sees of them. */
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { COMMON_MODES } from '../../src/cli/output/mode.ts';
import type { ClientCore } from '../../src/client/core/client-core.ts';
import { limitsOf, TxnCalls } from '../../src/client/txn/calls.ts';
import type { TxnRequest } from '../../src/codec/txn-request.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { realClock, realRng } from '../../src/env/real/index.ts';
import type { Braid } from '../../src/index.ts';
import { tsAt } from '../../src/meta/timestamp.ts';
import { unaryCall } from '../../src/rpc/call.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import type { UnaryMethod } from '../../src/rpc/method.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { storeClient } from '../../src/server/txn/resolver.ts';
import { commit, pessimisticLock, prewrite, prewriteLocked, rollback } from '../support/txn-requests.ts';
import { braid, TestCluster } from './cluster.ts';

const LIMIT_MS = 60_000;
const LASTING = { lockTtlMs: 3_600_000 };
const net = createGrpcNet();
let cluster: TestCluster;
let db: Braid;
let core: ClientCore;
let txnPd: string;

async function ask<Request, Reply>(address: string, method: UnaryMethod<Request, Reply>, request: Partial<Request>) {
  const channel = net.dial(address);
  const whole = { ...method.request.decode(new Uint8Array(0)), ...request };
  return unaryCall(channel, method, whole, { timeoutMs: LIMIT_MS }).finally(() => channel.close());
}

const now = () => core.timestamps.take(limitsOf(core, LIMIT_MS));
const send = <Request extends TxnRequest>(request: Request, lockWaitMs = 0) =>
  new TxnCalls(core).send(request, limitsOf(core, LIMIT_MS), { lockWaitMs });

async function ctl(...args: string[]) {
  const { code, stdout } = await braid(['ctl', ...args, '--pd', cluster.pdAddress, '--timeout', '60s', '-o', 'json']);
  return { code, ...(JSON.parse(stdout) as object) };
}

/** One test backdates a lock, which the safe point would pass as soon as no reader needs it. */
const holdSafePoint = async (seconds: number) =>
  ask(cluster.pdAddress, pdMethods.updateServiceGCSafePoint, {
    serviceId: utf8('old-lock'),
    TTL: String(seconds),
    safePoint: String((await now()) - tsAt(130_000)),
  });

beforeAll(async () => {
  cluster = await TestCluster.start({ pdSettings: ['pd.txn-addr=127.0.0.1:0'] });
  await cluster.waitReplicated(3);
  txnPd = (await cluster.pd.line(/^TiKV's transactional clients: (\S+)/m))[1]!;
  db = await cluster.client({ timeoutMs: LIMIT_MS });
  const { header } = await ask(cluster.pdAddress, pdMethods.splitRegions, {
    splitKeys: ['h', 'p'].map(utf8),
    retryLimit: 10,
  });
  core = storeClient(
    { net, clock: realClock(), rng: realRng(), log: SILENT_LOGGER },
    [cluster.pdAddress],
    BigInt(header!.clusterId),
  );
  await holdSafePoint(3_600);
});

afterAll(async () => {
  core.destroy();
  await net.close(0);
  await cluster[Symbol.asyncDispose]();
});

test('waits over three regions are listed, and the one that closes their cycle fails', async () => {
  const [first, second, third] = [await now(), await now(), await now()];
  await Promise.all(
    [
      pessimisticLock(first, 'a', LASTING),
      pessimisticLock(second, 'm', LASTING),
      pessimisticLock(third, 'z', LASTING),
    ].map((one) => send(one)),
  );
  const waiting = [send(pessimisticLock(first, 'm'), LIMIT_MS), send(pessimisticLock(second, 'z'), LIMIT_MS)];
  await vi.waitFor(async () => {
    expect(await ctl('txn', 'waiters')).toMatchObject({
      items: expect.arrayContaining([
        { waiter: `${first}`, key: 'm', holder: `${second}` },
        { waiter: `${second}`, key: 'z', holder: `${third}` },
      ]),
    });
    expect(await ctl('txn', 'locks', '--limit', '2')).toMatchObject({
      items: [
        { key: 'a', type: 'pessimistic', startTs: `${first}`, state: 'running', waiters: 0 },
        { key: 'm', waiters: 1 },
      ],
      hasMore: true,
    });
  }, LIMIT_MS);
  waiting.push(send(pessimisticLock(third, 'a'), LIMIT_MS));
  expect(await Promise.race(waiting)).toMatchObject({ errors: [{ type: 'deadlock' }] });
  await Promise.all([rollback(first, 'a'), rollback(second, 'm'), rollback(third, 'z')].map((one) => send(one)));
  const ends = (await Promise.all(waiting)).flatMap((answer) =>
    answer.type === 'failed' ? answer.errors[0]!.type : [],
  );
  expect(ends.sort()).toEqual(['conflict', 'conflict', 'deadlock']);
});

test('an old lock is listed until its transaction ends', async () => {
  const startTs = (await now()) - tsAt(120_000);
  expect(await send(pessimisticLock(startTs, 'old', LASTING))).toMatchObject({ type: 'acquired' });
  const oldLocks = () => ctl('txn', 'locks', '--older-than', '1m');
  expect(await oldLocks()).toMatchObject({ items: [{ key: 'old', startTs: `${startTs}` }] });
  await send(rollback(startTs, 'old'));
  await holdSafePoint(0);
  expect(await oldLocks()).toMatchObject({ code: 0, items: [] });
});

test('T-11 the store removes a lock that names a former primary, and its transaction still commits', async () => {
  const startTs = await now();
  await send(pessimisticLock(startTs, 'left-behind', { primary: utf8('former'), lockTtlMs: 0 }));
  for (const key of ['new', 'former']) {
    await send(
      prewriteLocked(startTs, startTs, key, { primary: utf8('new'), lockTtlMs: key === 'new' ? LASTING.lockTtlMs : 0 }),
    );
  }
  await db.put('left-behind', 'plain');
  expect(await send(commit(startTs, await now(), 'new'))).toEqual({ type: 'done' });
  expect(await db.getMany(['former', 'left-behind'])).toEqual(['locked', 'plain'].map(utf8));
});

test('UnsafeDestroyRange removes the keys and the live locks of its range, and no others', async () => {
  const keys = ['b', 'c', 'i', 'q', 'r'];
  await Promise.all(keys.map((key) => db.put(key, 'v')));
  await send(pessimisticLock(await now(), 'c', LASTING));
  await send(prewrite(await now(), { q: 'new' }, LASTING));
  const range = { startKey: utf8('c'), endKey: utf8('r') };
  const replies = await Promise.all(
    cluster.stores.map(({ address }) => ask(address, tikvMethods.unsafeDestroyRange, range)),
  );
  expect(replies.map(({ error }) => error)).toEqual(['', '', '']);
  expect((await db.getMany(keys)).map((value) => value !== undefined)).toEqual([true, false, false, false, true]);
  expect((await db.admin().transactions.locks()).locks).toEqual([]);
});

test('a barrier holds the safe point until an administrator releases it', async () => {
  const [barrierTs, target] = [`${await now()}`, `${await now()}`];
  await ask(txnPd, pdMethods.setGCBarrier, { barrierId: 'export', barrierTs, ttlSeconds: `${2n ** 63n - 1n}` });
  expect(await ask(txnPd, pdMethods.advanceTxnSafePoint, { target })).toMatchObject({
    newSafePoint: barrierTs,
    blockerDescription: 'the barrier "export"',
  });
  expect(await ctl('txn', 'safe-points')).toMatchObject({
    items: [{ type: 'gc', timestamp: barrierTs }, { type: 'outcome' }, { service: 'export', expiresInMs: null }],
  });
  expect(await ctl('txn', 'release', 'export', '--yes', '--reason', 'it is gone')).toMatchObject({
    code: 0,
    items: [{ type: 'gc' }, { type: 'outcome' }],
  });
  expect(await ctl('maintenance', 'log')).toMatchObject({
    items: expect.arrayContaining([expect.objectContaining({ type: 'safe-point', reason: 'it is gone' })]),
  });
  await ask(txnPd, pdMethods.advanceTxnSafePoint, { target });
  expect(await ask(txnPd, pdMethods.getGCState, {})).toMatchObject({
    gcState: { txnSafePoint: target, gcBarriers: [] },
  });
  await expect(ask(txnPd, pdMethods.setGCBarrier, { barrierId: 'late', barrierTs, ttlSeconds: '9' })).rejects.toThrow(
    'below the safe point',
  );
});

test('both ports of PD tell a client of API V2 what to use instead', async () => {
  const loadKeyspace = { ...pdMethods.getMembers, path: '/keyspacepb.Keyspace/LoadKeyspace' };
  for (const address of [cluster.pdAddress, txnPd]) {
    await expect(ask(address, loadKeyspace, {})).rejects.toThrow('use API V1');
  }
});

test('the commands work in every output mode', async () => {
  for (const mode of COMMON_MODES) {
    await ask(txnPd, pdMethods.setGCBarrier, { barrierId: mode, barrierTs: `${await now()}`, ttlSeconds: '600' });
    for (const args of [['locks'], ['waiters'], ['safe-points'], ['release', mode, '--yes']]) {
      const { code, stderr } = await braid(['ctl', 'txn', ...args, '--pd', cluster.pdAddress, '-o', mode]);
      expect(code, stderr).toBe(0);
    }
  }
});
