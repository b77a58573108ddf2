/** Roles of certificates on a cluster of `braid dev --tls`: every method of every protocol file, with every role. */
import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { createCertificate } from '../../src/cli/cert/directory.ts';
import { filesOf, flagsOf } from '../../src/cli/cert/files.ts';
import { type Channel, RpcStatus } from '../../src/env/net.ts';
import { Context } from '../../src/gen/kvrpcpb.ts';
import type { BatchCommandsRequest_Request } from '../../src/gen/tikvpb.ts';
import { all, type Braid, connect, PermissionDeniedError, prefix } from '../../src/index.ts';
import { openStream, unaryCall } from '../../src/rpc/call.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import { type Role, roleNeededFor } from '../../src/rpc/roles.ts';
import { changesMethods } from '../../src/rpc/services/changes.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { braid, freePortBase, Program, TemporaryDirectory, waitFor } from './cluster.ts';
import { METHODS, statusOf } from './protocol-methods.ts';
import { CALLS, METHOD_ROLES } from '../../src/server/service/calls.ts';

const CALL_MS = 60_000;
const NOTHING = new Uint8Array();

const directory = new TemporaryDirectory();
const certs = directory.join('data', 'certs');
const channels: Channel[] = [];
let dev: Program;
let pd: string;
let txnPd: string;
let root: Braid;

const clientOf = (name: string): Promise<Braid> =>
  connect({ pd: [pd], tls: filesOf(certs, name), timeoutMs: CALL_MS, connectTimeoutMs: CALL_MS });
const runAs = (name: string, ...args: string[]) =>
  braid([...args, '--pd', pd, '--timeout', '50s', ...flagsOf(filesOf(certs, name))]);
const valueOf = async (key: string): Promise<string> => fromUtf8((await root.get(key)) ?? NOTHING);

function dial(name: string, address = ''): Channel {
  const channel = createGrpcNet({ tls: loadTls(filesOf(certs, name)) }).dial(address);
  channels.push(channel);
  return channel;
}

beforeAll(async () => {
  const base = await freePortBase(51);
  pd = `127.0.0.1:${base}`;
  dev = new Program(['dev', '--tls', '--data-dir', directory.join('data'), '--port-base', String(base)]);
  await dev.line(/^Ctrl-C/m, 100_000);
  txnPd = (await dev.line(/^PD for TiKV txnkv +(\S+)/m))[1] as string;
  createCertificate(
    certs,
    { name: 'misspelt', role: 'raed' as Role, hosts: [] },
    { validMs: 3_600_000, replaces: false },
  );
  root = await clientOf('admin');
  await root.put('kept', 'as it was');
});

afterAll(async () => {
  channels.forEach((channel) => channel.close());
  root?.destroy();
  await dev.kill('SIGTERM');
  directory[Symbol.dispose]();
});

test('what dev says to export lets commands in, and nothing else does', async () => {
  const env = Object.fromEntries(
    [...dev.stdout.matchAll(/(BRAID_TLS_\w+)=(\S+)/g)].map(([, name = '', path]) => [name, path]),
  );
  const get = ['get', 'kept', '--pd', pd, '--timeout', '50s'];
  expect((await braid(get, { env })).stdout).toContain('as it was');
  expect((await braid(get)).stderr).toContain('server-is-tls');
});

test("the transaction port has PD's certificate, and announces itself with https", async () => {
  const request = pdMethods.getMembers.request.decode(NOTHING);
  const { leader } = await unaryCall(dial('read', txnPd), pdMethods.getMembers, request, { timeoutMs: CALL_MS });
  expect(leader?.clientUrls).toEqual([`https://${txnPd}`]);
});

test('service safe points have limits, and a reader changes only short ones of its own', async () => {
  createCertificate(certs, { name: 'other', role: 'read', hosts: [] }, { validMs: 3_600_000, replaces: false });
  const status = () => root.admin().transactions.status();
  const safePoint = String((await status()).nowTs);
  const update = (name: string, id: string, TTL: number) =>
    unaryCall(
      dial(name, pd),
      pdMethods.updateServiceGCSafePoint,
      { serviceId: utf8(id), TTL: String(TTL), safePoint },
      { timeoutMs: CALL_MS },
    );
  const ids = async () => (await status()).services.map(({ id }) => id).toSorted();
  await expect(update('admin', 'n'.repeat(257), 1)).rejects.toThrow('the limit is 256');
  await expect(update('read', 'job', 601)).rejects.toThrow('needs the role write');
  await expect(update('write', 'job', 604_801)).rejects.toThrow('needs the role admin');
  await Promise.all([update('write', 'job', 604_800), update('read', 'job', 600)]);
  await Promise.all((await ids()).map((id) => update('other', id, 0)));
  expect(await ids()).toEqual(['job', expect.stringMatching(/^job@[0-9A-F]{32}$/)]);
  await update('read', 'job', 0);
  expect(await ids()).toEqual(['job']);
  await update('write', 'job', 0);
});

test('below admin only these methods have a name that does not say that they look', () => {
  const looks = /\/(Raw|Kv)?(Batch)?(Get|List|Scan|Explain|Describe|Watch|Query|Read|Is|Check)(?![a-z])\w*$/;
  const others = (role: Role): string =>
    METHODS.filter((path) => roleNeededFor(path, METHOD_ROLES) === role && !looks.test(path))
      .map((path) => path.replace(/.*\//, ''))
      .toSorted()
      .join(' ');
  expect(others('read')).toBe(
    'BatchCommands Capture DeleteGCBarrier FinishedOperators MemberList Range RawChecksum SetGCBarrier Tso UpdateServiceGCSafePoint Versions',
  );
  expect(others('write')).toBe(
    'Adjust Append AuditRestore BroadcastTxnStatus DeleteRange Heartbeat Join KVPessimisticRollback KvBatchRollback KvBufferBatchGet KvCleanup KvCommit KvDeleteRange KvFlush KvGC KvPessimisticLock KvPrewrite KvResolveLock KvTxnHeartBeat Leave Open PinStream RawBatchDelete RawBatchPut RawCompareAndSwap RawDelete RawDeleteRange RawPut Report ReportArchive TakeBarrier Truncate UnsafeDestroyRange Write WriteCheckpoints',
  );
  expect(roleNeededFor('/braid.admin.v1.Admin/GetSomethingNew')).toBe('admin');
});

test.each<[string, readonly Role[]]>([
  ['misspelt', []],
  ['read', ['read']],
  ['write', ['read', 'write']],
  ['admin', ['read', 'write', 'admin']],
])('every method on every kind of port, as %s', async (name, granted) => {
  const [store] = await root.admin().stores();
  const ports = [dial(name, pd), dial(name, txnPd), dial(name, store?.address)];
  expect(METHODS.length).toBeGreaterThan(130);
  for (const path of METHODS) {
    const statuses = await Promise.all(ports.map((port) => statusOf(port, path)));
    if (path.endsWith('/RaftStream')) {
      expect(await Promise.all(ports.map((port) => statusOf(port, path, true)))).toEqual(statuses);
    }
    if (granted.includes(roleNeededFor(path, METHOD_ROLES))) {
      expect(statuses, path).not.toContain(RpcStatus.PERMISSION_DENIED);
      expect(statuses, path).not.toContain(RpcStatus.UNAVAILABLE);
    } else {
      const ofServing = statuses.filter((status) => status !== RpcStatus.UNIMPLEMENTED);
      expect([...new Set(ofServing)], path).toEqual([RpcStatus.PERMISSION_DENIED]);
    }
  }
});

test.each([
  [0, 1_000],
  [86_400_000, 1_000],
  [1_000, 86_400_000],
])('only admin has changes recorded for %i ms and kept for %i ms', async (forMs, retentionMs) => {
  const [store] = await root.admin().stores();
  const capture = (name: string) =>
    unaryCall(
      dial(name, store?.address),
      changesMethods.capture,
      { forMs, retentionMs, keepPrevious: false },
      { timeoutMs: CALL_MS },
    );
  await expect(capture('write')).rejects.toMatchObject({ status: RpcStatus.PERMISSION_DENIED });
  await expect(capture('admin')).resolves.toBeDefined();
});

const BATCH_WRITES = ['RawPut', 'RawBatchPut', 'RawDelete', 'RawBatchDelete', 'RawDeleteRange'] as const;

/** One command on the key `kept` in a batch stream. @returns its error, empty for none */
function inBatch(
  channel: Channel,
  $case: (typeof BATCH_WRITES)[number],
  context: Context,
  text: string,
): Promise<string> {
  const pair = { key: utf8('kept'), value: utf8(text) };
  const keys = { ...pair, pairs: [pair], keys: [pair.key], startKey: pair.key, endKey: utf8('l') };
  const value = { ...CALLS[$case].method!.request.decode(NOTHING), ...keys, context };
  return new Promise((resolve) => {
    const stream = openStream(channel, tikvMethods.batchCommands);
    stream.onMessage = ({ responses }) => {
      const reply = responses[0]?.cmd?.value as { error: string; regionError?: unknown };
      resolve(reply.regionError === undefined ? reply.error : JSON.stringify(reply.regionError));
    };
    stream.onEnd = ({ message }) => resolve(`ended: ${message}`);
    const requests = [{ cmd: { $case, value } } as BatchCommandsRequest_Request];
    stream.send({ ...tikvMethods.batchCommands.request.decode(NOTHING), requests, requestIds: [1] });
    stream.end();
  });
}

test('a store passes on under its own certificate what a writer sends in a batch, and nothing of a reader', async () => {
  const admin = root.admin();
  const old = await root.locate('kept');
  const split = await admin.splitRegion(old.id, [utf8('m')]);
  await admin.waitOperator('operator' in split ? split.operator.id : 0);
  const stores = await admin.stores();
  const forwarded = (): Promise<number[]> =>
    Promise.all(
      stores.map(async ({ statusAddress }) => {
        const page = await (await fetch(`http://${statusAddress}/metrics`)).text();
        return Number(/^braid_raftstore_redirects\S*what="forwarded"\S* (\d+)/m.exec(page)?.[1]);
      }),
    );
  const outdated = (name: string) =>
    old.peers.map(({ id, storeId }) => ({
      channel: dial(name, stores.find((store) => store.id === storeId)?.address),
      context: {
        ...Context.decode(NOTHING),
        regionId: old.id,
        regionEpoch: old.epoch,
        peer: { id, storeId, role: 0 as const, isWitness: false },
      },
    }));
  const writers = outdated('write');
  await waitFor('a write that is passed on', async () => {
    const errors = await Promise.all(
      writers.map(({ channel, context }) => inBatch(channel, 'RawPut', context, 'as it was')),
    );
    expect(errors).toEqual(['', '', '']);
    return (await forwarded()).some((count) => count > 0);
  });
  const before = await forwarded();
  for (const { channel, context } of outdated('read')) {
    for (const name of BATCH_WRITES) {
      expect(await inBatch(channel, name, context, 'changed')).toBe(
        `permission denied: ${name} needs the role write, and the certificate has the role read`,
      );
    }
  }
  expect(await forwarded()).toEqual(before);
  expect(await valueOf('kept')).toBe('as it was');
});

test('in the SDK a reader reads and watches, a writer writes, and the rest is refused for good', async () => {
  await using reader = await clientOf('read');
  await using writer = await clientOf('write');
  for (const refused of [
    () => reader.put('kept', 'x'),
    () => reader.put('kept', 'x', { ttlMs: 1_500 }),
    () => reader.delete('kept'),
    () => reader.deleteRange(all()),
    () => reader.compareAndSwap('kept', { expected: 'as it was', value: 'x' }),
    () => reader.update('kept', () => 'x'),
    () => reader.transaction((tx) => tx.put('kept', 'x')),
    () => reader.increment('count'),
    () => reader.touch('kept', 1),
    () => reader.lock('lock'),
    async () => writer.admin().splitRegion((await writer.locate('z')).id, [utf8('z')]),
    () => writer.admin().streams.create('mine'),
    () => clientOf('misspelt'),
  ]) {
    const error = await refused().catch((cause: unknown) => cause);
    expect(error, String(refused)).toBeInstanceOf(PermissionDeniedError);
    expect(error).toMatchObject({ outcome: 'not-applied', retry: 'never' });
  }
  await expect(reader.writeMany([{ type: 'delete', key: 'kept' }])).rejects.toMatchObject({ code: 'PermissionDenied' });
  expect(await reader.get('kept')).toEqual(utf8('as it was'));
  await writer.transaction((tx) => ['both', 'zone'].forEach((key) => tx.put(key, 'v')));
  expect(await reader.transaction((tx) => tx.getMany(['both', 'zone']))).toEqual([utf8('v'), utf8('v')]);
  await using watch = reader.watch(prefix('seen/'));
  await watch.ready;
  await writer.put('seen/1', 'v');
  expect((await watch[Symbol.asyncIterator]().next()).value).toMatchObject({ type: 'put' });
});

test('a writer runs a task of a group, a reader looks at it, and neither drops it', async () => {
  await using reader = await clientOf('read');
  await using writer = await clientOf('write');
  await root.admin().streams.create('mail', { range: prefix('mail/') });
  await expect(reader.changes({ group: 'mail' }).ready).rejects.toThrow(PermissionDeniedError);
  const changes = writer.changes({ group: 'mail', sessionTimeoutMs: CALL_MS });
  await changes.ready;
  await writer.put('mail/1', 'v');
  expect((await changes.batches().next()).value).toMatchObject({ changes: [{ type: 'put' }] });
  expect(await reader.admin().groups.describe('mail')).toMatchObject({ stream: 'mail' });
  await changes.close();
  await expect(writer.admin().groups.drop('mail')).rejects.toThrow(PermissionDeniedError);
});

test('on the command line a reader makes a backup, a writer restores it, and a denial is exit code 3', async () => {
  const backup = directory.join('backup');
  expect(await runAs('read', 'backup', backup)).toMatchObject({ code: 0 });
  await root.deleteRange(all());
  const rows = directory.join('rows.csv');
  writeFileSync(rows, `key,value\n${Array.from({ length: 5000 }, (_, i) => `k${i},v\n`).join('')}`);
  for (const args of [
    ['put', 'k', 'v'],
    ['restore', backup],
    ['import', rows, '--key-column', 'key'],
  ]) {
    expect(await runAs('read', ...args), args[0]).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('needs the role write') as string,
    });
  }
  expect(await runAs('write', 'restore', backup)).toMatchObject({ code: 0 });
  expect(await valueOf('kept')).toBe('as it was');
});

test.each([
  ['read', 'GET', 200],
  ['misspelt', 'GET', 403],
  ['write', 'DELETE', 405],
])('pages answer %s on %s with %i', async (name, method, expected) => {
  const { ca, own } = loadTls(filesOf(certs, name));
  const status = await new Promise((resolve, reject) => {
    request(`https://${pd}/pd/api/v1/stores`, { method, ca, ...own, agent: false }, (page) =>
      resolve(page.resume().statusCode),
    )
      .on('error', reject)
      .end();
  });
  expect(status).toBe(expected);
});

test('metrics say when certificate and authority expire', async () => {
  const [store] = await root.admin().stores();
  const page = await (await fetch(`http://${store?.statusAddress}/metrics`)).text();
  const ends = page.match(/(?<=^braid_tls_expiry_time_seconds\S+ )\d+/gm) ?? [];
  expect(ends.map((seconds) => Math.round((Number(seconds) - Date.now() / 1000) / 86_400))).toEqual([365, 3650]);
});
