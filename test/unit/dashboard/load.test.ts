/** The load history, from a store's metrics through the wire format, on virtual time. */
import { beforeEach, expect, test } from 'vitest';
import { LoadProbe } from '../../../src/client/admin/load-probe.ts';
import { LoadMonitor } from '../../../src/dashboard/load/load-monitor.ts';
import type { Load, LoadRow } from '../../../src/dashboard/model.ts';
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

const follow = (...ids: number[]): void => monitor.follow(ids.map((id) => ({ id, address: `store-${id}` })));
const latest = (count: number): LoadRow[] => monitor.rows.all().slice(-count);
const totals = (count: number): (Load | undefined)[] => latest(count).map(({ cluster }) => cluster);
const missing = (): readonly number[] | undefined => latest(1)[0]?.missing;

beforeEach(async () => {
  clock = new ManualClock();
  connections = 0;
  stores = [new FakeStore(1), new FakeStore(2)];
  monitor = new LoadMonitor(clock, () => new LoadProbe({ dial }));
  follow(1, 2);
  // Each test starts just after a round, which is the worst moment for a store to die.
  await pass(5_001);
});

test('rates are added, percentiles cover all requests of the interval, and watches are left out', async () => {
  stores[0].serve(980, 'raw_get', 1);
  stores[1].serve(20, 'raw_put', 100, true);
  stores[1].serve(500, 'changes_read', 5_000, true);
  await pass(10_000);
  expect(totals(2)).toMatchObject([
    { requests: 200, errors: 4, p50Ms: 1.208, p99Ms: 76.8 },
    { requests: 0, errors: 0, p50Ms: undefined, p99Ms: undefined },
  ]);
  expect(latest(2)[0]?.stores[2]).toMatchObject({ requests: 4, p50Ms: 76.8 });
});

test('a latency above all buckets is reported as the highest bound', async () => {
  stores[0].serve(1, 'raw_get', 60_000);
  await pass(5_000);
  expect(totals(1)).toMatchObject([{ p99Ms: 13_110 }]);
});

test.each(['killed', 'frozen'] as const)(
  'a %s store is missing until it returns, and delays no round',
  async (state) => {
    stores[0].state = state;
    await pass(20_000);
    expect([missing(), Object.keys(latest(1)[0]?.stores ?? {})]).toEqual([[1], ['2']]);
    stores[0].state = 'up';
    await pass(10_000);
    expect([missing(), monitor.rows.all().length]).toEqual([[], 7]);
  },
);

test('a restarted store leaves a gap, and counts from zero', async () => {
  stores[0].serve(1_000, 'raw_get', 1);
  await pass(5_000);
  stores[0] = new FakeStore(1);
  await pass(5_000);
  stores[0].serve(50, 'raw_get', 1);
  await pass(5_000);
  expect(latest(3).map((row) => row.stores[1]?.requests)).toEqual([200, undefined, 10]);
});

test('another store at the same address does not hide a dead one', async () => {
  stores[0] = new FakeStore(7);
  await pass(5_000);
  expect(missing()).toEqual([1]);
});

test('traffic is recorded once, so it has a gap while PD does not answer', async () => {
  monitor.traffic = { read: 1, written: 2 };
  await pass(10_000);
  expect(latest(2).map(({ traffic }) => traffic)).toEqual([{ read: 1, written: 2 }, undefined]);
});

test('an hour is kept, at one call for each row', async () => {
  stores[0].calls = 0;
  await pass(730 * 5_000);
  expect(monitor.rows.all().map((row) => row.stores[1]?.requests)).toEqual(new Array(720).fill(0));
  expect(stores[0].calls).toBe(730);
});

test('removed stores and a monitor that is closed during a round leave no connection or timer', async () => {
  follow(2);
  stores[1].state = 'frozen';
  await pass(6_000);
  expect(connections).toBe(1);
  monitor.close();
  await pass(5_000);
  expect([connections, clock.pendingCount]).toEqual([0, 0]);
});
