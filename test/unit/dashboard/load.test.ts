/** The load history and the detection of dead stores, from a store's metrics through the wire format, on virtual time. */
import { beforeEach, expect, test } from 'vitest';
import { LoadProbe } from '../../../src/client/admin/load-probe.ts';
import { LoadMonitor } from '../../../src/dashboard/load/load-monitor.ts';
import { sleep } from '../../../src/env/clock.ts';
import { type Channel, RpcError, RpcStatus } from '../../../src/env/net.ts';
import { processMethods } from '../../../src/rpc/services/process.ts';
import { storeLoad } from '../../../src/server/figures/store-load.ts';
import { Metrics } from '../../../src/server/metrics.ts';
import { RequestMetrics, type RequestType } from '../../../src/server/service/request-metrics.ts';
import { ManualClock } from '../../support/manual-clock.ts';

let clock: ManualClock;
let stores: [FakeStore, FakeStore];
let monitor: LoadMonitor;
let connections: number;

class FakeStore {
  state: 'up' | 'killed' | 'frozen' = 'up';
  calls = 0;
  readonly #storeId: number;
  readonly #startUnixMs = clock.wallMs();
  readonly #metrics = new Metrics();
  readonly #requests = new RequestMetrics(this.#metrics);

  constructor(storeId: number) {
    this.#storeId = storeId;
  }

  serve(count: number, type: RequestType, durationMs: number, isFailed = false): void {
    for (let i = 0; i < count; i++) {
      this.#requests.done(type, durationMs, isFailed);
    }
  }

  async answer(timeoutMs = 0): Promise<Uint8Array> {
    this.calls++;
    if (this.state === 'frozen') {
      await sleep(clock, timeoutMs, 'frozen');
      throw new RpcError(RpcStatus.DEADLINE_EXCEEDED, 'frozen');
    }
    if (this.state !== 'up') {
      throw new RpcError(RpcStatus.UNAVAILABLE, this.state);
    }
    const reading = { storeId: this.#storeId, startUnixMs: this.#startUnixMs, monotonicMs: clock.monoMs() };
    return processMethods.getLoad.reply.encode(storeLoad(this.#metrics, reading));
  }
}

function dial(address: string): Channel {
  connections++;
  const channel: Partial<Channel> = {
    unary: (_method, _request, { timeoutMs }) => stores[address === 'store-1' ? 0 : 1].answer(timeoutMs),
    close: () => void connections--,
  };
  return channel as Channel;
}

const pass = (ms: number): Promise<void> => clock.settle(sleep(clock, ms, 'test'));

const heartbeatsOf = (...ids: number[]): Promise<unknown> =>
  monitor.follow(() => Promise.resolve(ids.map((id) => ({ id, address: `store-${id}`, lastHeartbeatAgeMs: 0 }))));

beforeEach(async () => {
  clock = new ManualClock();
  connections = 0;
  stores = [new FakeStore(1), new FakeStore(2)];
  monitor = new LoadMonitor(clock, () => new LoadProbe({ dial }));
  monitor.isWatched = true;
  await heartbeatsOf(1, 2);
  // Each test starts just after a point and a poll, which is the worst moment for a store to die.
  await pass(5_001);
});

test('rates are added, percentiles cover all requests of the interval, and watches are left out', async () => {
  stores[0].serve(980, 'raw_get', 1);
  stores[1].serve(20, 'raw_put', 100, true);
  stores[1].serve(500, 'changes_read', 5_000, true);
  await pass(10_000);
  expect(monitor.history(6_000)).toMatchObject([
    { requests: 200, errors: 4, p50Ms: 1.208, p99Ms: 76.8 },
    { requests: 0, errors: 0, p50Ms: undefined, p99Ms: undefined },
  ]);
  expect(monitor.history(6_000, 2)[0]).toMatchObject({ requests: 4, p50Ms: 76.8 });
});

test('a latency above all buckets is reported as the highest bound', async () => {
  stores[0].serve(1, 'raw_get', 60_000);
  await pass(5_000);
  expect(monitor.history(1_000)).toMatchObject([{ p99Ms: 13_110 }]);
});

test.each(['killed', 'frozen'] as const)(
  'a %s store is noticed after three seconds, and so is its return',
  async (state) => {
    stores[0].state = state;
    await pass(2_000);
    expect(monitor.missing()).toEqual([]);
    await pass(1_000);
    expect(monitor.missing()).toEqual([{ storeId: 1, reason: 'unreachable' }]);
    stores[0].state = 'up';
    await pass(5_000);
    expect(monitor.missing()).toEqual([]);
  },
);

test('an outage leaves a gap, and a restarted store counts from zero', async () => {
  stores[0].serve(1_000, 'raw_get', 1);
  await pass(2_000);
  stores[0].state = 'killed';
  await pass(8_000);
  stores[0] = new FakeStore(1);
  await pass(1_000);
  stores[0].serve(30, 'raw_get', 1);
  await pass(4_000);
  expect(monitor.history(6_000, 1).map(({ requests }) => requests)).toEqual([undefined, 10]);
});

test('a store is not dead if it still sends heartbeats', async () => {
  stores[1].state = 'frozen';
  await pass(4_000);
  await heartbeatsOf(1, 2);
  expect(monitor.missing().map(({ reason }) => reason)).toEqual(['blocked']);
  stores[0].state = 'killed';
  await pass(3_000);
  expect(monitor.missing().map(({ reason }) => reason)).toEqual(['unreachable', 'blocked']);
  await pass(17_000);
  await monitor.follow(() => Promise.resolve([{ id: 2, address: 'store-2', lastHeartbeatAgeMs: 20_000 }]));
  expect(monitor.missing()).toEqual([{ storeId: 2, reason: 'unreachable' }]);
});

test('another store at the same address does not hide a dead one', async () => {
  stores[0] = new FakeStore(7);
  await pass(3_000);
  expect(monitor.missing()).toEqual([{ storeId: 1, reason: 'unreachable' }]);
});

test('an hour is kept while no page is open, at one call for each point', async () => {
  monitor.isWatched = false;
  stores[0].calls = 0;
  await pass(730 * 5_000);
  expect(monitor.history(Infinity, 1).map(({ requests }) => requests)).toEqual(new Array(720).fill(0));
  expect(stores[0].calls).toBe(730);
});

test('removed stores and a closed monitor leave no connection or timer', async () => {
  await heartbeatsOf(2);
  expect([connections, monitor.history(Infinity, 1)]).toEqual([1, []]);
  monitor.close();
  expect([connections, clock.pendingCount]).toEqual([0, 0]);
});
