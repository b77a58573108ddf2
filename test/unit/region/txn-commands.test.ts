/** The rules of the transactional commands, executed as the entries of one region. */
import { beforeEach, describe, expect, test } from 'vitest';
import { runSteps } from '../../../src/base/steps.ts';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import type { LoggedOp } from '../../../src/codec/command.ts';
import { decodeDataValue } from '../../../src/codec/data-value.ts';
import { decodeRaftCommand, encodeRaftCommand } from '../../../src/codec/raft-records.ts';
import type { TxnCommand } from '../../../src/codec/txn-command.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { NO_REVISION } from '../../../src/meta/revision.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { LATEST_TS } from '../../../src/meta/txn.ts';
import { executeVersioned } from '../../../src/region/txn/execute.ts';
import { commandProblem } from '../../../src/region/txn/gate.ts';
import { CommandKeys } from '../../../src/storage/command-keys.ts';
import { TxnRecords } from '../../../src/storage/versions.ts';
import { WriteBuffer } from '../../../src/storage/values.ts';
import { cas, put } from '../../support/store-harness.ts';
import {
  checkStatus,
  commit,
  mutation,
  pessimisticLock,
  prewrite,
  prewriteLocked,
  rollback,
} from '../../support/txn-requests.ts';

const NOW_MS = 1_000_000;
const EXPIRED = tsAt(10_000);
let buffer: WriteBuffer;
let safePoints: { safePoint: bigint; outcomeSafePoint: bigint };

beforeEach(() => {
  buffer = new WriteBuffer({ observers: [], getSync: () => undefined } as unknown as Engine);
  safePoints = { safePoint: 0n, outcomeSafePoint: 0n };
});

const records = (savings = {}) =>
  new TxnRecords({ segments: [{ start: EMPTY_BYTES, sinceTs: 1n }], ...safePoints }, buffer, buffer, savings);

/** Every entry goes through its stored form. */
function execute(ops: LoggedOp[], fetchedTs: bigint) {
  const stamp = { nowMs: NOW_MS, requests: [ops.length], timestamps: [fetchedTs], defersOutcomes: true };
  const command = decodeRaftCommand(
    encodeRaftCommand({ type: 'write', epoch: { confVer: 1, version: 1 }, ops, stamp }),
  );
  return command.type === 'write'
    ? runSteps(executeVersioned(command, records(command.stamp), NO_REVISION)).results
    : [];
}

function run(command: TxnCommand, fetchedTs = 0n) {
  const [result] = execute([{ type: 'txn', command }], fetchedTs);
  return result?.type === 'txn' ? result.result : undefined;
}

const failure = (...errors: object[]) => ({ type: 'failed', errors });
const prewritten = (minCommitTs = 0n, onePhaseCommitTs = 0n) => ({ type: 'prewritten', minCommitTs, onePhaseCommitTs });
const lockOn = (key: string) => records().state(utf8(key)).lock;
const dataOf = (key: string) => {
  const stored = buffer.read(utf8(key));
  return stored && decodeDataValue(stored);
};
const valueOf = (key: string) => dataOf(key) && fromUtf8(dataOf(key)!.value);
const secondaries = (startTs: bigint, ...keys: string[]) =>
  run({ type: 'check-secondaries', startTs, keys: keys.map(utf8) });

describe('an addition', () => {
  const addition = (startTs: bigint, added: number) =>
    prewrite(startTs, {}, { mutations: [mutation('n', String(added), { added })] });

  test('is locked as the sum with a later commit, must commit after that, and is applied once', () => {
    run(prewrite(20n, { n: '7' }, { isOnePhase: true }), 30n);
    expect([run(addition(10n, -2)), run(addition(10n, -2))]).toEqual([prewritten(31n), prewritten(31n)]);
    expect(run(addition(11n, 1))).toMatchObject(failure({ type: 'locked' }));
    run(commit(10n, 40n, 'n'));
    run({ ...addition(11n, 100), isOnePhase: true }, 50n);
    expect([run(addition(10n, -2)), lockOn('n'), valueOf('n')]).toEqual([prewritten(), undefined, '105']);
  });

  test.each([{ added: 2 ** 53 }, { added: 1, op: 'insert' }, { added: 1, assertion: 'exists' }] as const)(
    'with %j cannot enter the log',
    (more) =>
      expect(commandProblem(prewrite(10n, {}, { mutations: [mutation('n', '1', more)] }), 100)).toContain('counter'),
  );
});

describe('prewrite', () => {
  test('reports all locks of others, and locks nothing', () => {
    run(prewrite(10n, { a: '1', b: '1' }));
    const locked = { type: 'locked', lock: { startTs: 10n } };
    expect(run(prewrite(11n, { a: '2', b: '2', c: '2' }))).toMatchObject(failure(locked, locked));
    expect(lockOn('c')).toBeUndefined();
  });

  test.each(['put', 'delete', 'lock'] as const)('conflicts with a later commit of a %s', (op) => {
    run(prewrite(10n, {}, { mutations: [mutation('a', '', { op })] }));
    run(commit(10n, 20n, 'a'));
    expect(run(prewrite(15n, { a: '2' }))).toMatchObject(
      failure({ reason: 'optimistic', conflictStartTs: 10n, conflictCommitTs: 20n }),
    );
    expect(run(prewrite(20n, { a: '2' }))).toEqual(prewritten());
  });

  test('checks inserts and assertions, and prefers the error that ends the transaction', () => {
    execute([put('a', '1'), put('expired', '1', 1)], 5n);
    run(prewrite(9n, { locked: '1' }));
    const attempt = (...mutations: ReturnType<typeof mutation>[]) => run(prewrite(tsAt(2), {}, { mutations }));
    const wrong = mutation('b', '', { assertion: 'exists' });
    expect(attempt(mutation('locked', ''), wrong)).toMatchObject(failure({ type: 'assertion-failed' }));
    expect(attempt(wrong, mutation('a', '', { op: 'insert' }))).toMatchObject(failure({ type: 'already-exists' }));
    expect(attempt(mutation('expired', '2', { op: 'insert' }), mutation('c', '', { op: 'check-not-exists' }))).toEqual(
      prewritten(),
    );
    expect([lockOn('expired')?.type, lockOn('c')]).toEqual(['put', undefined]);
  });

  test('is refused below the safe point', () => {
    safePoints.safePoint = 11n;
    expect(run(prewrite(10n, { a: '1' }))).toMatchObject(failure({ code: 'too-old' }));
  });

  test('T-2, T-3 fails after a reader has rolled the missing primary back, whatever else was rolled back since', () => {
    expect(run(checkStatus(10n, 'a'))).toMatchObject(failure({ type: 'txn-not-found' }));
    expect(run(checkStatus(10n, 'a', { rollsBackIfAbsent: true }))).toMatchObject({ action: 'absent-rollback' });
    [9n, 11n, 12n].forEach((startTs) => run(rollback(startTs, 'a')));
    expect(run(prewrite(10n, { a: '1' }))).toMatchObject(failure({ reason: 'self-rolled-back' }));
    expect(run(prewrite(11n, { a: '1' }))).toMatchObject(failure({ reason: 'self-rolled-back' }));
    expect(run(prewrite(8n, { a: '1' }))).toEqual(prewritten());
  });

  test('T-5 repeats the first answer of an async commit, before and after others have finished it', () => {
    const request = prewrite(10n, { a: '1' }, { isAsync: true });
    expect(run(request, 20n)).toEqual(prewritten(20n));
    expect(run(request, 30n)).toEqual(prewritten(20n));
    run({ type: 'resolve', startTs: 10n, commitTs: 20n, keys: [utf8('a')] });
    run(prewrite(40n, { a: '2' }, { isOnePhase: true }), 41n);
    run(prewrite(50n, { a: '3' }));
    expect(run(request, 60n)).toEqual(prewritten(20n));
    expect([valueOf('a'), lockOn('a')?.startTs]).toEqual(['2', 50n]);
  });

  test('T-6 repeats a fallback, and does not fall back when it is repeated late', () => {
    const early = prewrite(10n, { a: '1' }, { isAsync: true, maxCommitTs: 25n });
    expect([run(early, 20n), run(early, 30n)]).toEqual([prewritten(20n), prewritten(20n)]);
    const late = prewrite(10n, { b: '1' }, { isAsync: true, isOnePhase: true, maxCommitTs: 25n });
    expect([run(late, 30n), run({ ...late, maxCommitTs: 99n }, 31n)]).toEqual([prewritten(), prewritten()]);
    expect(lockOn('b')).toMatchObject({ isAsync: false });
  });

  test('in one phase, checks the keys that were read, and applies the changes once', () => {
    const request = (startTs: bigint) =>
      prewrite(startTs, { a: `${startTs}` }, { isOnePhase: true, reads: [utf8('r')] });
    execute([put('r', '1')], 15n);
    expect(run(request(10n), 20n)).toMatchObject(failure({ reason: 'read-changed' }));
    expect(run(request(21n), 22n)).toEqual(prewritten(0n, 22n));
    run(prewrite(23n, { r: undefined }));
    expect(run(request(24n), 25n)).toMatchObject(failure({ type: 'locked' }));
    expect(run(request(21n), 26n)).toEqual(prewritten(22n, 22n));
    expect([valueOf('a'), lockOn('a')]).toEqual(['21', undefined]);
  });
});

describe('commit and rollback', () => {
  test('a commit counts the time to live from its entry, and may be repeated', () => {
    run(prewrite(10n, {}, { mutations: [mutation('a', '1', { ttlMs: 500 })] }));
    expect(run(commit(10n, 10n, 'a'))).toMatchObject(failure({ code: 'invalid' }));
    expect(run(commit(10n, 20n, 'a', 'b'))).toMatchObject(failure({ type: 'lock-not-found' }));
    expect(valueOf('a')).toBeUndefined();
    expect([run(commit(10n, 20n, 'a')), run(commit(10n, 20n, 'a'))]).toEqual([{ type: 'done' }, { type: 'done' }]);
    expect(dataOf('a')?.expireAtMs).toBe(NOW_MS + 500);
    expect(run(rollback(10n, 'a'))).toMatchObject(failure({ code: 'already-committed' }));
  });

  test('T-4 a rollback at the commit timestamp of another transaction leaves both outcomes', () => {
    run(prewrite(10n, { a: '1' }));
    run(rollback(20n, 'a'));
    expect(run(commit(10n, 20n, 'a'))).toEqual({ type: 'done' });
    expect(run(checkStatus(10n, 'a'))).toMatchObject({ commitTs: 20n });
    expect(run(prewrite(20n, { a: '2' }))).toMatchObject(failure({ reason: 'self-rolled-back' }));
  });

  test('below the outcome safe point, nothing claims to know the outcome', () => {
    run(prewrite(10n, { a: '1' }, { isOnePhase: true }), 20n);
    safePoints = { safePoint: 30n, outcomeSafePoint: 30n };
    for (const command of [
      commit(10n, 20n, 'a'),
      rollback(10n, 'a'),
      checkStatus(10n, 'a', { rollsBackIfAbsent: true }),
    ]) {
      expect(run(command)).toMatchObject(failure({ code: 'too-old' }));
    }
  });
});

test('an entry has one object for each key, however many keys it has', () => {
  const keys = new CommandKeys();
  const first = Array.from({ length: 20 }, (_, i) => keys.of(utf8(`k${i}`)));
  first.forEach((known, i) => expect(keys.of(utf8(`k${i}`))).toBe(known));
});

describe('a deferred outcome', () => {
  const replacements: [string, () => unknown][] = [
    ['a commit', () => run(prewrite(30n, { a: '2' }, { isOnePhase: true }), 40n)],
    [
      'a commit without a change',
      () => run(prewrite(30n, {}, { mutations: [mutation('a', '', { op: 'lock' })], isOnePhase: true }), 40n),
    ],
    ['a put', () => execute([put('a', '2')], 40n)],
    ['a put that keeps no old value', () => records({ dropsOldValues: true }).notePlainChange(utf8('a'), 40n)],
    ['the collection', () => run({ type: 'forget-keys', keys: [utf8('a')] })],
  ];

  beforeEach(() => {
    run(prewrite(10n, { a: '1' }, { isOnePhase: true }), 20n);
    safePoints.safePoint = 25n;
  });

  test('has no record while the key state names it, also under a later lock', () => {
    run(prewrite(30n, { a: '2' }));
    run(rollback(30n, 'a'));
    expect([buffer.bufferedOutcome('a', 10n), records().outcome(utf8('a'), 10n)]).toEqual([undefined, 20n]);
  });

  test.each(replacements)('gets a record when %s replaces the state', (_, replace) => {
    safePoints.outcomeSafePoint = 10n;
    replace();
    expect(records().state(utf8('a')).touchedBy).not.toBe(10n);
    expect(run(checkStatus(10n, 'a'))).toMatchObject({ commitTs: 20n });
  });

  test.each(replacements)('gets none below the outcome safe point when %s replaces the state', (_, replace) => {
    safePoints.outcomeSafePoint = 11n;
    replace();
    expect(buffer.bufferedOutcome('a', 10n)).toBeUndefined();
  });
});

describe('the status of a transaction', () => {
  test('a reader pushes the commit above its own timestamp, unless the lock forbids that', () => {
    run(prewrite(10n, { a: '1' }, { minCommitTs: 11n }));
    run(prewrite(12n, { b: '1' }));
    const reader = { callerStartTs: 30n, currentTs: 31n };
    expect(run(checkStatus(10n, 'a', reader))).toMatchObject({ action: 'pushed', lock: { minCommitTs: 31n } });
    expect(run(checkStatus(12n, 'b', reader))).toMatchObject({ action: 'none', lock: { minCommitTs: 0n } });
    expect(run(commit(10n, 20n, 'a'))).toMatchObject(failure({ type: 'commit-ts-expired', minCommitTs: 31n }));
  });

  test('a heartbeat delays the expiry, and only the primary decides', () => {
    run(prewrite(10n, { a: '1', b: '1' }));
    expect(run({ type: 'heartbeat', startTs: 10n, primary: utf8('a'), ttlMs: 2 ** 50 })).toMatchObject({
      lock: { ttlMs: 2 ** 50 },
    });
    expect(run(checkStatus(10n, 'a', { currentTs: EXPIRED }))).toMatchObject({ action: 'none' });
    expect(run({ type: 'cleanup', startTs: 10n, primary: utf8('a'), currentTs: EXPIRED })).toMatchObject(
      failure({ type: 'locked' }),
    );
    expect(run(checkStatus(10n, 'b', { currentTs: EXPIRED }))).toMatchObject(failure({ type: 'primary-mismatch' }));
    expect(run(checkStatus(10n, 'a', { currentTs: LATEST_TS }))).toMatchObject({ action: 'expired-rollback' });
    expect(run(commit(10n, 20n, 'a'))).toMatchObject(failure({ type: 'lock-not-found' }));
  });

  test('T-25 an expired async commit is decided by its secondaries, and a late prewrite then fails', () => {
    run(prewrite(10n, { a: '1' }, { isAsync: true, secondaries: [utf8('b')] }), 20n);
    expect(run(checkStatus(10n, 'a', { currentTs: EXPIRED }))).toMatchObject({
      action: 'none',
      lock: { isAsync: true },
    });
    expect(secondaries(10n, 'a')).toMatchObject({ locks: [{ minCommitTs: 20n }] });
    expect(secondaries(10n, 'b')).toEqual({ type: 'secondaries', locks: [], commitTs: 0n });
    expect(run(prewrite(10n, { b: '1' }, { isAsync: true, primary: utf8('a') }), 30n)).toMatchObject(
      failure({ reason: 'self-rolled-back' }),
    );
  });
});

test('a plain request does nothing if one of its keys is locked, and otherwise commits after the last commit of its keys', () => {
  run(prewrite(10n, {}, { mutations: [mutation('b', '', { op: 'lock' })] }));
  expect(execute([put('a', '1'), cas('b', undefined, '1')], 15n).map(({ type }) => type)).toEqual(['locked', 'locked']);
  expect(valueOf('a')).toBeUndefined();
  run(commit(10n, 20n, 'b'));
  execute([put('a', '1'), cas('b', undefined, '1')], 20n);
  expect(['a', 'b'].map((key) => records().state(utf8(key)).changedTs)).toEqual([21n, 21n]);
});

test('a key state is forgotten only without a lock and below the safe point', () => {
  execute([put('old', '1'), put('locked', '1')], 5n);
  execute([put('new', '1')], 15n);
  run(prewrite(20n, { locked: '2' }));
  safePoints.safePoint = 10n;
  const keys = ['old', 'new', 'locked'].map(utf8);
  run({ type: 'forget-keys', keys });
  expect(keys.map((key) => records().state(key).touchedTs)).toEqual([0n, 15n, 5n]);
});

test.each([
  [prewrite(0n, { a: '' }), 'invalid timestamp'],
  [commit(1n, LATEST_TS, 'a'), 'invalid timestamp'],
  [prewrite(1n, { a: '' }, { lockTtlMs: 2 ** 63 }), 'invalid timestamp or time to live'],
  [prewrite(1n, { ['k'.repeat(17)]: '' }), 'max key size exceeded'],
  [prewrite(1n, {}, { mutations: [mutation('a', ''), mutation('a', '')] }), 'same key twice'],
  [prewrite(1n, {}, { mutations: [mutation('a', '', { ttlMs: 2 ** 48 })] }), 'time to live is too large'],
])('a command that could not be stored or executed does not enter the log (%#)', (command, problem) => {
  expect(commandProblem(command, 16)).toContain(problem);
});

describe('a pessimistic lock', () => {
  const unlock = (startTs: bigint, forUpdateTs: bigint, key: string) =>
    run({ type: 'pessimistic-rollback', startTs, forUpdateTs, keys: [utf8(key)] });
  const asResolver = { isForPessimisticLock: true, rollsBackIfAbsent: true, currentTs: EXPIRED } as const;

  test('conflicts with a later commit unless it is forced, and then lets its transaction write over that commit', () => {
    execute([put('a', '1')], 20n);
    expect(run(pessimisticLock(10n, 'a'))).toMatchObject(
      failure({ reason: 'pessimistic-retry', conflictCommitTs: 20n }),
    );
    expect(run(pessimisticLock(10n, 'a', { isForced: true }))).toMatchObject({
      keys: [{ value: utf8('1'), conflictTs: 20n }],
    });
    expect(run(pessimisticLock(30n, 'a'))).toMatchObject(failure({ lock: { type: 'pessimistic', forUpdateTs: 20n } }));
    expect(run(prewriteLocked(10n, 20n, 'a', { isOnePhase: true }), 40n)).toEqual(prewritten(0n, 40n));
    expect([valueOf('a'), lockOn('a')]).toEqual(['locked', undefined]);
  });

  test('locks all keys or none, and skips absent ones on request', () => {
    execute([put('b', '1')], 5n);
    const keys = ['a', 'b'].map(utf8);
    expect(run(pessimisticLock(10n, 'a', { keys, absentKeys: keys }))).toMatchObject(
      failure({ type: 'already-exists' }),
    );
    expect(run(pessimisticLock(10n, 'b', { keys, skipsAbsent: true }))).toMatchObject({
      keys: [{ value: undefined }, { value: utf8('1') }],
    });
    expect([lockOn('a'), lockOn('b')?.startTs]).toEqual([undefined, 10n]);
  });

  test('that was lost fails the prewrite if the key has changed, even if a late request has put it back', () => {
    run(pessimisticLock(10n, 'a'));
    expect(run(checkStatus(10n, 'a', asResolver))).toMatchObject({ action: 'expired-unlock' });
    execute([put('a', '1')], 20n);
    expect(run(prewriteLocked(10n, 10n, 'a'))).toMatchObject(failure({ code: 'lock-lost' }));
    run(pessimisticLock(10n, 'a', { isForced: true }));
    expect(run(prewriteLocked(10n, 10n, 'a'))).toMatchObject(failure({ code: 'lock-lost' }));
    expect(run(prewriteLocked(10n, 10n, 'unchanged'))).toEqual(prewritten());
  });

  test('passes its pushed timestamp and its time to live on to the prewrite', () => {
    run(pessimisticLock(10n, 'a', { minCommitTs: 11n, lockTtlMs: 9_000 }));
    run(checkStatus(10n, 'a', { callerStartTs: 50n }));
    run(prewriteLocked(10n, 10n, 'a', { minCommitTs: 11n }));
    expect(lockOn('a')).toMatchObject({ type: 'put', minCommitTs: 51n, ttlMs: 9_000 });
  });

  test('is not removed by the late rollback of an earlier attempt, and neither is a prewritten lock', () => {
    run(pessimisticLock(10n, 'a', { forUpdateTs: 20n }));
    unlock(10n, 19n, 'a');
    expect(lockOn('a')?.type).toBe('pessimistic');
    run(prewriteLocked(10n, 20n, 'a'));
    unlock(10n, LATEST_TS, 'a');
    expect(lockOn('a')?.type).toBe('put');
  });

  test('does not count towards an async commit, and a commit only removes it', () => {
    run(pessimisticLock(10n, 'a'));
    expect(secondaries(10n, 'a')).toMatchObject({ locks: [], commitTs: 0n });
    run(pessimisticLock(11n, 'b'));
    run(commit(11n, 20n, 'b'));
    expect([valueOf('b'), lockOn('b')]).toEqual([undefined, undefined]);
  });

  test('T-11 that names a former primary does not get its transaction rolled back', () => {
    expect(run(checkStatus(10n, 'former', asResolver))).toMatchObject({ action: 'absent-ignored' });
    expect(run(prewriteLocked(10n, 10n, 'former', { primary: utf8('new') }))).toEqual(prewritten());
    expect(run(checkStatus(10n, 'former', asResolver))).toMatchObject(failure({ type: 'primary-mismatch' }));
    expect(lockOn('former')?.type).toBe('put');
  });

  test('T-12 is refused when it arrives again after the commit, even if it is forced', () => {
    const request = pessimisticLock(10n, 'a', { isForced: true });
    run(request);
    run(prewriteLocked(10n, 10n, 'a'));
    expect(run(request)).toMatchObject(failure({ code: 'invalid' }));
    run(commit(10n, 20n, 'a'));
    expect(run(request)).toMatchObject(failure({ code: 'already-committed' }));
    expect(run(checkStatus(10n, 'a', { currentTs: EXPIRED }))).toMatchObject({ commitTs: 20n });
  });
});

test('an outcome is found in any earlier batch that is not written yet', () => {
  const [withOutcome, empty] = [buffer, new WriteBuffer(buffer.engine)];
  withOutcome.addOutcome(new CommandKeys().of(utf8('a')), 10n, 20n);
  for (const below of [
    [withOutcome, empty],
    [empty, withOutcome],
  ]) {
    const newest = new WriteBuffer(buffer.engine, () => below);
    expect([newest.bufferedOutcome('a', 10n), newest.bufferedOutcome('a', 11n)]).toEqual([20n, undefined]);
  }
});
