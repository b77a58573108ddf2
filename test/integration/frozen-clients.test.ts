/** A client that stops in the middle of its work, or only waits, does not make the other clients of its user fail. */
import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../src/base/bytes.ts';
import { KIB, MIB } from '../../src/base/units.ts';
import type { Context } from '../../src/gen/kvrpcpb.ts';
import type { Braid } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import { withClientId } from '../../src/rpc/client-id.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { NO_CONTEXT } from '../../src/server/service/request-context.ts';
import { soakTest } from '../support/depth.ts';
import { RawClient } from '../support/neighbors/raw-client.ts';
import { numbered } from '../support/stubs.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';

const POLL = { timeout: 60_000 };
const LARGE = Buffer.alloc(7 * MIB);
let users: UserCluster;
let db: Braid;
let context: Context;

beforeAll(async () => {
  users = await startUserCluster({
    stores: 1,
    pdSettings: ['placement.max-replicas=1'],
    storeSettings: ['server.memory-budget=256MiB', 'raftstore.load-split-qps=0', 'raftstore.load-split-flow=0'],
  });
  db = await users.connect('shop');
  await Promise.all([db.put('shop/small', LARGE.subarray(0, 100 * KIB)), db.put('shop/large', LARGE)]);
  const { id, epoch, peers } = (await users.root.admin().region({ key: EMPTY_BYTES })).region;
  context = { ...NO_CONTEXT, regionId: id, regionEpoch: epoch, peer: { ...peers[0]!, role: 0, isWitness: false } };
});

afterAll(() => users[Symbol.asyncDispose]());

const usage = async () => (await users.root.admin().callers(context.peer!.storeId)).find(({ name }) => name === 'shop');

/** Sends gRPC requests on a connection that reads no reply. With `announcedBytes`, the requests are incomplete. */
function stalledCalls(id: string, path: string, count: number, message: Uint8Array, announcedBytes?: number) {
  const files = users.filesOf('shop');
  const [ca, cert, key] = [files.ca, files.cert, files.key].map((file) => readFileSync(file));
  const session = connectHttp2(`https://${users.cluster.store(1).address}`, { ca, cert, key, maxSessionMemory: 4096 });
  session.on('error', () => {});
  onTestFinished(() => session.destroy());
  const frame = Buffer.concat([Buffer.alloc(5), message]);
  frame.writeUInt32BE(announcedBytes ?? message.length, 1);
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', 'braid-client': id };
  const streams = numbered(count, () => session.request(headers).on('error', () => {}));
  streams.forEach((stream) => (announcedBytes === undefined ? stream.end(frame) : stream.write(frame)));
  return streams;
}

test('stalled uploads give way to a put, and a slow upload continues', async () => {
  const begin = (id: string, count: number) =>
    stalledCalls(id, tikvMethods.rawPut.path, count, Uint8Array.of(0), LARGE.length);
  const frozen = begin('frozen', 6);
  await expect.poll(() => frozen.filter(({ closed }) => !closed).length, POLL).toBe(3);
  await db.put('shop/large', LARGE);
  expect(frozen.filter(({ closed }) => !closed)).toHaveLength(3);

  // This client takes the rest of what the user may hold.
  const [slow, refused] = begin('slow', 2);
  const timer = setInterval(() => slow!.write(Uint8Array.of(0)), 100);
  onTestFinished(() => clearInterval(timer));
  await expect.poll(() => refused!.closed, POLL).toBe(true);
  await db.put('shop/large', LARGE);
  await expect.poll(() => frozen.filter(({ closed }) => !closed).length, POLL).toBe(1);
  expect(slow!.closed).toBe(false);
});

test('unread replies delay neither gets nor the reads of a lock, and give way when gets wait', async () => {
  const { path, request } = tikvMethods.rawGet;
  stalledCalls('frozen', path, 400, request.encode({ context, key: utf8('shop/small'), cf: '' }));
  await expect.poll(async () => (await usage())?.memoryBytes, POLL).toBeGreaterThan(32 * MIB);
  expect([(await db.get('shop/small'))?.length, (await db.get('shop/large'))?.length]).toEqual([100 * KIB, 7 * MIB]);

  // This request makes the store read the record at the expense of the client that has no memory left.
  const lock = await db.lock('shop/lock');
  const net = createGrpcNet({ tls: loadTls(users.filesOf('shop')) });
  onTestFinished(() => net.close(0));
  const contender = new RawClient(withClientId(net.dial(users.cluster.store(1).address), 'frozen'));
  const asked = {
    context,
    key: utf8('shop/lock'),
    owner: 'frozen',
    added: [],
    renewed: [],
    removed: [],
    waitMs: 0,
    revision: '0',
  };
  expect(await contender.send('BraidLock', asked, false)).toMatchObject({ revision: expect.stringMatching(/^[1-9]/) });
  await lock.release();
  expect((await usage())?.memoryBytes).toBeGreaterThan(32 * MIB);

  const readAndCount = async () => {
    await Promise.all(numbered(2, () => db.get('shop/large')));
    return (await usage())?.openCalls;
  };
  await expect.poll(readAndCount, { ...POLL, interval: 500 }).toBe(0);
});

soakTest('idle watches leave the memory for requests to other calls', async () => {
  const keys = numbered(6_000, (i) => `shop/${i}/`.padEnd(1_500, 'k'));
  for (let at = 0; at < keys.length; at += 500) {
    await Promise.all(keys.slice(at, at + 500).map((key) => db.watchKey(key).ready));
  }
  await expect.poll(async () => (await usage())?.memoryBytes, POLL).toBeGreaterThan(20 * MIB);
  expect(await db.getMany(keys.slice(0, 100))).toHaveLength(100);
});
