/** Requests of clients with an outdated idea of a region: carried out here, passed on once, held, or refused. */
import { beforeEach, describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { peerId, regionId, storeId } from '../../../src/base/ids.ts';
import type { RegionError } from '../../../src/codec/region-error.ts';
import { sleep } from '../../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import type { Context, RawGetRequest, RawPutRequest, RawScanRequest } from '../../../src/gen/kvrpcpb.ts';
import type { Region } from '../../../src/meta/region.ts';
import type { ReadRequest, WriteRequest } from '../../../src/region/messages.ts';
import { StoreCounters } from '../../../src/region/counters.ts';
import type { RedirectDecision, RequestSpan } from '../../../src/region/redirect/records.ts';
import type { ServiceTable } from '../../../src/env/net.ts';
import { checkedHandler } from '../../../src/rpc/checksummed.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { tikvMethods } from '../../../src/rpc/services/tikv.ts';
import type { CallName, Replies, Requests } from '../../../src/server/service/call.ts';
import {
  FORWARDED,
  Redirector,
  type RedirectSource,
  SELF_ROUTING_SOURCE,
} from '../../../src/server/service/redirector.ts';
import type { Arrival } from '../../../src/server/callers/ticket.ts';
import { FakeNet } from '../client/fake-net.ts';
import { CLUSTER, KvFixture, REGION, STORE, context } from './kv-fixture.ts';
import { CallRunner } from '../../../src/server/service/call-runner.ts';
import { arrival, callOptions } from '../../support/call-options.ts';

const OLD = 1;
const HOLD_MS = 500;
const OTHER_STORE = 5;
const LEADER = { id: peerId(21), storeId: storeId(OTHER_STORE), role: 'voter' as const };
const MOVED: Region = { ...REGION, peers: [...REGION.peers, LEADER] };

const local = (within?: { start: string; end: string }): RedirectDecision => ({
  type: 'local',
  region: REGION,
  peer: REGION.peers[0] as Region['peers'][number],
  within: within === undefined ? undefined : { start: utf8(within.start), end: utf8(within.end) },
});
/** A store checks the requests that another one has forwarded, and seals its replies. */
const withChecksums = (service: ServiceTable): ServiceTable => ({
  ...service,
  unary: new Map([...service.unary].map(([path, handler]) => [path, checkedHandler(path, FORWARDED, handler)])),
});
const forward = (): RedirectDecision => ({ type: 'forward', region: MOVED, peer: LEADER, within: undefined });

/** A store that refuses requests for region {@link OLD}, holds {@link REGION}, and knows store 5. */
class Bench {
  readonly fixture: KvFixture;
  readonly net: FakeNet;
  readonly counters: StoreCounters = new StoreCounters();
  readonly kv: CallRunner;
  readonly redirector: Redirector;
  /** Answered one after the other; the last one stays. */
  decisions: RedirectDecision[] = [];
  readonly spans: RequestSpan[] = [];
  /** Requests the other store got. */
  readonly passedOn: { readonly context: Context; readonly key: string }[] = [];
  /** Region errors the other store answers with, one after the other. */
  otherRefusals: ('not-leader' | 'epoch')[] = [];
  addressKnown = true;
  /** The address of the other store is known when this resolves. */
  lookup: Promise<void> = Promise.resolve();
  readonly source: RedirectSource & { isCutOff: boolean };
  /** What region {@link OLD} answers. */
  refusal: RegionError = { type: 'epoch-not-match', currentRegions: [REGION] };

  constructor(fixture: KvFixture) {
    this.fixture = fixture;
    this.net = new FakeNet(fixture.clock);
    this.net.serve(
      'store-5:1',
      withChecksums(
        new ServiceBuilder()
          .unary(tikvMethods.rawGet, (request) => {
            this.#note(request.context, request.key);
            const error = this.#otherError();
            return error === undefined
              ? { error: '', value: utf8('there'), notFound: false }
              : { error: '', value: new Uint8Array(0), notFound: false, regionError: error };
          })
          .unary(tikvMethods.rawPut, (request) => {
            this.#note(request.context, request.key);
            const error = this.#otherError();
            return error === undefined ? { error: '' } : { error: '', regionError: error };
          })
          .build(),
      ),
    );
    const gate = <T extends ReadRequest | WriteRequest>(pass: (request: T) => void) => {
      return (request: T): void => {
        if (request.header.regionId === OLD) {
          request.respond({ type: 'refused', error: this.refusal });
        } else {
          pass(request);
        }
      };
    };
    const here = callOptions({
      identity: { clusterId: CLUSTER, storeId: STORE },
      clock: fixture.clock,
      engine: fixture.engine,
      cluster: fixture.cluster,
      backend: {
        read: gate((request: ReadRequest) => fixture.read(request)),
        write: gate((request: WriteRequest) => fixture.write(request)),
        admin: (request) => fixture.admin(request),
        regionById: () => fixture.regionById(),
        isUnusedSince: () => fixture.isUnusedSince(),
        txn: fixture.txn,
        locks: fixture.locks,
      },
      enableTtl: true,
      keySizeMaxBytes: 16,
      onDamage: () => {},
    });
    this.source = {
      isCutOff: false,
      redirect: (_header, span) => {
        this.spans.push(span);
        const decision = this.decisions.length > 1 ? this.decisions.shift() : this.decisions[0];
        return decision ?? { type: 'none' };
      },
      counters: this.counters,
    };
    this.redirector = new Redirector({
      clock: fixture.clock,
      redirects: this.source,
      net: this.net,
      log: SILENT_LOGGER,
      resolve: (id) =>
        this.addressKnown && id === OTHER_STORE
          ? this.lookup.then(() => 'store-5:1')
          : Promise.reject(new Error('unknown')),
      holdMs: HOLD_MS,
    });
    this.kv = new CallRunner({ ...here, redirector: this.redirector });
  }

  #note(given: Context | undefined, key: Uint8Array): void {
    this.passedOn.push({ context: given as Context, key: fromUtf8(key) });
  }

  #otherError(): { message: string; notLeader?: { regionId: number } } | undefined {
    const refusal = this.otherRefusals.shift();
    return refusal === undefined ? undefined : { message: refusal, notLeader: { regionId: REGION.id } };
  }

  async ask<Name extends CallName>(
    name: Name,
    request: Requests[Name],
    call: Partial<Arrival> = {},
  ): Promise<Replies[Name]> {
    const { clock } = this.fixture;
    const reply = new Promise<Replies[Name]>((resolve) => {
      this.kv.run(name, request, arrival(this.kv, call), resolve);
    });
    return clock.settle(reply);
  }

  get(key = 'k', change: Partial<Context> = {}, call: Partial<Arrival> = {}) {
    const request: RawGetRequest = { context: context({ regionId: OLD, ...change }), key: utf8(key), cf: '' };
    return this.ask('RawGet', request, call);
  }

  put(key = 'k') {
    const request: RawPutRequest = {
      context: context({ regionId: OLD }),
      key: utf8(key),
      value: utf8('new'),
      cf: '',
      ttl: 0,
      forCas: false,
    };
    return this.ask('RawPut', request);
  }

  scan(from: string, to: string, reverse = false) {
    const request: RawScanRequest = {
      context: context({ regionId: OLD }),
      startKey: utf8(from),
      endKey: utf8(to),
      limit: 100,
      reverse,
      keyOnly: false,
      cf: '',
    };
    return this.ask('RawScan', request);
  }
}

let bench: Bench;
beforeEach(async () => {
  bench = new Bench(await KvFixture.open());
});

describe('a request that is out of date', () => {
  test('is carried out by the region that has its keys here', async () => {
    await bench.fixture.put('k', 'here');
    bench.decisions = [local()];
    const { value, regionError } = await bench.get();
    expect([fromUtf8(value), regionError]).toEqual(['here', undefined]);
    expect((await bench.put()).regionError).toBeUndefined();
    expect(bench.fixture.writes[0]?.header).toMatchObject({ regionId: REGION.id, epoch: REGION.epoch, peerId: 9 });
    expect(bench.counters.redirects).toEqual({ redirected: 2, forwarded: 0, waited: 0, refused: 0 });
  });

  test('is carried out after every refusal that a change of leader, a merge or a move can bring', async () => {
    const id = regionId(OLD);
    const refusals: readonly RegionError[] = [
      { type: 'not-leader', regionId: id, leader: undefined },
      { type: 'stale-command' },
      { type: 'region-not-found', regionId: id },
      { type: 'mismatch-peer-id', requestPeerId: peerId(8), storePeerId: peerId(9) },
      { type: 'proposal-in-merging-mode', regionId: id },
      { type: 'read-index-not-ready', regionId: id, reason: 'the region is merging' },
    ];
    bench.decisions = [local()];
    for (const refusal of refusals) {
      bench.refusal = refusal;
      expect([refusal.type, (await bench.get()).regionError, (await bench.put()).regionError]).toEqual([
        refusal.type,
        undefined,
        undefined,
      ]);
    }
    // Whoever repeats this one may write twice.
    bench.refusal = { type: 'undetermined-result', message: 'leadership was lost' };
    expect((await bench.put()).regionError?.undeterminedResult).toBeDefined();
  });

  test.each(['get', 'put'] as const)('is refused in time if a distant store keeps refusing the %s', async (call) => {
    const { clock } = bench.fixture;
    bench.otherRefusals = Array.from({ length: 100 }, () => 'not-leader');
    bench.source.redirect = () => {
      bench.lookup = sleep(clock, 60, 'test');
      return forward();
    };
    const startMs = clock.monoMs();
    expect((await bench[call]()).regionError?.notLeader).toBeDefined();
    expect(clock.monoMs() - startMs).toBeGreaterThanOrEqual(HOLD_MS);
    expect(clock.monoMs() - startMs).toBeLessThan(2 * HOLD_MS);
  });

  test('is refused as it was when nothing is known, and counted when its keys went apart', async () => {
    bench.decisions = [{ type: 'none' }];
    expect((await bench.get()).regionError?.epochNotMatch).toBeDefined();
    bench.decisions = [{ type: 'split-up' }];
    expect((await bench.get()).regionError?.epochNotMatch).toBeDefined();
    expect(bench.counters.redirects).toEqual({ redirected: 0, forwarded: 0, waited: 0, refused: 1 });
  });

  test('is not redirected for clients that route by themselves or read from followers, nor without a context', async () => {
    bench.decisions = [local()];
    expect((await bench.get('k', { requestSource: SELF_ROUTING_SOURCE })).regionError?.epochNotMatch).toBeDefined();
    expect((await bench.get('k', { replicaRead: true })).regionError?.epochNotMatch).toBeDefined();
    const bare: RawGetRequest = { key: utf8('k'), cf: '' };
    expect((await bench.ask('RawGet', bare)).regionError).toBeDefined();
    expect(bench.spans).toEqual([]);
  });

  test('that is a scan ends where the client thinks the region ends, in both directions', async () => {
    for (const key of ['c', 'f', 'm', 'p']) {
      await bench.fixture.put(key, key);
    }
    bench.decisions = [local({ start: 'd', end: 'n' })];
    const shown = async (reply: ReturnType<Bench['scan']>): Promise<string> =>
      (await reply).kvs.map(({ key }) => fromUtf8(key)).join('');
    expect(await shown(bench.scan('e', ''))).toBe('fm');
    expect(await shown(bench.scan('e', 'g'))).toBe('f');
    expect(await shown(bench.scan('n', '', true))).toBe('mf');
    expect(await shown(bench.scan('n', 'g', true))).toBe('m');
    expect(bench.spans.map((span) => (span.type === 'scans' ? span.from : span.type))).toEqual([
      'start',
      'start',
      'end',
      'end',
    ]);
  });

  test('that scans several ranges keeps what an open end means to its client', async () => {
    for (const key of ['c', 'f', 'm', 'p']) {
      await bench.fixture.put(key, key);
    }
    bench.decisions = [local({ start: 'c', end: 'n' })];
    const { kvs } = await bench.ask('RawBatchScan', {
      context: context({ regionId: OLD }),
      ranges: ['c', 'f'].map((start) => ({ startKey: utf8(start), endKey: utf8('') })),
      eachLimit: 100,
      keyOnly: false,
      cf: '',
      reverse: false,
    });
    expect(kvs.map(({ key }) => fromUtf8(key)).join('')).toBe('cfm');
  });
});

describe('a request that is passed on', () => {
  test('goes to the leader’s store once, as a request of the current region, and says that it was passed on', async () => {
    bench.decisions = [forward()];
    expect(fromUtf8((await bench.get()).value)).toBe('there');
    expect(bench.passedOn).toMatchObject([
      { key: 'k', context: { regionId: REGION.id, regionEpoch: { confVer: 3, version: 5 }, peer: { id: 21 } } },
    ]);
    expect(bench.counters.redirects.forwarded).toBe(1);
    // The channel is kept.
    await bench.get();
    expect(bench.net.dials).toBe(1);
    bench.redirector.close();
  });

  test('is never passed on again', async () => {
    bench.decisions = [forward()];
    const refused = await bench.get('k', {}, { isForwarded: true });
    expect(refused.regionError?.epochNotMatch).toBeDefined();
    expect(bench.passedOn).toEqual([]);
    // Carrying it out here is allowed all the same.
    bench.decisions = [local()];
    expect((await bench.get('k', {}, { isForwarded: true })).regionError).toBeUndefined();
  });

  test('looks again when the region has moved on meanwhile', async () => {
    bench.decisions = [forward()];
    bench.otherRefusals = ['not-leader', 'not-leader'];
    expect((await bench.get()).regionError).toBeUndefined();
    expect(bench.passedOn).toHaveLength(3);
  });

  test('ends with the refusal when every store it is sent to refuses', async () => {
    bench.decisions = [forward()];
    bench.otherRefusals = Array.from({ length: 1_000 }, () => 'not-leader' as const);
    expect((await bench.get()).regionError?.notLeader).toBeDefined();
    expect(bench.passedOn.length).toBeLessThan(100);
  });

  test('and not answered is asked again if it reads; what became of a write is unknown', async () => {
    bench.decisions = [forward()];
    bench.net.setReach('store-5:1', 'dark');
    const read = await bench.get('k', {}, { timeoutMs: 200 });
    expect(read.regionError?.epochNotMatch).toBeDefined();
    // The store gets requests again when its health check has timed out.
    await bench.fixture.clock.settle(sleep(bench.fixture.clock, 11_000, 'test'));
    const started = bench.fixture.clock.monoMs();
    const write = await bench.put();
    expect(write.regionError?.undeterminedResult).toBeDefined();
    expect(bench.fixture.clock.monoMs()).toBeGreaterThan(started);
    expect(bench.passedOn).toEqual([]);
  });

  test('is refused before its deadline if each attempt takes a quarter of its time', async () => {
    const { clock } = bench.fixture;
    bench.otherRefusals = Array.from({ length: 100 }, () => 'not-leader');
    bench.source.redirect = () => {
      bench.lookup = sleep(clock, HOLD_MS, 'test');
      return forward();
    };
    const startMs = clock.monoMs();
    expect((await bench.get('k', {}, { timeoutMs: 4 * HOLD_MS })).regionError?.notLeader).toBeDefined();
    expect(clock.monoMs() - startMs).toBeLessThan(3 * HOLD_MS);
  });

  test('is refused in time after another one got no answer, until the frozen store answers again', async () => {
    const { clock } = bench.fixture;
    bench.decisions = [forward()];
    bench.net.setReach('store-5:1', 'frozen');
    await bench.get('k', {}, { timeoutMs: 200 });
    const startMs = clock.monoMs();
    expect((await bench.get('k', {}, { timeoutMs: 200 })).regionError?.epochNotMatch).toBeDefined();
    expect(clock.monoMs() - startMs).toBeLessThan(150);
    expect((await bench.put('refused')).regionError?.epochNotMatch).toBeDefined();
    bench.net.setReach('store-5:1', 'up');
    expect((await bench.put('served')).regionError).toBeUndefined();
    expect(bench.passedOn.map(({ key }) => key).filter((key) => key !== 'k')).toEqual(['served']);
  });

  test('ends when this store hears no peer, and the next one is not sent', async () => {
    const { clock } = bench.fixture;
    const startMs = clock.monoMs();
    bench.decisions = [forward()];
    bench.net.setReach('store-5:1', 'dark');
    clock.setTimer(HOLD_MS, () => (bench.source.isCutOff = true), 'cut-off');
    expect((await bench.put()).regionError?.undeterminedResult).toBeDefined();
    expect((await bench.put()).regionError?.epochNotMatch).toBeDefined();
    expect(clock.monoMs() - startMs).toBeLessThan(2 * HOLD_MS);
  });

  test('ends when its client has gone', async () => {
    const { clock } = bench.fixture;
    const { client, nowMs } = arrival(bench.kv);
    bench.decisions = [forward()];
    bench.net.setReach('store-5:1', 'dark');
    clock.setTimer(50, () => client.close(), 'disconnect');
    await bench.get('k', {}, { client });
    expect(clock.monoMs() - nowMs).toBeLessThan(HOLD_MS);
  });

  test('is not sent if its deadline passes while the address is looked up', async () => {
    bench.decisions = [forward()];
    bench.lookup = sleep(bench.fixture.clock, 300, 'lookup');
    expect((await bench.get('k', {}, { timeoutMs: 200 })).regionError?.epochNotMatch).toBeDefined();
    expect(bench.passedOn).toEqual([]);
  });

  test('and never sent is refused, writes as well: nothing can have happened', async () => {
    bench.decisions = [forward()];
    bench.addressKnown = false;
    expect((await bench.put()).regionError?.epochNotMatch).toBeDefined();
    expect(bench.fixture.clock.monoMs()).toBeGreaterThanOrEqual(HOLD_MS);
    bench.addressKnown = true;
    bench.net.setReach('store-5:1', 'down');
    expect((await bench.put()).regionError?.undeterminedResult).toBeUndefined();
  });
});

describe('a request that waits', () => {
  test('goes on as soon as the change is over', async () => {
    await bench.fixture.put('k', 'here');
    bench.decisions = [{ type: 'wait' }, { type: 'wait' }, { type: 'wait' }, local()];
    expect(fromUtf8((await bench.get()).value)).toBe('here');
    expect(bench.fixture.clock.monoMs()).toBeLessThan(HOLD_MS);
    expect(bench.counters.redirects).toEqual({ redirected: 1, forwarded: 0, waited: 1, refused: 0 });
  });

  test('is refused when it was held long enough, or when its own deadline is over', async () => {
    bench.decisions = [{ type: 'wait' }];
    const started = bench.fixture.clock.monoMs();
    expect((await bench.get()).regionError?.epochNotMatch).toBeDefined();
    const heldMs = bench.fixture.clock.monoMs() - started;
    expect(heldMs).toBeGreaterThanOrEqual(HOLD_MS);
    expect(heldMs).toBeLessThan(2 * HOLD_MS);
    expect(bench.counters.redirects).toEqual({ redirected: 0, forwarded: 0, waited: 1, refused: 1 });
    const before = bench.fixture.clock.monoMs();
    expect((await bench.get('k', {}, { timeoutMs: 50 })).regionError?.epochNotMatch).toBeDefined();
    expect(bench.fixture.clock.monoMs() - before).toBeLessThan(HOLD_MS);
  });
});
