/** braid's own data calls over one store: entries with their expiry, conditions, and streams that hold nothing back. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId } from '../../../src/base/ids.ts';
import { sleep } from '../../../src/env/clock.ts';
import type { EngineSnapshot } from '../../../src/env/engine.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { type ByteStream, RpcStatus, type StreamEnd, type StreamHandler } from '../../../src/env/net.ts';
import type { GetReply, ScanPage, ScanRequest, WriteOp, WriteReply } from '../../../src/gen/braid/data/v1/data.ts';
import { ClusterView } from '../../../src/region/cluster-view.ts';
import { StoreCounters } from '../../../src/region/counters.ts';
import type { RedirectDecision } from '../../../src/region/redirect/records.ts';
import { openStream, unaryCall } from '../../../src/rpc/call.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { dataMethods } from '../../../src/rpc/services/data.ts';
import { SCAN_STALL_MS_MAX } from '../../../src/server/service/data-scan.ts';
import { Redirector } from '../../../src/server/service/redirector.ts';
import type { KvOptions } from '../../../src/server/service/wire-access.ts';
import { FakeNet } from '../client/fake-net.ts';
import { CLUSTER, context, KvFixture, REGION, STORE } from './kv-fixture.ts';
import { NO_MAINTENANCE } from '../../../src/meta/maintenance.ts';
import { CallRunner } from '../../../src/server/service/call-runner.ts';
import { callOptions } from '../../support/call-options.ts';
import { StoreStreams } from '../../../src/server/service/store-streams.ts';
import { CallService } from '../../../src/server/service/call-service.ts';
import { SCAN_STREAMS_MAX } from '../../../src/server/callers/callers.ts';

const ADDRESS = 'store-4:1';
const KIB = 1024;
const DATA_SCANS_MAX = SCAN_STREAMS_MAX / 2;

let store: KvFixture;
let net: FakeNet;
let service: StoreStreams;
let snapshotsOpen = 0;
let decision: RedirectDecision;
/** The store's end of the newest scan. */
let serving: ByteStream & { isFull: boolean };

beforeEach(async () => {
  store = await KvFixture.open();
  net = new FakeNet(store.clock);
  decision = { type: 'none' };
  snapshotsOpen = 0;
  const { engine, clock } = store;
  const takeSnapshot = engine.snapshot.bind(engine);
  engine.snapshot = (): EngineSnapshot => {
    const snapshot = takeSnapshot();
    snapshotsOpen++;
    const close = snapshot.close.bind(snapshot);
    snapshot.close = () => {
      snapshotsOpen--;
      close();
    };
    return snapshot;
  };
  const options: KvOptions = {
    identity: { clusterId: CLUSTER, storeId: STORE },
    clock,
    backend: store,
    cluster: store.cluster,
    enableTtl: true,
    keySizeMaxBytes: 16,
    onDamage: (error) => store.damage.push(error),
  };
  const redirects = { redirect: () => decision, counters: new StoreCounters() };
  const resolve = (): Promise<string> => Promise.reject(new Error('unknown'));
  const redirector = new Redirector({ clock, redirects, net, log: SILENT_LOGGER, resolve, holdMs: 100 });
  const served = callOptions({ ...options, engine, redirector });
  const calls = new CallRunner(served);
  service = new StoreStreams(served, calls);
  const builder = new ServiceBuilder();
  new CallService({ calls: () => calls, clock, ownAddresses: [] }).addTo(builder);
  service.addTo(builder);
  const services = builder.build();
  const path = dataMethods.scan.path;
  const handler = services.stream.get(path) as StreamHandler;
  const watched: StreamHandler = (stream, call) => {
    serving = stream as typeof serving;
    handler(stream, call);
  };
  net.serve(ADDRESS, { ...services, stream: new Map([[path, watched]]) });
});

const get = (...keys: string[]): Promise<GetReply> =>
  store.clock.settle(
    unaryCall(net.dial(ADDRESS), dataMethods.get, { context: context(), keys: keys.map(utf8) }, { timeoutMs: 1000 }),
  );

const op = (key: string, value: string, more: Partial<WriteOp> = {}): WriteOp => ({
  key: utf8(key),
  value: utf8(value),
  delete: false,
  ttlMs: 0,
  expireAtMs: 0,
  ...more,
});
const write = (...ops: WriteOp[]): Promise<WriteReply> =>
  store.clock.settle(unaryCall(net.dial(ADDRESS), dataMethods.write, { context: context(), ops }, { timeoutMs: 1000 }));

interface Scan {
  readonly pages: ScanPage[];
  end: StreamEnd | undefined;
  cancel(): void;
}

function scan(
  request: Partial<Omit<ScanRequest, 'startKey' | 'endKey'>> & { start?: string; end?: string } = {},
): Scan {
  const { start = '', end = '', ...more } = request;
  const stream = openStream(net.dial(ADDRESS), dataMethods.scan);
  const result: Scan = {
    pages: [],
    end: undefined,
    cancel: () => stream.cancel(RpcStatus.CANCELLED, 'enough'),
  };
  stream.onMessage = (page) => result.pages.push(page);
  stream.onEnd = (ended) => {
    result.end = ended;
  };
  stream.send({
    context: context(),
    limit: 0,
    reverse: false,
    keysOnly: false,
    ...more,
    startKey: utf8(start),
    endKey: utf8(end),
  });
  stream.end();
  return result;
}
const keysOf = ({ pages }: Scan): string[] => pages.flatMap(({ entries }) => entries.map(({ key }) => fromUtf8(key)));

describe('Get', () => {
  test('returns what exists, in the order asked for, with its expiry and the time of the read', async () => {
    const endMs = store.clock.wallMs() + 7_000;
    await store.put('k2', 'two', endMs);
    await store.put('k1', 'one');
    await store.put('gone', 'x', store.clock.wallMs());
    const reply = await get('k2', 'none', 'gone', 'k1');
    expect(reply.entries).toEqual([
      { key: utf8('k2'), value: utf8('two'), expireAtMs: endMs, revision: '0' },
      { key: utf8('k1'), value: utf8('one'), expireAtMs: 0, revision: '0' },
    ]);
    expect(reply.nowMs).toBe(store.clock.wallMs());
  });

  test('is refused by the region as a raw read is, and redirected for clients that are out of date', async () => {
    await store.put('k', 'v');
    store.refusal = { type: 'epoch-not-match', currentRegions: [REGION] };
    expect((await get('k')).regionError?.epochNotMatch).toBeDefined();
    const [peer] = REGION.peers;
    decision = {
      type: 'local',
      region: { ...REGION, id: regionId(3) },
      peer: peer ?? { id: peerId(9) },
      within: undefined,
    } as RedirectDecision;
    const pass = store.read.bind(store);
    store.read = (request) => {
      store.refusal = request.header.regionId === 3 ? undefined : store.refusal;
      pass(request);
    };
    expect((await get('k')).entries).toHaveLength(1);
  });

  test('knows the empty key, which copies of a cluster must be able to carry', async () => {
    store.region = { ...store.region, range: { start: utf8(''), end: utf8('y') } };
    expect(await write(op('', 'old'))).toMatchObject({ error: '', written: true });
    expect((await get('')).entries).toHaveLength(1);
  });
});

describe('Write', () => {
  test('puts and deletes together; an expiry never comes early', async () => {
    await store.put('old', 'x');
    const atMs = store.clock.wallMs() + 5_400;
    const reply = await write(
      op('k1', 'one', { ttlMs: 1_500 }),
      op('k2', 'two', { expireAtMs: atMs }),
      op('old', '', { delete: true }),
    );
    expect(reply).toMatchObject({ error: '', written: true, previous: [] });
    const { entries, nowMs } = await get('k1', 'k2', 'old');
    expect(entries).toHaveLength(2);
    expect(entries[0]?.expireAtMs).toBeGreaterThanOrEqual(nowMs + 1_500);
    expect(entries[1]?.expireAtMs).toBeGreaterThanOrEqual(atMs);
    expect(entries[1]?.expireAtMs).toBeLessThan(atMs + 1_000);
  });

  test('a condition decides, and the reply has the value before', async () => {
    const absent = { condition: { is: { $case: 'absent' as const, value: true } } };
    expect(await write(op('k', '1', absent))).toMatchObject({ written: true, previous: [{ exists: false }] });
    const again = await write(op('k', '2', absent));
    expect(again.written).toBe(false);
    expect(again.previous[0]?.entry?.value).toEqual(utf8('1'));
    const one = { condition: { is: { $case: 'value' as const, value: utf8('1') } } };
    expect((await write(op('k', '', { delete: true, ...one }))).written).toBe(true);
    expect((await get('k')).entries).toEqual([]);
  });

  test('knows revisions and several conditions', async () => {
    const revision = (value: string): Partial<WriteOp> => ({ condition: { is: { $case: 'revision', value } } });
    await store.put('old', 'x');
    const two = [op('k', '1', { condition: { is: { $case: 'absent', value: true } } }), op('old', 'y')];
    const first = await write(...two);
    expect(first).toMatchObject({ written: true, previous: [{ exists: false }] });
    expect(BigInt(first.revision)).toBe(BigInt(store.cluster.nowMs() ?? 0) << 18n);
    const { entries } = await get('k', 'old');
    expect(entries.map((entry) => entry.revision)).toEqual([first.revision, first.revision]);

    const lost = await write(op('k', '2', revision(first.revision)), op('old', '', { delete: true, ...revision('7') }));
    expect(lost).toMatchObject({ written: false, revision: '0' });
    expect(lost.previous.map(({ entry }) => entry?.revision)).toEqual([first.revision, first.revision]);
    const won = await write(op('k', '2', { ...revision(first.revision), ttlMs: 1_234 }));
    expect(BigInt(won.revision)).toBeGreaterThan(BigInt(first.revision));
    const [entry] = (await get('k')).entries;
    expect(entry).toMatchObject({ value: utf8('2'), revision: won.revision });
    expect(entry?.expireAtMs).toBe(store.clock.wallMs() + 1_234);
    expect((await write(op('k', '3', revision('0')))).error).toContain('compare the value');

    // A deletion leaves no entry, but the region has given it a revision, too.
    await write(op('k', '', { delete: true }));
    const whole = scan();
    await store.clock.runAll();
    expect(BigInt(whole.pages[0]?.revision ?? 0)).toBeGreaterThan(BigInt(won.revision));
  });

  test('needs no cluster time for an expiry time', async () => {
    const untimed = new ClusterView(store.clock);
    store.cluster.nowMs = () => untimed.nowMs();
    expect((await write(op('k', '1', { expireAtMs: 5 }))).written).toBe(true);
    // Nothing has ended as long as nobody knows the time.
    expect(await get('k')).toMatchObject({ nowMs: 0, entries: [{ value: utf8('1') }] });
  });

  test.each([
    ['the request has no operations', []],
    ['max key size exceeded, size: 17, limit: 16', [op('k'.repeat(17), 'x')]],
    ['two operations of the request have the same key', [op('k', '1'), op('k', '2')]],
    ['an operation has both a time to live and an expiry time', [op('k', '1', { ttlMs: 1, expireAtMs: 2 })]],
    ['the time to live is too large: a value must expire by the year 10889', [op('k', '1', { ttlMs: 2 ** 48 })]],
    ['a condition is empty', [op('k', '1', { condition: {} })]],
  ])('refuses: %s', async (error, ops) => {
    expect(await write(...ops)).toMatchObject({ error, written: false });
    expect(store.writes).toHaveLength(0);
  });
});

describe('Scan', () => {
  const fill = async (count: number, bytes: number): Promise<string[]> => {
    const keys = Array.from({ length: count }, (_, i) => `k${String(i).padStart(4, '0')}`);
    for (const key of keys) {
      await store.put(key, 'x'.repeat(bytes));
    }
    return keys;
  };

  test('fails after its first page if it meets an expired value and the term has changed', async () => {
    await fill(10, 64 * KIB);
    await store.put('m', 'gone', store.clock.wallMs());
    await store.clock.runAll();
    store.openWrites = () => ({ ms: store.cluster.nowMs()!, isSameTerm: () => false });
    const all = scan();
    await store.clock.runAll();
    expect(all.pages.map(({ entries, regionError }) => [entries.length, regionError?.staleCommand])).toEqual([
      [8, undefined],
      [0, {}],
    ]);
  });

  test('streams the region in pages of about 512 KiB, says which range it covers, and lets go of the engine', async () => {
    const keys = await fill(40, 64 * KIB);
    await store.put('m', 'gone', store.clock.wallMs());
    const all = scan();
    await store.clock.runAll();
    expect(keysOf(all)).toEqual(keys);
    expect(all.pages.map(({ entries }) => entries.length)).toEqual([8, 8, 8, 8, 8, 0]);
    expect(all.pages[0]).toMatchObject({ startKey: REGION.range.start, endKey: REGION.range.end, done: false });
    expect(all.pages.map(({ done }) => done)).toEqual([false, false, false, false, false, true]);
    expect(all.end).toBeUndefined();
    expect([service.scanCount, snapshotsOpen]).toEqual([0, 0]);
  });

  test.each([
    ['a whole scan', {}],
    ['the scan behind ttl()', { start: 'k', end: 'k\0', limit: 1, keysOnly: true }],
    ['a reverse scan', { reverse: true }],
  ])('%s has removed an expired value before it leaves it out', async (_, request) => {
    const expireAtMs = Math.ceil(store.clock.wallMs() / 1000) * 1000;
    await store.put('k', 'expired', expireAtMs);
    await store.clock.settle(sleep(store.clock, 1_000, 'test'));
    const first = scan(request);
    await store.clock.runAll();
    expect([keysOf(first), first.pages.at(-1)?.done]).toEqual([[], true]);
    // As at a leader whose time is a little earlier.
    vi.spyOn(store.cluster, 'passedMs').mockReturnValue(expireAtMs - 1);
    expect((await get('k')).entries).toEqual([]);
  });

  test('shows no absence that it could not commit', async () => {
    await store.put('k', 'expired', 1_000);
    vi.spyOn(store, 'write').mockImplementation(({ respond }) =>
      respond({ type: 'refused', error: { type: 'not-leader', regionId: REGION.id, leader: undefined } }),
    );
    const refused = scan();
    await store.clock.runAll();
    expect(refused.pages).toMatchObject([{ done: false, regionError: { notLeader: { regionId: REGION.id } } }]);
    expect([service.scanCount, snapshotsOpen]).toEqual([0, 0]);
  });

  test('keeps to range, direction and limit, and leaves values out on request', async () => {
    await fill(20, 10);
    const back = scan({ start: 'k0003', end: 'k0009', reverse: true, limit: 3, keysOnly: true });
    await store.clock.runAll();
    expect(keysOf(back)).toEqual(['k0008', 'k0007', 'k0006']);
    expect(back.pages[0]?.entries[0]?.value).toHaveLength(0);
    expect(back.pages[0]).toMatchObject({ startKey: utf8('k0003'), endKey: utf8('k0009'), done: true });
  });

  test('waits for a slow client with one page in memory, and shows one moment all the while', async () => {
    const keys = await fill(40, 64 * KIB);
    const slow = scan();
    serving.isFull = true;
    // Nothing but the first page may leave, however long it takes.
    await store.clock.settle(new Promise<void>((resolve) => store.clock.setTimer(60_000, resolve, 't')));
    expect(slow.pages).toHaveLength(1);
    await store.put('k0039', 'changed');
    store.refusal = { type: 'region-not-found', regionId: REGION.id };
    serving.isFull = false;
    serving.onDrain();
    await store.clock.runAll();
    expect(keysOf(slow)).toEqual(keys);
    expect(slow.pages.flatMap(({ entries }) => entries).at(-1)?.value).toHaveLength(64 * KIB);
    expect(snapshotsOpen).toBe(0);
  });

  test.each([
    ['paused', 1_000, undefined],
    ['paused', 61_000, 'MaintenancePaused'],
    ['unavailable', 1_000, 'MaintenanceUnavailable'],
  ] as const)('in a region that has been %s for %i ms ends with the refusal %s', async (mode, forMs, word) => {
    await fill(40, 64 * KIB);
    const slow = scan();
    serving.isFull = true;
    const maintenance = { ...NO_MAINTENANCE, mode, sinceMs: store.cluster.nowMs() ?? 0 };
    await store.clock.settle(new Promise<void>((resolve) => store.clock.setTimer(forMs, resolve, 't')));
    store.region = { ...REGION, epoch: { ...REGION.epoch, version: REGION.epoch.version + 1 }, maintenance };
    serving.isFull = false;
    serving.onDrain();
    await store.clock.runAll();
    const last = slow.pages.at(-1);
    expect([last?.done, last?.regionError?.message.split(';')[0], snapshotsOpen]).toEqual([
      word === undefined,
      word,
      0,
    ]);
  });

  test.each(['the client leaves', 'the client takes nothing', 'the store stops'])('lets go when %s', async (how) => {
    await fill(40, 64 * KIB);
    const cut = scan();
    serving.isFull = true;
    await store.clock.settle(new Promise<void>((resolve) => store.clock.setTimer(1_000, resolve, 't')));
    expect([service.scanCount, snapshotsOpen]).toEqual([1, 1]);
    if (how === 'the client leaves') {
      cut.cancel();
    } else if (how === 'the store stops') {
      service.end();
    } else {
      await store.clock.settle(new Promise<void>((resolve) => store.clock.setTimer(SCAN_STALL_MS_MAX, resolve, 't')));
    }
    await store.clock.runAll();
    expect([service.scanCount, snapshotsOpen]).toEqual([0, 0]);
    expect(cut.pages.some(({ done }) => done)).toBe(false);
    expect(cut.end?.status).not.toBe(RpcStatus.OK);
  });

  test('gives its place back when it fails: as many failures as there are places, then one is served', async () => {
    await store.put('k1', 'v');
    await store.putRaw('k2', Uint8Array.of(0xff));
    for (let i = 0; i < DATA_SCANS_MAX; i++) {
      const broken = scan();
      await store.clock.runAll();
      expect(broken.pages.at(-1)?.regionError?.message).toContain('cannot read');
    }
    expect([service.scanCount, snapshotsOpen]).toEqual([0, 0]);
    await store.put('k2', 'w');
    const whole = scan();
    await store.clock.runAll();
    expect(keysOf(whole)).toEqual(['k1', 'k2']);
  });

  test('refuses what the region refuses, ranges elsewhere, and more scans than it can hold open', async () => {
    const elsewhere = scan({ start: 'z' });
    store.isHolding = true;
    const waiting = Array.from({ length: DATA_SCANS_MAX }, () => scan());
    await store.clock.settle(new Promise<void>((resolve) => store.clock.setTimer(1, resolve, 't')));
    const late = scan();
    await store.clock.settle(new Promise<void>((resolve) => store.clock.setTimer(1, resolve, 't')));
    expect(late.pages[0]?.regionError?.serverIsBusy?.reason).toContain(`has ${DATA_SCANS_MAX} scans open`);
    store.refusal = { type: 'region-not-found', regionId: REGION.id };
    store.release();
    await store.clock.runAll();
    expect(waiting[0]?.pages[0]?.regionError?.regionNotFound).toBeDefined();
    expect(elsewhere.pages[0]?.regionError).toBeDefined();
    expect([service.scanCount, snapshotsOpen]).toEqual([0, 0]);
  });
});
