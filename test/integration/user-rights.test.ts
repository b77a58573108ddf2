/** What a user may do on real processes. The requests are generated from the protocol, and not from the column that is under test. */
import { get } from 'node:https';
import { promisify } from 'node:util';
import { createStorage } from 'unstorage';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { checkStatus, commit, mutation, pessimisticLock, prewrite, rollback } from '../support/txn-requests.ts';
import { wireMessage } from '../support/wire-message.ts';
import { waitFor } from './cluster.ts';
import { METHODS, statusOf } from './protocol-methods.ts';
import { startUserCluster, type UserCluster } from './user-cluster.ts';
import {
  type AnyMethod,
  ask,
  BATCHED,
  type Fields,
  inBatch,
  INSIDE,
  keyFields,
  NOTHING,
  REQUESTS,
  textOf,
} from './user-requests.ts';
import { BraidStore } from '../../src/adapters/express-session.ts';
import { KeyvBraid } from '../../src/adapters/keyv.ts';
import { BraidLevel } from '../../src/adapters/level/index.ts';
import { braidDriver } from '../../src/adapters/unstorage.ts';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { TxnRequest, TxnResponse } from '../../src/codec/txn-request.ts';
import { encodeTxnRequest, decodeTxnResponse } from '../../src/codec/txn-wire.ts';
import { type Channel, RpcStatus } from '../../src/env/net.ts';
import { Context, Mutation, ReadContext, type KeyError } from '../../src/gen/kvrpcpb.ts';
import { all, type Braid, prefix } from '../../src/index.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { loadTls } from '../../src/rpc/grpc/tls-credentials.ts';
import type { Method } from '../../src/rpc/method.ts';
import { CALLS, METHOD_ROLES } from '../../src/server/service/calls.ts';
import { adminMethods } from '../../src/rpc/services/admin.ts';
import { barrierMethods } from '../../src/rpc/services/barrier.ts';
import { changesMethods } from '../../src/rpc/services/changes.ts';
import { dataMethods } from '../../src/rpc/services/data.ts';
import { groupMethods } from '../../src/rpc/services/group.ts';
import { healthMethods } from '../../src/rpc/services/health.ts';
import { pdMethods } from '../../src/rpc/services/pd.ts';
import { peerMethods } from '../../src/rpc/services/peer.ts';
import { placementMethods } from '../../src/rpc/services/placement.ts';
import { tikvMethods } from '../../src/rpc/services/tikv.ts';
import { LATEST_TS } from '../../src/meta/txn.ts';

const DENIED = { code: 'PermissionDenied', retryable: false };
const NO_RIGHT = 'the user shop has no right to';
const channels = new Map<string, Channel>();
let users: UserCluster;
let root: Braid;
let shop: Braid;

beforeAll(async () => {
  users = await startUserCluster({ pdSettings: ['dashboard.addr=127.0.0.1:0'] });
  await users.must('ctl user add till --write till/');
  ({ root } = users);
  shop = await users.connect('shop');
  await Promise.all([root.put('catalog/a', 'listed'), root.put('till/a', 'secret')]);
});

afterAll(async () => {
  channels.forEach((channel) => channel.close());
  await users?.[Symbol.asyncDispose]();
});

function dial(address: string, name = 'shop'): Channel {
  const channel = channels.get(name + address) ?? createGrpcNet({ tls: loadTls(users.filesOf(name)) }).dial(address);
  channels.set(name + address, channel);
  return channel;
}

const valueOf = async (key: string): Promise<string> => fromUtf8((await root.get(key)) ?? NOTHING);

async function leaderOf(key: string, name = 'shop'): Promise<{ channel: Channel; context: Fields }> {
  // The read corrects the client's cache of regions.
  await root.get(`${key}/unused`);
  const { id: regionId, epoch: regionEpoch, leader } = await root.locate(key);
  const peer = { id: leader?.id, storeId: leader?.storeId, role: 0, isWitness: false };
  const store = users.cluster.stores.find(({ id }) => id === peer.storeId);
  return {
    channel: dial(store?.address ?? '', name),
    context: { ...Context.decode(NOTHING), ...ReadContext.decode(NOTHING), regionId, regionEpoch, peer },
  };
}

const send = (method: unknown, fields: Fields, name = 'shop'): Promise<Fields> =>
  waitFor('an answer of the leader', async () => {
    const { channel, context } = await leaderOf('shop/', name);
    const reply = await ask(channel, method, { ...fields, context });
    return reply['regionError'] === undefined || textOf(reply).includes('is locked by') ? reply : undefined;
  });

const transact = (name: string, request: TxnRequest, lockWaitMs = 0): Promise<TxnResponse> =>
  waitFor('an answer of the leader', async () => {
    const { channel, context } = await leaderOf('shop/', name);
    const { responses } = await inBatch(channel, 'BraidTxn', {
      context,
      request: encodeTxnRequest(request, { lockWaitMs }),
    });
    return decodeTxnResponse((responses as [{ cmd: { value: { response: Uint8Array } } }])[0].cmd.value.response);
  });

async function now(): Promise<bigint> {
  await using snapshot = await root.snapshot();
  return snapshot.ts;
}

const reshape = (start: (admin: AdminClient) => ReturnType<AdminClient['splitRegion']>): Promise<boolean> =>
  waitFor('a split or merge', async () => {
    const submission = await start(root.admin());
    return (
      submission.type !== 'started' || (await root.admin().waitOperator(submission.operator.id)).status === 'success'
    );
  });

const splitAt = (key: string): Promise<boolean> =>
  reshape(async (admin) => admin.splitRegion((await leaderOf(key)).context['regionId'] as number, [utf8(key)]));

const RANGE_FIELDS = 3;
const NOT_KEYS =
  'value previousValue ttls txnInfos pessimisticActions forUpdateTsConstraints regionIds owner added renewed removed'.split(
    ' ',
  );
const READS = /Get|TxnRead|TxnTurn|Scan|Checksum|Count|Changes/;
/** Sends every call of a store in every way, with each of its key fields in turn inside, outside and across the rights. */
async function tryAllCalls({ channel, context }: Awaited<ReturnType<typeof leaderOf>>): Promise<void> {
  let denials = 0;
  const tryCall = async (name: string, method: { request: unknown } | undefined): Promise<void> => {
    const codec = REQUESTS[name] ?? method?.request;
    const blank = (codec as AnyMethod['request']).decode(NOTHING);
    const ofBytes = Object.keys(blank).filter(
      (field) => blank[field] instanceof Uint8Array || Array.isArray(blank[field]),
    );
    expect
      .soft(
        ofBytes.filter((field) => !(field in INSIDE) && !NOT_KEYS.includes(field)),
        name,
      )
      .toEqual([]);
    const check = async (fields: Fields, isDenied: boolean): Promise<void> => {
      const request = { ...blank, ...INSIDE, context, forMs: 1000, limit: 9, version: String(LATEST_TS), ...fields };
      const replies = await Promise.all(
        [false, true].flatMap((isDirect) => [
          ...(method !== undefined && (!isDirect || name === 'DataScan')
            ? [ask(channel, method, request, isDirect)]
            : []),
          ...(BATCHED.includes(` ${name} = `) ? [inBatch(channel, name, request, isDirect)] : []),
          ...(name === 'ChangesRead' ? [ask(channel, changesMethods.readMany, { read: request }, isDirect)] : []),
        ]),
      );
      for (const text of replies.map(textOf)) {
        expect
          .soft(
            text.includes(isDenied ? NO_RIGHT : 'permission denied'),
            `${name} ${Object.keys(fields).join()}: ${text}`,
          )
          .toBe(isDenied);
        denials += Number(isDenied);
      }
    };
    await check({}, false);
    for (const [variants, isDenied] of [
      [keyFields('till/a', 'till/b'), true],
      [keyFields('catalog/a', 'catalog/b').filter((one) => !('checks' in one || 'earlier' in one)), !READS.test(name)],
      // A commit needs only the right to read the keys and ranges that it checks.
      [keyFields('catalog/a', 'catalog/b').filter((one) => 'checks' in one || 'earlier' in one), false],
      [keyFields('shop/a', 'till/b').slice(0, RANGE_FIELDS), true],
      [keyFields('catalog/a', 'shop/b').slice(0, RANGE_FIELDS), true],
      [keyFields('shop/a', '').slice(0, RANGE_FIELDS), true],
      [[{ range: undefined }, { reverse: true, startKey: utf8('shop/b'), endKey: NOTHING }], true],
    ] as const) {
      for (const fields of variants.filter((one) => Object.keys(one).every((field) => field in blank))) {
        // This call names the region of a key, which PD's GetRegion also tells every user.
        await check(fields, isDenied && name !== 'BraidVersions');
      }
    }
  };
  const rows = Object.entries(CALLS).filter(
    ([name, { role }]) => role !== 'admin' && !['Empty', 'BraidTxn'].includes(name),
  );
  await Promise.all([
    ...rows.map(([name, { method }]) => tryCall(name, method)),
    tryCall('DataScan', dataMethods.scan),
  ]);
  expect(denials).toBeGreaterThanOrEqual(286);
}

test('every method on every port and transport is closed to users, except these and the calls with keys', async () => {
  const ports = [users.cluster.pdAddress, users.txnPd, users.cluster.store(1).address].map((address) => dial(address));
  const open: string[] = [];
  const streams = new Set(
    [
      adminMethods,
      barrierMethods,
      changesMethods,
      dataMethods,
      groupMethods,
      healthMethods,
      pdMethods,
      peerMethods,
      placementMethods,
      tikvMethods,
    ]
      .flatMap((methods) => Object.values(methods) as Method<never, never>[])
      .flatMap(({ kind, path }) => (kind === 'unary' ? [] : path)),
  );
  for (const path of METHODS.filter((one) => (METHOD_ROLES.get(one) ?? 'admin') === 'admin')) {
    const statuses = await Promise.all(
      ports.flatMap((port) => [statusOf(port, path), statusOf(port, path, streams.has(path))]),
    );
    if (statuses.some((status) => status !== RpcStatus.PERMISSION_DENIED && status !== RpcStatus.UNIMPLEMENTED)) {
      open.push(path.replace(/.*\//, ''));
    }
  }
  expect(open.toSorted().join(' ')).toBe(
    'Append AuditRestore BatchCommands BatchScanRegions Check DeleteGCBarrier Get GetAllStores GetClusterInfo GetGCSafePoint GetGCState GetMembers GetMinTS GetPrevRegion GetRegion GetRegionByID GetStore GetTransactions Heartbeat IsBootstrapped Join Leave List ListDocuments MemberList Open PinStream QueryRegion Range Read ReadCheckpoints ReadMany Report Scan ScanRegions SetGCBarrier Truncate Tso UpdateServiceGCSafePoint Watch WriteCheckpoints',
  );
});

test("PD's pages and the dashboard with its key browser are closed to users and to revoked certificates", async () => {
  const dashboard = (await users.cluster.pd.line(/^dashboard: (\S+)/m))[1];
  const statuses = (name: string) => {
    const { ca, own } = loadTls(users.filesOf(name));
    return Promise.all(
      [`https://${users.cluster.pdAddress}/pd/api/v1/stores`, `${dashboard}api/keys`].map(
        (url) =>
          new Promise((resolve, reject) => {
            get(url, { ca, ...own, agent: false, headers: { 'x-braid-dashboard': '1' } }, (reply) =>
              resolve(reply.resume().statusCode),
            ).on('error', reject);
          }),
      ),
    );
  };
  expect(await statuses('shop')).toEqual([403, 401]);
  await users.must('cert create ada --role read');
  expect(await statuses('ada')).toEqual([200, 200]);
  await users.must('ctl user revoke --certificate certs/ada.pem');
  expect(await statuses('ada')).toEqual([403, 401]);
});

test('every call checks every key, also while the regions of two users merge, and before a redirect', async () => {
  await splitAt('t');
  const before = await leaderOf('shop/');
  const [source = 0, target = 0] = (await root.regions(all())).map(({ id }) => id);
  const merge = { isDone: false };
  const merging = reshape((admin) => admin.mergeRegions({ source, target })).finally(() => {
    merge.isDone = true;
  });
  while (!merge.isDone) {
    await tryAllCalls(before);
  }
  await merging;
  await tryAllCalls(before);
  await tryAllCalls(await leaderOf('shop/'));
  expect([await valueOf('till/a'), await valueOf('catalog/a')]).toEqual(['secret', 'listed']);
});

test("every request of the SDK's transactions checks every key", async () => {
  const { channel, context } = await leaderOf('shop/');
  for (const text of ['shop/t', 'catalog/t', 'till/t']) {
    const primary = utf8(text);
    const range = { start: primary, end: utf8(`${text}z`) };
    const about = { startTs: 1n, commitTs: 2n, ts: 1n, keys: [primary], primary, range, limit: 1 };
    const own = prewrite(1n, { 'shop/t': '' });
    const reads: TxnRequest[] = [
      { ...about, type: 'get' },
      { ...about, type: 'scan', reverse: false, maxBytes: 1, keysOnly: false },
      { ...about, type: 'validate', ranges: [] },
      { ...about, type: 'validate', keys: [], ranges: [range] },
      { ...about, type: 'scan-locks', maxTs: 1n },
      { ...about, type: 'resolved-ts' },
      { ...own, reads: [primary] },
    ];
    const writes: TxnRequest[] = [
      { ...own, primary },
      { ...own, secondaries: [primary] },
      { ...own, mutations: [mutation(text, '')] },
      pessimisticLock(1n, 'shop/t', { primary }),
      pessimisticLock(1n, text, { primary: own.primary }),
      commit(1n, 2n, text),
      rollback(1n, text),
      checkStatus(1n, text),
      { ...about, type: 'pessimistic-rollback', forUpdateTs: 1n },
      { ...about, type: 'resolve' },
      { ...about, type: 'check-secondaries' },
      { ...about, type: 'cleanup', currentTs: 0n },
      { ...about, type: 'heartbeat', ttlMs: 1 },
    ];
    for (const request of [...reads, ...writes]) {
      const reply = await inBatch(channel, 'BraidTxn', { context, request: encodeTxnRequest(request, {}) });
      expect(textOf(reply).includes(NO_RIGHT), `${request.type} ${text}`).toBe(
        text === 'till/t' || (text === 'catalog/t' && writes.includes(request)),
      );
    }
  }
  const request = encodeTxnRequest({ type: 'collect', safePoint: 1n, outcomeSafePoint: 1n }, {});
  expect(textOf(await inBatch(channel, 'BraidTxn', { context, request }))).toContain(
    'needs the role admin, and the user shop',
  );
});

const LONG = { lockTtlMs: 600_000 };
const lockedKeys = async (): Promise<string[]> =>
  (await root.admin().transactions.locks()).locks.map(({ key }) => fromUtf8(key));

test('a request for all locks of a region reaches only the keys of its user', async () => {
  const ts = await now();
  for (const name of ['shop', 'till']) {
    await transact(name, prewrite(ts, { [`${name}/r`]: 'x' }, LONG));
    await transact(name, pessimisticLock(ts, `${name}/p`, LONG));
  }
  await send(tikvMethods.kVPessimisticRollback, { startVersion: String(ts), forUpdateTs: String(ts) });
  expect(await lockedKeys()).toEqual(['shop/r', 'till/p', 'till/r']);
  await send(tikvMethods.kvResolveLock, { startVersion: String(ts) });
  await transact('shop', { type: 'resolve-region', transactions: [{ startTs: ts, commitTs: 0n }] });
  expect(await lockedKeys()).toEqual(['till/p', 'till/r']);
  await transact('till', rollback(ts, 'till/p', 'till/r'));
});

test('the store resolves a lock with a foreign primary, and does not show that key', async () => {
  const ts = await now();
  await transact('server', prewrite(ts, { 'shop/f': 'new', 'till/f': '' }, { ...LONG, primary: utf8('till/f') }));
  const key = utf8('shop/f');
  expect(await transact('shop', { type: 'get', ts, keys: [key] })).toMatchObject({
    entries: [{ error: { lock: { primary: { length: 0 } } } }],
  });
  expect(
    await send(tikvMethods.kvScanLock, { startKey: key, endKey: utf8('shop/g'), maxVersion: String(ts) }),
  ).toMatchObject({ locks: [{ primaryLock: { length: 0 } }] });
  const read = async () => send(tikvMethods.kvGet, { key, version: String(await now()) });
  expect(await read()).toMatchObject({ error: undefined, regionError: { serverIsBusy: {} } });
  // A store that does not lead forwards the call, with the rights of its user.
  const { context } = await leaderOf('shop/');
  const follower = (await root.locate('shop/')).peers.find(
    ({ storeId }) => storeId !== (context['peer'] as Fields)['storeId'],
  );
  const forwarded = await ask(
    dial(users.cluster.stores.find(({ id }) => id === follower?.storeId)?.address ?? ''),
    tikvMethods.kvGet,
    {
      key,
      version: String(await now()),
      context: { ...context, peer: { id: follower?.id, storeId: follower?.storeId, role: 0, isWitness: false } },
    },
  );
  expect(forwarded).toMatchObject({ error: undefined, regionError: { serverIsBusy: {} } });
  await transact('server', commit(ts, await now(), 'till/f'));
  await waitFor('the committed value', async () => fromUtf8((await read())['value'] as Uint8Array) === 'new');
});

test("a user's primary does not decide the locks of another transaction with the same timestamp", async () => {
  const ts = await now();
  await transact('shop', prewrite(ts, { 'shop/s1': 'x', 'shop/s2': 'x' }, LONG));
  await transact('shop', commit(ts, await now(), 'shop/s1'));
  await transact('till', prewrite(ts, { 'till/s': 'never committed' }, LONG));
  await waitFor('the resolver', async () => {
    await transact('server', { type: 'get', ts, keys: [utf8('shop/s2'), utf8('till/s')] }, 300);
    return !(await lockedKeys()).includes('shop/s2');
  });
  expect(await transact('till', rollback(ts, 'till/s'))).toEqual({ type: 'done' });
});

test('a deadlock shows no foreign key', async () => {
  const [a, b, c] = [await now(), await now(), await now()];
  const held = [
    [a, 'shop/d1'],
    [b, 'shop/d2'],
    [c, 'till/d'],
  ] as const;
  for (const [ts, key] of held) {
    await transact('server', pessimisticLock(ts, key, LONG));
  }
  const waits = [
    transact('server', pessimisticLock(b, 'till/d'), 20_000),
    transact('server', pessimisticLock(c, 'shop/d1'), 20_000),
  ];
  await waitFor('two waits', async () => (await root.admin().transactions.status()).waits.length === 2);
  expect((await shop.admin().transactions.status()).waits).toHaveLength(1);
  const mutations = [wireMessage(Mutation, { key: utf8('shop/d2') })];
  const { errors } = await send(tikvMethods.kvPessimisticLock, {
    mutations,
    primaryLock: utf8('shop/d1'),
    startVersion: String(a),
    forUpdateTs: String(a),
  });
  expect((errors as KeyError[])[0]?.deadlock?.waitChain.map(({ key }) => fromUtf8(key))).toEqual([
    '',
    'shop/d1',
    'shop/d2',
  ]);
  await Promise.all([
    ...waits,
    ...[c, b, a].map((ts) => transact('server', rollback(ts, ...held.map(([, key]) => key)))),
  ]);
});

test('a watch sees only its part of a deleted range', async () => {
  const range = { startKey: utf8('shop/'), endKey: utf8('shop0') };
  const { part, ts } = await send(changesMethods.capture, { range, forMs: 60_000, retentionMs: 60_000 });
  await root.deleteRange({ start: utf8('session/1'), end: utf8('sz') });
  const { changes } = await send(changesMethods.read, { ...(part as Fields), afterTs: ts, range, waitMs: 20_000 });
  expect(
    (changes as { key: Uint8Array; endKey: Uint8Array }[]).flatMap(({ key, endKey }) => [key, endKey].map(fromUtf8)),
  ).toEqual(['shop/', 'shop0']);
});

const USES: Record<string, (db: Braid, at: string) => Promise<unknown>> = {
  put: (db, at) => db.put(`${at}k`, 'v', { ttlMs: 600_500 }),
  getMany: (db, at) => db.getMany([`${at}k`, `${at}z`]),
  has: (db, at) => db.has(`${at}k`),
  increment: (db, at) => db.increment(`${at}n`),
  update: (db, at) => db.update(`${at}u`, () => utf8('v')),
  scan: (db, at) => db.scan(prefix(at), { reverse: true }).toArray(),
  details: (db, at) => db.scan(prefix(at), { details: true }).toArray(),
  count: (db, at) => db.count(prefix(at)),
  deleteRange: (db, at) => db.deleteRange(prefix(`${at}gone/`)),
  transaction: (db, at) =>
    db.transaction(async (tx) => {
      tx.put(`${at}b`, (await tx.get('catalog/a')) ?? '');
      tx.put(`${at}y`, 'v');
    }),
  snapshot: async (db, at) => {
    await using snapshot = await db.snapshot();
    await Promise.all([snapshot.get('catalog/a'), snapshot.count(prefix(at))]);
  },
  watch: async (db, at) => {
    await root.put(`${at}w`, 'v');
    for await (const change of db.watch(prefix(at), { initial: true })) {
      if (change.type === 'put' && fromUtf8(change.key) === `${at}w`) {
        await root.delete(`${at}w`);
      } else if (change.type === 'delete') {
        break;
      }
    }
  },
  lock: async (db, at) => {
    await using lock = await db.lock(`${at}lock`);
    await db.transaction((tx) => tx.put(`${at}guarded`, 'v'), { ifHolding: lock });
  },
  lease: async (db, at) => {
    await using lease = await db.lease();
    await lease.put(`${at}leased`, 'v');
  },
  level: async (db, at) => {
    await using level = new BraidLevel(db, { prefix: `${at}level/` });
    await level.batch([{ type: 'put', key: 'a', value: 'v' }]);
    expect(await level.iterator().all()).toEqual([['a', 'v']]);
    await level.clear();
  },
  keyv: async (db, at) => {
    const keyv = new KeyvBraid(db, { prefix: `${at}keyv/` });
    await keyv.set('a', 'v', 60_000);
    expect(await keyv.get('a')).toBe('v');
    await keyv.clear();
  },
  unstorage: async (db, at) => {
    const storage = createStorage({ driver: braidDriver(db, { prefix: `${at}storage/` }) });
    await storage.setItem('a', 1);
    expect(await storage.getKeys()).toEqual(['a']);
    await storage.clear();
  },
  session: async (db, at) => {
    const store = new BraidStore(db, { prefix: `${at}session/` });
    await promisify(store.set.bind(store))('a', { cookie: { originalMaxAge: 60_000 } });
    expect(await promisify(store.length.bind(store))()).toBe(1);
  },
};

test('the SDK and the adapters work within the prefix, while their calls outside it are refused', async () => {
  await splitAt('shop/m');
  await splitAt('shop0');
  for (const [name, use] of Object.entries(USES)) {
    const [inside, outside] = await Promise.allSettled([use(shop, 'shop/'), use(shop, 'till/')]);
    expect.soft(inside.status, `${name} ${textOf(inside)}`).toBe('fulfilled');
    expect.soft(outside, name).toMatchObject({ reason: { ...DENIED, message: expect.stringContaining(NO_RIGHT) } });
  }
  const across = { start: utf8('shop/'), end: utf8('u') };
  await expect(shop.deleteRange(across)).rejects.toMatchObject(DENIED);
  await expect(shop.scan(across).toArray()).rejects.toMatchObject(DENIED);
  await expect(
    shop.transaction((tx) => ['shop/k', 'till/k'].forEach((key) => tx.put(key, 'both'))),
  ).rejects.toMatchObject(DENIED);
  expect(await valueOf('shop/k')).toBe('v');
});

test('a user backs up and restores its prefix', async () => {
  await users.must('backup own --prefix shop/', 'shop');
  await shop.delete('shop/k');
  await users.must('restore own', 'shop');
  expect(await valueOf('shop/k')).toBe('v');
  expect(await users.run('backup everything', 'shop')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining(NO_RIGHT),
  });
});

test('safe points belong to their user', async () => {
  const safePoint = String(await now());
  const update = (name: string, id: string, TTL: string) =>
    ask(dial(users.cluster.pdAddress, name), pdMethods.updateServiceGCSafePoint, {
      serviceId: utf8(id),
      TTL,
      safePoint,
    });
  const ids = async (db: Braid) =>
    (await db.admin().transactions.status()).services.map(({ id }) => id).filter((id) => id.startsWith('job'));
  await update('till', 'job', '600');
  await Promise.all([update('shop', 'job', '0'), update('shop', 'job@user:till', '0')]);
  expect([await ids(root), await ids(shop)]).toEqual([['job@user:till'], []]);
  expect(await update('shop', 'job', '601')).toMatchObject({ status: RpcStatus.PERMISSION_DENIED });
});

test('the audit log has the changes, and only the first denials of a user', async () => {
  await expect((await users.connect('till')).get('shop/k')).rejects.toMatchObject(DENIED);
  const { entries } = await waitFor("a store's denial", async () => {
    const page = await root.admin().audit();
    return page.entries.some(({ message }) => message.endsWith('till has no right to read the key shop/k'))
      ? page
      : undefined;
  });
  expect(entries.filter(({ type, actor }) => type === 'access-denied' && actor === 'shop')).toHaveLength(10);
  expect(entries.find(({ type }) => type === 'access-changed')?.message).toContain(
    'User shop was created: {"read":["catalog/"],"write":["shop/"]',
  );
});

test('a forbidden key does not fail the other writes of writeMany', async () => {
  const ops = ['shop/mine', 'till/theirs', 'shop/too'].map((key) => ({ type: 'put', key, value: 'v' }) as const);
  await expect(shop.writeMany(ops)).rejects.toMatchObject({
    results: [{ type: 'written' }, { type: 'failed', error: DENIED }, { type: 'written' }],
  });
  expect(await Promise.all(ops.map(({ key }) => valueOf(key)))).toEqual(['v', '', 'v']);
});

test('a right cannot end with a bytes element', async () => {
  await expect(users.must(String.raw`ctl user grant till --read \[0x01]`)).rejects.toThrow('ends with bytes');
});
