/** Makes every call of the stores and of PD as a user with no right to its keys, with only `read`, and with `write`. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import type { TxnRequest } from '../../src/codec/txn-request.ts';
import { encodeTxnRequest } from '../../src/codec/txn-wire.ts';
import { type Channel, RpcStatus } from '../../src/env/net.ts';
import { Context, ReadContext } from '../../src/gen/kvrpcpb.ts';
import { prefix, type RegionInfo } from '../../src/index.ts';
import { LATEST_TS } from '../../src/meta/txn.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import { adminMethods } from '../../src/rpc/services/admin.ts';
import { changesMethods } from '../../src/rpc/services/changes.ts';
import { dataMethods } from '../../src/rpc/services/data.ts';
import { taskGroupMethods } from '../../src/rpc/services/task-groups.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { CALLS } from '../../src/server/service/calls.ts';
import { checkStatus, commit, pessimisticLock, prewrite, rollback } from '../support/txn-requests.ts';
import { wireMessage } from '../support/wire-message.ts';
import { waitFor } from './cluster.ts';
import { METHODS, statusOf } from './protocol-methods.ts';
import { COMMAND_NEEDS, METHOD_NEEDS, type Need } from './user-calls.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';
import {
  type AnyMethod,
  ask,
  BATCHED,
  type Fields,
  inBatch,
  INSIDE,
  NOTHING,
  REQUESTS,
  textOf,
} from './user-requests.ts';

/** All requests name keys under `shop/`. The only keys of `stranger` are in another region. */
const NAMES = ['stranger', 'reader', 'shop'] as const;
const ALLOWED: Readonly<Record<Need, readonly string[]>> = {
  open: NAMES,
  read: ['reader', 'shop'],
  write: ['shop'],
  group: ['reader', 'shop'],
  closed: [],
};

const channels = new Map<string, Channel>();
let users: UserCluster;
let store: string;
/** All requests share this object, so that one can be sent again with a newer epoch. */
const context: Fields = { ...Context.decode(NOTHING), ...ReadContext.decode(NOTHING) };

async function updateContext(): Promise<RegionInfo> {
  // The read corrects the client's cache of regions.
  await users.root.get('shop/unused');
  const region = await users.root.locate('shop/');
  const peer = { id: region.leader?.id, storeId: region.leader?.storeId, role: 0, isWitness: false };
  Object.assign(context, { regionId: region.id, regionEpoch: region.epoch, peer });
  return region;
}

beforeAll(async () => {
  users = await startUserCluster({ stores: 1, pdSettings: ['placement.max-replicas=1'] });
  const admin = users.root.admin();
  await users.must('ctl user add stranger --write till/ --group billing');
  await users.must('ctl user add reader --read shop/ --group billing');
  await users.must('ctl user grant shop --group billing');
  await users.must(`ctl region split ${(await users.root.locate('shop/')).id} --key t`);
  await admin.streams.create('orders', { range: prefix('shop/') });
  await admin.groups.create('billing', { stream: 'orders' });
  await waitFor('the new region', async () => (await updateContext()).range.end.length > 0);
  store = users.cluster.store(1).address;
});

afterAll(async () => {
  channels.forEach((channel) => channel.close());
  await users?.[Symbol.asyncDispose]();
});

function dial(address: string, name: string): Channel {
  const channel = channels.get(name + address) ?? createGrpcNet({ tls: loadTls(users.filesOf(name)) }).dial(address);
  channels.set(name + address, channel);
  return channel;
}

async function check(
  what: string,
  need: Need,
  address: string,
  send: (channel: Channel) => Promise<Fields>,
): Promise<void> {
  for (const name of NAMES) {
    // The first transactional request changes the epoch, and a refusal for that reason would count as an allowed call.
    const text = await waitFor(`an answer to ${what}`, async () => {
      const reply = textOf(await send(dial(address, name)));
      return reply.includes('epochNotMatch: {') ? updateContext().then(() => undefined) : reply;
    });
    expect.soft(!text.includes('permission denied'), `${what} as ${name}: ${text}`).toBe(ALLOWED[need].includes(name));
  }
}

const pathsWith = (...needs: Need[]): string[] => METHODS.filter((path) => needs.includes(METHOD_NEEDS.get(path)!));

test('every method and every batched command has an entry', () => {
  expect([...METHOD_NEEDS.keys()].toSorted()).toEqual(METHODS.toSorted());
  const commands = Object.entries(CALLS).flatMap(([name, { method }]) => (method === undefined ? name : []));
  expect([...Object.keys(COMMAND_NEEDS), 'BraidTxn'].toSorted()).toEqual(commands.toSorted());
});

test('the methods without keys are open to every user or to none, on every port', async () => {
  for (const path of pathsWith('open', 'closed')) {
    for (const name of NAMES) {
      const ports = [users.cluster.pdAddress, users.txnPd, store];
      const statuses = await Promise.all(ports.map((address) => statusOf(dial(address, name), path)));
      const denials = statuses.flatMap((status) =>
        status === RpcStatus.UNIMPLEMENTED ? [] : status === RpcStatus.PERMISSION_DENIED,
      );
      expect.soft(denials, `${path} as ${name}`).not.toContain(METHOD_NEEDS.get(path) === 'open');
    }
  }
});

test('the calls of a store need the right to their keys, as methods and in batches', async () => {
  const untried = new Set(pathsWith('read', 'write'));
  const fields = { ...INSIDE, context, forMs: 1000, limit: 9, version: String(LATEST_TS) };
  const tryMethod = (method: { readonly path: string }, request: Fields): Promise<void> => {
    untried.delete(method.path);
    return check(method.path, METHOD_NEEDS.get(method.path)!, store, (channel) => ask(channel, method, request));
  };
  for (const [name, { method }] of Object.entries(CALLS).filter(([one]) => one !== 'BraidTxn')) {
    const need = method === undefined ? COMMAND_NEEDS[name]! : METHOD_NEEDS.get(method.path)!;
    const codec = (REQUESTS[name] ?? method?.request) as AnyMethod['request'] | undefined;
    const request = codec === undefined ? { testId: 0, delayTime: 0 } : wireMessage(codec, fields);
    if (method !== undefined) {
      await tryMethod(method, request);
    }
    if (BATCHED.includes(` ${name} = `)) {
      await check(`${name} in a batch`, need, store, (channel) => inBatch(channel, name, request));
    }
  }
  await tryMethod(dataMethods.scan, fields);
  await tryMethod(changesMethods.readMany, { read: { ...changesMethods.read.request.decode(NOTHING), ...fields } });
  expect([...untried]).toEqual([]);
});

const checkTxn = (need: Need, request: TxnRequest): Promise<void> =>
  check(request.type, need, store, (channel) =>
    inBatch(channel, 'BraidTxn', { context, request: encodeTxnRequest(request, {}) }),
  );

test("the requests of the SDK's transactions need the right to their keys", async () => {
  const primary = utf8('shop/t');
  const about = { startTs: 1n, commitTs: 2n, ts: 1n, keys: [primary], primary, range: prefix('shop/t'), limit: 1 };
  // The type checker names each request that is missing here.
  const requests: { [Type in TxnRequest['type']]: [Need, TxnRequest & { type: Type }] } = {
    get: ['read', { ...about, type: 'get' }],
    scan: ['read', { ...about, type: 'scan', reverse: false, maxBytes: 1, keysOnly: false }],
    validate: ['read', { ...about, type: 'validate', ranges: [] }],
    'scan-locks': ['read', { ...about, type: 'scan-locks', maxTs: 1n }],
    'resolved-ts': ['read', { ...about, type: 'resolved-ts' }],
    prewrite: ['write', prewrite(1n, { 'shop/t': '' })],
    'pessimistic-lock': ['write', pessimisticLock(1n, 'shop/t')],
    'pessimistic-rollback': ['write', { ...about, type: 'pessimistic-rollback', forUpdateTs: 1n }],
    commit: ['write', commit(1n, 2n, 'shop/t')],
    rollback: ['write', rollback(1n, 'shop/t')],
    resolve: ['write', { ...about, type: 'resolve' }],
    'check-status': ['write', checkStatus(1n, 'shop/t')],
    'check-secondaries': ['write', { ...about, type: 'check-secondaries' }],
    cleanup: ['write', { ...about, type: 'cleanup', currentTs: 0n }],
    heartbeat: ['write', { ...about, type: 'heartbeat', ttlMs: 1 }],
    // These three name only a region.
    'resolve-region': ['write', { type: 'resolve-region', transactions: [{ startTs: 1n, commitTs: 0n }] }],
    versioning: ['open', { type: 'versioning', enables: false }],
    collect: ['closed', { type: 'collect', safePoint: 1n, outcomeSafePoint: 1n }],
  };
  for (const [need, request] of Object.values(requests)) {
    await checkTxn(need, request);
  }
});

test('a write that names a region and no key needs the right to write some key of that region', async () => {
  const fields = { context, startVersion: '1', forUpdateTs: '1' };
  for (const [name, method] of [
    ['ResolveLock', tikvMethods.kvResolveLock],
    ['PessimisticRollback', tikvMethods.kVPessimisticRollback],
  ] as const) {
    const request = { ...method.request.decode(NOTHING), ...fields };
    await check(name, 'write', store, (channel) => ask(channel, method, request));
    await check(`${name} in a batch`, 'write', store, (channel) => inBatch(channel, name, request));
  }
});

test('the calls of a task need a granted group, and the right to read its stream', async () => {
  const admin = users.root.admin();
  const own = await admin.groups.get('billing');
  const other = await admin.groups.create('archive', { stream: 'orders' });
  await admin.streams.create('carts', { range: prefix('shop/cart/') });
  const methods = [...Object.values(taskGroupMethods), ...Object.values(adminMethods)];
  for (const path of pathsWith('group')) {
    const method = methods.find((one) => one.path === path);
    for (const [group, stream, need] of [
      [own, 'orders', 'group'],
      [other, 'carts', 'closed'],
    ] as const) {
      const name = method === adminMethods.listDocuments ? stream : group.name;
      const request = {
        group,
        name,
        kind: 'Stream',
        stream: 'orders',
        holder: group.name,
        taskId: 't',
        sessionTimeoutMs: 500,
      };
      await check(`${path} for ${name}`, need, users.cluster.pdAddress, (channel) => ask(channel, method, request));
    }
  }
});
