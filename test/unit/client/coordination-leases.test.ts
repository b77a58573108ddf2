/** Leases of the SDK: the expiry of their keys, and each race between a put, a renewal and another writer. */
import { beforeEach, expect, test } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { guardOf } from '../../../src/client/coordination/guard.ts';
import { Lease } from '../../../src/client/coordination/lease.ts';
import { BATCH_KEYS_MAX } from '../../../src/client/core/defaults.ts';
import { UnavailableError } from '../../../src/client/core/errors.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import type { LockStore } from '../../support/lock-store.ts';
import { numbered, observed } from '../../support/stubs.ts';
import { CoordinationWorld } from './coordination-world.ts';
import type { VirtualClock } from './virtual-clock.ts';

const DOWN = new UnavailableError('the store is down');
const VIEW = { prefix: EMPTY_BYTES, key: utf8Codec, value: utf8Codec };
let world: CoordinationWorld;
let clock: VirtualClock;
let store: LockStore;
/** It was opened at 10,000 ms, and is renewed every second. */
let lease: Lease<string, string>;

const open = (ttlMs: number) => clock.drive(Lease.open(world.core, VIEW, world.limitsOf, { ttlMs }));
const put = (key: string, value = '1') => clock.drive(lease.put(key, value));
const expiries = () => Object.fromEntries([...store.entries].map(([name, { expireAtMs }]) => [name, expireAtMs]));
const valueOf = (key: string) => fromUtf8(store.entries.get(key)!.value);
const fail = () => Promise.reject(DOWN);

async function guard(...written: string[]) {
  const limits = world.limitsOf({}, '', []);
  const check = await clock.drive(guardOf(lease)(written.map(utf8), limits));
  return () => clock.drive(check(limits));
}

beforeEach(async () => {
  world = await CoordinationWorld.open();
  ({ clock, store } = world);
  lease = await open(4_000);
  await put('a');
  world.steps();
});

test('each lease renews its keys with one write, by its own TTL', async () => {
  await clock.drive((await open(60_000)).put('long', '1'));
  await put('b');
  expect(expiries()).toEqual({ a: 14_001, b: 14_001, long: 70_004 });
  expect(world.calls.every(({ limits }) => limits.isKeepAlive)).toBe(true);
  world.steps();
  await clock.advance(1_000);
  expect([expiries(), world.steps()]).toEqual([{ a: 15_001, b: 15_001, long: 70_004 }, 'get get write']);
  await clock.advance(20_000);
  expect([expiries(), lease.signal.aborted]).toEqual([{ a: 35_001, b: 35_001, long: 85_004 }, false]);
});

test('a cluster time that goes back shortens nothing', async () => {
  store.offsetMs = -2_000;
  await clock.advance(1_100);
  await put('b');
  expect(expiries()).toEqual({ a: 14_001, b: 14_001 });
});

test('opening repeats a slow first call, and needs the cluster time and an open client', async () => {
  world.once('after get', () => world.sleep(249));
  await open(1_000);
  expect(world.steps()).toBe('get get');
  world.once('before get', () => (store.offsetMs = undefined));
  await expect(open(1_000)).rejects.toThrow('needs the cluster time');
  store.offsetMs = 0;
  await clock.drive(world.core.close(1_000));
  expect(expiries()).toEqual({});
  await expect(open(1_000)).rejects.toMatchObject({ code: 'ClientClosed' });
});

test('without renewals it ends before its keys, and leaves them to expire', async () => {
  const { signal } = lease;
  world.outage = DOWN;
  await clock.advance(3_196);
  expect(signal.aborted).toBe(false);
  await clock.advance(2);
  expect(String(signal.reason)).toContain('the store is down');
  expect(world.calls.length).toBeLessThan(40);
  await expect(put('b')).rejects.toMatchObject({ code: 'LeaseLost' });
  expect(() => guardOf(lease)).toThrow('not renewed');
  expect([expiries(), world.core.consumers.size]).toEqual([{ a: 14_001 }, 0]);
});

test.each([
  [2_998, false],
  [2_999, true],
])('a missing key ends it only from its expiry on (suspended for %i ms)', async (offsetMs, isEnded) => {
  store.set('a', undefined);
  store.offsetMs = offsetMs;
  await clock.advance(1_100);
  expect([lease.signal.aborted, world.steps()]).toEqual([isEnded, 'get get']);
});

test.each([
  [14_001, 15_001],
  [0, 0],
  [15_001, 15_001],
])('a renewal that loses against a write with the expiry %i keeps its value', async (expireAtMs, after) => {
  world.once('before write', () => store.set('a', utf8('other'), expireAtMs));
  await clock.advance(1_100);
  expect([valueOf('a'), expiries()]).toEqual(['other', { a: after }]);
  await clock.drive(lease.revoke());
  expect(store.entries.has('a')).toBe(expireAtMs !== 14_001);
});

test('puts of one key keep their order, and repeat after a race', async () => {
  world.once('before write', () => store.set('a', utf8('other'), 14_001));
  const puts = [lease.put('a', '2'), lease.put('a', '3')];
  await clock.drive(puts[0]!);
  expect(valueOf('a')).toBe('2');
  world.once('before get', () => world.sleep(50));
  await clock.drive(Promise.all([...puts, lease.put('a', '4')]));
  expect([valueOf('a'), expiries()]).toEqual(['4', { a: 14_001 }]);
});

test('a key that has the same expiry from another lease gets a different one', async () => {
  store.set('b', utf8('other'), 14_001);
  await put('b');
  expect(expiries()['b']).toBe(14_002);
});

test('a put that a renewal has overtaken is repeated, and its failure is then unknown', async () => {
  world.once('after write', () => world.sleep(1_100));
  await put('b');
  expect(expiries()).toEqual({ a: 15_001, b: 15_001 });
  world.once('after write', () => world.sleep(1_100).then(() => world.once('before get', fail)));
  await expect(put('c')).rejects.toMatchObject({ outcome: 'unknown' });
});

test('a failed put is renewed if it has arrived, and is otherwise forgotten', async () => {
  world.once('after write', fail);
  await expect(put('b')).rejects.toBe(DOWN);
  world.once('before write', fail);
  await expect(put('c')).rejects.toBe(DOWN);
  await clock.advance(10_100);
  world.steps();
  await clock.advance(1_000);
  expect([expiries(), world.steps()]).toEqual([{ a: 25_001, b: 25_001 }, 'get get write']);
  await (await guard())();
});

test('revoking waits for a put in flight, stops the next one, and deletes after a race', async () => {
  world.once('before write', async () => {
    await world.sleep(50);
    world.once('before write', () => store.set('a', utf8('2'), 14_001));
  });
  const [, next] = [lease.put('b', '1'), lease.put('b', '2')].map(observed);
  await clock.advance(10);
  const revoked = Promise.all([lease.revoke(), lease[Symbol.asyncDispose]()]);
  await clock.advance(1);
  expect(world.core.consumers.size).toBe(1);
  await clock.drive(revoked);
  expect([expiries(), world.core.consumers.size, world.steps()]).toEqual([{}, 0, 'get write get get write get write']);
  expect(next?.error).toMatchObject({ code: 'LeaseLost' });
});

test('the bytes are limited, as the keys have them now', async () => {
  const most = 'x'.repeat(512 * 1_024 - 3);
  world.once('before get', fail);
  await expect(put('z', most)).rejects.toBe(DOWN);
  await put('b');
  await put('b', most);
  await expect(put('a', '12')).rejects.toThrow('a lease can have');
  store.set('b', utf8(''), 14_001);
  store.set('a', undefined);
  await clock.advance(1_100);
  await put('cc', most);
});

test('the keys are limited', async () => {
  numbered(BATCH_KEYS_MAX - 2, (i) => observed(lease.put(`k${i}`, '')));
  const [last, extra] = [lease.put('y', ''), lease.put('z', '')].map(observed);
  await clock.advance(0);
  expect([last, extra]).toMatchObject([{ isDone: false }, { error: { code: 'InvalidArgument' } }]);
});

test('a guard reads the written keys before they are locked, and the others afterwards', async () => {
  await put('b');
  const check = await guard('a', 'unrelated');
  expect(world.cluster.txn.log).toEqual(['versioning']);
  store.set('a', undefined);
  await check();
  store.set('b', utf8('other'));
  await expect(check()).rejects.toThrow('has lost "b"');
  await expect(guard('a')).rejects.toThrow('has lost "b"');
});

test('a guard fails from the millisecond in which a locked key expires', async () => {
  const check = await guard('a');
  store.offsetMs = 13_999 - clock.monoMs();
  await check();
  await expect(check()).rejects.toThrow('has expired');
});
