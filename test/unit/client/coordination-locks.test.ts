/** Locks and elections of the SDK, call by call and to the millisecond. */
import { getEventListeners } from 'node:events';
import { PassThrough } from 'node:stream';
import { beforeEach, describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { Alarm } from '../../../src/client/coordination/alarm.ts';
import { backgroundLimits, isTemporary } from '../../../src/client/coordination/background.ts';
import { Election } from '../../../src/client/coordination/election.ts';
import { guardOf } from '../../../src/client/coordination/guard.ts';
import { AWAIT_TURN, CHANGE_CLAIMS } from '../../../src/client/coordination/lock-calls.ts';
import type { LockKey } from '../../../src/client/coordination/lock-feed.ts';
import {
  acquire,
  type Acquisition,
  Lock,
  lockArguments,
  type LockOptions,
} from '../../../src/client/coordination/lock.ts';
import { renewedTtlMs, Tenure } from '../../../src/client/coordination/tenure.ts';
import {
  ClientClosedError,
  ServerRefusedError,
  UnavailableError,
  UndeterminedResultError,
} from '../../../src/client/core/errors.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { CLAIMS_MAX, encodeClaims } from '../../../src/codec/lock-record.ts';
import type { Clock } from '../../../src/env/clock.ts';
import type { LockStore } from '../../support/lock-store.ts';
import { numbered, observed, stub } from '../../support/stubs.ts';
import { CoordinationWorld } from './coordination-world.ts';
import { VirtualClock } from './virtual-clock.ts';

const DOWN = new UnavailableError('the store is down');
const REFUSED = new ServerRefusedError('refused');
let world: CoordinationWorld;
let clock: VirtualClock;
let store: LockStore;
let key: LockKey;
let watches: PassThrough[];

beforeEach(async () => {
  world = await CoordinationWorld.open();
  ({ clock, store } = world);
  watches = [];
  const watch = () => {
    const events = new PassThrough({ objectMode: true });
    watches.push(events);
    return Object.assign(events, { ready: world.sleep(5), close: () => events.end() });
  };
  key = { ...stub<LockKey>({ watch }), core: world.core, key: utf8('l') };
});

const request = (options?: LockOptions, more: Partial<Acquisition> = {}) =>
  acquire(key, { options, limits: world.limitsOf(options, '', []), waits: true, ...more }) as Promise<Lock>;
const take = (...args: Parameters<typeof request>) => clock.drive(request(...args));
const rivalJoins = (ttlMs = 600_000) =>
  clock.drive(store.serve({ owner: '_', added: [{ id: '_', ttlMs, waits: true }] }));
const rivalLeaves = () => clock.drive(store.serve({ owner: '_', removed: ['_'] }));
const ttls = () => store.claims.map(({ ttlMs }) => ttlMs);

describe('a tenure', () => {
  test('accepts TTLs from a second to a day', () => {
    expect([undefined, 1_000, 1_000.1, 86_400_000].map((ms) => renewedTtlMs(ms))).toEqual([
      10_000, 1_000, 1_001, 86_400_000,
    ]);
    for (const bad of [999, 86_400_001, NaN, '5000']) {
      expect(() => renewedTtlMs(bad as number)).toThrow('ttlMs must be');
    }
  });

  test.each([
    [1_000, 800],
    [20_000, 5_000],
  ])('of %i ms ends after four fifths, and no attempt outlasts it', async (ttlMs, attemptMs) => {
    const tenure = new Tenure(clock, ttlMs, 'it');
    const { signal } = tenure;
    expect(tenure.attemptMs).toBe(Math.max(1_000, attemptMs));
    tenure.noteRenewed(clock.monoMs() - 100);
    tenure.begin();
    tenure.failure = DOWN;
    tenure.noteRenewed(clock.monoMs());
    expect([tenure.attemptMs, tenure.renewAtMs - clock.monoMs()]).toEqual([attemptMs, ttlMs / 4]);
    await clock.advance(0.8 * ttlMs - 0.5);
    expect([signal.aborted, tenure.attemptMs]).toEqual([false, 1]);
    await clock.advance(0.5);
    expect(signal.reason).toMatchObject({ message: 'it was not renewed in time' });
  });

  test('is not revived by an answer that arrives after a pause of the process', () => {
    let nowMs = 0;
    const tenure = new Tenure(
      stub<Clock>({ monoMs: () => nowMs, setTimer: () => 1, clearTimer: () => {} }),
      1_000,
      'it',
    );
    tenure.noteRenewed(0);
    tenure.begin();
    nowMs = 800;
    tenure.noteRenewed(700);
    expect(tenure.signal.aborted).toBe(true);
  });
});

test.each([
  [-5, 0],
  [7.5, 8],
  [Infinity, 60_000],
])('an alarm in %d ms rings after %i ms', async (inMs, afterMs) => {
  const own = new VirtualClock();
  await own.drive(new Alarm(own).wait(1_000 + inMs));
  expect(own.monoMs()).toBe(1_000 + afterMs);
});

test('background calls bypass the queue and a short timeout, and retry unknown outcomes', () => {
  expect(backgroundLimits(world.core, 4_000)).toMatchObject({ timeoutMs: 4_000, isKeepAlive: true });
  expect([DOWN, new UndeterminedResultError(''), REFUSED, { retryable: true }].map(isTemporary)).toEqual([
    true,
    true,
    false,
    false,
  ]);
  expect([CHANGE_CLAIMS.isWrite, AWAIT_TURN.isWrite, AWAIT_TURN.isLongPoll]).toEqual([true, false, true]);
});

describe('a lock', () => {
  test('takes one call each to acquire, renew and release, and leaves nothing behind', async () => {
    const { core } = world;
    const { signal } = new AbortController();
    const leftovers = () => [
      clock.pendingTimers,
      core.lockQueues.size,
      core.consumers.size,
      ...[signal, core.destroyed].map((one) => getEventListeners(one, 'abort').length),
    ];
    const before = leftovers();
    const lock = await take({ ttlMs: 4_000, signal });
    expect([lock.token, Lock.leftMs(lock)]).toEqual([1n, 3_198]);
    await clock.advance(2_098);
    void lock.release();
    await clock.drive(lock[Symbol.asyncDispose]());
    expect([store.claims, lock.signal.aborted, clock.monoMs()]).toEqual([[], true, 12_102]);
    await clock.advance(0);
    expect(world.calls.map(({ atMs }) => atMs)).toEqual([10_000, 11_000, 12_000, 12_100]);
    expect(leftovers()).toEqual(before);
  });

  test.each([
    [1_000, 16_000],
    [16_000, 1_000],
  ])('with a TTL of %i ms keeps out a waiter with %i ms, which keeps its place', async (ttlMs, otherMs) => {
    const first = await take({ ttlMs });
    const second = observed(request({ ttlMs: otherMs }));
    await clock.advance(10);
    await rivalJoins();
    await clock.advance(17_000);
    expect([first.signal.aborted, second.isDone, ttls()]).toEqual([false, false, [ttlMs, otherMs, 600_000]]);
    expect(world.calls.at(-1)?.limits.timeoutMs).toBe(ttlMs === 1_000 ? 550 : 4_000);
    await clock.drive(first.release());
    expect(second.value?.token).toBeGreaterThan(first.token);
  });

  test('is awaited with one call at a time, which grants it', async () => {
    await rivalJoins();
    const waiter = observed(request({ ttlMs: 4_000 }));
    await clock.advance(2_500);
    await rivalLeaves();
    await clock.advance(0);
    const { atMs, limits } = world.calls[1]!;
    expect([waiter.value?.token, limits.dueMs - atMs, world.steps()]).toEqual([
      5n,
      3_000,
      'change wait change change wait',
    ]);
  });

  test('is not granted by an answer that took too long', async () => {
    world.once('after change', () => world.sleep(298));
    expect([(await take({ ttlMs: 1_000 })).token, world.steps()]).toEqual([2n, 'change change']);
  });

  test('is not granted by an answer that a newer one has overtaken', async () => {
    await rivalJoins();
    const waiter = observed(request({ ttlMs: 4_000 }));
    await clock.advance(10);
    world.once('after wait', () => world.sleep(1_500));
    const own = store.claims[1]!;
    await rivalLeaves();
    store.set('l', encodeClaims([{ id: '_', ttlMs: 9_000, expiresAt: 99_000 }, own]));
    await clock.advance(2_000);
    expect(waiter.isDone).toBe(false);
  });

  test.each(['before change', 'after change'] as const)('has one claim after a failure %s', async (moment) => {
    world.once(moment, () => Promise.reject(DOWN));
    await take();
    expect(store.claims.map(({ id }) => id.at(-1))).toEqual([moment === 'after change' ? '1' : '2']);
  });

  test.each(['deleted', 'failed'])('is requested again when the wait ends as %s', async (how) => {
    await rivalJoins();
    world.once('before wait', () => {
      store.set('l', undefined);
      return how === 'failed' && Promise.reject(DOWN);
    });
    await take({ ttlMs: 60_000 });
    expect(world.steps()).toBe('change wait change change');
  });

  test('is refused if it is taken, full or other data', async () => {
    await rivalJoins();
    expect([await take({}, { waits: false }), ttls()]).toEqual([undefined, [600_000]]);
    store.set('l', encodeClaims(numbered(CLAIMS_MAX, (i) => ({ id: `_${i}`, ttlMs: 1_000, expiresAt: 99_000 }))));
    await expect(take()).rejects.toThrow('already has 1024 contenders');
    store.set('l', utf8('data'));
    await expect(take()).rejects.toThrow('holds other data');
  });

  test('says why it was not acquired in time, and leaves the queue', async () => {
    await rivalJoins();
    await expect(take({ timeoutMs: 500 })).rejects.toThrow('within 500 ms: it has another holder');
    await clock.advance(10);
    expect([ttls(), world.calls[1]?.limits.signal?.aborted]).toEqual([[600_000], true]);
    world.once('before change', () => world.sleep(3_100));
    await expect(take()).rejects.toThrow('the cluster has not answered');
    world.outage = DOWN;
    await expect(take()).rejects.toThrow('the store is down');
    expect(world.calls.length).toBeLessThan(60);
  });

  test('is no longer awaited after an abort', async () => {
    await rivalJoins();
    const abort = new AbortController();
    world.once('before wait', () => abort.abort());
    await expect(take({ signal: abort.signal })).rejects.toMatchObject({ code: 'Aborted' });
    expect(() => request({ signal: abort.signal })).toThrow('aborted');
  });

  test.each([
    [DOWN, 2_000, 2_000],
    [DOWN, 9_000, 3_000],
    [REFUSED, 9_000, 1],
  ])('gives up its release after %s, with a TTL of %i ms', async (error, ttlMs, afterMs) => {
    const lock = await take({ ttlMs });
    world.outage = error;
    await clock.drive(lock.release());
    expect(clock.monoMs()).toBe(10_002 + afterMs);
  });

  test('survives one refused renewal, and ends at the renewal after its deletion', async () => {
    const lock = await take({ ttlMs: 4_000 });
    world.once('before change', () => Promise.reject(REFUSED));
    await clock.advance(5_000);
    expect([lock.signal.aborted, ttls()]).toEqual([false, [4_000]]);
    store.set('l', undefined);
    await clock.advance(1_010);
    expect([String(lock.signal.reason), ttls(), world.core.lockQueues.size]).toEqual([
      expect.stringContaining('was deleted'),
      [],
      0,
    ]);
  });

  test('that was lost is neither renewed nor removed, and is forgotten without the cluster', async () => {
    const lock = await take();
    world.outage = DOWN;
    await clock.advance(8_000);
    expect(String(lock.signal.reason)).toContain('not renewed in time: Unavailable: the store is down');
    world.outage = undefined;
    world.steps();
    await clock.advance(1_900);
    expect(store.claims).toMatchObject([{ expiresAt: 20_001 }]);
    expect(world.calls.length).toBeLessThan(10);
    world.outage = DOWN;
    await clock.advance(10_000);
    expect(world.core.lockQueues.size).toBe(0);
  });

  test.each([
    [{}, []],
    [{ isScoped: true }, [10_000]],
  ])('is released by a closing client unless a function holds it: %j', async (more, left) => {
    const lock = await take({}, more);
    const waiter = observed(request());
    await clock.advance(10);
    await clock.drive(world.core.close(1_000));
    expect([lock.signal.aborted, waiter.error, ttls()]).toEqual([true, expect.any(ClientClosedError), left]);
    expect(clock.monoMs()).toBeLessThan(10_100);
  });

  test('guards a transaction only while its claim is the first', async () => {
    const lock = await take();
    const limits = world.limitsOf({}, '', []);
    const check = await guardOf(lock)([], limits);
    await clock.drive(check(limits));
    store.set('l', encodeClaims([{ id: '_', ttlMs: 9_000, expiresAt: 99_000 }, ...store.claims]));
    await expect(clock.drive(check(limits))).rejects.toMatchObject({ code: 'LeaseLost' });
    expect(() => guardOf(lock)).toThrow('was deleted');
    expect(() => guardOf(undefined)).toThrow('ifHolding must come from');
  });

  test('reports a function that outlasted it, but not one that released it', async () => {
    expect([await clock.drive(Lock.run(await take(), () => 7)), ttls()]).toEqual([7, []]);
    await clock.drive(Lock.run(await take(), (own) => own.release()));
    const lock = await take();
    store.set('l', undefined);
    await expect(clock.drive(Lock.run(lock, () => world.sleep(3_000)))).rejects.toMatchObject({
      code: 'LeaseLost',
      outcome: 'unknown',
    });
    await expect(Lock.run(lock, () => Promise.reject(REFUSED))).rejects.toMatchObject({ code: 'LeaseLost' });
  });

  test('takes its function before or after the options', () => {
    const [options, work] = [{ ttlMs: 1_000 }, () => {}];
    expect([
      lockArguments('lock', options, work),
      lockArguments('lock', work, options),
      lockArguments('lock', options, undefined),
    ]).toEqual([{ options, work }, { options, work }, { options }]);
    expect(() => lockArguments('lock', Promise.resolve(), undefined)).toThrow('takes a name');
    expect(() => lockArguments('lock', options, 7)).toThrow('takes a name');
  });
});

describe('an election', () => {
  const election = () => new Election(key, utf8Codec, world.limitsOf);

  /** Returns the event that a watch would get. */
  function elect(id: string, ttlMs = 600_000) {
    const value = encodeClaims([{ id, ttlMs, expiresAt: clock.monoMs() + ttlMs, value: btoa(id) }]);
    return { type: 'put', value, revision: BigInt(store.set('l', value)) };
  }

  async function observe() {
    const abort = new AbortController();
    const seen: (string | undefined)[] = [];
    const loop = async () => {
      for await (const leader of election().observe({ signal: abort.signal })) {
        seen.push(leader?.value);
      }
    };
    const end = observed(loop());
    await clock.advance(10);
    return { seen, abort, end };
  }

  test('passes to the next candidate that has not withdrawn', async () => {
    const [a, b, c] = [election(), election(), election()];
    const [abort, { signal }] = [new AbortController(), new AbortController()];
    await clock.drive(a.campaign('a', { signal }));
    const campaigns = [b.campaign('b'), c.campaign('x', { signal: abort.signal }), c.campaign('c')].map(observed);
    expect(await clock.drive(c.leader())).toMatchObject({ value: 'a' });
    abort.abort();
    await clock.drive(b.resign());
    await clock.drive(a[Symbol.asyncDispose]());
    expect(campaigns).toMatchObject([
      { error: { code: 'Aborted' } },
      { error: { code: 'Aborted' } },
      { value: expect.any(Lock) },
    ]);
    expect([(await clock.drive(a.leader()))?.value, getEventListeners(signal, 'abort')]).toEqual(['c', []]);
    await expect(clock.drive(a.campaign('a', { signal: abort.signal }))).rejects.toMatchObject({ code: 'Aborted' });
  });

  test('limits the value, and does not take a plain holder for a leader', async () => {
    await expect(clock.drive(election().campaign('x'.repeat(2_049)))).rejects.toThrow('the limit is 2048');
    await clock.drive((await clock.drive(election().campaign('x'.repeat(2_048)))).release());
    await rivalJoins();
    expect(await clock.drive(election().leader())).toBeUndefined();
  });

  test('is observed through events, each leader once and never an older one', async () => {
    const { seen, abort, end } = await observe();
    const old = elect('a');
    for (const event of [old, elect('a'), elect('b'), old, { type: 'delete', revision: 9n }]) {
      watches[0]?.write(event);
      await clock.advance(2_000);
    }
    abort.abort();
    await clock.advance(0);
    expect([seen, world.steps(), end]).toEqual([[undefined, 'a', 'b', undefined], 'get get', { isDone: true }]);
    expect(watches.map(({ writableEnded }) => writableEnded)).toEqual([true]);
  });

  test('has no leader once the cluster time says so, without an event', async () => {
    elect('a', 3_000);
    const { seen } = await observe();
    store.offsetMs = -20;
    await clock.advance(3_030);
    expect(seen).toEqual(['a']);
    await clock.advance(20);
    expect(seen).toEqual(['a', undefined]);
    await clock.advance(5_000);
    expect(world.steps()).toBe('get get get get');
  });

  test('is read again a second after its watch has ended, and through an outage', async () => {
    const { seen } = await observe();
    watches[0]?.end();
    elect('a');
    await clock.advance(999);
    expect([seen, watches.length]).toEqual([[undefined], 1]);
    world.outage = DOWN;
    await clock.advance(2_000);
    world.outage = undefined;
    await clock.advance(2_000);
    expect([seen, watches.length]).toEqual([[undefined, 'a'], 2]);
    expect(world.calls.length).toBeLessThan(40);
  });

  test('closes its watch when the loop is left', async () => {
    const { signal } = new AbortController();
    const leaders = election().observe({ signal });
    await clock.drive(leaders.next());
    elect('a');
    await clock.drive(leaders.next());
    await leaders.return();
    expect([watches[0]?.writableEnded, getEventListeners(signal, 'abort')]).toEqual([true, []]);
  });

  test('is no longer observed after a lasting error or a close', async () => {
    store.set('l', utf8('data'));
    expect(String((await observe()).end.error)).toContain('holds other data');
    world.outage = new ClientClosedError('closed');
    expect((await observe()).end).toEqual({ isDone: true });
  });
});
