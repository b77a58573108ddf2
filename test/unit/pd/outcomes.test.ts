/** The outcome of an operator that ends early, and the events of its regions. */
import { describe, expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { findProblems } from '../../../src/pd/cluster/statistics.ts';
import { phaseProgress } from '../../../src/pd/schedule/operator/progress.ts';
import { nextRound, planRange } from '../../../src/pd/schedule/range-merge.ts';
import { decodeAudit, encodeAudit } from '../../../src/pd/state/audit-log.ts';
import { accepted, key, R, S, World } from './world.ts';

function twoRegions(target = ['1', '2', '3']) {
  const world = new World({}, [1, 2, 3, 4]);
  world.region({ id: 1, end: 'm', on: ['1', '2', '3'] });
  world.region({ id: 2, start: 'm', on: target });
  return world;
}

const regionEvents = ({ placement }: World) =>
  placement.events
    .after(0, 100)
    .map(({ type }) => type)
    .filter((type) => !/^operator|created/.test(type));

function wait(world: World, ms: number, except: number[] = []) {
  world.advance(ms);
  world.beatAll(except);
  world.placement.tickOperators();
}

function step(world: World) {
  world.take().forEach((command) => world.execute(command));
  world.report(1);
}

const REQUESTS = {
  split: ({ placement }: World, options = {}) => placement.splitRegion(R(1), [key('c')], options),
  transfer: ({ placement }: World, options = {}) => placement.transferLeader(R(1), S(2), options),
  removal: ({ placement }: World, options = {}) => placement.removePeer(R(1), S(3), options),
};

describe('a canceled operator', () => {
  function canceledMerge() {
    const world = twoRegions();
    const operator = accepted(world.placement.mergeRegions(R(1), R(2)));
    world.placement.cancelOperator(operator, 'ann');
    world.settle();
    return { world, operator };
  }

  test('succeeds if its merge is committed, however late', () => {
    const { world, operator } = canceledMerge();
    world.report(1);
    wait(world, 3_600_000);
    expect([operator.status, operator.outcome]).toEqual(['canceled', 'pending']);
    world.commitMerge(1, 2);
    world.report(2);
    expect([operator.status, operator.related?.status, operator.outcome]).toEqual(['success', 'success', 'applied']);
    expect(regionEvents(world)).toEqual(['merge-prepared', 'merge']);
    expect(world.placement.tally.mergePhases['commit']?.done).toBe(1);
  });

  test.each([true, false])('reports a rollback (PrepareMerge was reported: %s)', (isReported) => {
    const { world, operator } = canceledMerge();
    if (isReported) {
      world.report(1);
    }
    world.rollbackMerge(1);
    world.report(1);
    expect(operator.outcome).toBe('not-applied');
    expect(operator.reason?.text).toBe('stopped by ann, and the stores rolled the merge back');
    expect(regionEvents(world)).toEqual(['merge-prepared', 'merge-rolled-back']);
    expect(world.placement.tally.mergePhases['rollback']?.done).toBe(1);
  });

  test.each([
    [0, 'not-applied'],
    [2, 'partial'],
  ])('after %i steps of an alignment is %s', (steps, outcome) => {
    const world = twoRegions(['1', '2', '4']);
    const operator = accepted(world.placement.mergeRegions(R(1), R(2)));
    Array.from({ length: steps }, () => step(world));
    world.placement.cancelOperator(operator, 'ann');
    expect(operator.outcome).toBe(outcome);
  });

  test.each(Object.entries(REQUESTS))(
    'of a %s is unknown while its leader is silent, and then succeeds',
    (_, request) => {
      const world = twoRegions();
      const operator = accepted(request(world));
      world.placement.cancelOperator(operator, 'ann');
      expect(operator.outcome).toBe('pending');
      wait(world, 11_000, [1]);
      expect(operator.outcome).toBe('unknown');
      world.settle();
      wait(world, 1);
      expect(operator.status).toBe('success');
    },
  );

  test('of a transfer that its running leader has dropped is not applied', () => {
    const world = twoRegions();
    const operator = accepted(REQUESTS.transfer(world));
    world.placement.cancelOperator(operator, 'ann');
    wait(world, 11_000);
    expect([operator.status, operator.outcome]).toEqual(['canceled', 'not-applied']);
  });
});

test('a split at another key is no success, and its event names the right side', () => {
  const world = twoRegions();
  const operator = accepted(REQUESTS.split(world));
  const parts = world.splitTruth(1, [key('f')]);
  [1, ...parts].forEach((id) => world.report(id));
  wait(world, 1);
  expect([operator.status, operator.outcome]).toEqual(['canceled', 'not-applied']);
  expect(world.truth(1).region.range.start).toEqual(key('f'));
  expect(world.placement.events.after(0, 100).find(({ type }) => type === 'split')?.message).toContain('its left part');
});

describe('a new PD leader', () => {
  /** Returns a function that restarts PD with the audit entries so far. */
  function recordAudit(world: World, executes: boolean) {
    const { audits, commands } = world.placement.takeEffects();
    if (executes) {
      commands.forEach(({ reply }) => world.execute(reply));
    }
    const entries = audits.map(({ audit }, i) => decodeAudit(encodeAudit({ ...audit, sequence: i + 1 })));
    return () => {
      world.restart();
      world.placement.outcomes.inherit(entries);
      world.beatAll();
    };
  }

  describe.each(Object.entries(REQUESTS))('judges a %s', (_, request) => {
    test.each(['reached', 'missed'])('as %s, after the region has reported', (state) => {
      const world = twoRegions();
      const { id } = accepted(request(world, { actor: 'ann' }));
      recordAudit(world, state === 'reached')();
      expect(world.placement.outcomes.inherited(id)?.state).toBe('undecided');
      world.report(1);
      expect(world.placement.outcomes.inherited(id)?.state).toBe(state);
    });
  });

  describe('adopts a frozen merge', () => {
    function frozenMerge(isRequested: boolean) {
      const world = twoRegions();
      const mergeTarget = world.truth(2).region;
      const requested = accepted(world.placement.mergeRegions(R(1), R(2), { actor: 'ann' }));
      const report = () => world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), mergeTarget });
      const restart = recordAudit(world, true);
      report();
      expect(world.placement.outcomes.openMerges()).toEqual([]);
      world.advance(5_000);
      (isRequested ? restart : () => world.restart())();
      report();
      report();
      const [operator, ...others] = world.placement.outcomes.openMerges();
      expect([others, world.take()]).toEqual([[], []]);
      const phases = () =>
        phaseProgress(operator!, world.placement.cluster.config).map(
          ({ name, state, startedWallMs }) => `${name} ${state}${startedWallMs > 0 ? ' timed' : ''}`,
        );
      return { world, requested, operator: operator!, phases };
    }

    test('with the id and the start of its request, until it is committed', () => {
      const { world, requested, operator, phases } = frozenMerge(true);
      expect(phases()).toEqual(['align done', 'prepare done', 'catch-up waiting', 'commit running']);
      expect(world.placement.cancelOperator(operator, 'ann')?.code).toBe('MergeInProgress');
      world.advance(2_000);
      world.commitMerge(1, 2);
      world.report(2);
      expect([operator.id, operator.status]).toEqual([requested.id, 'success']);
      expect(operator.finishedWallMs - operator.startedWallMs).toBe(7_000);
      expect([world.placement.outcomes.openMerges(), world.placement.outcomes.history]).toEqual([[], [operator]]);
    });

    test('that nobody has requested, until it is rolled back', () => {
      const { world, operator, phases } = frozenMerge(false);
      const target = world.truth(2);
      const { epoch } = target.region;
      target.region = { ...target.region, epoch: { ...epoch, confVer: epoch.confVer + 1 } };
      world.report(2);
      expect(phases().at(-1)).toBe('rollback running timed');
      world.rollbackMerge(1);
      world.report(1);
      expect([operator.maker, operator.reason?.code, operator.outcome]).toEqual([
        'adopted-merge',
        'RolledBack',
        'not-applied',
      ]);
    });

    test.each([
      [true, 'not-applied'],
      [false, 'unknown'],
    ])('and does not take a split of its source for the commit; the source reports again: %s', (reports, outcome) => {
      const { world, operator } = frozenMerge(false);
      world.rollbackMerge(1);
      world.report(world.splitTruth(1, [key('f')])[0]!);
      world.placement.tickOperators();
      expect(operator.status).toBe('started');
      if (reports) {
        world.report(1);
      }
      world.advance(operator.timeoutMs + 1);
      world.placement.tickOperators();
      expect([operator.outcome, world.placement.outcomes.openMerges()]).toEqual([outcome, []]);
    });

    test('unless it still follows the canceled operator, which is listed and reported while its source is frozen', () => {
      const world = twoRegions();
      const { placement } = world;
      const operator = accepted(placement.mergeRegions(R(1), R(2)));
      placement.cancelOperator(operator, 'ann');
      world.settle();
      const state = (afterMs: number) => {
        wait(world, afterMs);
        placement.onRegionHeartbeat({ ...world.heartbeatOf(1), mergeTarget: world.truth(2).region });
        return [
          placement.outcomes.openMerges(),
          findProblems(placement.cluster, world.time.nowMs).map(({ code }) => code),
        ];
      };
      expect(state(0)).toEqual([[operator], []]);
      expect(state(10_000)).toEqual([[operator], ['RegionFrozen']]);
      world.commitMerge(1, 2);
      world.report(2);
      expect([placement.outcomes.openMerges(), findProblems(placement.cluster, world.time.nowMs)]).toEqual([[], []]);
    });
  });

  test('resumes a move whose new replica already votes', () => {
    const world = twoRegions();
    const { id } = accepted(world.placement.moveRegion(R(1), S(3), S(4), { actor: 'ann' }));
    const restart = recordAudit(world, true);
    Array.from({ length: 3 }, () => step(world));
    restart();
    world.report(1);
    const resumes = world.placement.outcomes.inherited(id);
    expect(resumes).toMatchObject({ state: 'missed', hasMoved: true });
    const operator = accepted(world.placement.moveRegion(R(1), S(3), S(4), { resumes }));
    world.settle();
    expect([operator.id, operator.status]).toEqual([id, 'success']);
    expect(world.truth(1).region.peers.map(({ storeId }) => storeId)).toEqual([1, 2, 4]);
  });

  test('resumes a move only after the removal of its old learner', () => {
    const world = twoRegions();
    const { id } = accepted(world.placement.moveRegion(R(1), S(3), S(4), { actor: 'ann' }));
    recordAudit(world, true)();
    world.report(1);
    world.report(2);
    world.placement.tickPatrol();
    const resume = () =>
      world.placement.moveRegion(R(1), S(3), S(4), { resumes: world.placement.outcomes.inherited(id) });
    expect(resume()).toMatchObject({ refusal: { code: 'OperatorExists' } });
    world.settle();
    const operator = accepted(resume());
    world.settle();
    expect([operator.id, operator.status]).toEqual([id, 'success']);
  });

  test('knows a success that the region no longer shows', () => {
    const world = twoRegions();
    const { id } = accepted(REQUESTS.transfer(world, { actor: 'ann' }));
    const { audits, commands } = world.placement.takeEffects();
    commands.forEach(({ reply }) => world.execute(reply));
    world.report(1);
    const entries = [...audits, ...world.placement.takeEffects().audits].map(({ audit }, i) => ({
      ...audit,
      sequence: i + 1,
    }));
    accepted(world.placement.transferLeader(R(1), S(1)));
    world.settle();
    world.restart();
    world.placement.outcomes.inherit(entries);
    world.report(1);
    expect(world.placement.outcomes.inherited(id)?.state).toBe('reached');
  });

  test('merges a range only when it knows the sizes, which decide what is copied', () => {
    const world = twoRegions(['1', '2', '4']);
    recordAudit(world, false)();
    world.placement.onRegionHeartbeat({ ...world.heartbeatOf(1), approximateSizeBytes: 100 });
    const mergesAt = (approximateSizeBytes: number) => {
      world.placement.onRegionHeartbeat({ ...world.heartbeatOf(2), approximateSizeBytes });
      const context = world.placement.coordinator.mergeContext();
      return nextRound(context, planRange(context, FULL_RANGE)).merges;
    };
    expect(mergesAt(0)).toEqual([]);
    expect(mergesAt(500)).toEqual([[1, 2]]);
  });

  test('does not inherit an operator that had timed out', () => {
    const world = twoRegions();
    const operator = accepted(REQUESTS.transfer(world, { actor: 'ann' }));
    wait(world, operator.timeoutMs + 1);
    recordAudit(world, false)();
    expect([operator.status, world.placement.outcomes.inherited(operator.id)]).toEqual(['timeout', undefined]);
  });

  test('knows that the target of a merge was canceled', () => {
    const world = twoRegions(['1', '2', '4']);
    const { id, related } = accepted(world.placement.mergeRegions(R(1), R(2), { actor: 'ann' }));
    world.placement.cancelOperator(related!, 'bob', '');
    recordAudit(world, false)();
    expect(world.placement.outcomes.inherited(id)?.canceledBy).toBe('bob');
  });
});

test('a refused merge says that the store of a lagging peer is disconnected', () => {
  const world = twoRegions();
  world.truth(1).pending.add(3);
  world.report(1);
  wait(world, 60_000, [3]);
  expect(world.placement.mergeRegions(R(1), R(2))).toMatchObject({
    refusal: { code: 'PendingPeer', message: expect.stringContaining('store 3 is disconnected') },
  });
});
