/** What the fast path accepts, when its reads wait, and what it hands back. The Raft core is a stub. */
import { describe, expect, test, vi } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import type { LoggedOp } from '../../../src/codec/command.ts';
import { encodeRaftCommand } from '../../../src/codec/raft-records.ts';
import type { WriteBatch } from '../../../src/env/engine.ts';
import { type Entry, EntryType } from '../../../src/raft/types.ts';
import type { Applier } from '../../../src/region/apply/applier.ts';
import { Pipeline } from '../../../src/region/apply/pipeline.ts';
import { executeCommitted, onDurable, simpleWriteOf } from '../../../src/region/fast-path/execute.ts';
import type { FastPath } from '../../../src/region/fast-path/fast-path.ts';
import { followerAccepts, handleOnFollower } from '../../../src/region/fast-path/follower.ts';
import { candidateFor, dismiss, install, syncReplica } from '../../../src/region/fast-path/hand-over.ts';
import { commit, handleOnLeader, leaderAccepts } from '../../../src/region/fast-path/leader.ts';
import { bytesAvailable, ENTRIES_MAX } from '../../../src/region/fast-path/limits.ts';
import { addRead } from '../../../src/region/fast-path/reads.ts';
import { needsPeerFsm, noteAnswers, restartTimers, ticksAwake } from '../../../src/region/fast-path/timers.ts';
import type { ReadRequest, ReplicaMsg } from '../../../src/region/messages.ts';
import { opsBytes } from '../../../src/region/write/operations.ts';
import { numbered, type Partly, patch, someRegion, span, stub } from '../../support/stubs.ts';
import { BUSY_STATES, quietReplica, type ReplicaChange } from './quiet-replica.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';

const { epoch } = someRegion();
const NOW = { monoMs: 10_000, leaseMs: 40, stamp: { nowMs: 50_000 } };
const header = { peerId: 11, term: 0, epoch, deadlineMonoMs: Infinity };
const batch = stub<WriteBatch>({ put: () => {}, del: () => {} });
const put = (key: string): LoggedOp => ({ type: 'put', key: utf8(key), value: utf8('1'), expireAtMs: 0 });
const RANGE: LoggedOp = { type: 'delete-range', range: span('a', 'b') };
const entry = (ops = [put('a')]) =>
  stub<Entry>({
    type: EntryType.Normal,
    index: 11,
    term: 6,
    data: encodeRaftCommand({ type: 'write', epoch, ops, stamp: { nowMs: 1, requests: [ops.length] } }),
  });
const write = (...ops: LoggedOp[]) => stub<ReplicaMsg>({ type: 'write', request: { header, ops, respond: () => {} } });
const read = (more: Partly<ReadRequest> = {}) =>
  stub<ReadRequest>({ header, keys: [utf8('a')], isPointRead: true, respond: vi.fn(), ...more });
const raftMessage = (to: number, more: object = {}) =>
  stub<ReplicaMsg>({
    type: 'peer-message',
    message: {
      from: { id: 13 },
      to: { id: to },
      body: { type: 'raft', message: { from: 13, index: 10, entries: [entry()], ...more } },
    },
  });

function open(role: 'leader' | 'follower' = 'leader', changes: ReplicaChange = {}) {
  const raft = {
    isLeader: role === 'leader',
    term: 6,
    vote: 11,
    last: 10,
    stored: 10,
    committed: 10,
    matchedByAll: 10,
    followers: [{ id: 12 }, { id: 13 }],
    propose: (data: Uint8Array) => ({ ...entry(), index: ++raft.last, data }),
    app: () => ({}),
    acceptsApp: ({ index }: Entry, last: number) => index === last,
    acceptsAppResp: ({ index }: Entry) => index === 10,
    onApp: () => raft.last++,
    onAppResp: () => (raft.matchedByAll = raft.last),
    advanceCommit: () => (raft.committed = raft.matchedByAll),
  };
  const quiet = quietReplica(role, {
    node: { steadyState: () => raft, appliedInTerm: () => true },
    ctx: {
      cluster: { awaitsTime: () => false },
      engine: { getSync: () => undefined },
      meta: { feeds: { publish: () => {} }, summaries: { observe: (...args: unknown[]) => args[2] } },
    },
  });
  const { ctx, regionId, storage } = patch(quiet.replica, changes);
  const pipeline = new Pipeline(ctx, regionId, storage.applyState);
  const path = candidateFor(quiet.replica, { pipeline } as Applier) as FastPath;
  pipeline.lend((writes) => onDurable(path, writes));
  /** Proposes and commits a write. It is executed only if the leader has stored it too. */
  const replicate = (isStored: boolean, ...ops: LoggedOp[]) => {
    handleOnLeader(path, [write(...ops)], NOW, batch);
    raft.stored += Number(isStored);
    handleOnLeader(path, [raftMessage(11)], NOW, batch);
  };
  /** Begins the requested batch, and returns the function that makes it durable. */
  const beginBatch = () => {
    const [fill, done] = quiet.calls['writeLazily']!.shift() as [(into: WriteBatch) => void, () => void];
    fill(batch);
    return done;
  };
  return { ...quiet, raft, path, replicate, beginBatch };
}

describe('the hand-over', () => {
  const inFlight = (count: number, one = entry(), proposal = {}): ReplicaChange => ({
    node: { lastIndex: 10 + count, slice: () => numbered(count, () => one) },
    proposals: { count, all: numbered(count, () => ({ index: 11, term: 6, ...proposal })) },
  });

  test.each<ReplicaChange>([
    ...BUSY_STATES,
    { isActive: false },
    { appliedIndex: 9 },
    { leaderPeer: () => undefined },
    { region: { maintenance: { mode: 'paused' } } },
    { region: { versioning: {} } },
    { driver: { isOnlyAppending: false } },
    { node: { isSteady: false } },
    { node: { lastIndex: 11 }, progress: { handedTo: 11 } },
    { node: { lastIndex: 11 }, proposals: { count: 1 } },
    inFlight(ENTRIES_MAX),
    inFlight(1, entry([RANGE])),
    inFlight(1, entry(), { term: 5 }),
    inFlight(1, entry(), { index: 12 }),
  ])('is refused in an unfit state (%#)', (changes) => {
    expect(open('leader', changes).path).toBeUndefined();
  });

  test('takes the entries in flight, and gives their proposals back', () => {
    const { path, calls, raft } = open('leader', {
      ...inFlight(ENTRIES_MAX - 1),
    });
    install(path);
    expect(calls).toEqual({ abandon: [[]], takeAll: [[]] });
    raft.last++;
    dismiss(patch(path, { awaitedFromMs: 400 }));
    expect([calls['add']?.length, path.readyNumber, calls['passTo'], calls['noteHeard']]).toEqual([
      ENTRIES_MAX - 1,
      77,
      [[10]],
      [
        [12, 500],
        [13, 500],
      ],
    ]);
    expect(open('follower', { ...inFlight(1, entry([RANGE])), proposals: {} }).path).toMatchObject({
      pending: [{ command: undefined }],
      followers: [],
    });
  });

  test('gives the batches in flight back to the apply FSM, also if an answer causes it', () => {
    const toApply = vi.fn();
    const { path, raft, replicate, beginBatch } = open('leader', { ctx: { router: { toApply } } });
    replicate(true, put('a'));
    const done = beginBatch();
    handleOnLeader(path, [patch(write(put('b')), { request: { respond: () => dismiss(path) } })], NOW, batch);
    raft.stored++;
    handleOnLeader(path, [raftMessage(11)], NOW, batch);
    [done, beginBatch()].forEach((complete) => complete());
    expect(toApply.mock.calls).toEqual([1, 2].map((batchNumber) => [2, { type: 'batch-written', batchNumber }]));
    expect([path.pipeline.conflictIndex([utf8('b')]), path.pipeline.canLend, path.keysWritten]).toEqual([12, false, 0]);
    expect(() => path.pipeline.unwritten[1]?.delete(utf8('c'))).toThrow('after it was submitted');
  });

  test('adds every statistic to the replica once', () => {
    const noteKey = vi.fn();
    const { path, replica, calls, replicate, beginBatch } = open('leader', { load: { noteKey, noteBytes: () => {} } });
    let bytes = 0;
    for (const key of 'ab') {
      replicate(true, put(key), { type: 'delete', key: utf8('c') });
      bytes += path.pipeline.unwrittenBytes;
      beginBatch()();
      addRead(path, read());
    }
    path.bytesRead += 9;
    const logBytes = 1_000 - path.bytesLeft;
    syncReplica(path);
    dismiss(path);
    expect(replica.report).toMatchObject({ keysWritten: 4, bytesWritten: bytes, keysRead: 2, bytesRead: 9 });
    expect(calls).toMatchObject({
      noteWritten: [
        [bytes, 2, 4],
        [0, 0, 0],
      ],
      noteAppended: [
        [{}, [], logBytes],
        [{}, [], 0],
      ],
      commit: [[12], [12]],
      renew: [
        [40, 6],
        [40, 6],
      ],
      observe: [[3], [3]],
      notePassed: [[50_000], [50_000]],
    });
    expect([path.entriesLeft, path.readyNumber, noteKey.mock.calls.length, calls['flushWrites']]).toEqual([
      44,
      undefined,
      6,
      undefined,
    ]);
  });
});

test('only simple writes of this epoch and range are executed', () => {
  const region = someRegion({ range: span('a', 'm') });
  const others = [
    entry([put('a'), RANGE]),
    entry([put('m')]),
    { ...entry(), type: EntryType.ConfChangeV2 },
    { ...entry(), data: EMPTY_BYTES },
    { ...entry(), data: Uint8Array.of(0xc1) },
  ];
  expect([entry(), ...others].map((one) => simpleWriteOf(one, region)?.type)).toEqual([
    'write',
    ...others.map(() => undefined),
  ]);
  expect(simpleWriteOf(entry(), { ...region, epoch: { ...epoch, version: 6 } })).toBeUndefined();
  const { path, calls } = open('follower');
  handleOnFollower(path, [raftMessage(12, { entries: [entry([RANGE])] })], batch);
  executeCommitted(patch(path, { raft: { committed: 11 } }));
  expect(path.isStuck).toBe(false);
  executeCommitted(patch(path, { raft: { stored: 11 } }));
  expect([path.isStuck, calls['wake'], path.pending.length]).toEqual([true, [[2]], 1]);
});

describe('a round', () => {
  const two = [write(put('a')), write(put('b'))];
  const bytes = 2 * opsBytes([put('a')]);
  const reading: ReplicaMsg[] = [{ type: 'read', request: read() }];

  test.each<[ReplicaMsg[], Partly<FastPath>, boolean]>([
    [two, { ctx: { config: { proposalBatchOpsMax: 2, proposalBatchBytesMax: bytes } }, reportDueMs: 0 }, true],
    [two, { ctx: { config: { proposalBatchOpsMax: 1 } } }, false],
    [two, { ctx: { config: { proposalBatchBytesMax: bytes - 1 } } }, false],
    [two, { replica: { mayPropose: false } }, false],
    [two, { region: { range: span('b', '') } }, false],
    [two, { hibernation: { phase: 'hibernating' } }, true],
    [two, { hibernation: { phase: 'hibernating' }, reportDueMs: NOW.monoMs }, false],
    [[write()], {}, false],
    [[write(put('a'), RANGE)], {}, false],
    [[...reading, raftMessage(11), stub({ type: 'persisted' })], { raft: { last: 999 } }, true],
    [reading, { lease: { isValid: () => false } }, false],
    [reading, { replica: { mayPropose: false } }, false],
    [reading, { replica: { isMerging: true } }, false],
    [reading, { reads: numbered(1_023, () => ({})) }, true],
    [reading, { reads: numbered(1_024, () => ({})) }, false],
    [[raftMessage(12)], {}, false],
    [[raftMessage(11, { from: 12 })], {}, false],
    [[raftMessage(11, { index: 9 })], {}, false],
    [[stub({ type: 'raft-tick' })], {}, false],
  ])('is accepted by a leader only as a whole (%#)', (messages, changes, expected) => {
    expect(leaderAccepts(patch(open().path, changes), messages, NOW)).toBe(expected);
  });

  test.each<[number, Partly<FastPath>, boolean]>([
    [11, { ctx: { config: { proposalBatchBytesMax: 0 } }, hibernation: { leaderIncarnation: 8 } }, true],
    [12, {}, false],
    [11, { ctx: { config: { maxInflightMsgs: 0 } } }, false],
    [11, { hibernation: { phase: 'hibernating', leaderStore: 1, leaderIncarnation: 7 } }, true],
    [11, { hibernation: { phase: 'hibernating', leaderStore: 1, leaderIncarnation: 8 } }, false],
  ])('is accepted by a follower if it continues the log (%#)', (index, changes, expected) => {
    expect(
      followerAccepts(patch(open('follower').path, changes), [
        raftMessage(12),
        stub({ type: 'persisted' }),
        raftMessage(12, { index }),
      ]),
    ).toBe(expected);
  });

  test('is limited by everything that is in flight', () => {
    const { path, beginBatch } = open('leader', {
      ctx: { config: { proposalBatchBytesMax: 1_000, maxInflightMsgs: 5 } },
    });
    for (const bytes of [100, 20]) {
      path.pipeline.writes.delete(new Uint8Array(bytes));
      path.pipeline.advance({ ...entry(), index: path.pipeline.applyState.appliedIndex + 1 });
      path.pipeline.submitPlain(undefined);
      if (!path.pipeline.isWriting) {
        beginBatch();
      }
    }
    patch(path, { pending: [{ entry: { data: utf8('abc') } }] });
    expect(
      [
        [14, 10],
        [14, 9],
        [15, 15],
      ].map(([last, matchedByAll]) => bytesAvailable(patch(path, { raft: { last, matchedByAll } }))),
    ).toEqual([877, -1, -1]);
  });

  test('passes its remaining reads on after a hand-over', () => {
    const { path, calls, raft } = open();
    handleOnLeader(
      path,
      [write(put('b')), { type: 'read', request: read({ respond: () => dismiss(path) }) }, ...reading, raftMessage(11)],
      NOW,
      batch,
    );
    expect([calls['toReplica'], raft.committed]).toEqual([[[2, reading[0]]], 10]);
  });
});

describe('a read', () => {
  test.each<[string, Partly<ReadRequest>, number | undefined]>([
    ['az', {}, 11],
    ['ab', {}, 12],
    ['cz', {}, 13],
    ['d', {}, undefined],
    ['z'.repeat(16), {}, undefined],
    ['z'.repeat(17), {}, 13],
    ['z', { isPointRead: false }, 13],
    ['a', { isHistory: true }, undefined],
  ])('of %s with %j waits for the entry %s', (keys, more, index) => {
    const { path, calls, replicate, beginBatch } = open();
    replicate(true, put('a'));
    beginBatch();
    replicate(true, put('b'));
    replicate(false, put('c'), put('x'));
    handleOnLeader(path, [write(put('d'))], NOW, batch);
    commit(path);
    const request = read({ keys: keys.split('').map(utf8), ...more });
    addRead(path, request);
    expect([path.reads[0]?.index, 'flushWrites' in calls, calls['renew']?.length]).toEqual([
      index,
      index !== undefined,
      3,
    ]);
    expect(request.respond).toHaveBeenCalledTimes(index === undefined ? 1 : 0);
  });

  test('that accepts unwritten data gets the newest write, and forces no batch', () => {
    const { path, calls, replicate, beginBatch } = open();
    replicate(true, put('a'));
    beginBatch();
    replicate(true, put('a'));
    const [executed, committed] = [read({ acceptsUnwritten: true }), read({ acceptsUnwritten: true })];
    addRead(path, executed);
    expect(executed.respond).toHaveBeenCalledWith({
      type: 'ok',
      region: path.region,
      unwritten: path.pipeline.unwritten,
    });
    replicate(false, { type: 'delete', key: utf8('a') });
    addRead(path, committed);
    expect(committed.respond).not.toHaveBeenCalled();
    Object.assign(path.raft, { stored: path.raft.last });
    commit(path);
    expect(committed.respond).toHaveBeenCalledOnce();
    expect(WriteBuffer.newestIn(path.pipeline.unwritten, 'a')).toEqual({ value: undefined });
    expect(calls['flushWrites']).toBeUndefined();
  });

  test('hurries each batch that it waits for, and only one is written at a time', () => {
    const { path, calls, replicate, beginBatch } = open('leader', { ctx: { config: { mergeMaxLogGap: 2 } } });
    const [first, second] = [read({ isPointRead: false, keys: [] }), read()];
    replicate(true, put('a'));
    addRead(path, first);
    replicate(true, put('b'));
    const done = beginBatch();
    replicate(true, put('a'));
    addRead(path, second);
    expect([calls['writeLazily'], calls['hurryWrites']?.length, path.pipeline.writes.read(utf8('b'))]).toEqual([
      [],
      1,
      expect.any(Uint8Array),
    ]);
    done();
    expect([path.reads.length, calls['flushWrites']?.length]).toEqual([1, 4]);
    beginBatch()();
    expect(second.respond).toHaveBeenCalledOnce();
  });
});

describe('the timers', () => {
  test.each([
    ['leader', 'awake', 10, true, 0],
    ['leader', 'awake', 11, false, 0],
    ['leader', 'hibernating', 11, true, 102],
    ['leader', 'replicating', 10, true, 102],
    ['leader', 'replicating', 11, true, 0],
    ['follower', 'awake', 11, true, 0],
    ['follower', 'hibernating', 11, true, 1_100],
  ] as const)('of a %s that is %s and awaits the entry %i', (role, phase, awaited, isRestarted, wakeAt) => {
    const path = patch(open(role).path, { awaited, raft: { last: 12 }, hibernation: { phase } });
    expect([restartTimers(path, 7.5), ticksAwake(path)]).toEqual([isRestarted, role === 'leader' ? 2 : 10]);
    noteAnswers(path);
    expect(path).toMatchObject({
      hibernation: { wakeAt, writtenAt: 100 },
      awaited: awaited === 10 ? 12 : 11,
      awaitedFromMs: awaited === 10 ? 7 : 0,
    });
    noteAnswers(patch(path, { raft: { matchedByAll: 12 } }));
    expect(path.hibernation.phase).toBe(phase === 'awake' ? 'awake' : 'hibernating');
  });

  test('of reports need the peer FSM only if a leader has something to say', () => {
    const changes: Partly<FastPath>[] = [
      {},
      { keysRead: 64, raft: { isLeader: false } },
      { keysRead: 64 },
      { ctx: { config: { sparseReportsFromRegions: 6 } } },
      { ctx: { clock: { monoMs: () => 99_000 } } },
    ];
    expect(
      changes.map((one) =>
        needsPeerFsm(patch(open('leader', { ctx: { config: { sparseReportsFromRegions: 5 } } }).path, one)),
      ),
    ).toEqual([false, false, true, true, true]);
  });
});
