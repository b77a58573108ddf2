/** What callers can take from a real store: large replies and uploads over real connections, old values, and scan streams. */
import { randomBytes } from 'node:crypto';
import { connect as connectHttp2 } from 'node:http2';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { EMPTY_BYTES, equalBytes, fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { MIB } from '../../src/base/units.ts';
import type { Context, KvPair, RawBatchGetResponse } from '../../src/gen/kvrpcpb.ts';
import { type Braid, connect, prefix } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { dataMethods } from '../../src/rpc/services/data.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { NO_CONTEXT } from '../../src/server/service/request-context.ts';
import { RawClient } from '../support/neighbors/raw-client.ts';
import { numbered } from '../support/stubs.ts';
import { TestCluster } from './cluster.ts';
import { ctl } from './ctl.ts';

const POLL = { timeout: 60_000 };
const KEYS = numbered(24, (i) => utf8(`large/${10 + i}`));
const VALUES = KEYS.map(() => randomBytes(MIB));
let cluster: TestCluster;
let db: Braid;
let context: Context;
let storeId: number;

beforeAll(async () => {
  cluster = await TestCluster.start({
    stores: 1,
    pdSettings: ['placement.max-replicas=1'],
    storeSettings: ['server.memory-budget=512MiB', 'raftstore.load-split-qps=0', 'raftstore.load-split-flow=0'],
  });
  db = await cluster.client({ timeoutMs: 60_000 });
  await Promise.all(KEYS.map((key, i) => db.put(key, VALUES[i]!)));
  await db.writeMany(numbered(2_000, (i) => ({ type: 'put', key: `small/${i}`, value: 'v'.repeat(400) })));
  const { id, epoch, peers } = (await db.admin().region({ key: EMPTY_BYTES })).region;
  ({ storeId } = peers[0]!);
  context = { ...NO_CONTEXT, regionId: id, regionEpoch: epoch, peer: { ...peers[0]!, role: 0, isWitness: false } };
});

afterAll(() => cluster[Symbol.asyncDispose]());

const isAll = (values: readonly (Uint8Array | undefined)[]) =>
  VALUES.every((value, i) => equalBytes(value, values[i]!));
const usageOf = async (name: string) => (await db.admin().callers(storeId)).find((one) => one.name === name);

/** Sends gRPC requests on a connection that reads no reply. With `announcedBytes`, the requests are never completed. */
function stalledCalls(name: string, path: string, count: number, message: Uint8Array, announcedBytes?: number) {
  const session = connectHttp2(`http://${cluster.store(1).address}`).on('error', () => {});
  onTestFinished(() => session.destroy());
  const frame = Buffer.concat([Buffer.alloc(5), message]);
  frame.writeUInt32BE(announcedBytes ?? message.length, 1);
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', 'braid-client': name };
  const streams = numbered(count, () => session.request(headers).on('error', () => {}));
  streams.forEach((stream) => (announcedBytes === undefined ? stream.end(frame) : stream.write(frame)));
  return { session, streams };
}

test('a reply in parts arrives whole: as a unary reply, in a gRPC stream and in a direct one', async () => {
  const net = createGrpcNet();
  onTestFinished(() => net.close(0));
  const client = new RawClient(net.dial(cluster.store(1).address));
  for (const isUnary of [true, false]) {
    const { pairs } = (await client.send('RawBatchGet', { context, keys: KEYS }, isUnary)) as RawBatchGetResponse;
    expect([pairs.length, isAll(pairs.map(({ value }) => value))]).toEqual([KEYS.length, true]);
  }
  expect(isAll(await db.getMany(KEYS))).toBe(true);
  expect(isAll((await db.scan(prefix('large/')).toArray()).map(({ value }) => value))).toBe(true);
});

test('a read above a quarter of the memory budget is served to a client that cannot divide it', async () => {
  const net = createGrpcNet();
  onTestFinished(() => net.close(0));
  const client = new RawClient(net.dial(cluster.store(1).address));
  const keys = numbered(6, () => KEYS).flat();
  const { pairs } = (await client.send('RawBatchGet', { context, keys }, true)) as RawBatchGetResponse;
  expect([pairs.length, isAll(pairs.slice(-KEYS.length).map(({ value }) => value))]).toEqual([keys.length, true]);
});

test('unary replies that are not read stay charged, hold up no other caller, and end with their connection', async () => {
  const { path, request } = dataMethods.get;
  const { session } = stalledCalls('slow', path, 24, request.encode({ context, keys: KEYS }));
  await expect
    .poll(() => usageOf('slow'), POLL)
    .toSatisfy((usage) => usage?.waitingCalls === 23 && usage.memoryBytes >= 56 * MIB);
  expect(isAll(await db.getMany(KEYS))).toBe(true);
  expect((await usageOf('slow'))?.memoryBytes).toBeLessThan(64 * MIB);
  session.destroy();
  await expect.poll(() => usageOf('slow'), POLL).toMatchObject({ openCalls: 0, memoryBytes: 0 });
});

test('a caller can begin only a few large uploads at a time', async () => {
  const { streams } = stalledCalls('uploader', tikvMethods.rawPut.path, 16, Uint8Array.of(0), 8 * MIB);
  await expect.poll(() => streams.filter(({ closed }) => closed).length, POLL).toBe(12);
});

test('idle scan streams of one caller leave the scans and watches of others alone', async () => {
  const { path, request } = dataMethods.scan;
  const scan = { context, startKey: utf8('small/'), endKey: EMPTY_BYTES, limit: 0, reverse: false, keysOnly: false };
  stalledCalls('idle', path, 300, request.encode(scan));
  await expect.poll(() => usageOf('idle'), POLL).toMatchObject({ scanStreams: 256 });
  expect(await db.scan(prefix('small/'), { details: true }).toArray()).toHaveLength(2_000);
  await using watch = db.watch(prefix('small/1999'), { initial: true });
  expect(await watch[Symbol.asyncIterator]().next()).toMatchObject({ value: { type: 'put' } });
  expect(await ctl(cluster, 'store', 'callers', String(storeId))).toMatch(/^idle .* 256 /m);
});

test('a scan that encodes its rows on the way returns them in order, up to its limit', async () => {
  const keys = numbered(17_500, (i) => `many/${10_000 + i}`);
  await db.writeMany(keys.map((key) => ({ type: 'put', key, value: 'v' })));
  const net = createGrpcNet();
  onTestFinished(() => net.close(0));
  const client = new RawClient(net.dial(cluster.store(1).address));
  const [range, limit] = [{ startKey: utf8('many/'), endKey: utf8('many0') }, 17_400];
  const scanned = async (call: 'RawScan' | 'RawBatchScan' | 'Scan', fields: object, isUnary: boolean) => {
    const withLocks = { ...context, isolationLevel: 0, resolvedLocks: [], committedLocks: [] };
    const reply = await client.send(call, { context: withLocks, ...fields }, isUnary);
    const { kvs, pairs = kvs } = reply as { kvs: KvPair[]; pairs?: KvPair[] };
    return pairs.map(({ key }) => fromUtf8(key)).join();
  };
  const expected = keys.slice(0, limit).join();
  expect(await scanned('RawScan', { ...range, limit }, false)).toBe(expected);
  expect(await scanned('RawBatchScan', { ranges: [range], eachLimit: limit }, true)).toBe(expected);
  await using snapshot = await db.snapshot();
  expect(await scanned('Scan', { ...range, limit, version: String(snapshot.ts) }, true)).toBe(expected);
});

test('a scan of a snapshot for one row reads one of many deleted values', async () => {
  await using reader = await connect({ pd: cluster.pdAddress, name: 'reader', timeoutMs: 60_000 });
  await using snapshot = await reader.snapshot();
  await db.deleteRange(prefix('large/'));
  const [first] = await snapshot.scan(prefix('large/'), { limit: 1 }).toArray();
  const usage = (await db.admin().callers(storeId)).find(({ name }) => name.startsWith('reader'));
  expect(equalBytes(first!.value, VALUES[0]!)).toBe(true);
  expect(usage?.readBytesPerSecond).toBeLessThan(1.1 * MIB);
});
