/** Every row of the role tables. The rows are repeated here on purpose, so that no right changes by accident. */
import { readdirSync, readFileSync } from 'node:fs';
import type { TLSSocket } from 'node:tls';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { TxnRequest } from '../../../src/codec/txn-request.ts';
import { encodeTxnRequest } from '../../../src/codec/txn-wire.ts';
import type { TxnBackend } from '../../../src/kv/txn/txn-backend.ts';
import { roleIn, roleOf } from '../../../src/rpc/grpc/certificate-role.ts';
import { allows, denialOfMethod, isDenial, type Role, roleNeededFor, ROLES } from '../../../src/rpc/roles.ts';
import { span, stub } from '../../support/stubs.ts';
import { checkStatus, commit, pessimisticLock, prewrite, rollback } from '../../support/txn-requests.ts';
import { CLUSTER, context, STORE } from '../server/kv-fixture.ts';
import { METHOD_ROLES } from '../../../src/server/service/calls.ts';
import { CallRunner } from '../../../src/server/service/call-runner.ts';
import { arrival, callOptions } from '../../support/call-options.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const OPEN: readonly (readonly [service: string, role: Role, methods: string])[] = [
  ['grpc.health.v1.Health', 'read', 'Check Watch'],
  [
    'tikvpb.Tikv',
    'read',
    `BatchCommands RawGet RawBatchGet RawScan RawBatchScan RawGetKeyTTL RawChecksum GetHealthFeedback
      KvGet KvBatchGet KvScan KvScanLock GetStoreSafeTS`,
  ],
  [
    'tikvpb.Tikv',
    'write',
    `RawPut RawBatchPut RawDelete RawBatchDelete RawDeleteRange RawCompareAndSwap
      KvPrewrite KvCommit KvBatchRollback KvCleanup KvCheckTxnStatus KvCheckSecondaryLocks KvTxnHeartBeat KvResolveLock
      KvDeleteRange KvGC KvPessimisticLock KVPessimisticRollback KvFlush KvBufferBatchGet BroadcastTxnStatus
      UnsafeDestroyRange`,
  ],
  [
    'pdpb.PD',
    'read',
    `GetClusterInfo GetMembers Tso GetMinTS IsBootstrapped GetStore GetAllStores GetRegion GetPrevRegion
      GetRegionByID QueryRegion ScanRegions BatchScanRegions GetClusterConfig GetOperator GetGCSafePoint
      UpdateServiceGCSafePoint GetGCState SetGCBarrier DeleteGCBarrier`,
  ],
  ['keyspacepb.Keyspace', 'read', 'LoadKeyspace'],
  ['etcdserverpb.KV', 'read', 'Range'],
  ['etcdserverpb.Cluster', 'read', 'MemberList'],
  ['meta_storagepb.MetaStorage', 'read', 'Get Watch'],
  ['braid.data.v1.Data', 'read', 'Get Scan Versions'],
  ['braid.data.v1.Data', 'write', 'Write Adjust DeleteRange'],
  ['braid.changes.v1.Changes', 'read', 'Capture Read ReadMany ListParts CheckUnchanged'],
  ['braid.groups.v1.TaskGroups', 'read', 'List Read ReadCheckpoints'],
  ['braid.groups.v1.TaskGroups', 'write', 'Open Join Heartbeat Leave Report Append Truncate WriteCheckpoints'],
  ['braid.process.v1.Process', 'read', 'GetSettings GetLoad GetCallers GetMerge'],
  [
    'braid.admin.v1.Admin',
    'read',
    `GetStatus ListStores GetStore ListRegions GetRegion GetReload ListOperators GetOperator FinishedOperators ExplainMerge
      Explain ListSwitches ListSchedulers ListMembers ListEvents ListAudit ListDocuments WatchDocuments ListRules ListKeptRanges
      ListPartitions GetTransactions`,
  ],
  ['braid.admin.v1.Admin', 'write', 'PinStream ReportArchive TakeBarrier AuditRestore'],
];

test('exactly the listed methods are open to readers and writers', () => {
  const folder = new URL('../../../proto/', import.meta.url);
  const declared = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.proto'))
    .map((path) => readFileSync(new URL(path, folder), 'utf8'))
    .flatMap((text) =>
      [...text.matchAll(/^service (\w+) \{([\s\S]*?)^\}/gm)].flatMap(([, service, body = '']) =>
        [...body.matchAll(/^\s*rpc (\w+)/gm)].map(
          ([, name]) => `/${/^package (.+);/m.exec(text)?.[1]}.${service}/${name}`,
        ),
      ),
    );
  const expected = new Map<string, Role>([...declared, '/new.Service/Get'].map((path) => [path, 'admin']));
  OPEN.forEach(([service, role, names]) =>
    names.split(/\s+/).forEach((name) => expected.set(`/${service}/${name}`, role)),
  );
  expect(declared).toContain('/pdpb.PD/Bootstrap');
  expect([...expected.keys()].map((path) => [path, roleNeededFor(path, METHOD_ROLES)])).toEqual([...expected]);
});

test.each([
  ['none', []],
  ['read', ['read']],
  ['write', ['read', 'write']],
  ['admin', ['read', 'write', 'admin']],
] as const)('the role %s includes %j', (role, included) => {
  expect(ROLES.filter((needed) => allows(role, needed))).toEqual(included);
});

test('a denial names the method and both roles', () => {
  const [none, read, write] = (['none', 'read', 'write'] as const).map((role) =>
    denialOfMethod(role, '/tikvpb.Tikv/RawPut', METHOD_ROLES),
  );
  expect(read).toBe('permission denied: RawPut needs the role write, and the certificate has the role read');
  expect(none).toContain('none of read, write, admin');
  expect([write, isDenial(read!), isDenial('other')]).toEqual([undefined, true, false]);
});

test.each([
  ['CN=a', 'none'],
  ['CN=a\nOU=Braid-Role:Write', 'write'],
  ['OU=braid-role:admin + OU=braid-role:read', 'read'],
  ['OU=braid-role:admin\nOU=braid-role:reader', 'none'],
])('the subject %j has the role %s', (subject, role) => expect(roleIn({ subject })).toBe(role));

test('only an accepted certificate has a role', () => {
  const of = (authorized: boolean, certificate?: object) =>
    roleOf(stub<TLSSocket>({ authorized, getPeerX509Certificate: () => certificate }));
  const admin = { subject: 'OU=braid-role:admin' };
  expect([of(true, admin), of(false, admin), of(true)]).toEqual(['admin', 'none', 'none']);
});

const primary = utf8('k');
const [keys, range, startTs] = [[primary], span('a', 'z'), 5n];
const TRANSACTIONAL: {
  readonly [Type in TxnRequest['type']]: readonly [Role, Omit<Extract<TxnRequest, { type: Type }>, 'type'>];
} = {
  get: ['read', { ts: 5n, keys }],
  scan: ['read', { ts: 5n, range, reverse: false, limit: 1, maxBytes: 9, keysOnly: false }],
  validate: ['read', { startTs, commitTs: 6n, keys, ranges: [] }],
  'scan-locks': ['read', { range, maxTs: 5n, limit: 0 }],
  'resolved-ts': ['read', { range, ts: 5n }],
  versioning: ['read', { enables: true }],
  prewrite: ['write', prewrite(startTs, { k: '' })],
  'pessimistic-lock': ['write', pessimisticLock(startTs, 'k')],
  'pessimistic-rollback': ['write', { startTs, forUpdateTs: 5n, keys }],
  commit: ['write', commit(startTs, 6n, 'k')],
  rollback: ['write', rollback(startTs, 'k')],
  resolve: ['write', { startTs, commitTs: 6n, keys }],
  'resolve-region': ['write', { transactions: [{ startTs, commitTs: 6n }] }],
  'check-status': ['write', checkStatus(startTs, 'k')],
  'check-secondaries': ['write', { startTs, keys }],
  cleanup: ['write', { startTs, primary, currentTs: 6n }],
  heartbeat: ['write', { startTs, primary, ttlMs: 1 }],
  collect: ['admin', { safePoint: 5n, outcomeSafePoint: 4n }],
};

test.each(Object.entries(TRANSACTIONAL))(
  "a transaction's %s reaches its region only with its role",
  (type, [needed, fields]) => {
    const request = encodeTxnRequest({ ...fields, type } as TxnRequest, {});
    const admitted: string[] = [];
    for (const role of ['none', ...ROLES] as const) {
      const backend = stub<TxnBackend>({ run: () => new Promise(() => void admitted.push(role)) });
      const options = callOptions({
        txn: backend,
        backend: stub({ regionById: () => undefined }),
        engine: stub({ lengthSync: () => 0 }),
        identity: { clusterId: CLUSTER, storeId: STORE },
        clock: new ManualClock(),
      });
      new CallRunner(options).run(
        'BraidTxn',
        { context: context(), request },
        arrival(options, {}, { role }),
        () => {},
      );
    }
    expect(admitted).toEqual(ROLES.slice(ROLES.indexOf(needed)));
  },
);
