/** The leader's rules for membership changes and leadership transfers, on both sides of each limit. */
import { describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { PeerChange } from '../../../src/meta/heartbeat.ts';
import type { PeerRole } from '../../../src/meta/region.ts';
import { MsgType } from '../../../src/raft/types.ts';
import { onChangePeerApplied, proposeChangePeer } from '../../../src/region/membership/change.ts';
import { Contacts } from '../../../src/region/membership/contacts.ts';
import { LeadTransfers } from '../../../src/region/membership/lead-transfers.ts';
import { confirmQuorum } from '../../../src/region/membership/quorum-check.ts';
import { abandonLead, evacuate, transferLeader } from '../../../src/region/membership/transfer-leader.ts';
import type { AdminRequest } from '../../../src/region/messages.ts';
import { voter } from '../../support/store-harness.ts';
import { type Partly, patch, someRegion, span, stub } from '../../support/stubs.ts';
import type { ReplicaChange } from './quiet-replica.ts';
import { followersAt, NOW_MS, peersAs, recordedReplica } from './recorded-replica.ts';

const change = (type: PeerChange['type'], store: number): PeerChange => ({ type, peer: voter(10 + store, store) });
const members = (...roles: PeerRole[]): ReplicaChange => ({ region: { peers: peersAs(...roles) } });
const answering = (ids: number[]): ReplicaChange => ({ node: { hasAnswered: (id: number) => ids.includes(id) } });
const WITH_LEARNER = members('voter', 'voter', 'voter', 'learner');
const SWAP = [change('add-voter', 4), change('add-learner', 3)];

describe('the confirmation of the quorum', () => {
  test.each<[string, PeerChange[], number[], boolean]>([
    ['a swap of voters', SWAP, [11], false],
    ['a swap of voters', SWAP, [11, 13], false],
    ['a swap of voters', SWAP, [11, 14], false],
    ['a swap of voters', SWAP, [11, 12], true],
    ['a swap of voters', SWAP, [11, 13, 14], true],
    ['a promotion', [change('add-voter', 4)], [11, 12], false],
    ['a promotion', [change('add-voter', 4)], [11, 12, 14], true],
    ['a joint promotion', [change('add-voter', 4), change('add-learner', 5)], [11, 12], false],
    ['a new voter', [change('add-voter', 5)], [11, 12], true],
    ['the removal of a voter', [change('remove', 3)], [11, 13], false],
    ['the removal of a learner', [change('remove', 4)], [11], true],
  ])('decides whether %s is proposed (%#)', (_what, changes, ids, isProposed) => {
    const { replica, request, calls, answers } = recordedReplica(WITH_LEARNER, answering(ids));
    proposeChangePeer(replica, request(), changes);
    expect(calls('proposeConfChange')).toHaveLength(Number(isProposed));
    expect(calls('setTimer')).toHaveLength(Number(!isProposed));
    expect(replica.epochChecker?.proposedIndex('change-peer', 6)).toBe(isProposed ? 11 : undefined);
    expect(answers).toEqual([]);
  });

  test.each([
    [99, 6, 0],
    [100, 6, 1],
    [1_999, 6, 1],
    [2_000, 5, 1],
  ])('continues %i ms after a poll of term %i, with %i new polls', (agoMs, term, polls) => {
    const { replica, request, calls } = recordedReplica(WITH_LEARNER, answering([11]));
    proposeChangePeer(replica, request({ poll: { term, round: 1, atMs: NOW_MS - agoMs } }), SWAP);
    expect([calls('pollMembers').length, calls('setTimer').length]).toEqual([polls, 1]);
  });

  test('fails after two election timeouts, and names the voters that did not answer', () => {
    const { replica, request } = recordedReplica(WITH_LEARNER, answering([11]));
    const respond = vi.fn();
    const after = someRegion({ peers: peersAs('voter', 'voter', 'learner', 'voter') });
    expect(confirmQuorum(replica, request({ respond, poll: { term: 6, atMs: NOW_MS - 2_000 } }), after)).toBe(false);
    expect(respond.mock.calls).toMatchObject([
      [{ refusal: { code: 'WouldLoseQuorum', message: expect.stringContaining('store 2, 4 do') } }],
    ]);
  });
});

const matches = (...all: number[]): ReplicaChange => followersAt(...all.map((match) => ({ match })));
const JOINT = members('voter', 'voter', 'demoting-voter', 'incoming-voter');

test.each<[string, PeerChange[], ReplicaChange[]]>([
  ['NotLeader', SWAP, [{ mayPropose: false }]],
  ['PeerNotFound', [change('remove', 9)], []],
  ['RemovesLeader', [change('remove', 1)], []],
  ['RemovesLeader', [change('add-learner', 1)], []],
  ['proposed', [change('add-learner', 1), change('add-voter', 4)], [matches(10, 10, 10)]],
  ['RemovesLeader', [], [JOINT, { peer: { role: 'demoting-voter' } }]],
  ['proposed', [], [JOINT, matches(0, 0, 0), answering([]), { node: { pendingConfIndex: 11 } }]],
  ['ConfChangePending', SWAP, [{ node: { pendingConfIndex: 11 } }]],
  ['Refused', [change('add-learner', 0)], []],
  ['ProposalDropped', SWAP, [{ node: { proposeConfChange: () => ({ type: 'refused' }) } }]],
  // The log begins at 6.
  ['proposed', SWAP, [matches(5, 4, 4)]],
  ['proposed', SWAP, [matches(4, 5, 5)]],
  ['WouldLackLog', SWAP, [matches(4, 5, 4)]],
  ['WouldLackLog', SWAP, [matches(4, 4, 5)]],
  ['WouldLackLog', [change('add-voter', 5)], [matches(10, 4, 10)]],
  ['proposed', [change('add-voter', 2)], [members('voter', 'learner'), matches(0)]],
])('a membership change ends as %s (%#)', (expected, changes, state) => {
  const { replica, request, calls, answers } = recordedReplica(WITH_LEARNER, ...state);
  proposeChangePeer(replica, request(), changes);
  expect([...answers, ...calls('proposeConfChange').map(() => 'proposed')]).toEqual([expected]);
});

describe('an applied membership change', () => {
  test.each([
    [true, 11, 10, 1],
    [true, 12, 0, 0],
    [true, 6, 11, 0],
    [false, 6, 0, 0],
  ])(
    'reaches Raft unless it was refused or a snapshot has it (%#)',
    (isApplied, firstIndex, pendingSnapshotIndex, count) => {
      const { replica, calls } = recordedReplica({ node: { pendingSnapshotIndex } });
      onChangePeerApplied(replica, 11, stub({}), someRegion(), isApplied, firstIndex);
      expect(calls('applyConfChange')).toHaveLength(count);
    },
  );

  test.each([
    { isLeader: true, stores: [1], told: [2, 3], pings: 0, drops: 1 },
    { isLeader: true, stores: [1, 2, 3], told: [], pings: 0, drops: 0 },
    { isLeader: true, stores: [1, 2, 3, 4], told: [], pings: 1, drops: 0 },
    { isLeader: true, stores: [2, 3], told: [], pings: 0, drops: 0 },
    { isLeader: false, stores: [1], told: [], pings: 0, drops: 0 },
  ])('is announced by the leader: %j', ({ isLeader, stores, told, pings, drops }) => {
    const { replica, calls } = recordedReplica({ isLeader, snapshots: { generating: { type: 'ready', toPeer: 13 } } });
    onChangePeerApplied(
      replica,
      11,
      stub({}),
      someRegion({ peers: stores.map((store) => voter(10 + store, store)) }),
      true,
      6,
    );
    expect(calls('send')).toMatchObject(told.map((store) => [{ storeId: store }, { type: 'gc' }]));
    expect(['ping', 'dropOf', 'follow'].map((method) => calls(method).length)).toEqual([
      pings,
      drops,
      Number(isLeader),
    ]);
    expect(replica.snapshots.generating.type).toBe(drops > 0 ? 'none' : 'ready');
    expect(replica.report.isDue).toBe(isLeader);
    expect(replica.ending.life).toMatchObject(stores.includes(1) ? { type: 'active' } : { keepData: false });
  });
});

describe('a transfer of the leadership', () => {
  const LAG_OF_TWO: ReplicaChange = { ctx: { config: { leaderTransferMaxLogLag: 2 } } };
  function failedTo(id: number, atMs: number = NOW_MS): ReplicaChange {
    const transfers = new LeadTransfers();
    transfers.note(id, 6, atMs);
    return { transfers };
  }

  test.each<[string, ReplicaChange, Partly<AdminRequest>?]>([
    ['starts ok', {}],
    ['NotLeader', { mayPropose: false }],
    ['NotLeader', { isActive: false }],
    ['ok', { peer: { id: 12 } }],
    ['UnknownPeer', members('voter')],
    ['NotAVoter', members('voter', 'learner')],
    ['NotAVoter', members('voter', 'demoting-voter')],
    ['starts ok', members('voter', 'incoming-voter')],
    ['ReplicaDamaged', { consistency: { divergent: new Set([12]) } }],
    ['SnapshotPending', followersAt({ state: 'snapshot' })],
    ['starts ok', followersAt({ match: 8 }, { state: 'snapshot', match: 0, committed: 0 })],
    ['waits', matches(7), { lag: { atMs: NOW_MS - 599 } }],
    ['TargetLags', matches(7), { lag: { atMs: NOW_MS - 600 } }],
    ['starts ok', matches(7), { lag: { lastIndex: 9 } }],
    ['waits', followersAt({ committed: 9 })],
    ['TargetLags', { contacts: { silentMs: () => 1_001 } }],
    ['TransferNotStarted', failedTo(12)],
    ['starts ok', failedTo(13)],
    ['ok', { ...failedTo(12), node: { leadTransferee: 12 } }],
    ['TransferNotStarted', { node: { transferLeader: () => {} } }],
  ])('%s (%#)', (expected, state, more) => {
    const steps: string[] = [];
    const start = (leadTransferee: number): void => {
      steps.push('starts');
      patch(replica, { node: { leadTransferee } });
    };
    const { replica, request, calls, answers } = recordedReplica(
      LAG_OF_TWO,
      { node: { transferLeader: start } },
      state,
    );
    transferLeader(replica, request(more), voter(12, 2));
    expect([...steps, ...calls('setTimer').map(() => 'waits'), ...answers].join(' ')).toBe(expected);
  });

  test('says when it can be retried', () => {
    const { replica, request } = recordedReplica(failedTo(12, NOW_MS - 5_000));
    const respond = vi.fn();
    transferLeader(replica, request(), voter(12, 2));
    patch(replica, { ctx: { clock: { monoMs: () => NOW_MS + 3_000 } } });
    transferLeader(replica, request({ respond }), voter(12, 2));
    expect(JSON.stringify(respond.mock.calls)).toContain('failed 3 s ago; it can be retried 10 s after');
  });

  test('backs off while it fails for the same target in the same term', () => {
    const transfers = new LeadTransfers();
    for (const [to, term, restMs] of [
      [12, 6, 5_000],
      [12, 6, 10_000],
      [12, 6, 20_000],
      [13, 6, 5_000],
      [13, 7, 5_000],
    ] as const) {
      transfers.note(to, term, 100);
      expect(transfers.resting(to, term, 99 + restMs)).toEqual({ agoMs: restMs - 1, restMs });
      expect(transfers.resting(to, term, 100 + restMs)).toBeUndefined();
      expect(transfers.resting(to, term + 1, 100)).toBeUndefined();
      expect([transfers.lastFailed(term), transfers.lastFailed(term + 1)]).toEqual([to, undefined]);
    }
  });

  const preferring = (store: number): ReplicaChange => ({
    ctx: { cluster: { leaderTargets: { segments: [{ startKey: utf8(''), ranks: [{ storeId: store, rank: 0 }] }] } } },
  });

  test.each<[number | undefined, ReplicaChange, [store: number, leaders: number][]?, number[]?]>([
    [12, matches(10, 9)],
    [13, matches(9, 10)],
    [13, matches(10, 8), [[2, 1]]],
    [12, matches(10, 7), [[2, 1]]],
    [12, followersAt({}, { recentActive: false }), [[2, 1]]],
    [13, preferring(3), [[3, 5]]],
    [undefined, { ...preferring(3), ...followersAt({}, { recentActive: false }) }],
    [13, followersAt({ state: 'snapshot' }, {})],
    [13, members('voter', 'learner', 'voter')],
    [13, { contacts: { silentMs: (id: number) => (id === 12 ? 1_001 : 1_000) } }],
    [13, {}, [], [12]],
    [13, failedTo(12)],
    [12, failedTo(12), [], [13]],
    [undefined, { isLeader: false }],
    [undefined, { isActive: false }],
    [undefined, { node: { leadTransferee: 13 } }],
  ])('away from a store goes to peer %s (%#)', (id, state, counts, except) => {
    const { replica, calls } = recordedReplica(LAG_OF_TWO, state);
    const [leaders, expected] = [new Map(counts), new Map(counts)];
    evacuate(replica, new Set(except), leaders);
    expect(calls('transferLeader')).toEqual(id === undefined ? [] : [[id]]);
    expect(replica.transfers?.lastFailed(6)).toBe(id);
    expect(leaders).toEqual(id === undefined ? expected : expected.set(id - 10, (expected.get(id - 10) ?? 0) + 1));
  });

  test.each<[ReplicaChange, number[]]>([
    [{}, [12]],
    [{ consistency: { divergent: new Set([12]) } }, [13]],
    [{ mayPropose: false }, []],
    [{ isActive: false }, []],
  ])('after a disk failure ends the lease (%#)', (state, ids) => {
    const { replica, calls } = recordedReplica(state);
    abandonLead(replica);
    expect(calls('send')).toMatchObject(ids.map((id) => [{ id }, { message: { type: MsgType.TimeoutNow } }]));
    expect(calls('forbid')).toEqual(ids.map(() => [6]));
  });
});

describe('contacts', () => {
  test('keep the time of each member until the next leadership', () => {
    const contacts = new Contacts();
    const silences = (): number[] => [11, 12, 13].map((id) => contacts.silentMs(id, 100));
    // A time that equals an id must not be taken for one.
    contacts.noteHeard(11, 12);
    contacts.noteHeard(13, 20);
    contacts.noteHeard(13, 30);
    expect(silences()).toEqual([88, 0, 70]);
    contacts.follow(peersAs('voter', 'voter'), 40);
    expect(silences()).toEqual([88, 60, 0]);
    contacts.restart(peersAs('voter', 'voter'), 50);
    expect(silences()).toEqual([50, 50, 0]);
  });

  test('keep each sender once, the newest epoch and the newest range', () => {
    const contacts = new Contacts();
    expect(contacts.epoch).toEqual({ confVer: 0, version: 0 });
    for (const [store, version, end] of [
      [1, 2, 'z'],
      [2, 3, 'm'],
      [3, 4, undefined],
      [1, 1, 'y'],
    ] as const) {
      contacts.hear(
        stub({ from: voter(10 + store, store), epoch: { confVer: 1, version }, range: end && span('a', end) }),
      );
    }
    expect([contacts.epoch.version, contacts.range?.range]).toEqual([4, span('a', 'm')]);
    contacts.rememberAll(peersAs('voter', 'learner'));
    expect([...contacts.all()]).toEqual([voter(13, 3), ...peersAs('voter', 'learner')]);
    expect(contacts.find(12)?.role).toBe('learner');
  });
});
