/** What a transaction of the SDK notes, sends and reports at each of its limits. */
import { getEventListeners } from 'node:events';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { EMPTY_BYTES, fromUtf8, utf8 } from '../../../src/base/bytes.ts';
import { connectCore, connectWith } from '../../../src/client/connect.ts';
import type { CallLimits } from '../../../src/client/core/call.ts';
import type { ClientCore } from '../../../src/client/core/client-core.ts';
import { BATCH_GROUPS_MAX, BATCH_KEYS_MAX, BATCH_WRITE_BYTES_TARGET } from '../../../src/client/core/defaults.ts';
import {
  AbortError,
  EntryTooLargeError,
  UnavailableError,
  UndeterminedResultError,
} from '../../../src/client/core/errors.ts';
import { utf8Codec } from '../../../src/client/kv/codecs.ts';
import { Attempt } from '../../../src/client/txn/attempt.ts';
import { checkOf, limitsOf, TxnCalls } from '../../../src/client/txn/calls.ts';
import type { CommitPlan } from '../../../src/client/txn/commit-plan.ts';
import { Commit } from '../../../src/client/txn/commit.ts';
import { withOutcome } from '../../../src/client/txn/failures.ts';
import { IN_ORDER_KEYS_MAX, ONE_PHASE_BYTES_MAX, ONE_PHASE_KEYS_MAX } from '../../../src/client/txn/limits.ts';
import { ReadsAt } from '../../../src/client/txn/reads.ts';
import { TransactionRun, writeAtomically } from '../../../src/client/txn/run.ts';
import { SnapshotSource } from '../../../src/client/txn/snapshot.ts';
import type { TxnCallOptions, TxnRequest } from '../../../src/codec/txn-request.ts';
import { sleep } from '../../../src/env/clock.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import { tsAt } from '../../../src/meta/timestamp.ts';
import { type KeyError, type LockInfo, TRANSACTION_BYTES_MAX } from '../../../src/meta/txn.ts';
import { json } from '../../../src/index.ts';
import { numbered, span, stub } from '../../support/stubs.ts';
import { mutation, pessimisticLock } from '../../support/txn-requests.ts';
import { FakeCluster } from './fake-cluster.ts';

const ALL = span('', '');
const failed = (error: KeyError) => ({ type: 'failed', errors: [error] }) as const;
const lockOn = (key: string): LockInfo => ({
  type: 'put',
  key: utf8(key),
  primary: utf8(key),
  startTs: tsAt(5),
  ttlMs: 10,
  minCommitTs: 0n,
  txnSize: 1,
  isAsync: false,
  secondaries: [],
});
const locked = (key: string) => ({ type: 'locked', lock: lockOn(key) }) as const;
let cluster: FakeCluster;
let core: ClientCore;
let limits: CallLimits;
let sent: { request: TxnRequest; options: TxnCallOptions; limits: CallLimits; isWrite: boolean }[];
/** Runs before each request is sent. */
let onSend: (request: TxnRequest) => unknown;

const drive = <T>(promise: Promise<T>) => cluster.clock.drive(promise);
const connect = async () =>
  (await drive(connectWith(cluster.env, { pd: 'pd:1' }))).withCodec({ key: utf8Codec, value: utf8Codec });

beforeEach(async () => {
  cluster = new FakeCluster({ splits: ['m'] });
  ['a', 'c', 'n', 'x'].forEach((key) => cluster.put(key, '1'));
  core = await drive(connectCore(cluster.env, { pd: 'pd:1' }));
  await drive(Promise.all(['a', 'x'].map((key) => core.locate(utf8(key), limitsOf(core, 5_000)))));
  [limits, sent, onSend] = [limitsOf(core, 5_000), [], () => {}];
  const run = core.run.bind(core);
  core.run = async (kind, args, own, map) => {
    const { request, options } = args as (typeof sent)[number];
    sent.push({ request, options, limits: own, isWrite: kind.isWrite });
    await onSend(request);
    return run(kind, args, own, map);
  };
});

describe('an attempt', () => {
  test('counts a replaced write once, up to the limit of bytes', () => {
    const attempt = new Attempt(core, limits, false);
    attempt.write(utf8('a'), utf8('123'), 0);
    attempt.write(utf8('b'), undefined, 0);
    attempt.write(utf8('a'), stub({ length: TRANSACTION_BYTES_MAX - 2 }), 0);
    expect(attempt.writtenBytes).toBe(TRANSACTION_BYTES_MAX);
    expect(() => attempt.write(utf8('c'), undefined, 0)).toThrow('the limit is');
  });

  test('answers from its writes, and notes every other key and the earliest expiry', async () => {
    const attempt = new Attempt(core, limits, false);
    const has = (key: string) => drive(attempt.has(span(key, `${key}\0`)));
    attempt.write(utf8('a'), undefined, 0);
    attempt.write(utf8('b'), utf8('2'), 0);
    expect([await has('a'), await has('b'), await attempt.get([utf8('a')]), attempt.hasBegun]).toEqual([
      false,
      true,
      [undefined],
      false,
    ]);
    cluster.put('c', '1', { expireAtMs: 2e12 });
    cluster.put('n', '3', { expireAtMs: 3e12 });
    expect([await has('c'), await has('d'), sent[0]?.request]).toMatchObject([
      true,
      false,
      { keysOnly: true, limit: 1 },
    ]);
    const found = await drive(attempt.get(['x', 'b', 'n', 'o', 'x'].map(utf8)));
    expect([found.map((one) => one && fromUtf8(one.value)), sent[2]]).toMatchObject([
      ['1', '2', '3', undefined, '1'],
      { request: { keys: ['n', 'o', 'x'].map(utf8) }, options: { isStrict: true, lockWaitMs: 1_000 }, isWrite: false },
    ]);
    attempt.write(utf8('x'), undefined, 0);
    expect([attempt.keysOnlyRead().map(fromUtf8), attempt.readSet.firstExpiryMs]).toEqual([['c', 'd', 'n', 'o'], 2e12]);
    const conflicts = (isSerializable: boolean) =>
      [
        { key: utf8('a') },
        { key: utf8('d') },
        { key: utf8('e'), end: utf8('n') },
        { key: utf8('e'), end: utf8('o') },
      ].map((write) => attempt.conflictsWith(write, isSerializable));
    expect([conflicts(true), conflicts(false)]).toEqual([
      [true, true, false, true],
      [true, false, false, false],
    ]);
    await drive(attempt.lifetime.settle(core));
    await expect(has('b')).rejects.toThrow('await is probably missing');
    await expect(attempt.get([utf8('b')])).rejects.toThrow('await is probably missing');
    expect(() => attempt.open(stub({}))).toThrow('await is probably missing');
  });

  test.each([
    [false, span('', 'c\0')],
    [true, span('c', '')],
  ])('notes a scan (reverse: %s) as far as the function has seen it', async (reverse, range) => {
    const attempt = new Attempt(core, limits, false);
    const cursor = attempt.open({ range: ALL, reverse, limit: 9, keysOnly: false });
    expect(attempt.readSet.ranges()).toEqual([]);
    cursor.handOut(stub({ key: utf8('c'), value: utf8('1'), expireAtMs: 7 }));
    void attempt.get([utf8('x')]);
    const settled = attempt.lifetime.settle(core);
    cursor.handOut(stub({ key: utf8('d') }));
    cursor.finish();
    await drive(settled);
    expect([
      attempt.readSet.ranges(),
      attempt.keysOnlyRead(),
      attempt.readSet.firstExpiryMs,
      attempt.conflictsWith({ key: utf8('c') }, true),
    ]).toEqual([[range], [], 7, true]);
    expect(() => cursor.handOut(stub({}))).toThrow('await is probably missing');
  });

  test.each([
    [Infinity, false, 3],
    [9, false, 1],
    [9, true, 3],
  ])(
    'that stays too early for a scan of %d keys (restarted: %s) sends %i requests at each of three timestamps',
    async (limit, hasRestarted, count) => {
      cluster.txn.before = ({ type }) => (type === 'scan' ? failed({ type: 'too-early', sinceTs: 1n }) : undefined);
      const request = { range: ALL, reverse: false, limit: 9, keysOnly: false };
      await expect(
        drive(new Attempt(core, limits, hasRestarted).open({ ...request, limit }).page(request)),
      ).rejects.toMatchObject({ code: 'TransactionRestart' });
      expect(cluster.txn.log.filter((step) => step !== 'timestamp')).toHaveLength(3 * count);
    },
  );
});

test('a scan shows the buffered writes in order across regions, and validates only what it has shown', async () => {
  const db = await connect();
  const scan = (options: object) =>
    drive(
      db.transaction(async (tx) => {
        ['b', 'm', 'z'].forEach((key) => tx.put(key, '2'));
        tx.delete('c');
        cluster.txn.log.length = 0;
        return (await tx.scan(span('', 'z'), options).toArray()).map(({ key }) => key).join('');
      }),
    ).then(async (keys) => {
      await cluster.clock.advance(100);
      return `${keys} ${cluster.txn.log.filter((step) => step === 'scan' || step === 'validate').length}`;
    });
  expect([
    await scan({ reverse: true }),
    await scan({}),
    await scan({ limit: 2 }),
    await scan({ limit: 1, reverse: true }),
    await scan({ limit: 0 }),
  ]).toEqual(['xnmba 4', 'abmnx 4', 'ab 1', 'x 1', ' 0']);
});

test('the reads check their options, and report details and bad entries', async () => {
  cluster.put('b', '{');
  cluster.put('c', '1', { expireAtMs: 2e12 });
  const view = await drive((await connect()).withCodec({ value: json() }).snapshot());
  const onBadEntry = vi.fn();
  const [details, range] = [{ details: true } as const, span('b', 'd')];
  const entry = await drive(view.get('c', details));
  expect([entry, await drive(view.has('c')), await drive(view.has('d')), await drive(view.get('d'))]).toMatchObject([
    { key: 'c', value: 1, revision: expect.any(BigInt) },
    true,
    false,
    undefined,
  ]);
  expect(await drive(view.scan(range, { ...details, onBadEntry }).toArray({ max: 1 }))).toEqual([entry]);
  expect(await drive(view.scan(span('c', 'd'))[Symbol.asyncIterator]().next())).toEqual({
    done: false,
    value: { key: 'c', value: 1 },
  });
  expect(onBadEntry).toHaveBeenCalledOnce();
  await expect(drive(view.scan(range).toArray())).rejects.toMatchObject({ code: 'Codec' });
  await expect(drive(view.scan(range, { keysOnly: true }).toArray({ max: 1 }))).rejects.toThrow('more than 1');
  await expect(drive(view.get('a', { detail: true } as never))).rejects.toThrow('detail');
  expect(() => view.scan(ALL, { limt: 1 } as object)).toThrow('limt');
  expect(() => view.scan(span('b', 'a'))).toThrow('scan');
});

describe('a read', () => {
  const found = {
    key: utf8('c'),
    found: { value: EMPTY_BYTES, expireAtMs: 0, revision: asRevision(0n), commitTs: 1n },
  };
  const blocked = { key: utf8('d'), error: locked('d') };

  test.each([
    [false, true, span('c\0', 'k')],
    [true, true, span('', 'c')],
    [false, false, span('e', 'k')],
    [true, false, span('', 'f')],
  ])('of a page (reverse: %s, locked: %s) continues where the store stopped', async (reverse, isLocked, rest) => {
    cluster.txn.before = () => ({
      type: 'entries',
      entries: isLocked ? [found, blocked, found] : [found],
      rest: span('e', 'f'),
    });
    expect(
      await drive(new ReadsAt(core, 9n).page({ range: span('', 'k'), reverse, limit: 9, keysOnly: false }, limits)),
    ).toEqual({ entries: [{ key: utf8('c'), value: EMPTY_BYTES }], rest });
  });

  test('names the lock shortly before its deadline', async () => {
    cluster.txn.before = () => ({
      type: 'entries',
      entries: [blocked],
      rest: undefined,
    });
    onSend = () => sleep(cluster.clock, sent.at(-1)!.options.lockWaitMs!, 'test');
    await expect(drive(new ReadsAt(core, 9n).get([utf8('d')], limitsOf(core, 1_500)))).rejects.toThrow(
      '"d" was still locked',
    );
    expect(sent).toHaveLength(2);
  });

  test('asks for fewer keys until the answer fits', async () => {
    const tooLarge = Object.create(EntryTooLargeError.prototype) as Error;
    const get = () => drive(new ReadsAt(core, 9n).get(['a', 'b', 'c'].map(utf8), limits));
    onSend = (request) => request.type === 'get' && request.keys.length > 1 && Promise.reject(tooLarge);
    expect((await get()).map((one) => one !== undefined)).toEqual([true, false, true]);
    onSend = () => Promise.reject(tooLarge);
    expect([await get().catch((error: unknown) => error === tooLarge), sent.length]).toEqual([true, 7]);
  });
});

test('a snapshot reads only its ranges, and only while it is open', async () => {
  const open = () => drive(SnapshotSource.open(core, [span('a', 'b'), span('x', 'y')], () => limits));
  const source = await open();
  expect([
    await drive(source.get([utf8('x')])),
    await drive(source.has(span('a', 'a\0'))),
    sent.at(-1)?.request,
  ]).toMatchObject([[{}], true, { keysOnly: true, limit: 1 }]);
  expect(() => source.get([utf8('b')])).toThrow('not within the snapshot');
  await expect(source.has(span('b', 'b\0'))).rejects.toThrow('not within the snapshot');
  cluster.txn.before = () => failed({ type: 'too-early', sinceTs: 1n });
  await expect(drive(source.get([utf8('a')]))).rejects.toMatchObject({ code: 'TooOld' });
  cluster.txn.before = () => failed({ type: 'abort', code: 'unsupported', message: '' });
  await expect(drive(source.get([utf8('a')]))).rejects.toMatchObject({ code: 'Unsupported' });
  await expect(open()).rejects.toMatchObject({ code: 'Unsupported' });
  expect([cluster.txn.holds.size, new Set([source.close(), source.close()]).size]).toEqual([1, 1]);
  await drive(source.close());
  await expect(drive(source.get([utf8('a')]))).rejects.toThrow('after it was closed');
  expect([cluster.txn.holds.size, core.holds.size, getEventListeners(core.destroyed, 'abort')]).toEqual([0, 0, []]);
});

describe('a commit', () => {
  const writes = (...keys: string[]) => keys.map((key) => mutation(key, '2'));
  const many = (count: number) => numbered(count, (i) => `b${10_000 + i}`);
  const steps = () =>
    sent
      .map(({ request }) =>
        request.type === 'prewrite' && request.isOnePhase
          ? 'one-phase'
          : `${request.type}${'keys' in request ? request.keys.length : ''}`,
      )
      .join(' ');

  async function commit(more: Partial<CommitPlan>) {
    const plan = {
      startTs: cluster.txn.timestamp(),
      startedMs: cluster.clock.monoMs() - 99.5,
      mutations: writes('a'),
      writtenBytes: 0,
      readKeys: [],
      readRanges: [],
      firstExpiryMs: Infinity,
      isContended: false,
      ...more,
    };
    const outcome = await drive(new Commit(core, plan, limits).run().catch((error: unknown) => error));
    await cluster.clock.advance(1_100);
    return outcome;
  }

  test.each<[Partial<CommitPlan>, RegExp]>([
    [{ readKeys: many(ONE_PHASE_KEYS_MAX - 1).map(utf8) }, /^one-phase$/],
    [{ readKeys: many(ONE_PHASE_KEYS_MAX).map(utf8) }, /^prewrite validate/],
    [{ readKeys: [utf8('b')], writtenBytes: ONE_PHASE_BYTES_MAX - 1 }, /^one-phase$/],
    [
      { readKeys: [utf8('b')], writtenBytes: ONE_PHASE_BYTES_MAX, mutations: writes('a', 'c') },
      /^prewrite validate1 commit2$/,
    ],
    [{ writtenBytes: ONE_PHASE_BYTES_MAX + 1, mutations: writes('a', 'c') }, /^prewrite commit1 commit1$/],
    [{ readKeys: ['b', 'x'].map(utf8) }, /^prewrite validate1 validate1 commit1$/],
    [{ mutations: writes('a', 'x') }, /^prewrite one-phase commit1$/],
    [{ mutations: writes('a', 'x'), readKeys: [utf8('b')] }, /^prewrite one-phase commit1$/],
    [{ mutations: writes('a', 'x'), readKeys: [utf8('b')], isContended: true }, /^prewrite prewrite validate1 /],
    [{ mutations: writes('a', 'x'), needsHeartbeats: true }, /^prewrite prewrite commit1 commit1$/],
    [{ mutations: writes('a', 'x').map((one) => ({ ...one, ttlMs: 9 })) }, /^prewrite prewrite commit1 commit1$/],
    [{ readRanges: [span('b', 'c')] }, /^one-phase$/],
    [{ guard: () => Promise.reject(new Error('lost')) }, /^prewrite rollback1$/],
    [
      { readRanges: numbered(2 * BATCH_GROUPS_MAX + 1, () => span('b', 'c')) },
      new RegExp(`^prewrite( validate0){${2 * BATCH_GROUPS_MAX + 1}} commit1$`),
    ],
  ])('takes the fewest steps that its size allows (%#)', async (plan, expected) => {
    await commit(plan);
    expect(steps()).toMatch(expected);
    expect(sent[0]).toMatchObject({
      request: { lockTtlMs: 3_100, isAsync: false, maxCommitTs: 0n },
      options: { isStrict: true },
    });
    expect(
      sent.filter(({ request, isWrite, options }) =>
        request.type === 'validate' ? isWrite || options.isStrict !== true : !isWrite,
      ),
    ).toEqual([]);
  });

  test.each<[number, boolean, KeyError, string, number]>([
    [IN_ORDER_KEYS_MAX, false, locked('b'), 'prewrite prewrite rollback1', 0],
    [IN_ORDER_KEYS_MAX, true, locked('b'), 'prewrite', 50],
    [IN_ORDER_KEYS_MAX + 1, false, locked('b'), 'prewrite prewrite rollback1', 50],
    [IN_ORDER_KEYS_MAX + 1, true, locked('b'), 'prewrite prewrite rollback1', 50],
    [2, true, { type: 'too-early', sinceTs: 1n }, 'prewrite prewrite rollback1', 50],
  ])(
    'of %i keys (contended: %s) that fails in its first region removes what it has locked (%#)',
    async (count, isContended, error, ...expected) => {
      cluster.txn.before = (request) =>
        request.type === 'prewrite' && fromUtf8(request.mutations[0]!.key) !== 'x' ? failed(error) : undefined;
      await commit({ mutations: writes(...many(count - 1), 'x'), isContended, needsHeartbeats: true });
      expect([steps(), sent[0]?.options.lockWaitMs]).toEqual(expected);
    },
  );

  test.each([1, 2, 3, 4])('fails if validation %i of four does', async (which) => {
    let count = 0;
    cluster.txn.before = ({ type }) => (type === 'validate' && ++count === which ? failed(locked('b')) : undefined);
    expect(await commit({ readKeys: ['b', 'x'].map(utf8), readRanges: [ALL] })).toMatchObject({ reason: 'locked' });
    expect([cluster.get('a'), cluster.txn.locks.size]).toEqual(['1', 0]);
  });

  test.each<[KeyError, object]>([
    [{ type: 'lock-not-found', key: EMPTY_BYTES }, { reason: 'rolled-back' }],
    [{ type: 'commit-ts-expired', key: EMPTY_BYTES, minCommitTs: 0n }, { reason: 'expired' }],
    [
      { type: 'conflict', reason: 'self-rolled-back', key: EMPTY_BYTES, conflictStartTs: 1n, conflictCommitTs: 1n },
      { reason: 'rolled-back' },
    ],
    [
      { type: 'already-exists', key: EMPTY_BYTES },
      { message: expect.stringContaining('unexpected answer'), outcome: 'not-applied' },
    ],
  ])('whose primary is refused is rolled back (%#)', async (error, outcome) => {
    cluster.txn.before = ({ type }) => (type === 'commit' ? failed(error) : undefined);
    expect([await commit({ mutations: writes('a', 'x'), needsHeartbeats: true }), steps()]).toMatchObject([
      outcome,
      'prewrite prewrite commit1 rollback1 rollback1',
    ]);
  });

  test('whose primary comes last and fails removes the other locks', async () => {
    cluster.txn.before = (request) =>
      request.type === 'prewrite' && request.isOnePhase ? failed(locked('x')) : undefined;
    expect([await commit({ mutations: writes('a', 'x') }), steps(), cluster.txn.locks.size]).toMatchObject([
      { reason: 'locked' },
      'prewrite one-phase rollback1',
      0,
    ]);
  });

  test('validates its ranges itself if the store has only taken locks', async () => {
    cluster.txn.before = (request) =>
      request.type === 'prewrite' && request.isOnePhase
        ? cluster.txn.execute({ ...request, isOnePhase: false }, ALL)
        : undefined;
    expect([await commit({ readRanges: [span('b', 'c')] }), steps()]).toMatchObject([
      { type: 'committed' },
      'one-phase validate0 commit1',
    ]);
  });

  test('takes two phases if a split has moved a key that was only read', async () => {
    cluster.split('b');
    expect([await commit({ readKeys: [utf8('c')] }), steps()]).toMatchObject([
      { type: 'committed' },
      'one-phase prewrite validate1 commit1',
    ]);
  });

  test('leaves expiry to the stores, and continues after a split', async () => {
    onSend = () => sent.length === 3 && cluster.split('b');
    expect(
      await commit({ mutations: writes('a', 'c', 'x'), firstExpiryMs: 3e12, needsHeartbeats: true }),
    ).toMatchObject({
      type: 'committed',
    });
    expect([steps(), sent[0]?.request, sent[3]?.options]).toMatchObject([
      'prewrite prewrite commit2 commit1 commit1 commit1',
      { maxCommitTs: 0n },
      { commitBeforeMs: 3e12 },
    ]);
    await commit({ firstExpiryMs: 2e12 });
    expect(sent.at(-1)?.request).toMatchObject({ maxCommitTs: tsAt(2e12) - 1n });
  });

  test.each([
    [undefined, 'not-applied'],
    [failed(locked('a')), 'unknown'],
    [{ type: 'status', commitTs: 0n, lock: lockOn('a'), action: 'none' } as const, 'unknown'],
  ])('without an answer has failed only once its primary is rolled back (%#)', async (status, outcome) => {
    onSend = ({ type }) => type === 'prewrite' && Promise.reject(new UndeterminedResultError('first failure'));
    cluster.txn.before = () => status;
    expect(await commit({})).toMatchObject({ outcome, message: expect.stringContaining('first failure') });
    expect(sent[1]).toMatchObject({
      isWrite: true,
      request: { rollsBackIfAbsent: true, forcesSyncCommit: true, verifiesPrimary: false },
    });
  });

  test('sends heartbeats past the queue, and cleans up with time of its own', async () => {
    limits = limitsOf(core, 2_000);
    await commit({ mutations: writes('a', 'x'), guard: () => sleep(cluster.clock, 1_100, 'test') });
    expect([sent[2], sent.at(-1)?.limits.timeoutMs]).toMatchObject([
      { request: { ttlMs: 4_100 }, limits: { isKeepAlive: true } },
      5_000,
    ]);
  });
});

describe('groups', () => {
  test.each([
    [BATCH_KEYS_MAX + 1, 0, [BATCH_KEYS_MAX, 1]],
    [3, BATCH_WRITE_BYTES_TARGET / 2 - 1, [2, 1]],
    [2, BATCH_WRITE_BYTES_TARGET / 2, [1, 1]],
    [1, BATCH_WRITE_BYTES_TARGET, [1]],
  ])('of %i items of %i bytes have the sizes %j', async (count, bytes, expected) => {
    const sizes: number[] = [];
    await new TxnCalls(core).inGroups(
      numbered(count, () => 'a'),
      { keyOf: utf8, bytesOf: () => bytes, send: async ({ length }) => void sizes.push(length) },
      limits,
    );
    expect(sizes).toEqual(expected);
  });

  test.each([
    [true, 1, 1],
    [false, BATCH_GROUPS_MAX, BATCH_GROUPS_MAX + 1],
  ])(
    '(in order: %s) are bounded, and all end before the first failure is reported',
    async (isInOrder, inFlight, total) => {
      let [begun, ended] = [0, 0];
      const send = async () => {
        await sleep(cluster.clock, ++begun, 'test');
        throw new Error(`failure ${++ended}.`);
      };
      const all = new TxnCalls(core).inGroups(
        numbered(BATCH_GROUPS_MAX + 1, () => 'a'),
        { keyOf: utf8, bytesOf: () => BATCH_WRITE_BYTES_TARGET, send, isInOrder },
        limits,
      );
      expect(begun).toBe(inFlight);
      await expect(drive(all)).rejects.toThrow('failure 1.');
      expect(ended).toBe(total);
    },
  );
});

test('a missing primary is rolled back only for an expired lock', () => {
  expect([15, 16].map((ms) => checkOf(lockOn('a'), tsAt(ms)))).toMatchObject(
    [false, true].map((rollsBackIfAbsent) => ({ rollsBackIfAbsent, forcesSyncCommit: false, verifiesPrimary: true })),
  );
});

test('an error keeps its kind and its details where the outcome allows', () => {
  const down = new UnavailableError('down', { details: { store: 1 } });
  expect(withOutcome(down, 'not-applied')).toBe(down);
  expect([
    withOutcome(down, 'unknown'),
    withOutcome(new AbortError(''), 'unknown'),
    withOutcome(new UndeterminedResultError(''), 'not-applied'),
  ]).toMatchObject([
    { code: 'UndeterminedResult', details: { store: 1 } },
    { code: 'Aborted', outcome: 'unknown' },
    { code: 'Internal', outcome: 'not-applied' },
  ]);
});

describe('a run', () => {
  test.each([
    ['serializable', 2],
    ['snapshot', 0],
  ] as const)(
    'with the isolation %s sends %i validations, and each write with its own TTL',
    async (isolation, count) => {
      const { signal } = new AbortController();
      const requests: TxnRequest[] = [];
      cluster.txn.before = (request) => void requests.push(request);
      await drive(
        (await connect()).transaction(
          async (tx) => {
            await tx.get('x');
            await tx.scan(span('n', 'z'))[Symbol.asyncIterator]().next();
            tx.put('a', '', { ttlMs: 5 });
            tx.put('b', '', { ttlMs: 9_000 });
            tx.delete('c');
            expect(() => tx.put('d', '', { ttl: 5 } as object)).toThrow('ttl');
          },
          { isolation, signal },
        ),
      );
      expect([
        requests.filter(({ type }) => type === 'validate').length,
        requests[2],
        getEventListeners(signal, 'abort'),
      ]).toMatchObject([count, { mutations: [5, 9_000, 0].map((ttlMs) => ({ ttlMs })) }, []]);
    },
  );

  test.each([
    [{ attemptsMax: 1 }, 'its only attempt: "a" is being written'],
    [{ attemptsMax: 2 }, 'all of its 2 attempts'],
    [{ timeoutMs: 1_000 }, 'last conflict: "a"'],
  ])('with %j ends with "%s"', async (options, text) => {
    const conflict = failed(locked('a'));
    core.run = async (_kind, _args, _limits, map) => map(conflict as never, stub({}));
    core.timestamps.take = async () => 5n;
    core.env.rng.float = () => 0.5;
    const startsMs: number[] = [];
    const run = new TransactionRun(
      core,
      { attemptsMax: Infinity, ...options, isSerializable: true, limits: limitsOf(core, 1_000) },
      (attempt) => {
        startsMs.push(cluster.clock.monoMs());
        attempt.write(utf8('a'), undefined, 0);
      },
    );
    await expect(drive(run.run())).rejects.toMatchObject({
      message: expect.stringContaining(text),
      hint: expect.stringContaining('hot keys'),
      details: { key: 'a' },
    });
    const pausesMs = startsMs.slice(1).map((ms, i) => Math.round(ms - startsMs[i]!));
    expect([pausesMs.slice(0, 6), core.turns.isEmpty]).toEqual([
      [4, 8, 16, 30, 44, 40].slice(0, pausesMs.length),
      true,
    ]);
  });

  test('that only reads still asks its guard, and has a start timestamp only after a read', async () => {
    const run = (body: (attempt: Attempt) => unknown, more = {}) =>
      drive(new TransactionRun(core, { limits, attemptsMax: 1, isSerializable: true, ...more }, body).run());
    expect([await run(() => 7), await run((attempt) => attempt.get([utf8('a')]), { hasDetails: true })]).toMatchObject([
      { value: 7, startTs: undefined },
      { startTs: expect.any(BigInt), commitTs: undefined },
    ]);
    await expect(run(() => 7, { guard: async () => () => Promise.reject(new Error('lost')) })).rejects.toThrow('lost');
    await run((attempt) => ['a', 'x'].forEach((key) => attempt.write(utf8(key), undefined, 0)));
    expect(sent[1]).toMatchObject({ options: { lockWaitMs: 50 }, limits: { isStep: true } });
    const late = run(
      (attempt) => sleep(cluster.clock, 100, 'test').then(() => attempt.write(utf8('c'), undefined, 0)),
      { limits: limitsOf(core, 100) },
    );
    await expect(late).rejects.toMatchObject({
      message: 'the transaction took longer than 100 ms',
      hint: expect.stringContaining('raise timeoutMs'),
    });
  });

  test('of an atomic batch gives all writes one result', async () => {
    const write = () =>
      drive(
        writeAtomically(
          core,
          ['a', 'c'].map((key) => ({ key: utf8(key), value: undefined, ttlMs: 0 })),
          limits,
        ),
      );
    expect([await write(), cluster.keys()]).toEqual([
      [{ type: 'written' }, { type: 'written' }],
      ['n', 'x'],
    ]);
    for (const [error, code] of [
      [new UnavailableError(''), 'Unavailable'],
      [new Error('other'), 'Internal'],
    ] as const) {
      onSend = () => Promise.reject(error);
      expect(await write()).toMatchObject([{ error: { code } }, { error: { code } }]);
    }
  });
});

describe('the hold of a safe point', () => {
  const open = (own = limits) => drive(SnapshotSource.open(core, [], () => own));

  test('is renewed past the queue even after a failure, and is dropped when PD refuses it', async () => {
    const { signal } = new AbortController();
    const call = vi
      .fn<
        (
          method: unknown,
          request: { TTL: string },
          options: { isKeepAlive: boolean; signal?: AbortSignal },
        ) => Promise<object>
      >()
      .mockResolvedValue({ header: { error: { type: 0 } }, minSafePoint: '5' });
    core.timestamps.take = async () => 5n;
    Object.assign(core.pd, { call });
    const source = await open({ ...limits, signal });
    call.mockResolvedValue({ header: { error: { type: 1, message: 'no' } } });
    await cluster.clock.advance(30_000);
    await source.close();
    await expect(open()).rejects.toThrow('PD refused the safe point');
    await cluster.clock.advance(30_000);
    expect(call.mock.calls.map(([, { TTL }, { isKeepAlive }]) => `${TTL} ${isKeepAlive}`)).toEqual([
      '60 false',
      '60 true',
      '60 true',
      '0 false',
      '60 false',
      '0 false',
    ]);
    expect(call.mock.calls[0]?.[2].signal?.aborted).toBe(true);
  });

  test('ends with its client, and so do the reads', async () => {
    const source = await open();
    await drive(core.close(1_000));
    expect(() => source.get([])).toThrow('the client is closed');
    expect(() => source.open()).toThrow('the client is closed');
    await expect(open()).rejects.toThrow('snapshot: the client is closed');
  });
});

describe('after the function has returned', () => {
  test('the first failed read fails the transaction immediately, and nothing else', async () => {
    const { lifetime } = new Attempt(core, limits, false);
    lifetime.beginRead();
    const settled = lifetime.settle(core);
    ['first', 'second'].forEach((text) => void lifetime.failRead(new Error(text)));
    await expect(drive(settled)).rejects.toThrow('first');
    lifetime.seal();
    expect(() => lifetime.use()).not.toThrow();
  });

  test('a late use is reported with what it means for the commit', async () => {
    const { lifetime } = new Attempt(core, limits, false);
    await drive(lifetime.settle(core));
    expect(() => lifetime.failRead(new Error('own'))).toThrow('own');
    expect(() => lifetime.use()).toThrow('await is probably missing');
    for (const [isCommitted, outcome, text] of [
      [true, 'unknown', 'only the earlier writes'],
      [false, 'not-applied', 'nothing was written'],
    ] as const) {
      expect(() => lifetime.requireNoLateUse(isCommitted)).toThrow(
        expect.objectContaining({ outcome, message: expect.stringContaining(text) }),
      );
    }
  });
});

test.each([
  [64, 2, 2],
  [65, 2, 1],
  [1, 1, 1],
])(
  'a transaction of %i keys and at most %i attempts takes %i while others wait for one of its keys',
  async (count, attemptsMax, attempts) => {
    const turn = await core.turns.take(['b0'], 5_000, undefined);
    void core.turns.take(['b0'], 5_000, undefined).then((next) => next.leave());
    cluster.clock.setTimer(20, () => turn.leave(), 'test');
    const run = new TransactionRun(core, { limits, attemptsMax, isSerializable: true }, (attempt) =>
      numbered(count, (i) => attempt.write(utf8(`b${i}`), undefined, 0)),
    );
    expect(await drive(run.run())).toMatchObject({ attempts });
  },
);

test('every request says whether it writes, and goes to the region of its first key', async () => {
  const [primary, range, startTs] = [utf8('x'), span('x', ''), 5n];
  const keys = [primary];
  const reads: TxnRequest[] = [
    { type: 'scan-locks', range, maxTs: 5n, limit: 0 },
    { type: 'resolved-ts', range, ts: 5n },
    { type: 'versioning', enables: false },
    { type: 'scan', ts: 5n, range: span('a', 'y'), reverse: true, limit: 1, maxBytes: 9, keysOnly: false },
  ];
  const writes: TxnRequest[] = [
    pessimisticLock(startTs, 'x'),
    { type: 'pessimistic-rollback', startTs, forUpdateTs: 5n, keys },
    { type: 'resolve', startTs, commitTs: 6n, keys },
    { type: 'resolve-region', transactions: [] },
    { type: 'check-secondaries', startTs, keys },
    { type: 'heartbeat', startTs, primary, ttlMs: 1 },
    { type: 'cleanup', startTs, primary, currentTs: 6n },
    { type: 'collect', safePoint: 1n, outcomeSafePoint: 1n },
  ];
  for (const request of [...reads, ...writes]) {
    const { region } = await drive(new TxnCalls(core).sendToRegion(request, limits, { at: primary }));
    expect([fromUtf8(region.start), sent.at(-1)?.isWrite], request.type).toEqual(['m', writes.includes(request)]);
  }
});
