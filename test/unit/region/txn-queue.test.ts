/** The queue of a versioned region on its leader: what waits for what, and each reason for a refusal. */
import { expect, test } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import type { WriteOp } from '../../../src/codec/command.ts';
import type { TxnCommand } from '../../../src/codec/txn-command.ts';
import { TRANSACTION_LEVEL } from '../../../src/meta/feature-level.ts';
import { MsgType } from '../../../src/raft/types.ts';
import type { AdminRequest, ReadRequest, VersioningStep, WriteRequest } from '../../../src/region/messages.ts';
import {
  enqueueWrite,
  holdsReadIndex,
  refuseQueued,
  settle,
  usesQueue,
  waitsForQueue,
} from '../../../src/region/txn/queue.ts';
import { advanceQueue, expireFetch, onFetchFailed, onTimestamps } from '../../../src/region/txn/release.ts';
import { txnOf } from '../../../src/region/txn/state.ts';
import { changeVersioning } from '../../../src/region/txn/switching.ts';
import { isUnusedSince } from '../../../src/region/txn/use.ts';
import { drainMicrotasks } from '../../support/manual-clock.ts';
import { patch, someRegion, span, stub } from '../../support/stubs.ts';
import { pessimisticLock, prewrite, rollback } from '../../support/txn-requests.ts';
import { quietReplica, type ReplicaChange } from './quiet-replica.ts';

const put = (key: string): WriteOp => ({ type: 'put', key: utf8(key), value: EMPTY_BYTES, expireAtMs: 0 });
const txnOp = (command: TxnCommand): WriteOp => ({ type: 'txn', command });
const PLAIN: ReplicaChange = { region: { versioning: undefined } };

function open(changes: ReplicaChange = {}) {
  const events: string[] = [];
  const asked = (what: string, answer: unknown) => async () => events.push(what) && answer;
  const points = { safePoint: 0n, outcomeSafePoint: 0n };
  const quiet = quietReplica('leader', {
    region: { versioning: { segments: [{ start: EMPTY_BYTES, sinceTs: 1n }], ...points } },
    node: { propose: () => ({ type: 'proposed', term: 6, index: 10 + events.push('entry') }) },
    log: { info: () => {} },
    ctx: {
      meta: { redirects: { changed: () => events.push('redirect') } },
      txn: {
        timestamps: asked('timestamps', 100n),
        safePoints: asked('safe-points', points),
        times: { isSupported: true, known: () => 5_000, learn: asked('time', 5_000) },
      },
    },
  });
  const replica = patch(quiet.replica, changes);
  const respond = ({ type, error }: { type: string; error?: { type: string } }) => events.push(error?.type ?? type);
  const write = (ops: WriteOp[], deadlineMonoMs = Infinity) =>
    enqueueWrite(
      replica,
      stub<WriteRequest>({ header: { peerId: 11, term: 0, epoch: someRegion().epoch, deadlineMonoMs }, ops, respond }),
    );
  const step = (one: VersioningStep) => changeVersioning(replica, stub<AdminRequest>({ respond }), one);
  /** Lets PD answer, and releases the items. */
  const release = async () => {
    advanceQueue(replica);
    advanceQueue(replica);
    await drainMicrotasks();
    onTimestamps(replica, quiet.calls['toReplica']?.pop()?.[1] as never);
    advanceQueue(replica);
  };
  return { ...quiet, txn: txnOf(replica), events, respond, write, step, release };
}

test.each<[string, object, number]>([
  ['z', {}, 1],
  ['a', {}, 1],
  ['cb', {}, 3],
  ['b', {}, 2],
  ['', { isPointRead: false }, 4],
  ['b', { hasWaited: true }, -1],
  ['b', { isHistory: true }, -1],
])('a read of "%s" with %j waits for the item %i and all before it', (keys, more, at) => {
  const { replica, txn, calls, write } = open();
  [
    [put('a')],
    [put('a'), { type: 'delete-range', range: span('a', 'b') } as const],
    [put('b')],
    [put('c')],
    [put('d')],
  ].forEach((ops) => write(ops));
  const request = stub<ReadRequest>({ keys: keys.split('').map(utf8), isPointRead: true, ...more });
  expect([
    waitsForQueue(replica, request),
    waitsForQueue(replica, request),
    txn.open.findIndex(({ reads }) => reads?.length === 2),
  ]).toEqual([at >= 0, at >= 0, at]);
  txn.open.slice(1).forEach((item) => settle(replica, item));
  expect(calls['toReplica']).toBeUndefined();
  settle(replica, txn.open[0]!);
  expect([calls['toReplica']?.[1], txn.newestByKey.size, txn.newestOfAnyKey]).toEqual([
    at < 0 ? undefined : [2, { type: 'read', request: { ...request, hasWaited: true } }],
    0,
    undefined,
  ]);
});

test("a follower's read index waits for the newest item, and a key for its newest write", () => {
  const { replica, txn, calls, write } = open(PLAIN);
  const holds = (type: MsgType) => holdsReadIndex(replica, stub({ type }));
  expect([holds(MsgType.ReadIndex), usesQueue(replica)]).toEqual([false, false]);
  write([put('a')]);
  write([put('a')]);
  expect([MsgType.ReadIndex, MsgType.ReadIndex, MsgType.App].map(holds)).toEqual([true, true, false]);
  settle(replica, txn.open[0]!);
  expect([calls['toReplica'], txn.newestByKey.size, usesQueue(replica)]).toEqual([undefined, 1, true]);
  settle(replica, txn.open[0]!);
  expect(calls['toReplica']).toHaveLength(2);
});

test.each<[WriteOp, bigint | undefined, boolean]>([
  [put('a'), undefined, true],
  [txnOp(prewrite(5n, { a: '' })), 0n, false],
  [txnOp(prewrite(5n, { a: '' }, { isAsync: true })), undefined, false],
  [txnOp(pessimisticLock(5n, 'a')), 0n, false],
  [txnOp(rollback(5n, 'a')), 0n, false],
  [txnOp({ type: 'forget-keys', keys: [] }), 0n, true],
])('a write may need a timestamp and count as use (%#)', (op, ...expected) => {
  const { replica, txn, write, pass } = open();
  pass(300);
  write([op]);
  expect([txn.open[0]?.ts, isUnusedSince(replica, 40_000)]).toEqual(expected);
});

test('the queue is bounded, and answers everything once when it ends', () => {
  const { replica, txn, events, respond, write } = open();
  write([put('a')]);
  settle(replica, txn.open[0]!);
  txn.open.length = 19_999;
  write([put('a')]);
  write([put('a')]);
  txn.open.splice(0, 19_999);
  advanceQueue(replica);
  waitsForQueue(replica, stub({ respond }));
  refuseQueued(replica, { type: 'stale-command' });
  expect([events, txn.fetch, txn.open]).toEqual([
    ['server-is-busy', 'timestamps', 'stale-command', 'stale-command'],
    undefined,
    [],
  ]);
});

test('without PD, each write is refused once: before its deadline, or after a second', () => {
  const { replica, txn, events, write, pass } = open();
  [10_100, 10_250, 10_251, Infinity].forEach((deadlineMs) => write([put('a')], deadlineMs));
  advanceQueue(replica);
  onFetchFailed(replica, {}, 'an earlier fetch');
  onTimestamps(replica, stub({ fetch: {}, firstTs: 1n }));
  const refusals = [0, 1, 8, 1].map((ticks) => {
    pass(ticks);
    expireFetch(replica);
    advanceQueue(replica);
    return events.length - 1;
  });
  expect([refusals, txn.fetch, txn.waiting, replica.writes.collected]).toEqual([[0, 2, 3, 4], undefined, [], []]);
});

test.each([
  [5_000, [100n, 101n], undefined, []],
  [5_001, [100n], 1, []],
  [6_000, [100n], 100, []],
  [6_001, [100n], undefined, ['server-is-busy']],
])(
  'the removal of a value that expires at %i ms does not commit before that',
  async (expireAtMs, timestamps, delayMs, refusals) => {
    const { replica, txn, calls, events, write, release } = open();
    write([put('a')]);
    write([{ type: 'expire', key: utf8('a'), expireAtMs }]);
    await release();
    expect([replica.writes.collected, calls['setTimer']?.[0]?.[0], events]).toMatchObject([
      timestamps.map((ts) => ({ ts })),
      delayMs,
      ['timestamps', 'time', ...refusals],
    ]);
    expect(txn.open[1]?.isSettled).toBe(expireAtMs > 5_000);
  },
);

test.each<[ReplicaChange, string]>([
  [{ node: { term: 7 } }, 'stale-command'],
  [{ mayPropose: false }, 'not-leader'],
  [{ region: { range: span('b', '') } }, 'key-not-in-region'],
])('a write is admitted again when it has its timestamp (%#)', async (changes, error) => {
  const { replica, txn, events, write, release } = open();
  write([put('a')]);
  patch(replica, changes);
  await release();
  expect([events, txn.open, replica.writes.collected]).toEqual([['timestamps', error], [], []]);
});

test.each<[VersioningStep, ReplicaChange, string]>([
  [{ type: 'start' }, {}, 'ok'],
  [{ type: 'start' }, { mayPropose: false }, 'not-leader'],
  [{ type: 'start' }, { ...PLAIN, ctx: { cluster: { featureLevel: TRANSACTION_LEVEL - 1 } } }, 'server-is-busy'],
  [{ type: 'stop' }, PLAIN, 'ok'],
  [{ type: 'stop' }, { merge: { keepsLogUntilMs: 10_000 } }, 'message'],
  [{ type: 'stop' }, { merge: { keepsLogUntilMs: 10_001 } }, 'server-is-busy'],
  [{ type: 'stop' }, { region: { versioning: { segments: [{ sinceTs: 0n }] } } }, 'entry'],
  [{ type: 'wind-down', unusedSinceMs: 10_000 }, {}, 'message'],
  [{ type: 'wind-down', unusedSinceMs: 10_001 }, {}, 'entry'],
  [{ type: 'wind-down', unusedSinceMs: 10_001 }, { isActive: false }, 'region-not-found'],
])('the step %j is checked by the leader (%#)', (one, changes, expected) => {
  const { events, step } = open(changes);
  step(one);
  expect(events).toEqual([expected]);
});

test('simultaneous starts share one entry and its answer', async () => {
  const { replica, events, calls, step, write, release, pass } = open({
    ...PLAIN,
    ctx: { cluster: { featureLevel: TRANSACTION_LEVEL } },
  });
  pass(1);
  step({ type: 'start' });
  write([put('a')]);
  step({ type: 'start' });
  await release();
  (calls['add']![0]![0] as { complete(outcome: object): void }).complete({ type: 'admin-applied' });
  expect([events.slice(0, 5), isUnusedSince(replica, 10_100)]).toEqual([
    ['safe-points', 'timestamps', 'entry', 'ok', 'ok'],
    false,
  ]);
});
