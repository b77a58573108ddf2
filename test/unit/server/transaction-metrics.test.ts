/** A transaction is counted once, however many requests it takes. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { TxnRequest, TxnResponse } from '../../../src/codec/txn-request.ts';
import type { Region } from '../../../src/meta/region.ts';
import { DONE, failed } from '../../../src/region/txn/commands/command.ts';
import { TransactionMetrics } from '../../../src/server/figures/transaction-metrics.ts';
import { Metrics } from '../../../src/server/metrics.ts';
import { commit, prewrite, rollback } from '../../support/txn-requests.ts';

type Step = readonly [TxnRequest, TxnResponse];

const LOCKED: TxnResponse = { type: 'prewritten', minCommitTs: 0n, onePhaseCommitTs: 0n };
const COMMITTED: TxnResponse = { type: 'prewritten', minCommitTs: 0n, onePhaseCommitTs: 6n };
const CHANGED = failed({
  type: 'conflict',
  reason: 'optimistic',
  key: utf8('a'),
  conflictStartTs: 0n,
  conflictCommitTs: 6n,
});

const lock = (key: string, response: TxnResponse = LOCKED): Step => [
  prewrite(5n, { [key]: 'v' }, { primary: utf8('a') }),
  response,
];
const finish = (key: string): Step => [commit(5n, 6n, key), DONE];
const invalid: Step = [{ type: 'validate', startTs: 5n, commitTs: 7n, keys: [], ranges: [] }, CHANGED];

test.each<[string, number, number, Step[]]>([
  ['one phase', 1, 0, [lock('a', COMMITTED)]],
  ['two regions and a repeated commit', 1, 0, [lock('a'), lock('b'), finish('a'), finish('a'), finish('b')]],
  ['a primary on another store', 0, 0, [lock('b'), finish('b')]],
  ['a changed key', 0, 1, [lock('a', CHANGED)]],
  ['a changed read', 0, 1, [lock('a'), invalid, [rollback(5n, 'a'), DONE]]],
  ['a region that was not versioned yet', 0, 0, [lock('a', failed({ type: 'too-early', sinceTs: 6n }))]],
])('%s: %d commits and %d conflicts', (_, commits, conflicts, steps) => {
  const metrics = new Metrics();
  const transactions = new TransactionMetrics(metrics);
  steps.forEach((step) => transactions.count(...step));
  expect(metrics.text()).toContain(`\nbraid_txn_commits_total ${commits}\n`);
  expect(metrics.text()).toContain(`\nbraid_txn_conflicts_total ${conflicts}\n`);
});

test('each commit counts once under its path and its reason', () => {
  const metrics = new Metrics();
  const transactions = new TransactionMetrics(metrics);
  const [recorded, versioned] = [{ capture: {} }, { capture: {}, versioning: {} }];
  [{}, {}, recorded, versioned].forEach((region) => transactions.countOneRegion(region as Region));
  transactions.countConflict();
  transactions.count(...lock('a', COMMITTED));
  transactions.count(...lock('a', COMMITTED), { reason: 'watched' });
  transactions.count(...lock('a', COMMITTED), { reason: 'watched' });
  transactions.count(...lock('a', CHANGED), { reason: 'size' });
  // Only the prewrite carries the reason.
  transactions.count(...lock('a'), { reason: 'regions' });
  transactions.count(...lock('b'), { reason: 'regions' });
  [finish('a'), finish('b')].forEach((step) => transactions.count(...step));
  transactions.count(...lock('a'), { reason: 'range' });
  transactions.count(rollback(5n, 'a'), DONE);
  const lines = metrics.text().split('\n');
  expect(lines.filter((line) => line.startsWith('braid_txn_paths_total') && !line.endsWith(' 0'))).toEqual([
    'braid_txn_paths_total{path="one-region",reason="plain"} 2',
    'braid_txn_paths_total{path="one-region",reason="recorded"} 1',
    'braid_txn_paths_total{path="one-region",reason="versioned"} 1',
    'braid_txn_paths_total{path="timestamps",reason="client"} 1',
    'braid_txn_paths_total{path="timestamps",reason="regions"} 1',
    'braid_txn_paths_total{path="timestamps",reason="watched"} 2',
  ]);
  expect(lines).toEqual(expect.arrayContaining(['braid_txn_commits_total 8', 'braid_txn_conflicts_total 2']));
});
