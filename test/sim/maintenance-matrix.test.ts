/** Every request in every state of a region: through the SDK and TiKV's protocol, at followers and at a leader that is none. */
import { describe, expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import type { AdminPeer, RegionDetails } from '../../src/client/admin/admin-wire.ts';
import { RefusedError } from '../../src/client/core/errors.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { type BatchError, resultsOf, type WriteResult } from '../../src/client/kv/batch.ts';
import { range } from '../../src/client/kv/ranges.ts';
import { dataKey } from '../../src/engine/index.ts';
import { WriteRequest, WriteOp } from '../../src/gen/braid/data/v1/data.ts';
import * as kv from '../../src/gen/kvrpcpb.ts';
import { MAINTENANCE_MODES, type MaintenanceMode } from '../../src/meta/maintenance.ts';
import { SCAN_GRACE_MS } from '../../src/region/maintenance/gate.ts';
import { unaryCall } from '../../src/rpc/call.ts';
import type { UnaryMethod } from '../../src/rpc/method.ts';
import { dataMethods } from '../../src/rpc/services/data.ts';
import { tikvMethods as tikv } from '../../src/rpc/services/tikv.ts';
import { wireMessage } from '../support/wire-message.ts';
import { CalmCluster } from './calm-cluster.ts';

const PAUSED = 'MaintenancePaused';
const AWAY = 'MaintenanceUnavailable';
type Kind = 'read' | 'delete' | 'put' | 'both';

const MATRIX: Readonly<Record<MaintenanceMode | 'error', Readonly<Record<Exclude<Kind, 'both'>, string>>>> = {
  available: { read: 'yes', delete: 'yes', put: 'yes' },
  draining: { read: 'yes', delete: 'yes', put: 'MaintenanceDraining' },
  paused: { read: PAUSED, delete: PAUSED, put: PAUSED },
  unavailable: { read: AWAY, delete: AWAY, put: AWAY },
  error: { read: 'StorageError', delete: 'StorageError', put: 'StorageError' },
};

const wordIn = (text: string): string => /Maintenance[A-Z]\w+|StorageError/.exec(text)?.[0] ?? `no: ${text}`;

const wordOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'yes',
    (error: Error) =>
      error instanceof RefusedError ? error.reason : wordIn(`${error.message} ${String(error.cause)}`),
  );

async function whole(call: Promise<readonly WriteResult[]>): Promise<void> {
  await call.catch((error: BatchError) => Promise.reject(error.cause));
}

/** Each request is about a key of its own, whose value is `old`. */
const SDK: readonly (readonly [string, Kind, (db: Braid, key: string) => Promise<unknown>])[] = [
  ['get', 'read', (db, key) => db.get(key)],
  ['details', 'read', (db, key) => db.get(key, { details: true })],
  ['getMany', 'read', (db, key) => db.getMany([key, 'b'])],
  ['has', 'read', (db, key) => db.has(key)],
  ['ttl', 'read', (db, key) => db.ttl(key)],
  ['scan', 'read', (db) => db.scan(range('a', 'b')).toArray()],
  ['scan details', 'read', (db) => db.scan(range('a', 'b'), { details: true }).toArray()],
  ['put', 'put', (db, key) => db.put(key, 'new')],
  ['swap', 'put', (db, key) => db.compareAndSwap(key, { expected: 'old', value: 'new' })],
  [
    'puts',
    'put',
    (db, key) =>
      whole(
        db.writeMany(
          [
            { type: 'put', key, value: 'new' },
            { type: 'put', key: 'b', value: 'new' },
          ],
          { atomic: 'region' },
        ),
      ),
  ],
  ['delete', 'delete', (db, key) => db.delete(key)],
  ['deleteRange', 'delete', (db, key) => db.deleteRange(range(key, `${key}!`))],
  ['swap away', 'delete', (db, key) => db.compareAndSwap(key, { expected: 'old', value: undefined })],
  ['deletes', 'delete', (db, key) => whole(db.writeMany([{ type: 'delete', key }], { atomic: 'region' }))],
];

type Send = <
  Request extends object,
  Reply extends Pick<kv.RawGetResponse, 'regionError'> & { readonly error?: string },
>(
  method: UnaryMethod<Request, Reply>,
  request: Request,
) => Promise<string>;

const [previousValue, value] = [utf8('old'), utf8('new')];
const only = (key: Uint8Array) => ({ startKey: key, endKey: Uint8Array.of(...key, 0) });

const RAW: readonly (readonly [string, Kind, (send: Send, key: Uint8Array) => Promise<string>])[] = [
  ['get', 'read', (send, key) => send(tikv.rawGet, wireMessage(kv.RawGetRequest, { key }))],
  ['batch get', 'read', (send, key) => send(tikv.rawBatchGet, wireMessage(kv.RawBatchGetRequest, { keys: [key] }))],
  ['ttl', 'read', (send, key) => send(tikv.rawGetKeyTTL, wireMessage(kv.RawGetKeyTTLRequest, { key }))],
  ['scan', 'read', (send, key) => send(tikv.rawScan, wireMessage(kv.RawScanRequest, { ...only(key), limit: 1 }))],
  [
    'batch scan',
    'read',
    (send, key) => send(tikv.rawBatchScan, wireMessage(kv.RawBatchScanRequest, { ranges: [only(key)], eachLimit: 1 })),
  ],
  [
    'checksum',
    'read',
    (send, key) => send(tikv.rawChecksum, wireMessage(kv.RawChecksumRequest, { ranges: [only(key)] })),
  ],
  ['put', 'put', (send, key) => send(tikv.rawPut, wireMessage(kv.RawPutRequest, { key, value }))],
  [
    'batch put',
    'put',
    (send, key) => send(tikv.rawBatchPut, wireMessage(kv.RawBatchPutRequest, { pairs: [{ key, value }] })),
  ],
  [
    'swap',
    'put',
    (send, key) => send(tikv.rawCompareAndSwap, wireMessage(kv.RawCASRequest, { key, previousValue, value })),
  ],
  ['delete', 'delete', (send, key) => send(tikv.rawDelete, wireMessage(kv.RawDeleteRequest, { key }))],
  [
    'batch delete',
    'delete',
    (send, key) => send(tikv.rawBatchDelete, wireMessage(kv.RawBatchDeleteRequest, { keys: [key] })),
  ],
  [
    'delete range',
    'delete',
    (send, key) => send(tikv.rawDeleteRange, wireMessage(kv.RawDeleteRangeRequest, only(key))),
  ],
  [
    'swap away',
    'delete',
    (send, key) => send(tikv.rawCompareAndSwap, wireMessage(kv.RawCASRequest, { key, previousValue, delete: true })),
  ],
  // Only braid's own protocol has such a batch. The key looked at is the deleted one: it stays if the put is refused.
  [
    'delete and put',
    'both',
    (send, key) =>
      send(
        dataMethods.write,
        wireMessage(WriteRequest, {
          ops: [wireMessage(WriteOp, { key, delete: true }), wireMessage(WriteOp, { key: utf8('b'), value })],
        }),
      ),
  ],
];
const RAW_READS = RAW.filter(([, kind]) => kind === 'read');

interface Cell {
  readonly key: string;
  readonly kind: Kind;
  readonly word: string;
}

const PATHS = ['sdk', 'sdk follower', 'raw', 'raw follower', 'raw outdated', 'stale'] as const;
type Path = (typeof PATHS)[number];
const keyOf = (path: Path, name: string): string => `a/${path}/${name}.`;

const fill = ({ db }: CalmCluster): Promise<void> =>
  whole(
    db.writeMany(
      PATHS.flatMap((path) =>
        [...SDK, ...RAW].map(([name]) => ({ type: 'put' as const, key: keyOf(path, name), value: 'old' })),
      ),
    ),
  );

const askSdk = (path: Path, db: Braid): Promise<Cell[]> =>
  Promise.all(
    SDK.map(async ([name, kind, ask]) => ({
      key: keyOf(path, name),
      kind,
      word: await wordOf(ask(db, keyOf(path, name))),
    })),
  );

function askRaw(calm: CalmCluster, path: Path, region: RegionDetails, peer: AdminPeer | undefined): Promise<Cell[]> {
  const channel = calm.cluster.newHost(`client-${path}`).net.dial(calm.machineOf(peer).address);
  const replicaRead = path === 'raw follower';
  const context = wireMessage(kv.Context, {
    regionId: region.id,
    regionEpoch: region.epoch,
    peer: { id: peer?.id ?? 0, storeId: peer?.storeId ?? 0, role: 0, isWitness: false },
    replicaRead,
  });
  const send: Send = async (method, request) => {
    const text = await unaryCall(channel, method, { ...request, context }, { timeoutMs: 10_000 }).then(
      ({ regionError, error }) => regionError?.message ?? error ?? '',
      String,
    );
    return text === '' ? 'yes' : wordIn(text);
  };
  return Promise.all(
    (replicaRead ? RAW_READS : RAW).map(async ([name, kind, ask]) => ({
      key: keyOf(path, name),
      kind,
      word: await ask(send, utf8(keyOf(path, name))),
    })),
  );
}

const expectColumn = (cells: readonly Cell[], state: keyof typeof MATRIX): void =>
  expect(cells).toEqual(
    cells.map((cell) => ({ ...cell, word: MATRIX[state][cell.kind === 'both' ? 'put' : cell.kind] })),
  );

/** What was acknowledged has happened, and nothing else. */
async function expectEffects({ db }: CalmCluster, cells: readonly Cell[]): Promise<void> {
  const found = await db.getMany(cells.map(({ key }) => key));
  const effect = { read: 'old', put: 'new', delete: undefined, both: undefined };
  expect(found.map((bytes, i) => [cells[i]?.key, bytes === undefined ? undefined : fromUtf8(bytes)])).toEqual(
    cells.map(({ key, kind, word }) => [key, word === 'yes' ? effect[kind] : 'old']),
  );
}

const followerOf = ({ peers, leader }: RegionDetails): AdminPeer =>
  peers.find(({ id }) => id !== leader?.id) as AdminPeer;

describe.each(MAINTENANCE_MODES)('a region that is %s', (mode) => {
  test('answers every request by its state, whichever way it comes', () =>
    CalmCluster.run(['m'], async (calm) => {
      await fill(calm);
      const before = await calm.region('a');
      await calm.set('a', mode);
      await calm.sleep(200);
      const region = await calm.region('a');
      const asked = await Promise.all([
        askSdk('sdk', calm.db),
        askSdk('sdk follower', calm.db.with({ read: 'follower' })),
        askRaw(calm, 'raw', region, region.leader),
        askRaw(calm, 'raw follower', region, followerOf(region)),
        askRaw(calm, 'raw outdated', before, region.leader),
      ]);
      expectColumn(asked.flat(), mode);
      const parts = await resultsOf(calm.db.writeMany(['c', 'z'].map((key) => ({ type: 'put', key, value: 'new' }))));
      expect(parts.map(({ type }) => type)).toEqual([mode === 'available' ? 'written' : 'failed', 'written']);
      await calm.set('a', 'available');
      await expectEffects(calm, asked.flat());
    }));

  test('gets nothing done at a leader that has not heard of it', () =>
    CalmCluster.run(['m'], async (calm) => {
      await fill(calm);
      const before = await calm.region('a');
      const stale = calm.machineOf(before.leader);
      const heal = calm.cutOff(stale);
      // Its process stands still, so it wakes up believing that it leads.
      stale.clock.stall(6_000);
      await calm.until(async () => (await calm.region('a')).leader?.id !== before.leader?.id);
      await calm.set('a', mode);
      expect(stale.store?.status().find(({ region }) => region.id === before.id)?.role).toBe('leader');
      const cells = await askRaw(calm, 'stale', before, before.leader);
      expect(cells.filter(({ word }) => word === 'yes')).toEqual([]);
      await calm.sleep(3_000);
      // This client, too, still takes it for the leader.
      const routed = await askSdk('sdk', calm.db);
      expectColumn(routed, mode);
      heal();
      await calm.set('a', 'available');
      await calm.sleep(1_000);
      await expectEffects(calm, [...cells, ...routed]);
    }));

  test('lets scans that were under way go on, unless it is unavailable or their time of grace is over', () =>
    CalmCluster.run(['m'], async (calm) => {
      await fill(calm);
      const keys = await calm.db.scan(range('a', 'b')).toArray();
      const open = async (options: object) => {
        const pages = calm.db.scan(range('a', 'b'), { pageSize: 20, ...options }).pages();
        let count = (await pages.next()).value?.entries.length ?? 0;
        return async (): Promise<void> => {
          for await (const { entries } of pages) {
            count += entries.length;
          }
          expect(count).toBe(keys.length);
        };
      };
      const scans = await Promise.all([{}, { details: true }, { reverse: true }, { read: 'follower' }].map(open));
      const late = await open({});
      await calm.set('a', mode);
      expect(await Promise.all(scans.map((rest) => wordOf(rest())))).toEqual(
        scans.map(() => (mode === 'unavailable' ? AWAY : 'yes')),
      );
      await calm.sleep(mode === 'paused' ? SCAN_GRACE_MS + 100 : 0);
      expect(await wordOf(late())).toBe(MATRIX[mode].read);
    }));

  test('loses values that expire only while it serves', () =>
    CalmCluster.run(
      ['m'],
      async (calm) => {
        const copies = (): number =>
          [...calm.cluster.machines.values()].filter(({ disk }) => disk.database('db')?.view.get(dataKey(utf8('a'))))
            .length;
        await calm.db.put('a', 'old', { ttlMs: 1_000 });
        await calm.set('a', mode);
        await calm.sleep(4_000);
        expect(copies()).toBe(MATRIX[mode].delete === 'yes' ? 0 : 3);
        await calm.set('a', 'available');
        await calm.until(async () => copies() === 0);
      },
      { expiryCheckMs: 500 },
    ));

  test('is moved, split and merged on request, as far as that leaves unavailable data alone', () =>
    CalmCluster.run(['m'], async (calm) => {
      const { admin } = calm;
      await admin.setSwitch('replica-checker', false);
      await calm.set('a', mode);
      const [left, right] = [await calm.region('a'), await calm.region('z')];
      const ask = async (request: Parameters<CalmCluster['carryOut']>[0]): Promise<string> => {
        const word = await wordOf(calm.carryOut(request));
        await calm.sleep(1_500);
        return word;
      };
      const withData = mode === 'unavailable' ? AWAY : 'yes';
      const merge = { source: right.id, target: left.id };
      expect(await ask(admin.mergeRegions(merge, { dryRun: true }))).toBe(
        mode === 'available' ? 'yes' : 'MaintenanceDiffers',
      );
      await calm.set('z', mode);
      expect(await ask(admin.mergeRegions(merge))).toBe(mode === 'unavailable' ? 'MaintenanceDiffers' : 'yes');
      const old = left.leader?.storeId ?? 0;
      expect(await ask(admin.transferLeader(left.id, followerOf(left).storeId))).toBe('yes');
      expect(await ask(admin.removePeer(left.id, old))).toBe('yes');
      expect(await ask(admin.addPeer(left.id, old))).toBe(withData);
      expect(await ask(admin.splitRegion(left.id, [utf8('c')], { dryRun: true }))).toBe(MATRIX[mode].read);
      expect(await ask(admin.splitRegion(left.id, [utf8('c')], { force: true }))).toBe(withData);
      const { regions } = await admin.regions();
      expect(regions.map(({ maintenance }) => maintenance?.mode ?? 'available')).toEqual([mode, mode]);
    }));
});

test('a replica in error says so to every request, and the SDK is served by the others', () =>
  CalmCluster.run(['m'], async (calm) => {
    await fill(calm);
    const region = await calm.region('a');
    calm.failDisk(calm.machineOf(region.leader));
    const refused = [
      ...(await askRaw(calm, 'raw', region, region.leader)),
      ...(await askRaw(calm, 'raw follower', region, region.leader)),
    ];
    expectColumn(refused, 'error');
    const served = [
      ...(await askSdk('sdk', calm.db)),
      ...(await askSdk('sdk follower', calm.db.with({ read: 'follower' }))),
    ];
    expectColumn(served, 'available');
    await expectEffects(calm, [...refused, ...served]);
  }));

test('a replica in error is replaced and its region changed from the others; without a majority only the status answers', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const { admin } = calm;
      await admin.setSwitch('scheduling', false);
      const [left, right] = [await calm.region('a'), await calm.region('z')];
      const ask = (request: Parameters<CalmCluster['carryOut']>[0]) => wordOf(calm.carryOut(request));
      const broken = followerOf(left).storeId;
      const spare = (await admin.stores()).find(({ id }) => left.peers.every(({ storeId }) => storeId !== id))?.id ?? 0;
      calm.failDisk(calm.machineOf({ storeId: broken }));
      await calm.sleep(4_000);
      expect({
        merge: await ask(admin.mergeRegions({ source: right.id, target: left.id })),
        leadThere: await ask(admin.transferLeader(left.id, broken)),
        state: await wordOf(calm.set('z', 'draining')),
        split: await ask(admin.splitRegion(right.id, [utf8('t')])),
        move: await ask(admin.moveRegion(left.id, { fromStore: broken, toStore: spare })),
        lead: await ask(admin.transferLeader(left.id, spare)),
        moveThere: await ask(admin.addPeer(left.id, broken)),
        fault: (await calm.region('z')).fault,
      }).toEqual({
        merge: 'StoreDisconnected',
        leadThere: 'StoreDisconnected',
        state: 'yes',
        split: 'yes',
        move: 'yes',
        lead: 'yes',
        moveThere: 'StoreDisconnected',
        fault: undefined,
      });

      calm.failDisk(calm.machineOf(right.peers.find(({ storeId }) => storeId !== broken)));
      await calm.sleep(4_000);
      const { regions } = await admin.regions({ filter: 'maintenance' });
      expect(regions.map(({ fault }) => fault?.match(/input\/output error/g)?.length)).toEqual([2, 2]);
      expect([
        await ask(admin.splitRegion(right.id, [utf8('x')])),
        await ask(admin.mergeRegions({ source: right.id, target: (await calm.region('n')).id })),
        await ask(admin.moveRegion(right.id, { fromStore: broken, toStore: spare })),
        await wordOf(calm.set('z', 'paused')),
      ]).toEqual(['StorageError', 'PendingPeer', 'StorageError', 'StorageError']);
      await calm.db.put('a', 'the region that was moved serves');
    },
    { stores: 4 },
  ));

test.each<[MaintenanceMode, ...string[]]>([
  // to: available, draining, paused, unavailable, resume
  ['available', 'available', 'draining', 'paused', 'unavailable', 'available'],
  ['draining', 'available', 'draining', 'paused', 'unavailable', 'available'],
  ['paused', 'available', 'draining', 'paused', 'unavailable', 'available'],
  ['unavailable', 'available', 'InvalidTransition', 'InvalidTransition', 'unavailable', 'available'],
])('every change from %s is in force at leader and followers, or refused', (from, ...expected) =>
  CalmCluster.run(['m'], async (calm) => {
    const seen: string[] = [];
    for (const to of [...MAINTENANCE_MODES, 'resume'] as const) {
      await calm.set('a', 'available');
      await calm.set('a', from);
      const word = await wordOf(calm.set('a', to));
      await calm.sleep(200);
      const region = await calm.region('a');
      const mode = region.maintenance?.mode ?? 'available';
      seen.push(word === 'yes' ? mode : word);
      expectColumn(await askRaw(calm, 'raw', region, region.leader), mode);
      expectColumn(await askRaw(calm, 'raw follower', region, followerOf(region)), mode);
    }
    expect(seen).toEqual(expected);
  }),
);
