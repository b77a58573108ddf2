/** The steps that PD derives from the answers of stores, in the states that a test cluster cannot hold. */
import { expect, test } from 'vitest';
import { regionId, storeId } from '../../../src/base/ids.ts';
import type { MergeProgress, MergeReplica } from '../../../src/meta/merge-progress.ts';
import { type Check, hasOnlyBriefObstacles } from '../../../src/pd/schedule/checker/merge-checks.ts';
import { judgeMerge, mergeQuestion, type StoreAnswer } from '../../../src/pd/schedule/operator/merge-stores.ts';
import type { Operator } from '../../../src/pd/schedule/operator/operator.ts';
import { phaseProgress } from '../../../src/pd/schedule/operator/progress.ts';
import { accepted, World } from './world.ts';

function start(): { world: World; operator: Operator } {
  const world = new World({}, [1, 2, 3]);
  world.region({ id: 1, start: '', end: 'm', on: ['1', '2', '3'] });
  world.region({ id: 2, start: 'm', end: '', on: ['1', '2', '3'] });
  const operator = accepted(world.placement.mergeRegions(regionId(1), regionId(2)));
  world.settle();
  return { world, operator };
}

const replica = (fields: Partial<MergeReplica>): MergeReplica => ({
  regionId: 1,
  startKey: new Uint8Array(0),
  endKey: new Uint8Array(0),
  version: 0,
  confVer: 0,
  state: 'normal',
  isLeader: false,
  firstIndex: 6,
  appliedIndex: 50,
  commitIndex: 50,
  lastIndex: 50,
  rollbackVotes: [],
  ...fields,
});

const report = (source: Partial<MergeReplica> | undefined, target: Partial<MergeReplica> = {}): StoreAnswer => ({
  storeId: 0,
  source: source && replica(source),
  target: replica({ regionId: 2, ...target }),
  isFrozen: source?.state === 'merging',
  path: '',
});

const judge = (operator: Operator, ...answers: StoreAnswer[]): MergeProgress =>
  judgeMerge(mergeQuestion(operator)!, new Map(answers.map((answer, i) => [storeId(i + 1), answer])));

test('a refused PrepareMerge waits for the store that lags, and not for the leader', () => {
  const { operator } = start();
  const answers = [report({ isLeader: true }), report({}), report({ lastIndex: 20 })];
  expect(judge(operator, ...answers).waitingFor).toEqual([1]);
  operator.lastRefusal = { code: 'LogGapTooLarge' } as Operator['lastRefusal'];
  expect(judge(operator, ...answers).summary).toBe('the merge waits for store 3 (PrepareMerge)');
});

test("a frozen merge waits for the source on the store of the target's leader", () => {
  const { world, operator } = start();
  world.report(1);
  const frozen = report({ state: 'merging' });
  expect(judge(operator, frozen, frozen, report({ lastIndex: 48 }, { isLeader: true })).waitingFor).toEqual([3]);
});

test('a store without a record has finished only if its target has changed', () => {
  const { world, operator } = start();
  world.commitMerge(1, 2);
  world.report(2);
  const merge = judge(operator, report(undefined, { version: 99 }), report(undefined), 'unreachable');
  expect(merge.stores[0]).toMatchObject({ state: 'done', path: undefined, entriesFromCommitMerge: undefined });
  expect(merge.summary).toBe(
    'the merge has taken effect, and still waits for store 2 (CommitMerge); there is no report from store 3 (unreachable)',
  );
});

test("a frozen source votes for a rollback when the target's members have changed", () => {
  const { world, operator } = start();
  world.report(1);
  const { confVer } = world.truth(2).region.epoch;
  const answers = [confVer, confVer + 1].map((seen) => report({ state: 'merging' }, { confVer: seen }));
  expect(judge(operator, ...answers).stores.map(({ step }) => step)).toEqual(['CommitMerge', 'RollbackMerge']);
});

test('a merge that has taken effect waits for a store that CommitMerge has not reached', () => {
  const { world, operator } = start();
  world.commitMerge(1, 2);
  world.report(2);
  expect(judge(operator, report(undefined, { version: 99 }), report({ state: 'merging' })).waitingFor).toEqual([2]);
});

test('the phase PrepareMerge names the store that it waits for', () => {
  const { world, operator } = start();
  const answers: StoreAnswer[] = [report({ isLeader: true }), report({}), 'unreachable'];
  const phases = phaseProgress(operator, world.placement.cluster.config, {
    merge: judge(operator, ...answers),
    answers,
  });
  expect(phases[1]?.detail).toContain('store 3 (unreachable)');
});

test('CatchUpLogs has the times of the store that waited longest', () => {
  const { world, operator } = start();
  world.commitMerge(1, 2);
  world.report(2);
  const answers = [5, 90, 20].map((durationMs, i) => ({
    storeId: i + 1,
    isFrozen: false,
    path: 'catch-up',
    catchUp: { entries: 1, missing: 1, startedUnixMs: 1_000, durationMs },
  }));
  const phases = phaseProgress(operator, world.placement.cluster.config, {
    merge: judge(operator, ...answers),
    answers,
  });
  expect(phases[2]).toMatchObject({ finishedWallMs: 1_090, detail: 'store 2 waited longest' });
});

test('a merge with a lasting obstacle is not worth waiting for', () => {
  const checks = (...names: string[]): Check[] => names.map((name) => ({ name, refusal: {} }) as Check);
  expect(hasOnlyBriefObstacles(checks('source-has-leader'))).toBe(true);
  expect(hasOnlyBriefObstacles(checks('source-has-leader', 'neighbors'))).toBe(false);
});
