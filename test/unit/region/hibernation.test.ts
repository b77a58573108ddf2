/** Every condition and transition of hibernation, one at a time. */
import { describe, expect, test } from 'vitest';
import { MsgType } from '../../../src/raft/types.ts';
import { afterMessages, beforeMessage, onSleep, onTicks } from '../../../src/region/hibernation/hibernation.ts';
import { hasStoreLease } from '../../../src/region/hibernation/lease.ts';
import { StoreLiveness, type StoreLivenessOptions } from '../../../src/region/hibernation/liveness.ts';
import { growthBudget, hasPendingWork, skipsPeriodicWork } from '../../../src/region/hibernation/periodic-work.ts';
import { hibernationOf } from '../../../src/region/hibernation/state.ts';
import { announceTimeout, replicateTimeout } from '../../../src/region/hibernation/timeouts.ts';
import type { ReplicaMsg } from '../../../src/region/messages.ts';
import { patch, stub } from '../../support/stubs.ts';
import { BUSY_STATES, quietReplica, type ReplicaChange } from './quiet-replica.ts';

const NOT_AT_REST: ReplicaChange[] = [
  ...BUSY_STATES,
  { driver: { isIdle: false } },
  ...[{ pendingConfIndex: 11 }, { leadTransferee: 12 }, { isJoint: true }, { hasReady: () => true }].map((node) => ({
    node,
  })),
];
const WATCHED: ReplicaChange = { ctx: { meta: { feeds: { isAwaited: () => true } } } };
const PAUSED: ReplicaChange = { region: { maintenance: { mode: 'paused' } } };
const SLEEP = { type: 'sleep', term: 6, index: 10, life: 7 } as const;

function tried(role: 'leader' | 'follower', changes?: ReplicaChange) {
  const quiet = quietReplica(role, changes);
  const { replica } = quiet;
  if (role === 'leader') {
    expect(onTicks(replica, 2)).toBe(replica.hibernation.isHibernating);
  } else {
    onSleep(replica, replica.region.peers[0]!, SLEEP);
  }
  const promised = () =>
    replica.ctx.liveness
      .givenTo(1)
      .unacknowledged()
      .changes.map(({ term }) => term);
  return { ...quiet, state: hibernationOf(replica), promised };
}

const fromPeer = (id: number, message: object) => ({
  type: 'peer-message',
  message: { from: { id }, body: { type: 'raft', message: { term: 6, ...message } } },
});

describe('a leader', () => {
  test('hibernates at the limits of its conditions, frees memory, and asks for store heartbeats', () => {
    const { state, calls, pass } = tried('leader', {
      hibernation: { disturbedAt: 96 },
    });
    pass(2);
    expect(state).toMatchObject({ phase: 'hibernating', since: 100, wakeAt: 704 });
    expect(calls).toEqual({ broadcast: [[SLEEP]], evictTo: [[10]], fold: [[]], storeHeartbeat: [[2], [3]] });
  });

  test.each<ReplicaChange>([
    ...NOT_AT_REST,
    { isLeader: false },
    { hibernation: { disturbedAt: 97 } },
    { node: { ticksToNextEvent: () => 3 } },
    { node: { committed: 9 }, progress: { handedTo: 9 } },
    { ctx: { config: { hibernateFromRegions: 0 } } },
    { ctx: { config: { hibernateFromRegions: 6 } } },
  ])('stays awake with %j (%#)', (changes) => {
    expect(tried('leader', changes).state.phase).toBe('awake');
  });

  test.each<[object, object, number]>([
    [{ committed: 9 }, { disturbedAt: 90 }, 131],
    [{ committed: 9 }, { disturbedAt: 91 }, 0],
    [{ committed: 9 }, { since: 1 }, 0],
    [{ committed: 9, match: 9 }, {}, 0],
    [{ recentActive: false }, {}, 0],
    [{ state: 'probe' }, {}, 0],
  ])('with the follower %j and the times %j hibernates until %i', (view, hibernation, wakeAt) => {
    const { replica } = quietReplica('leader', { hibernation });
    Object.assign(replica.node.progress()[2]!, view);
    onTicks(replica, 2);
    expect(replica.hibernation.wakeAt).toBe(wakeAt);
  });

  test('hibernates only briefly while it has entries to apply', () => {
    expect(tried('leader', { appliedIndex: 9, node: { pendingConfIndex: 0 } }).state.wakeAt).toBe(131);
  });

  test.each([
    [[2], 1_000, 'voter', true],
    [[2], 999, 'voter', false],
    [[], 1_000, 'voter', false],
    [[2], 1_000, 'learner', false],
  ])(
    'that hears the stores %j after %i ms of silence, with a %s on store 2, hibernates: %s',
    (heard, silentMs, role, expected) => {
      const { replica, pass } = quietReplica('leader', { contacts: { silentMs: () => silentMs } });
      Object.assign(replica.region.peers[1]!, { role });
      Object.assign(replica.node.progress()[2]!, { match: 0, committed: 0 });
      pass(10, heard);
      expect(onTicks(replica, 2)).toBe(expected);
    },
  );

  test.each([
    [603, [2], 7, false],
    [604, [2, 3], 7, true],
    [9, [], 7, false],
    [10, [], 7, true],
    [1, [3], 8, true],
  ])('after %i ticks with the stores %j in incarnation %i wakes: %s', (ticks, heard, incarnation, wakes) => {
    const { replica, state, calls, pass } = tried('leader');
    pass(ticks, heard, incarnation);
    expect([onTicks(replica, 1), state.phase, state.since, calls['advanceTicks']]).toEqual(
      wakes ? [true, 'awake', 100 + ticks, [[2]]] : [true, 'hibernating', 100, undefined],
    );
    expect(replica.report.isDue).toBe(ticks === 603);
  });

  test('counts a follower as heard when its store was', () => {
    const { replica, calls, pass } = tried('leader');
    pass(3, [2]);
    onTicks(replica, 1);
    beforeMessage(replica, fromPeer(12, { type: MsgType.HeartbeatResp }) as never);
    expect(calls['noteHeard']).toEqual([
      [12, 10_300],
      [13, 10_000],
      [12, 10_300],
      [13, 10_000],
    ]);
  });

  test('replicates a write within a timeout that further writes do not extend', () => {
    const { replica, state, pass } = tried('leader');
    afterMessages(replica);
    expect(state.wakeAt).toBe(704);
    for (const type of ['write', 'persisted', 'write'] as const) {
      beforeMessage(replica, stub<ReplicaMsg>({ type }));
      afterMessages(patch(replica, { node: { lastIndex: 11 } }));
      pass(1);
    }
    expect(state).toMatchObject({ phase: 'replicating', wakeAt: 102 });
    afterMessages(patch(replica, { node: { matchedByAll: 11 } }));
    expect(state).toMatchObject({ phase: 'hibernating', wakeAt: 132 });
  });

  test.each<ReplicaChange>([
    { held: { count: 1 } },
    { reads: { pending: [{}] } },
    { txn: { open: [{}] } },
    { node: { lead: 0 } },
  ])('wakes at the end of a round with %j', (changes) => {
    const { replica, state } = tried('leader');
    afterMessages(patch(replica, changes));
    expect(state.phase).toBe('awake');
  });

  test.each([
    ['voter', 6, 50, true],
    ['learner', 6, 50, false],
    ['voter', 5, 50, false],
    ['voter', 6, 49, false],
  ])('with the promise of a %s for term %i from %i ms has a lease: %s', (role, term, heardSentAtMs, expected) => {
    const { replica, state } = tried('leader', { lease: { wouldCover: (fromMs: number) => !(fromMs < 50) } });
    Object.assign(replica.region.peers[1]!, { role });
    replica.ctx.liveness.receivedFrom(2)?.apply({
      heardLife: 7,
      knownVersion: 0,
      fromVersion: 0,
      toVersion: 1,
      changes: [{ regionId: 2, term }],
      heardSentAtMs,
    });
    expect(hasStoreLease(replica, 60)).toBe(expected);
    state.phase = 'awake';
    expect(hasStoreLease(replica, 60)).toBe(false);
  });
});

describe('a follower', () => {
  const LAGGING: ReplicaChange = {
    appliedIndex: 9,
    progress: { handedTo: 9 },
    node: { committed: 9, pendingConfIndex: 0 },
  };

  test.each([{}, LAGGING, WATCHED])('hibernates and promises (%#)', (changes) => {
    const { state, promised, pass, calls } = tried('follower', changes);
    pass(2);
    expect([state.wakeAt, promised(), calls['storeHeartbeat']]).toEqual([1_100, [6], [[1]]]);
  });

  test.each<ReplicaChange>([
    ...NOT_AT_REST,
    { ...LAGGING, ...WATCHED },
    { appliedIndex: 9, node: { pendingConfIndex: 0 } },
    { node: { lead: 13 } },
    { node: { term: 7 } },
    { node: { lastIndex: 11 } },
    { ctx: { liveness: { incarnationOf: () => 8 } } },
  ])('refuses with %j (%#)', (changes) => {
    const { state, promised, calls } = tried('follower', changes);
    expect([state.phase, promised(), calls['send']]).toMatchObject(['awake', [], [[{ id: 11 }, { type: 'wake-up' }]]]);
  });

  test('gives and withdraws its promise', () => {
    const { replica, promised, calls } = tried('follower', {});
    const before = promised();
    beforeMessage(replica, fromPeer(11, { type: MsgType.Heartbeat }) as never);
    beforeMessage(replica, stub<ReplicaMsg>({ type: 'write' }));
    expect([[before, promised()], calls['send']]).toEqual([[[6], [0]], undefined]);
  });

  test.each([
    [999, [1], 7, undefined, false],
    [1_000, [1], 7, 0, true],
    [9, [1], 8, 9, true],
    [10, [], 7, 10, false],
    [30, [], 7, 10, false],
  ])(
    'after %i ticks with the stores %j in incarnation %i counts %s ticks towards an election',
    (ticks, heard, incarnation, counted, restarts) => {
      const { replica, calls, pass } = tried('follower');
      pass(ticks, heard, incarnation);
      onTicks(replica, 1);
      expect([calls['advanceTicks']?.[0]?.[0], 'restartElectionTimer' in calls, 'send' in calls]).toEqual([
        counted,
        restarts,
        counted !== undefined,
      ]);
    },
  );

  test('counts its election timer from the last append', () => {
    const { replica, state, calls, pass } = tried('follower');
    pass(7, []);
    beforeMessage(replica, fromPeer(11, { type: MsgType.App }) as never);
    pass(3, []);
    onTicks(replica, 1);
    pass(1_100);
    expect([state.wakeAt, calls['advanceTicks'], calls['storeHeartbeat']?.length]).toEqual([1_107, [[3]], 503]);
  });
});

test.each<[object, string, string, ReplicaChange?]>([
  [{ type: 'raft-tick' }, 'hibernating', 'hibernating'],
  [{ type: 'write' }, 'replicating', 'awake'],
  [{ type: 'read', request: {} }, 'hibernating', 'awake'],
  [{ type: 'read', request: { isPatient: true } }, 'hibernating', 'hibernating'],
  [{ type: 'read', request: { isPatient: true } }, 'awake', 'awake', { appliedIndex: 9 }],
  [{ type: 'read', request: { isPatient: true } }, 'awake', 'awake', PAUSED],
  [{ type: 'applied', result: { results: [] } }, 'hibernating', 'hibernating'],
  [{ type: 'applied', result: { results: [{}] } }, 'disturbed', 'disturbed'],
  [{ type: 'admin', request: { body: { type: 'capture' } } }, 'awake', 'awake'],
  [{ type: 'admin', request: { body: { type: 'split' } } }, 'disturbed', 'disturbed'],
  [{ type: 'peer-message', message: { from: {}, body: SLEEP } }, 'hibernating', 'hibernating'],
  [fromPeer(13, { type: MsgType.AppResp }), 'hibernating', 'disturbed'],
  [fromPeer(13, { type: MsgType.AppResp, reject: true }), 'disturbed', 'disturbed'],
  [fromPeer(13, { type: MsgType.AppResp, term: 7 }), 'disturbed', 'disturbed'],
  [fromPeer(13, { type: MsgType.App }), 'disturbed', 'disturbed'],
  [fromPeer(11, { type: MsgType.App }), 'awake', 'awake', WATCHED],
  [fromPeer(11, { type: MsgType.Heartbeat }), 'awake', 'awake'],
  [fromPeer(13, { type: MsgType.HeartbeatResp }), 'awake', 'awake'],
])('%j leaves a leader %s and a follower %s (%#)', (msg, leader, follower, changes = {}) => {
  const after = [tried('leader'), tried('follower')].map(({ replica, state }) => {
    beforeMessage(patch(replica, changes), msg as ReplicaMsg);
    return state.disturbedAt === 100 && state.phase === 'awake' ? 'disturbed' : state.phase;
  });
  expect(after).toEqual([leader, follower]);
});

describe('periodic work', () => {
  const hibernation = { writtenAt: 71 };

  test.each<[ReplicaChange, boolean, boolean]>([
    [{ hibernation: { disturbedAt: 70, writtenAt: 70 }, size: { hasShrunk: true } }, true, true],
    [{ hibernation: { disturbedAt: 71 } }, false, false],
    [{ hibernation: { phase: 'awake' } }, false, false],
    [{ hibernation, size: { hasShrunk: true } }, false, false],
    [{ hibernation, size: { bytes: 0 } }, false, true],
    [{ hibernation, size: { written: 999 }, storage: { lastIndex: () => 55 } }, true, true],
    [{ hibernation, size: { written: 1_000 } }, false, true],
    [{ hibernation, storage: { lastIndex: () => 56 } }, false, true],
    [{ load: { mayBeHot: () => true } }, false, true],
    [{ region: { capture: {} }, ctx: { cluster: { history: {} } } }, false, true],
    [{ size: { isSuspect: true } }, false, true],
    [{ size: { isMuchCollected: true } }, false, true],
    [PAUSED, false, true],
  ])('with %j is skipped by a leader: %s, and by a follower: %s', (changes, ...expected) => {
    expect(
      [tried('leader'), tried('follower')].map(({ replica }) => skipsPeriodicWork(patch(replica, changes))),
    ).toEqual(expected);
  });

  test('is due after a share of the limits, and for reports and history', () => {
    const changes = { size: { written: 100 }, storage: { logSize: { bytes: 300 } } };
    expect([tried('leader', changes), tried('follower', changes)].map(({ replica }) => growthBudget(replica))).toEqual([
      { entries: 46, bytes: 700 },
      { entries: 90, bytes: 15_900 },
    ]);
    const history = { region: { capture: {} }, ctx: { cluster: { history: {} } } };
    expect(
      [{}, history, { ...history, isLeader: false }, { ctx: { clock: { monoMs: () => 99_000 } } }].map((one) =>
        hasPendingWork(quietReplica('leader', one).replica),
      ),
    ).toEqual([false, true, false, true]);
  });
});

test.each([
  [250, 31, 2, 1_000],
  [251, 31, 4, 1_000],
  [4_001, 97, 10, 2_001],
  [99_000, 604, 10, 10_000],
])('the timeouts grow with %i regions', (size, ...expected) => {
  const { ctx } = quietReplica('leader', { ctx: { meta: { regions: { size } } } }).replica;
  const { hibernationTicksMax } = new StoreLiveness(
    stub<StoreLivenessOptions>({ config: ctx.config, regions: () => size }),
  );
  expect([announceTimeout(ctx), replicateTimeout(ctx), hibernationTicksMax]).toEqual(expected);
});

test('a store answers heartbeats for one election timeout, and counts each silence and return once', () => {
  const { replica, calls, pass } = quietReplica('leader');
  const { liveness } = replica.ctx;
  const hear = () =>
    liveness.hear(4, { type: 'pulse', life: 9, asks: true, dozes: true, sentAtMs: 0, support: undefined });
  liveness.givenTo(4);
  expect([liveness.incarnationOf(4), liveness.silentTicks(4, 9), liveness.changes]).toEqual([0, 100, 2]);
  hear();
  expect([liveness.isSteady(4, 3), liveness.tick(), liveness.tick()]).toEqual([true, false, true]);
  pass(20);
  expect([calls['storeHeartbeat']?.length, liveness.changes]).toEqual([5, 4]);
  hear();
  expect([liveness.isSteady(4, 4), liveness.isSteady(4, 5)]).toEqual([false, true]);
});
