/** Both sides of each comparison and guard in the transactional commands, their gate, and the waits for locks. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { runSteps } from '../../../src/base/steps.ts';
import { EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import type { LoggedOp } from '../../../src/codec/command.ts';
import { EXPIRY_MS_MAX } from '../../../src/codec/data-value.ts';
import type { CheckStatus, Mutation, PessimisticLock, Prewrite, TxnCommand } from '../../../src/codec/txn-command.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { LATEST_TS, type LockInfo } from '../../../src/meta/txn.ts';
import type { StoreContext } from '../../../src/region/context.ts';
import type { RequestHeader, WriteRequest } from '../../../src/region/messages.ts';
import { executeVersioned } from '../../../src/region/txn/execute.ts';
import { commandProblem } from '../../../src/region/txn/gate.ts';
import { holdUntilMs, LockWaits } from '../../../src/region/txn/lock-waits.ts';
import { TxnRecords } from '../../../src/storage/versions.ts';
import { dependsOnTime, earlyByMs, requestAt, readTsOf } from '../../../src/region/txn/write-time.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';
import { numbered, observed, stub } from '../../support/stubs.ts';
import {
  checkStatus,
  commit,
  mutation,
  pessimisticLock,
  prewrite,
  prewriteLocked,
  rollback,
} from '../../support/txn-requests.ts';
import { VirtualClock } from '../client/virtual-clock.ts';

const primary = utf8('a');
const keys = [primary];
const writing = (startTs: bigint, change: Partial<Mutation>, more: Partial<Prewrite> = {}) =>
  prewrite(startTs, {}, { mutations: [mutation('a', '', change)], ...more });

describe('the commands', () => {
  let buffer: WriteBuffer;
  let safePoint: bigint;
  const records = () =>
    new TxnRecords(
      { segments: [{ start: EMPTY_BYTES, sinceTs: 1n }], safePoint, outcomeSafePoint: safePoint },
      buffer,
      buffer,
    );
  const lock = (key = 'a') => records().state(utf8(key)).lock;

  function execute(op: LoggedOp, ts: bigint) {
    const stamp = { nowMs: 1_000, requests: [1], timestamps: [ts] };
    return runSteps(
      executeVersioned({ type: 'write', epoch: { confVer: 1, version: 1 }, ops: [op], stamp }, records(), NO_REVISION),
    ).results[0];
  }

  function run(command: TxnCommand, timeMs?: number): Record<string, unknown> {
    const { result } = execute({ type: 'txn', command, ...(timeMs && { timeMs }) }, 1n) as {
      result: { type: string; errors?: object[] };
    };
    return { ...(result.errors?.[0] ?? result) };
  }

  function answer(command: TxnCommand, timeMs?: number): unknown {
    const { action, code, reason, type } = run(command, timeMs);
    return action ?? code ?? reason ?? type;
  }

  /** The key `a` was written at 20, and expires at 5,000 ms. */
  beforeEach(() => {
    buffer = new WriteBuffer(stub<Engine>({ observers: [], getSync: () => undefined }));
    safePoint = 0n;
    execute({ type: 'put', key: primary, value: utf8('1'), expireAtMs: 5_000 }, 20n);
  });

  test.each<TxnCommand>([
    writing(30n, {}),
    pessimisticLock(30n, 'a'),
    commit(30n, 40n, 'a'),
    rollback(30n, 'a'),
    checkStatus(30n, 'a'),
    { type: 'check-secondaries', startTs: 30n, keys },
    { type: 'cleanup', startTs: 30n, primary, currentTs: 0n },
  ])('a $type is too old below the safe point, but not at it', (command) => {
    safePoint = 31n;
    expect(answer(command)).toBe('too-old');
    safePoint = 30n;
    expect(answer(command)).not.toBe('too-old');
  });

  test('an outcome at the safe point still counts, for every command', () => {
    run(writing(30n, {}, { minCommitTs: 40n }));
    expect([answer(commit(30n, 39n, 'a')), answer(commit(30n, 40n, 'a'))]).toEqual(['commit-ts-expired', 'done']);
    safePoint = 30n;
    run({ type: 'resolve', startTs: 30n, commitTs: 0n, keys });
    expect([
      run({ type: 'cleanup', startTs: 30n, primary, currentTs: 0n }),
      run({ type: 'check-secondaries', startTs: 30n, keys }),
      run(checkStatus(30n, 'a')),
    ]).toMatchObject(numbered(3, () => ({ commitTs: 40n })));
    expect(run(writing(30n, {}))).toEqual({ type: 'prewritten', minCommitTs: 0n, onePhaseCommitTs: 0n });
  });

  test.each<[TxnCommand, string, number?]>([
    [writing(19n, {}), 'optimistic'],
    [writing(20n, {}), 'prewritten'],
    [writing(19n, {}, { forUpdateTs: 19n }), 'prewritten'],
    [prewriteLocked(19n, 19n, 'a'), 'lock-lost'],
    [writing(20n, { op: 'check-not-exists' }), 'already-exists'],
    [writing(20n, { op: 'insert' }), 'already-exists', 4_999],
    [writing(20n, { op: 'insert' }), 'prewritten', 5_000],
    [writing(20n, { op: 'insert' }, { forUpdateTs: tsAt(5_000) }), 'prewritten'],
    [writing(20n, { assertion: 'exists' }), 'prewritten'],
    [writing(20n, { assertion: 'not-exists' }), 'assertion-failed'],
    [pessimisticLock(19n, 'a'), 'pessimistic-retry'],
    [pessimisticLock(20n, 'a'), 'acquired'],
    [pessimisticLock(20n, 'a', { absentKeys: keys }), 'acquired', 5_000],
    [pessimisticLock(tsAt(5_000), 'a', { absentKeys: keys }), 'acquired'],
    [pessimisticLock(19n, 'a', { isForced: true, absentKeys: keys }), 'pessimistic-retry'],
    [pessimisticLock(19n, 'a', { isForced: true, skipsAbsent: true }), 'pessimistic-retry', 5_000],
    [{ type: 'heartbeat', startTs: 30n, primary, ttlMs: 1 }, 'txn-not-found'],
  ])('a command on an unlocked key (%#)', (command, expected, timeMs) =>
    expect(answer(command, timeMs)).toBe(expected),
  );

  test('a pessimistic lock stops every other kind of prewrite, until it is rolled back', () => {
    run(pessimisticLock(30n, 'a'));
    expect([
      run(writing(30n, {})),
      run(prewriteLocked(31n, 31n, 'a')),
      run(writing(31n, {})),
      run(writing(31n, {}, { forUpdateTs: 31n })),
    ]).toMatchObject([
      { code: 'invalid' },
      { code: 'lock-lost' },
      { lock: { ttlMs: 3_000, isAsync: false, txnSize: 0 } },
      { lock: { ttlMs: 0 } },
    ]);
    expect([answer(writing(30n, {}, { forUpdateTs: 35n })), lock()?.forUpdateTs]).toEqual(['prewritten', 35n]);
    run(rollback(30n, 'a'));
    expect([answer(pessimisticLock(30n, 'a')), answer(prewriteLocked(30n, 30n, 'a'))]).toEqual([
      'lock-lost',
      'lock-lost',
    ]);
  });

  test('a repeated pessimistic lock only moves forward, and returns values only on request', () => {
    const again = (more: Partial<PessimisticLock>) =>
      run(pessimisticLock(10n, 'a', { returnsValues: false, ...more }))['keys'];
    expect(again({ isForced: true, lockTtlMs: 9_000, minCommitTs: 50n })).toEqual([
      { value: EMPTY_BYTES, conflictTs: 20n },
    ]);
    expect(again({ absentKeys: keys })).toEqual([{ value: EMPTY_BYTES, conflictTs: 0n }]);
    again({ forUpdateTs: 20n, lockTtlMs: 99_000 });
    expect(again({ forUpdateTs: tsAt(5_000), skipsAbsent: true, isForced: true })).toEqual([{ conflictTs: 0n }]);
    expect(lock()).toMatchObject({ forUpdateTs: tsAt(5_000), ttlMs: 9_000, minCommitTs: 50n });
  });

  test.each<[bigint, Partial<Prewrite>, bigint]>([
    [30n, {}, 31n],
    [30n, { maxCommitTs: 31n }, 31n],
    [30n, { maxCommitTs: 30n }, 0n],
    [30n, { minCommitTs: 50n }, 50n],
    [30n, { forUpdateTs: 40n }, 41n],
    [10n, { forUpdateTs: 10n }, 21n],
  ])('one phase commits after everything that it has seen (%#)', (startTs, more, commitTs) => {
    expect(run(writing(startTs, {}, { isOnePhase: true, ...more }))['onePhaseCommitTs']).toBe(commitTs);
  });

  test('one phase respects a pushed lock, and counts its TTL from the entry', () => {
    run(pessimisticLock(30n, 'a', { minCommitTs: 70n }));
    expect(run(writing(30n, { ttlMs: 5 }, { isOnePhase: true, forUpdateTs: 30n }), 400)['onePhaseCommitTs']).toBe(70n);
    expect(records().liveValue(primary, 0)?.expireAtMs).toBe(1_005);
  });

  test('only the primary of an async commit lists the others, and a repetition takes no shortcut', () => {
    const request = prewrite(30n, { a: '', b: '' }, { isAsync: true, secondaries: [utf8('b')] });
    run(request);
    expect([lock()?.secondaries.length, lock('b')?.secondaries.length]).toEqual([1, 0]);
    expect(run({ ...request, isOnePhase: true, maxCommitTs: 1n })).toMatchObject({
      minCommitTs: 31n,
      onePhaseCommitTs: 0n,
    });
    expect(run(prewrite(30n, { a: '', c: '' }, { isAsync: true, minCommitTs: 50n }))['minCommitTs']).toBe(50n);
    expect(answer(checkStatus(30n, 'a', { currentTs: LATEST_TS, forcesSyncCommit: true }))).toBe('expired-rollback');
  });

  test.each<[Partial<CheckStatus>, string, bigint | undefined]>([
    [{ currentTs: tsAt(3_000) }, 'none', 40n],
    [{ currentTs: tsAt(3_001), isForPessimisticLock: true }, 'expired-rollback', undefined],
    [{ callerStartTs: 39n, currentTs: 90n }, 'pushed', 40n],
    [{ callerStartTs: 40n }, 'pushed', 41n],
    [{ callerStartTs: LATEST_TS }, 'pushed', 40n],
    [{ primary: utf8('b'), verifiesPrimary: false }, 'none', 40n],
  ])('a status check of a prewritten lock (%#)', (more, action, minCommitTs) => {
    run(prewrite(30n, { a: '', b: '' }, { minCommitTs: 40n }));
    run({ type: 'heartbeat', startTs: 30n, primary, ttlMs: 1 });
    expect([answer(checkStatus(30n, 'a', more)), lock()?.minCommitTs]).toEqual([action, minCommitTs]);
  });

  test('a pessimistic lock that names another primary is outdated only for a prewritten one', () => {
    run(pessimisticLock(30n, 'a', { primary: utf8('b') }));
    expect(
      [{ isForPessimisticLock: true } as const, {}, { verifiesPrimary: false, currentTs: LATEST_TS }].map((more) =>
        answer(checkStatus(30n, 'a', more)),
      ),
    ).toEqual(['primary-mismatch', 'txn-not-found', 'expired-rollback']);
  });

  test.each([
    [0n, false],
    [tsAt(3_000), true],
    [tsAt(3_001), false],
  ])('a cleanup at %s leaves the lock: %s', (currentTs, stays) => {
    run(writing(30n, {}));
    run({ type: 'cleanup', startTs: 29n, primary, currentTs });
    run({ type: 'cleanup', startTs: 30n, primary, currentTs });
    expect(lock() !== undefined).toBe(stays);
  });
});

describe('the gate', () => {
  const END = 2n ** 63n;
  const VALUES = {
    start: [
      [1n, END - 1n],
      [0n, END],
    ],
    stored: [
      [0n, END - 1n],
      [-1n, END, LATEST_TS],
    ],
    read: [
      [0n, LATEST_TS],
      [-1n, END],
    ],
    any: [
      [0n, LATEST_TS],
      [-1n, LATEST_TS + 1n],
    ],
    count: [
      [0, 2 ** 53 - 1],
      [-1, 0.5],
    ],
    key: [[new Uint8Array(16)], [new Uint8Array(17)]],
    keys: [[[new Uint8Array(16)]], [[new Uint8Array(17), primary]]],
    ttls: [[EXPIRY_MS_MAX / 2], [-1, EXPIRY_MS_MAX / 2 + 1]].map((all) =>
      all.map((ms) => [mutation('a', ''), mutation('b', '', { ttlMs: Math.floor(ms) })]),
    ),
  };

  test.each<[TxnCommand, Record<string, keyof typeof VALUES>]>([
    [
      writing(1n, {}),
      {
        minCommitTs: 'stored',
        forUpdateTs: 'stored',
        maxCommitTs: 'any',
        lockTtlMs: 'count',
        txnSize: 'count',
        primary: 'key',
        mutations: 'ttls',
      },
    ],
    [pessimisticLock(1n, 'a'), { forUpdateTs: 'start', minCommitTs: 'stored', lockTtlMs: 'count', keys: 'keys' }],
    [{ type: 'pessimistic-rollback', startTs: 1n, forUpdateTs: 1n, keys }, { forUpdateTs: 'read' }],
    [commit(1n, 2n, 'a'), { commitTs: 'stored' }],
    [rollback(1n, 'a'), { startTs: 'start' }],
    [checkStatus(1n, 'a'), { callerStartTs: 'read', currentTs: 'read' }],
    [{ type: 'cleanup', startTs: 1n, primary, currentTs: 0n }, { currentTs: 'read' }],
    [{ type: 'heartbeat', startTs: 1n, primary, ttlMs: 1 }, { ttlMs: 'count' }],
  ])('checks the limits of every field (%#)', (command, fields) => {
    for (const [field, kind] of Object.entries(fields)) {
      const [good, bad] = VALUES[kind] as [unknown[], unknown[]];
      expect(
        [...good, ...bad].filter((value) => commandProblem({ ...command, [field]: value }, 16) === undefined),
        field,
      ).toEqual(good);
    }
  });
});

describe('the time of a write', () => {
  const clocks = (knownMs?: number, isFetched = true) =>
    stub<StoreContext>({
      txn: { times: { isFetched, known: () => knownMs } },
      cluster: { nowMs: () => 7_000, passedMs: () => 6_000 },
    });
  const request = (ops: object[], commitBeforeMs?: number) => stub<WriteRequest>({ ops, commitBeforeMs });
  const expire = (expireAtMs: number) => ({ type: 'expire', expireAtMs });
  const plain = { type: 'put', expireAtMs: 99_000 };

  test('matters only to what looks at values', () => {
    expect(
      [request([plain]), request([plain], 1), request([plain, expire(1)]), request([{ type: 'check' }])].map(
        dependsOnTime,
      ),
    ).toEqual([false, true, true, true]);
    const mutations = [mutation('a', ''), mutation('b', '', { op: 'insert' })];
    expect(
      [
        writing(5n, {}),
        writing(5n, {}, { mutations }),
        writing(5n, { op: 'check-not-exists' }),
        writing(5n, { assertion: 'exists' }, { forUpdateTs: 6n }),
      ].map(readTsOf),
    ).toEqual([undefined, 5n, 5n, 6n]);
  });

  test('delays a removal until its latest expiry, with a margin if the time is unknown', () => {
    const removal = request([expire(5_500), expire(5_100), plain]);
    expect([clocks(5_400), clocks(), clocks(5_400, false)].map((one) => earlyByMs(one, removal, 1n))).toEqual([
      100, 500, 0,
    ]);
    expect(earlyByMs(clocks(5_400), request([plain]), 1n)).toBe(0);
  });

  test('is that of the timestamp if it is known, and stops a late one-phase commit', () => {
    expect(
      [clocks(5_400), clocks(), clocks(5_400, false)].map((one) => requestAt(one, request([plain]), 1n).timeMs),
    ).toEqual([5_400, 7_000, 7_000]);
    const op = { type: 'txn', command: writing(5n, {}, { maxCommitTs: 9n }) };
    expect([5_401, 5_400, undefined].map((ms) => requestAt(clocks(5_400), request([op], ms), 1n).ops[0])).toMatchObject(
      [0n, 5n, 9n].map((maxCommitTs) => ({ command: { maxCommitTs } })),
    );
  });
});

describe('the waits for locks', () => {
  const lock = stub<LockInfo>({ key: primary, startTs: 5n });
  const PLACED = { type: 'prewritten', minCommitTs: 0n, onePhaseCommitTs: 0n } as const;

  function open(isTracked = true) {
    const clock = new VirtualClock();
    const resolve = vi.fn<(locks: readonly LockInfo[]) => Promise<boolean>>().mockResolvedValue(false);
    const waits = new LockWaits(clock, { resolve });
    waits.noteApplied(writing(5n, {}), { ...PLACED, onePhaseCommitTs: isTracked ? 0n : 9n });
    return { clock, resolve, waits };
  }

  test.each([
    [true, 199, 0, 200],
    [true, 200, 1, 200],
    [false, 0, 0, 1],
    [false, 19, 0, 19],
    [false, 20, 1, 20],
    [false, 900, 1, 200],
  ])(
    'a lock (tracked: %s) after %i ms is resolved %i times, and checked after %i ms',
    async (isTracked, ageMs, count, pauseMs) => {
      const { clock, resolve, waits } = open(isTracked);
      await clock.advance(ageMs);
      expect(
        await clock.drive(Promise.all([waits.wait([lock], 1_000, 9_000), waits.wait([lock], 1_000, clock.monoMs())])),
      ).toEqual([true, false]);
      expect([resolve.mock.calls, clock.monoMs() - 1_000 - ageMs]).toEqual([
        numbered(count, () => [[lock], false]),
        pauseMs,
      ]);
    },
  );

  test.each<[TxnCommand, object, boolean]>([
    [commit(5n, 6n, 'a'), { type: 'done' }, true],
    [commit(5n, 6n, 'a'), { type: 'failed' }, false],
    [checkStatus(5n, 'a'), { type: 'status' }, true],
    [checkStatus(5n, 'a'), { type: 'status', lock }, false],
    [prewriteLocked(5n, 5n, 'a'), { ...PLACED, onePhaseCommitTs: 6n }, true],
    [writing(5n, {}), { ...PLACED, onePhaseCommitTs: 6n }, false],
    [pessimisticLock(5n, 'a'), { type: 'acquired' }, false],
    [{ type: 'forget-keys', keys }, { type: 'done' }, false],
  ])('only the end of a lock wakes its waiters (%#)', (command, result, wakes) => {
    const { clock, waits } = open();
    numbered(2, () => observed(waits.wait([lock], 1_000, 9_000)));
    waits.noteApplied(command, result as never);
    expect([waits.waitersOf(primary), clock.pendingTimers]).toEqual(wakes ? [0, 0] : [2, 2]);
  });

  test.each([
    [49_999, 120_000, 200],
    [50_000, 0, 1],
    [1, 120_001, 1],
  ])('a prewrite of %i keys is tracked within bounds (%i ms later)', async (count, ageMs, pauseMs) => {
    const { clock, waits } = open();
    waits.noteApplied(writing(6n, {}, { mutations: new Array<Mutation>(count).fill(mutation('a', '')) }), PLACED);
    await clock.advance(ageMs);
    waits.forgetOld();
    const sinceMs = clock.monoMs();
    await clock.drive(waits.wait([{ ...lock, startTs: 6n }], sinceMs, Infinity));
    expect(clock.monoMs() - sinceMs).toBe(pauseMs);
  });

  test('a wait ends before its deadline, and when the store stops', async () => {
    expect([500, 9_000].map((deadlineMonoMs) => holdUntilMs(stub<RequestHeader>({ deadlineMonoMs }), 100))).toEqual([
      450, 1_100,
    ]);
    const { clock, waits } = open();
    const before = waits.wait([lock], 0, 9_000);
    waits.stop();
    expect([await clock.drive(Promise.all([before, waits.wait([lock], 0, 9_000)])), clock.monoMs()]).toEqual([
      [false, false],
      1_000,
    ]);
  });
});
