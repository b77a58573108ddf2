/** The codecs of braid.txn.v1: round trips and arbitrary input. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BadMessageError } from '../../src/codec/bad-message-error.ts';
import type { TxnRequest, TxnResponse } from '../../src/codec/txn-request.ts';
import { decodeTxnRequest, encodeTxnRequest, decodeTxnResponse, encodeTxnResponse } from '../../src/codec/txn-wire.ts';
import { asRevision } from '../../src/meta/revision.ts';
import type { KeyError } from '../../src/meta/txn.ts';
import { runsOf } from '../support/replay.ts';
import { bytes as key, longBytes as value, range, safeInt, uint64 as ts } from './codec-arbitraries.ts';

const some = <T>(item: fc.Arbitrary<T>, minLength = 0) => fc.array(item, { minLength, maxLength: 3 });
const of = <const Type extends string, Fields>(
  type: Type,
  fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> },
) => fc.record(fields).map((rest) => ({ type, ...(rest as Fields) }));

const keys = some(key);
const flag = fc.boolean();
const assertion = fc.constantFrom('none', 'exists', 'not-exists');
const reading = {
  ts,
  isolation: fc.constantFrom('snapshot', 'read-committed', 'read-committed-check'),
  resolvedLocks: some(ts),
  committedLocks: some(ts),
};
const mutation = fc.record({
  op: fc.constantFrom('put', 'delete', 'lock', 'insert', 'check-not-exists'),
  key,
  value,
  ttlMs: safeInt,
  assertion,
});

const request: fc.Arbitrary<TxnRequest> = fc.oneof(
  of('get', { ...reading, keys }),
  of('scan', {
    ...reading,
    range,
    reverse: flag,
    keysOnly: flag,
    limit: safeInt,
    maxBytes: fc.constantFrom(1, 2 ** 40, Infinity),
  }),
  of('prewrite', {
    startTs: ts,
    primary: key,
    mutations: some(mutation),
    lockTtlMs: safeInt,
    txnSize: safeInt,
    minCommitTs: ts,
    isOnePhase: flag,
    isAsync: flag,
    secondaries: keys,
    maxCommitTs: ts,
    reads: keys,
  }),
  of('commit', { startTs: ts, commitTs: ts, keys }),
  of('resolve', { startTs: ts, commitTs: ts, keys }),
  of('rollback', { startTs: ts, keys }),
  of('check-secondaries', { startTs: ts, keys }),
  of('check-status', {
    startTs: ts,
    primary: key,
    callerStartTs: ts,
    currentTs: ts,
    rollsBackIfAbsent: flag,
    forcesSyncCommit: flag,
    verifiesPrimary: flag,
  }),
  of('heartbeat', { startTs: ts, primary: key, ttlMs: safeInt }),
  of('pessimistic-lock', {
    startTs: ts,
    forUpdateTs: ts,
    primary: key,
    keys,
    absentKeys: keys,
    lockTtlMs: fc.nat(),
    minCommitTs: ts,
    returnsValues: fc.boolean(),
    skipsAbsent: fc.boolean(),
    isForced: fc.boolean(),
  }),
  of('pessimistic-rollback', { startTs: ts, forUpdateTs: ts, keys }),
  of('resolved-ts', { ts, range }),
  of('cleanup', { startTs: ts, primary: key, currentTs: ts }),
  of('validate', { startTs: ts, commitTs: ts, keys, ranges: some(range) }),
  of('scan-locks', { range, maxTs: ts, limit: safeInt }),
  of('resolve-region', { transactions: some(fc.record({ startTs: ts, commitTs: ts })) }),
  of('versioning', { enables: flag }),
  of('collect', { safePoint: ts, outcomeSafePoint: ts }),
);
const call = fc.record({ request, options: fc.record({ lockWaitMs: fc.nat(), isStrict: flag }) });

const lock = fc.record({
  type: fc.constantFrom('put', 'delete', 'lock'),
  key,
  primary: key,
  startTs: ts,
  minCommitTs: ts,
  ttlMs: safeInt,
  txnSize: safeInt,
  isAsync: flag,
  secondaries: keys,
});
const error: fc.Arbitrary<KeyError> = fc.oneof(
  of('locked', { lock }),
  of('primary-mismatch', { lock }),
  of('conflict', {
    reason: fc.constantFrom('optimistic', 'self-rolled-back', 'read-changed', 'read-committed'),
    key,
    conflictStartTs: ts,
    conflictCommitTs: ts,
  }),
  of('already-exists', { key }),
  of('lock-not-found', { key }),
  of('assertion-failed', { key, assertion, existingStartTs: ts, existingCommitTs: ts }),
  of('commit-ts-expired', { key, minCommitTs: ts }),
  of('txn-not-found', { primary: key }),
  of('too-early', { sinceTs: ts }),
  of('abort', {
    code: fc.constantFrom('too-old', 'already-committed', 'invalid', 'unsupported'),
    message: fc.string(),
  }),
);
const entry = fc.oneof(
  fc.record({ key, error }),
  fc.record({ key, found: fc.record({ value, expireAtMs: safeInt, revision: ts.map(asRevision), commitTs: ts }) }),
);
const response: fc.Arbitrary<TxnResponse> = fc.oneof(
  of('done', {}),
  of('failed', { errors: some(error, 1) }),
  of('entries', { entries: some(entry), rest: fc.option(range, { nil: undefined }) }),
  of('prewritten', { minCommitTs: ts, onePhaseCommitTs: ts }),
  of('status', {
    commitTs: ts,
    lock: fc.option(lock, { nil: undefined }),
    action: fc.constantFrom('none', 'expired-rollback', 'absent-rollback', 'pushed'),
  }),
  of('secondaries', { locks: some(lock), commitTs: ts }),
  of('locks', { locks: some(lock) }),
  of('versioning-state', { range, isVersioned: flag }),
);

function check<T>(
  messages: fc.Arbitrary<T>,
  encode: (message: T) => Uint8Array,
  decode: (bytes: Uint8Array) => T,
): void {
  test('is decoded to what was encoded', async () => {
    await fc.assert(
      fc.property(messages, (message) => {
        expect(decode(encode(message))).toEqual(message);
      }),
      { numRuns: runsOf(1500) },
    );
  });

  test('is either decoded or refused when it is cut off or changed', async () => {
    const changes = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 4 });
    await fc.assert(
      fc.property(messages, changes, fc.nat(20), (message, changed, cut) => {
        const whole = encode(message);
        const bytes = new Uint8Array(whole.subarray(0, Math.max(0, whole.length - cut)));
        for (const [at, byte] of changed) {
          bytes[at % bytes.length] = byte;
        }
        let decoded: T;
        try {
          decoded = decode(bytes);
        } catch (failure) {
          expect(failure).toBeInstanceOf(BadMessageError);
          return;
        }
        expect(() => decode(encode(decoded))).not.toThrow();
      }),
      { numRuns: runsOf(5000) },
    );
  });
}

describe('a request', () => {
  check<ReturnType<typeof decodeTxnRequest>>(
    call,
    (one) => encodeTxnRequest(one.request, one.options),
    decodeTxnRequest,
  );
});

describe('a response', () => {
  check(response, encodeTxnResponse, decodeTxnResponse);
});
