/** PD's port for TiKV's transactional clients. The real clients are in `tikv-clients/`. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { fromUtf8, toHex, utf8 } from '../../src/base/bytes.ts';
import { encodeKey } from '../../src/codec/encoded-key.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import type { Net } from '../../src/env/net.ts';
import { realClock } from '../../src/env/real/index.ts';
import type { Region } from '../../src/gen/metapb.ts';
import { QueryRegionRequest } from '../../src/gen/pdpb.ts';
import { connect } from '../../src/index.ts';
import { openStream, unaryCall } from '../../src/rpc/call.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import type { UnaryMethod } from '../../src/rpc/method.ts';
import { etcdClusterMethods, etcdKvMethods } from '../../src/rpc/services/etcd.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { pdConfig } from '../../src/server/pd/config.ts';
import { TxnPort } from '../../src/server/pd/txn-port/txn-port.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { wireMessage } from '../support/wire-message.ts';

const NOTHING = new Uint8Array(0);
const SAFE_POINT = utf8('/tidb/store/gcworker/saved_safe_point');
const net = createGrpcNet();
let cluster: TestCluster;

async function ask<Request, Reply>(
  address: string | undefined,
  method: UnaryMethod<Request, Reply>,
  request: Partial<Request>,
): Promise<Reply> {
  const channel = net.dial(address as string);
  try {
    return await unaryCall(channel, method, { ...method.request.decode(NOTHING), ...request }, { timeoutMs: 30_000 });
  } finally {
    channel.close();
  }
}

const leaderIndex = (): number => cluster.pdMembers.findIndex(({ isLeader }) => isLeader);
const leader = (): string => cluster.txnPd[leaderIndex()] as string;
const boundaries = (region: Region | undefined): string =>
  `${toHex(region?.startKey ?? NOTHING)}-${toHex(region?.endKey ?? NOTHING)}`;

describe('on a cluster with three members', () => {
  beforeAll(async () => {
    cluster = await startCluster({ stores: 1, pdMembers: 3 });
  });

  afterAll(async () => {
    await cluster.close();
    await net.close(0);
  });

  test('keys are decoded and boundaries encoded, only on this port', async () => {
    const m = encodeKey(utf8('m'));
    const [left, right] = [`-${toHex(m)}`, `${toHex(m)}-`];
    expect(await ask(leader(), pdMethods.splitRegions, { splitKeys: [m] })).toMatchObject({ finishedPercentage: 100 });
    const { region } = await ask(leader(), pdMethods.getRegion, { regionKey: m });
    const scanned = await ask(leader(), pdMethods.scanRegions, {});
    const batch = await ask(leader(), pdMethods.batchScanRegions, { ranges: [{ startKey: NOTHING, endKey: m }] });
    const channel = net.dial(leader());
    const stream = openStream(channel, pdMethods.queryRegion);
    const queried = await new Promise<Region | undefined>((resolve) => {
      stream.onMessage = ({ regionsById, prevKeyIdMap }) => resolve(regionsById.get(prevKeyIdMap[0] ?? 0)?.region);
      stream.send(wireMessage(QueryRegionRequest, { prevKeys: [m] }));
    });
    channel.close();
    expect(
      [
        region,
        (await ask(leader(), pdMethods.getPrevRegion, { regionKey: m })).region,
        (await ask(leader(), pdMethods.getRegionByID, { regionId: region?.id ?? 0 })).region,
        ...scanned.regionMetas,
        ...[...scanned.regions, ...batch.regions].map((entry) => entry.region),
        queried,
      ].map(boundaries),
    ).toEqual([right, left, right, left, right, left, right, left, left]);
    const plain = await ask(cluster.pd[leaderIndex()], pdMethods.getRegion, { regionKey: utf8('m') });
    expect(boundaries(plain.region)).toBe('6d-');
  });

  test('every member serves a timestamp stream that is meant for the leader', async () => {
    for (const address of cluster.txnPd) {
      const channel = net.dial(address);
      const stream = openStream(channel, pdMethods.tso, { metadata: { 'pd-forwarded-host': `http://${leader()}` } });
      const counts: number[] = [];
      await new Promise((resolve) => {
        stream.onMessage = ({ count }) => void counts.push(count);
        stream.onEnd = resolve;
        [1, 2].forEach((count) => stream.send({ count, dcLocation: '' }));
        stream.end();
      });
      channel.close();
      expect(counts).toEqual([1, 2]);
    }
  });

  test('a client on the wrong port is told the right one', async () => {
    const main = cluster.pd[leaderIndex()] as string;
    await expect(ask(leader(), pdMethods.getRegion, { regionKey: utf8('m') })).rejects.toThrow(`must use ${main}`);
    await expect(ask(main, etcdKvMethods.range, { key: SAFE_POINT })).rejects.toThrow(`connect to ${leader()}`);
    await expect(connect({ pd: [leader()], connectTimeoutMs: 1_000 })).rejects.toThrow(`connect to ${main}`);
  });

  test('every member takes and tells the safe point, and no other key', async () => {
    const follower = cluster.txnPd[(leaderIndex() + 1) % 3];
    await ask(follower, etcdKvMethods.put, { key: SAFE_POINT, value: utf8('12345') });
    for (const address of cluster.txnPd) {
      const read = async () => (await ask(address, etcdKvMethods.range, { key: SAFE_POINT })).kvs;
      await expect.poll(async () => (await read()).map(({ value }) => fromUtf8(value))).toEqual(['12345']);
    }
    expect(await ask(follower, etcdKvMethods.range, { key: utf8('/tidb/'), rangeEnd: utf8('/tidb0') })).toMatchObject({
      count: 1,
    });
    expect(await ask(follower, etcdKvMethods.range, { key: utf8('/other') })).toMatchObject({ count: 0 });
    await expect(ask(follower, etcdKvMethods.put, { key: utf8('k'), value: utf8('1') })).rejects.toThrow('not etcd');
  });

  test('every member lists only transaction ports, also after the leader has changed', async () => {
    const urls = cluster.txnPd.map((address) => [`http://${address}`]);
    for (const address of cluster.txnPd) {
      expect((await ask(address, pdMethods.getMembers, {})).members.map((one) => one.clientUrls)).toEqual(urls);
      expect((await ask(address, etcdClusterMethods.memberList, {})).members.map((one) => one.clientUrls)).toEqual(
        urls,
      );
    }
    const old = leaderIndex();
    await cluster.stopPdMember(old + 1);
    await expect.poll(leaderIndex, { timeout: 30_000 }).not.toBe(-1);
    const listed = async () => (await ask(cluster.txnPd[(old + 1) % 3], pdMethods.getMembers, {})).leader?.clientUrls;
    await expect.poll(listed, { timeout: 30_000 }).toEqual([`http://${leader()}`]);
    expect((await ask(leader(), pdMethods.getRegion, {})).region).toBeDefined();
  });
});

describe('the default port', () => {
  /** Returns the address that a member would advertise. Nothing is bound. */
  async function opened(
    main: string,
    more: { neighbors?: string[]; reserved?: string[]; isTaken?: boolean; given?: string } = {},
  ) {
    const listen: Net['listen'] = async (address) => {
      if (more.isTaken === true) {
        throw new Error('EADDRINUSE');
      }
      return { address, close: () => Promise.resolve() };
    };
    const txnPort = { listenAddress: more.given ?? '', advertiseAddress: '', reserved: more.reserved ?? [] };
    const port = new TxnPort({
      env: { net: { listen, dial: () => expect.unreachable() }, clock: realClock(), log: SILENT_LOGGER },
      config: pdConfig({ dataDir: 'unused', listenAddress: main, txnPort }),
      mainAddress: () => 'pd1:2379',
      member: () => undefined,
      view: () => ({ clusterId: 1n, members: [], leader: undefined }),
      refusal: () => new Error('not leader'),
      pages: () => expect.unreachable(),
    });
    await port.open(more.neighbors ?? []);
    return port.address;
  }

  test('is 2381 beside 2379, unless another process has or needs it', async () => {
    expect(await opened('0.0.0.0:2379', { neighbors: ['pd2:2379'] })).toBe('pd1:2381');
    expect(await opened('127.0.0.1:2380')).toBe('');
    expect(await opened('127.0.0.1:2379', { neighbors: ['localhost:2380', 'localhost:2381'] })).toBe('');
    expect(await opened('127.0.0.1:2379', { reserved: ['127.0.0.1:2381'] })).toBe('');
    expect(await opened('127.0.0.1:2379', { isTaken: true })).toBe('');
  });

  test('does not hide the failure of an address that was given', async () => {
    await expect(opened('127.0.0.1:2379', { given: '127.0.0.1:2381', isTaken: true })).rejects.toMatchObject({
      code: 'Listen',
    });
  });
});
