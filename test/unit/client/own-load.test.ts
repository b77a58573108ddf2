/** A client stays useful when its own calls are more than it or a store can handle. */
import { describe, expect, test } from 'vitest';
import { EMPTY_BYTES, keyAfter, utf8 } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { connectCore } from '../../../src/client/connect.ts';
import { Lease } from '../../../src/client/coordination/lease.ts';
import type { LockKey } from '../../../src/client/coordination/lock-feed.ts';
import { acquire, type Lock } from '../../../src/client/coordination/lock.ts';
import type { ConnectOptions } from '../../../src/client/core/options.ts';
import { RegionQueues } from '../../../src/client/core/region-queues.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { rootView } from '../../../src/client/kv/kv.ts';
import { RegionData } from '../../../src/client/kv/region-data.ts';
import { historyAccess } from '../../../src/client/watch/access.ts';
import { sleep } from '../../../src/env/clock.ts';
import { changesMethods } from '../../../src/rpc/services/changes.ts';
import { stub } from '../../support/stubs.ts';
import { CoordinationWorld } from './coordination-world.ts';
import { FakeCluster, PD_ADDRESS } from './fake-cluster.ts';
import { VirtualClock } from './virtual-clock.ts';

const times = <T>(count: number, create: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => create(i));
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'ok',
    ({ code }: { code: string }) => code,
  );

/** Store 1 leads two regions, which meet at `m`. It takes `costs` to serve a message of a stream or a capture, one at a time. */
async function open(options: Partial<ConnectOptions> = {}) {
  const cluster = new FakeCluster({ splits: ['m'] });
  const { clock, net } = cluster;
  const costs = { messageMs: 0, captureMs: 0 };
  const connections: { isDead: boolean }[] = [];
  let freeAtMs = 0;
  const served = (costMs: number) => {
    freeAtMs = Math.max(freeAtMs, clock.monoMs()) + costMs;
    return sleep(clock, freeAtMs - clock.monoMs(), 'test');
  };
  const dial = net.dial.bind(net);
  net.dial = (address) => {
    const channel = dial(address);
    if (address !== cluster.addressOf(1)) {
      return channel;
    }
    const connection: (typeof connections)[number] = { isDead: false };
    connections.push(connection);
    return {
      ...channel,
      unary: async (method, request, call) => {
        if (connection.isDead) {
          await sleep(clock, call.timeoutMs, 'test');
          throw new Error('no response');
        }
        return method === changesMethods.capture.path
          ? served(costs.captureMs).then(() => EMPTY_BYTES)
          : channel.unary(method, request, call);
      },
      stream: (method) => {
        const stream = channel.stream(method);
        const send = stream.send.bind(stream);
        stream.send = (message) => {
          void served(costs.messageMs).then(() => connection.isDead || send(message));
          return !connection.isDead;
        };
        return stream;
      },
    };
  };
  const core = await clock.drive(connectCore(cluster.env, { pd: PD_ADDRESS, ...options }));
  const db = rootView(core);
  await clock.drive(db.getMany(['a', 'x']));
  return { cluster, clock, core, db, costs, dropConnections: () => connections.forEach((one) => (one.isDead = true)) };
}

describe('a storm of retries', () => {
  test('thousands of calls without a store are each retried only a few times', async () => {
    let retries = 0;
    const { cluster, clock, db } = await open({
      timeoutMs: 500,
      onTrace: ({ type }) => void (retries += Number(type === 'retry')),
    });
    [1, 2, 3].forEach((store) => cluster.stopStore(store));
    await clock.drive(codeOf(db.get('a')));
    const codes = await clock.drive(Promise.all(times(4_000, (i) => codeOf(db.put(`k${i}`, 'v')))));
    expect(new Set(codes)).toEqual(new Set(['Unavailable']));
    expect(retries).toBeLessThan(2.5 * 4_000);
  });

  test('the first retries succeed before the last callers have heard of their timeouts', async () => {
    const { cluster, clock, db } = await open({ timeoutMs: 500 });
    cluster.interfere = () => 'ignore';
    const events: string[] = [];
    const calls = times(4_000, async () => {
      events.push(await codeOf(db.put('x', 'v')));
      events.push(await codeOf(db.put('x', 'v')));
    });
    await clock.advance(400);
    cluster.interfere = () => 'serve';
    cluster.setLeader('x', 2);
    await clock.drive(db.get('x'));
    await clock.drive(Promise.all(calls));
    expect(events.filter((code) => code === 'ok')).toHaveLength(4_000);
    expect(events.indexOf('ok')).toBeLessThan(2_000);
  });

  test('a caller that retries a full queue immediately lets the queue drain', async () => {
    const { cluster, clock, db } = await open({ queueMax: 2 });
    cluster.setLeader('x', 2);
    await clock.drive(db.get('x'));
    const insist = async () => {
      let code = '';
      for (let tries = 0; tries < 5_000 && code !== 'ok'; tries++) {
        code = await codeOf(db.put('x', 'v'));
      }
      return code;
    };
    expect(await clock.drive(Promise.all(times(3, insist)))).toEqual(['ok', 'ok', 'ok']);
  });

  test('a store that has taken nothing for two seconds is left, although no call is in flight any more', async () => {
    const { clock, db, dropConnections } = await open();
    dropConnections();
    await clock.drive(codeOf(db.put('a', '1', { timeoutMs: 100 })));
    expect(await clock.drive(codeOf(db.put('a', '2')))).toBe('ok');
  });
});

describe('a store that misses its probes', () => {
  const commit = async ({ db, clock }: Awaited<ReturnType<typeof open>>, keys: number, timeoutMs: number) =>
    clock.drive(
      codeOf(db.transaction((tx) => void times(keys, (i) => tx.put(`k${i}`, 'v')), { timeoutMs, details: true })),
    );

  test('gets each prewrite and each read once if it is only slow', async () => {
    const world = await open();
    const { cluster, clock, db, costs } = world;
    cluster.probeMs = 60_000;
    costs.messageMs = 3_000;
    expect(await commit(world, 10 * 512, 70_000)).toBe('ok');
    expect(cluster.receivedKinds('txn-prewrite')).toHaveLength(10);
    await clock.advance(30_000);
    expect(await clock.drive(codeOf(db.get('x')))).toBe('ok');
    expect(cluster.receivedKinds('RawGet')).toHaveLength(1);
  });

  test('loses its calls to a new leader, even without PD', async () => {
    const { cluster, clock, db } = await open();
    cluster.net.setReach(cluster.addressOf(1), 'dark');
    cluster.net.setReach(PD_ADDRESS, 'down');
    const codes = Promise.all(['a', 'x'].map((key) => codeOf(db.get(key))));
    await clock.advance(3_000);
    cluster.setLeader('a', 3);
    expect(await clock.drive(codes)).toEqual(['ok', 'Unavailable']);
  });

  test('gets its calls again if only the connection is dead', async () => {
    const world = await open();
    world.dropConnections();
    // With `details`, the commit uses prewrites, which may be repeated. The fake stores remember no outcomes.
    expect(await commit(world, 100, 2_500)).toBe('ok');
  });

  test('leaves no work behind when its calls are aborted', async () => {
    const { cluster, clock, core, db } = await open();
    cluster.net.setReach(cluster.addressOf(1), 'dark');
    const abort = new AbortController();
    void codeOf(db.get('a', { signal: abort.signal }));
    await clock.advance(3_000);
    abort.abort();
    expect(core.router.active).toBe(0);
  });

  test('a region that is not versioned yet gets only the first prewrites of an attempt', async () => {
    const world = await open();
    let firstTs: bigint | undefined;
    world.cluster.txn.before = (request) =>
      request.type === 'prewrite' && request.startTs === (firstTs ??= request.startTs)
        ? { type: 'failed', errors: [{ type: 'too-early', sinceTs: 1n }] }
        : undefined;
    expect(await commit(world, 12 * 512, 5_000)).toBe('ok');
    expect(world.cluster.receivedKinds('txn-prewrite')).toHaveLength(4 + 12);
  });
});

describe('3,000 watches that start together', () => {
  async function start(captureMs: number, abortAfterMs = 60_000) {
    let sent = 0;
    const { clock, core, costs } = await open({
      onTrace: (event) => void (sent += Number(event.type === 'rpc' && event.method === changesMethods.capture.path)),
    });
    costs.captureMs = captureMs;
    const abort = new AbortController();
    clock.setTimer(abortAfterMs, () => abort.abort(), 'test');
    const startedMs = clock.monoMs();
    const starts = times(3_000, (i) => {
      const key = utf8(`k${i}`);
      const terms = { range: { start: key, end: keyAfter(key) }, keepsPrevious: false, retentionMs: 1, forMs: 1 };
      return codeOf(historyAccess(core, 5_000).capture(key, terms, abort.signal));
    });
    const codes = [...new Set(await clock.drive(Promise.all(starts)))];
    return { codes, sent, seconds: Math.round((clock.monoMs() - startedMs) / 1000) };
  }

  test('all succeed, as fast as the store can serve them', async () => {
    expect(await start(5)).toEqual({ codes: ['ok'], sent: 3_000, seconds: 15 });
  });

  test('fail after one timeout if the region answers none', async () => {
    expect(await start(60_000)).toEqual({ codes: ['DeadlineExceeded'], sent: 64, seconds: 5 });
  });

  test('open their initial scans in turns', async () => {
    const { cluster, clock, core } = await open();
    cluster.net.delayMs = 10;
    const reads = times(300, async () => (await new RegionData(core, { timeoutMs: 5_000 }).read(FULL_RANGE)).close());
    await clock.advance(15);
    expect(cluster.receivedKinds('DataScan')).toHaveLength(64);
    await clock.drive(Promise.all(reads));
  });

  test('stop waiting when they are aborted', async () => {
    expect(await start(60_000, 1_000)).toEqual({ codes: ['Aborted'], sent: 64, seconds: 1 });
  });
});

describe('more renewals than can be served', () => {
  const view = { prefix: EMPTY_BYTES, key: utf8Codec, value: utf8Codec };
  const kinds = {
    leases: (world: CoordinationWorld) => Lease.open(world.core, view, world.limitsOf, {}),
    locks: ({ core, limitsOf }: CoordinationWorld, i: number) =>
      acquire(
        { ...stub<LockKey>({}), core, key: utf8(`l${i}`) },
        { options: {}, limits: limitsOf({}, '', []), waits: true },
      ) as Promise<Lock>,
  };

  test.each(['leases', 'locks'] as const)('only the excess of the %s is lost', async (kind) => {
    const world = await CoordinationWorld.open();
    const held = await world.clock.drive(
      Promise.all(times<Promise<AsyncDisposable & { signal: AbortSignal }>>(2_500, (i) => kinds[kind](world, i))),
    );
    held.forEach((one) => one.signal.addEventListener('abort', () => void one[Symbol.asyncDispose]()));
    // The first renewals are due after 2.5 s and too late after 8 s, so at most 1,375 can be saved.
    // The safety margin costs half a second of that time.
    world.serviceMs = 4;
    await world.clock.advance(18_000);
    expect(held.filter(({ signal }) => !signal.aborted).length).toBeGreaterThan(1_200);
  });

  test('neither distance nor a region that does not answer limits the rate', async () => {
    const clock = new VirtualClock();
    const queues = new RegionQueues(clock, 64);
    const run = (queue: string, ms: number) =>
      queues.run({ queue, timeoutMs: 5_000, dueMs: Infinity, signal: undefined, run: () => sleep(clock, ms, 'test') });
    void Promise.all(times(500, () => run('down', 60_000)));
    const startedMs = clock.monoMs();
    await clock.drive(Promise.all(times(2_000, () => run('distant', 400))));
    // The first round has 32 tasks, and each further one twice as many.
    expect(clock.monoMs() - startedMs).toBe(6 * 400);
  });
});
