/** Locks, elections and leases of the SDK against whole clusters on virtual time. */
import { once } from 'node:events';
import { describe, expect, type MockInstance, test, vi } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { CHANGE_CLAIMS } from '../../src/client/coordination/lock-calls.ts';
import type { ConnectOptions } from '../../src/client/core/options.ts';
import { utf8Codec } from '../../src/client/kv/codecs.ts';
import { limitsOf } from '../../src/client/txn/calls.ts';
import type { Channel } from '../../src/env/net.ts';
import { CalmCluster } from './calm-cluster.ts';

const LOST = { code: 'LeaseLost' };
const outcomeOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

async function open(calm: CalmCluster, options: Partial<ConnectOptions>) {
  const { cluster } = calm;
  const owner = await cluster.connect('owner', { timeoutMs: 10_000, regionCacheMax: 50, ...options });
  const isCut = (from: string, to: string): boolean => from === 'owner' || to === 'owner';
  return {
    calm,
    owner,
    db: owner.braid.withCodec({ value: utf8Codec }),
    other: calm.db.withCodec({ value: utf8Codec }),
    nowMs: () => cluster.scheduler.nowMs,
    /** Cuts the owner off until the signal aborts. */
    lose: async (signal: AbortSignal) => {
      cluster.network.blocks.add(isCut);
      cluster.network.reset('owner');
      await once(signal, 'abort');
      cluster.network.blocks.delete(isCut);
    },
  };
}

const play = (
  script: (world: Awaited<ReturnType<typeof open>>) => Promise<void>,
  options: Partial<ConnectOptions> = {},
) => CalmCluster.run(['m'], async (calm) => script(await open(calm, options)));

describe('a lock', () => {
  test.each(['db', 'other'] as const)('that was lost passes to a waiter of %s only when it expires', (name) =>
    play(async (world) => {
      const { db, lose, nowMs } = world;
      await lose((await db.lock('l', { ttlMs: 20_000 })).signal);
      const lostMs = nowMs();
      await world[name].lock('l', { ttlMs: 600_000 });
      expect(Math.round((nowMs() - lostMs) / 1_000)).toBe(4);
    }),
  );

  test('that was lost can still be given up', () =>
    play(async ({ db, other, lose }) => {
      const election = db.election('l');
      await lose((await election.campaign('a', { ttlMs: 20_000 })).signal);
      await election.resign();
      expect(await other.tryLock('l')).toBeDefined();
    }));

  test.each([
    [1_000, 60_000],
    [60_000, 1_000],
  ])('with a TTL of %i ms keeps the order of waiters with %i ms', (held, waiting) =>
    play(async ({ calm, db, other }) => {
      const lock = await db.lock('l', { ttlMs: held });
      const order: number[] = [];
      const waiters = [];
      for (const [i, client] of [other, db, other].entries()) {
        waiters.push(client.lock('l', { ttlMs: i === 2 ? held : waiting }, () => order.push(i)));
        await calm.sleep(1_200);
      }
      expect([lock.signal.aborted, order]).toEqual([false, []]);
      await Promise.all([lock.release(), ...waiters]);
      expect(order).toEqual([0, 1, 2]);
    }),
  );

  test('of a dead holder expires after its own TTL, and not after that of a waiter', () =>
    play(async ({ db, other, owner, nowMs }) => {
      await db.lock('l', { ttlMs: 4_000 });
      owner.kill();
      const diedMs = nowMs();
      await other.lock('l', { ttlMs: 1_000 });
      expect(Math.round((nowMs() - diedMs) / 1_000)).toBe(4);
    }));

  test('runs a function, and is released however that ends', () =>
    play(async ({ calm, db, other }) => {
      expect(await db.lock('l', {}, async () => [await other.tryLock('l', () => 'ran')])).toEqual([undefined]);
      expect(await db.tryLock('l', (lock) => lock.release().then(() => 7), { ttlMs: 1_000 })).toBe(7);
      const failure = new Error('failed');
      expect(await outcomeOf(db.lock('l', () => Promise.reject(failure)))).toBe(failure);
      expect(await outcomeOf(db.lock('l', Promise.resolve() as never))).toMatchObject({ code: 'InvalidArgument' });
      expect(await other.has('l')).toBe(false);
      const broken = db.lock('l', { ttlMs: 1_000 }, () => other.delete('l').then(() => calm.sleep(500)));
      expect(await outcomeOf(broken)).toMatchObject({ ...LOST, outcome: 'unknown' });
    }));

  test.each([
    [5_000, 'done', false],
    [0, LOST, true],
  ])('stays with its function when the client drains for %i ms', (drainMs, result, isKept) =>
    play(async ({ calm, db, other }) => {
      const work = outcomeOf(db.lock('l', () => calm.sleep(2_000).then(() => 'done')));
      await calm.sleep(500);
      await db.close({ drainMs });
      expect([await other.has('l'), await work]).toMatchObject([isKept, result]);
    }),
  );

  test('outlasts the writes of a client that is closing', () =>
    play(async ({ calm, db, other }) => {
      await db.lock('l');
      await calm.set('z', 'paused');
      const closed = Promise.all([db.put('z', '1'), db.close()]);
      await calm.sleep(500);
      expect(await other.has('l')).toBe(true);
      await Promise.all([calm.set('z', 'resume'), closed]);
      expect(await other.getMany(['l', 'z'])).toEqual([undefined, '1']);
    }));

  test('is not changed by an invalid request', () =>
    play(async ({ owner: { core }, other }) => {
      const request = { key: utf8('l'), owner: 'a', renewed: [], removed: [], waitMs: 0, revision: '0' };
      const add = (claim: object) => {
        const added = [{ id: 'a1', ttlMs: 1_000, waits: true, ...claim }];
        return outcomeOf(core.run(CHANGE_CLAIMS, { ...request, added }, limitsOf(core, 1_000), ({ ids }) => ids));
      };
      const valueOf = (bytes: number) => ({ value: Buffer.alloc(bytes).toString('base64') });
      for (const claim of [{ ttlMs: 0 }, { ttlMs: 86_400_001 }, { id: 'a'.repeat(129) }, { id: 'b' }, valueOf(2_049)]) {
        expect(await add(claim)).toMatchObject({ message: expect.stringContaining(' must ') });
      }
      expect([await other.has('l'), await add(valueOf(2_048)), await add({})]).toEqual([false, ['a1'], ['a1']]);
    }));
});

test('renewals do not wait in the queue of ordinary calls', () =>
  play(
    async ({ calm, db }) => {
      const [lock, lease] = [await db.lock('l', { ttlMs: 1_000 }), await db.lease({ ttlMs: 1_000 })];
      await lease.put('a', '1');
      await calm.set('z', 'paused');
      expect(await outcomeOf(db.put('z', '1', { timeoutMs: 3_000 }))).toMatchObject({ code: 'DeadlineExceeded' });
      expect([lock.signal.aborted, lease.signal.aborted]).toEqual([false, false]);
    },
    { queueMax: 1 },
  ));

test('locks and leases survive a stall of the connections for ordinary calls', () =>
  play(
    async ({ calm, db, owner: { core } }) => {
      const { net } = core.env;
      const connect = net.dial.bind(net);
      const opened: MockInstance<Channel['stream']>[] = [];
      const dial = vi.spyOn(net, 'dial').mockImplementation((...args) => {
        const channel = connect(...args);
        opened.push(vi.spyOn(channel, 'stream'));
        return channel;
      });
      await db.put('a', '0');
      for (const { value: stream } of opened.flatMap(({ mock }) => mock.results)) {
        vi.spyOn(stream as ReturnType<Channel['stream']>, 'send').mockReturnValue(true);
      }
      for (const { value: channel } of dial.mock.results) {
        vi.spyOn(channel as Channel, 'unary').mockReturnValue(new Promise(() => {}));
      }
      const stuck = outcomeOf(db.get('a', { details: true, timeoutMs: 3_000 }));
      const [lock, lease] = [await db.lock('l', { ttlMs: 1_000 }), await db.lease({ ttlMs: 1_000 })];
      await lease.put('a', '1', { timeoutMs: 500 });
      await calm.sleep(2_000);
      expect([await stuck, lock.signal.aborted, lease.signal.aborted]).toMatchObject([
        { code: 'DeadlineExceeded' },
        false,
        false,
      ]);
    },
    { maxInFlightPerStore: 1 },
  ));

describe('a lease', () => {
  test('keeps its other keys when a put times out', () =>
    play(async ({ calm, db }) => {
      const lease = await db.lease({ ttlMs: 1_000 });
      await lease.put('a', '1');
      await calm.set('z', 'paused');
      const failed = outcomeOf(lease.put('z', '1', { timeoutMs: 2_000 }));
      await lease.put('b', '2', { timeoutMs: 500 });
      expect(await failed).toMatchObject({ code: 'DeadlineExceeded' });
      await calm.sleep(2_000);
      expect([lease.signal.aborted, await db.getMany(['a', 'b'])]).toEqual([false, ['1', '2']]);
    }));

  test('renews the key of a put whose outcome was unknown', () =>
    play(async ({ calm, db }) => {
      const lease = await db.lease({ ttlMs: 1_000 });
      const keys = Array.from({ length: 60 }, (_, i) => `k${i}`);
      const outcomes = await Promise.all(
        keys.map((key, i) => {
          const stop = new AbortController();
          void calm.sleep(i / 2).then(() => stop.abort());
          return outcomeOf(lease.put(key, '1', { signal: stop.signal }));
        }),
      );
      expect(outcomes).toContainEqual(expect.objectContaining({ outcome: 'unknown' }));
      await calm.sleep(100);
      const written = await db.getMany(keys);
      await calm.sleep(2_000);
      expect(await db.getMany(keys)).toEqual(written);
    }));

  test('keeps keys that are updated, incremented or put during renewals', () =>
    play(async ({ calm, db, other }) => {
      const lease = await db.lease({ ttlMs: 1_000 });
      await Promise.all([lease.put('a', '0'), lease.put('a', '1'), lease.put('z', '1')]);
      await Promise.all([db.update('a', (value) => `${value}!`), other.increment('z')]);
      const keys = Array.from({ length: 60 }, (_, i) => `k${i}`);
      for (const key of keys) {
        await Promise.all([lease.put(key, key), lease.put('last', key)]);
      }
      await calm.sleep(2_000);
      expect(await db.getMany(['a', 'z', 'last', ...keys])).toEqual(['1!', '2', 'k59', ...keys]);
      await lease.revoke();
      expect(await db.getMany(['a', 'z'])).toEqual([undefined, undefined]);
    }));

  test('does not delete a key that a simultaneous lease has taken over', () =>
    play(async ({ db }) => {
      const leases = await Promise.all(Array.from({ length: 8 }, () => db.lease()));
      for (const [i, lease] of leases.entries()) {
        await lease.put('a', 'same');
        await leases[i - 1]?.revoke();
        expect(await db.get('a')).toBe('same');
      }
    }));

  test('that was lost leaves its keys until it is revoked', () =>
    play(async ({ calm, db, other, lose }) => {
      const lease = await db.lease({ ttlMs: 20_000 });
      await lease.put('a', '1');
      await lose(lease.signal);
      await calm.sleep(3_000);
      expect(await other.has('a')).toBe(true);
      await lease.revoke();
      expect(await other.has('a')).toBe(false);
    }));

  test.each(['taken', 'suspended'])('guards a slow transaction until it is %s', (how) =>
    play(async ({ calm, db, other, owner }) => {
      const lease = await db.lease({ ttlMs: 2_000 });
      await lease.put('a', '1');
      const write = (value: string, work: () => unknown) =>
        db.transaction(
          async (tx) => {
            await tx.get('z');
            await work();
            tx.put('z', value);
          },
          { ifHolding: lease, attemptsMax: 1 },
        );
      await write('first', () => calm.sleep(1_200));
      const late = write('late', () => (how === 'taken' ? other.put('a', '2') : owner.host.clock.suspend(2_200)));
      expect([await outcomeOf(late), await other.get('z')]).toMatchObject([LOST, 'first']);
    }),
  );

  test('guards a transaction that deletes its key', () =>
    play(async ({ db }) => {
      const lease = await db.lease();
      await lease.put('a', '1');
      await db.transaction((tx) => [tx.delete('a'), tx.put('z', 'done')], { ifHolding: lease });
      expect(await db.getMany(['a', 'z'])).toEqual([undefined, 'done']);
    }));
});
