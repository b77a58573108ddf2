/** The profile `swarm` makes every public data call. The other tests are the short forms of faults that it has found. */
import { expect, test } from 'vitest';
import { Braid } from '../../src/client/kv/kv.ts';
import { Reader } from '../../src/client/txn/reader.ts';
import { Transaction } from '../../src/client/txn/transaction.ts';
import { all, prefix, utf8 } from '../../src/index.ts';
import { CalmCluster } from './calm-cluster.ts';
import { CALLS } from './swarm/calls.ts';
import { READS } from './swarm/reads.ts';
import type { TxnConfig } from './transactions/case.ts';
import type {
  CompareAndSwapOptions,
  DeleteRangeOptions,
  LeaseOptions,
  LockOptions,
  PutOptions,
  ScanOptions,
  SnapshotOptions,
  SwapByRevisionOptions,
  TransactionOptions,
  UpdateOptions,
  WatchOptions,
  WriteManyOptions,
} from '../../src/index.ts';
import type { OPTIONS } from './swarm/user.ts';

const WITHOUT_DATA = [
  'constructor',
  'sub',
  'with',
  'withCodec',
  'use',
  'internals',
  'admin',
  'locate',
  'regions',
  'close',
  'destroy',
  'isolation',
  'inOrder',
  'readAhead',
  'abort',
];
/** `table-model.test.ts` has a model for this call, with concurrent writers, splits and merges. */
const IN_TABLE_MODEL = ['expiryOf'];
const viewOf = ({ db }: CalmCluster) => db.withCodec({ key: utf8, value: utf8 });

test.each([
  ['a view', Braid.prototype, Object.keys(CALLS)],
  ['a snapshot', Reader.prototype, Object.keys(READS)],
  ['a transaction', Transaction.prototype, ['put', 'update', 'increment', 'add', 'delete', 'deleteRange']],
])('the workload in swarm/calls.ts has every data call of %s', (_, prototype, made) => {
  expect(
    Object.getOwnPropertyNames(prototype).filter(
      (name) => ![...made, ...WITHOUT_DATA, ...IN_TABLE_MODEL].includes(name),
    ),
  ).toEqual([]);
});

type Options = CompareAndSwapOptions<string> &
  DeleteRangeOptions &
  LeaseOptions &
  LockOptions &
  PutOptions &
  ScanOptions<string> &
  SnapshotOptions &
  SwapByRevisionOptions<string> &
  TransactionOptions &
  UpdateOptions &
  WatchOptions &
  WriteManyOptions;
/** The model of this profile is linearizable, so `stale-readers.ts` covers `maxStaleMs` instead. */
type Covered = (typeof OPTIONS)[number] | 'maxStaleMs' | 'expected' | 'value' | 'timeoutMs' | `on${Capitalize<string>}`;
/** The type checker names each option that the workload lacks. */
export const MISSING_OPTIONS: Record<Exclude<keyof Options, Covered>, never> = {};

test('a transaction that only writes begins again if it is older than the versioning of its region', () =>
  CalmCluster.run(['m'], async (calm) => {
    await calm.db.put('a', '1');
    const { startTs } = await calm.db.transaction((tx) => tx.put('a', '2'), { details: true });
    expect(startTs).toBeGreaterThan(calm.cluster.invariants.model.txn.ledger.of('a').changes[0]!.ts!);
  }));

test.each([1, 100])('a watch does not repeat the commit of %i keys that its initial scan has waited for', (count) =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const keys = Array.from({ length: count }, (_, n) => `a${100 + n}`);
    await db.transaction((tx) => tx.getMany(['a', 'x']));
    calm.cluster.interceptTxn = (request, _, serve) => calm.sleep(request.type === 'commit' ? 800 : 0).then(serve);
    const committed = db.transaction((tx) => [...keys, 'x'].forEach((key) => tx.put(key, '1')));
    await calm.sleep(200);
    const overwritten = committed.then(() => calm.sleep(1_500)).then(() => db.put('a', '2'));
    const seen: string[] = [];
    for await (const change of db.watch(prefix('a'), { initial: true })) {
      if (change.type === 'put' && seen.push(change.key) > count) {
        break;
      }
    }
    await overwritten;
    expect(seen).toEqual([...keys, 'a']);
  }),
);

test.each([false, true])('a scan that skips expired values keeps its limit and loses no row (reverse: %s)', (reverse) =>
  CalmCluster.run(['m'], async (calm) => {
    const db = viewOf(calm);
    const keys = Array.from({ length: 90 }, (_, n) => String(10 + n));
    const live = keys.filter((key) => /[37][345]/.test(key));
    await db.writeMany(keys.map((key) => ({ type: 'put', key, value: 'v', ttlMs: live.includes(key) ? 60_000 : 100 })));
    await calm.sleep(300);
    const rows = await db.scan(all(), { reverse, limit: 5, pageSize: 2 }).toArray();
    expect(rows.map(({ key }) => key)).toEqual((reverse ? live.toReversed() : live).slice(0, 5));
  }),
);

test('a merge finishes although safe points advance more often than a distant replica answers', () =>
  CalmCluster.run(
    ['m'],
    async (calm) => {
      const [source, target] = [await calm.region('a'), await calm.region('x')];
      const [near, far] = [source.leader, source.peers.find(({ id }) => id !== source.leader?.id)].map(
        (peer) => `store-${calm.machineOf(peer).id}`,
      );
      calm.cluster.network.line(far!, near!).shape = { delayMs: 400, bytesPerSecond: Infinity };
      const merged = calm
        .sleep(2_000)
        .then(() => calm.carryOut(calm.admin.mergeRegions({ source: source.id, target: target.id })))
        .then(() => 'merged', String);
      while ((await Promise.race([merged, calm.sleep(100)])) === undefined) {
        await calm.db.transaction((tx) => tx.get('a'));
      }
      expect(await merged).toBe('merged');
      expect((await calm.region('a')).id).toBe(target.id);
    },
    { stores: 3, balance: false, transactions: { historyMs: 700 } as TxnConfig },
  ));
