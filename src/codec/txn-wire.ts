/** Converts transactional requests and responses to and from braid.txn.v1. The contract lists the fields that each type uses. */
import { EMPTY_BYTES } from '../base/bytes.ts';
import * as wire from '../gen/braid/txn/v1/txn.ts';
import { asRevision, revisionBits } from '../meta/revision.ts';
import {
  type AbortCode,
  type Assertion,
  type ConflictReason,
  type KeyError,
  LOCK_TYPES,
  type LockInfo,
  TIMESTAMP_REASONS,
} from '../meta/txn.ts';
import { BadMessageError } from './bad-message-error.ts';
import { limitedInput } from './request-limits.ts';
import { GUARD_TYPES, type Mutation, type MutationOp, type StatusAction } from './txn-command.ts';
import type { EntryAt, ReadOptions, TxnCallOptions, TxnRequest, TxnResponse } from './txn-request.ts';

/** The position of a name in each of these lists is its number on the wire. */
const ASSERTIONS: readonly Assertion[] = ['none', 'exists', 'not-exists'];
const REQUEST_TYPES: readonly (TxnRequest['type'] | undefined)[] = [
  undefined,
  'get',
  'scan',
  'prewrite',
  'commit',
  'rollback',
  'resolve',
  'check-status',
  'check-secondaries',
  'heartbeat',
  'cleanup',
  'validate',
  'scan-locks',
  'resolve-region',
  'versioning',
  'collect',
  'pessimistic-lock',
  'pessimistic-rollback',
  'resolved-ts',
];
const OPS: readonly MutationOp[] = ['put', 'delete', 'lock', 'insert', 'check-not-exists'];
const ISOLATIONS: readonly NonNullable<ReadOptions['isolation']>[] = [
  'snapshot',
  'read-committed',
  'read-committed-check',
];
const RESPONSE_TYPES: readonly (TxnResponse['type'] | undefined)[] = [
  undefined,
  'done',
  'failed',
  'entries',
  'prewritten',
  'status',
  'secondaries',
  'locks',
  'versioning-state',
  'acquired',
  'resolved',
];
const ERROR_TYPES: readonly (KeyError['type'] | undefined)[] = [
  undefined,
  'locked',
  'conflict',
  'already-exists',
  'assertion-failed',
  'commit-ts-expired',
  'lock-not-found',
  'txn-not-found',
  'primary-mismatch',
  'too-early',
  'abort',
  'deadlock',
];
const ACTIONS: readonly StatusAction[] = [
  'none',
  'expired-rollback',
  'absent-rollback',
  'pushed',
  'expired-unlock',
  'absent-ignored',
];
const REASONS: readonly ConflictReason[] = [
  'optimistic',
  'self-rolled-back',
  'read-changed',
  'read-committed',
  'pessimistic-retry',
  'late-constraint',
];
const ABORT_CODES: readonly AbortCode[] = ['too-old', 'already-committed', 'invalid', 'unsupported', 'lock-lost'];

const STRICT = 1;
/** The meaning of these flags depends on the type of the request. */
const FIRST = 2;
const SECOND = 4;
const THIRD = 8;
const FOURTH = 16;

const flag = (isSet: boolean | undefined, bit: number): number => (isSet === true ? bit : 0);
const has = ({ flags }: wire.Request, bits: number): boolean => (flags & bits) !== 0;

const NO_REQUEST = wire.Request.decode(EMPTY_BYTES);
const NO_RESPONSE = wire.Response.decode(EMPTY_BYTES);
const NO_ERROR = wire.KeyError.decode(EMPTY_BYTES);
const NO_ENTRY = wire.Entry.decode(EMPTY_BYTES);

function named<Name>(names: readonly (Name | undefined)[], number: number, what: string): Name {
  return names[number] ?? required<Name>(undefined, `known ${what}`);
}

function required<T>(value: T | undefined, what: string): T {
  if (value === undefined) {
    throw new Error(`the message has no ${what}`);
  }
  return value;
}

export function encodeTxnRequest(request: TxnRequest, options: TxnCallOptions): Uint8Array {
  const m = Object.assign({ ...NO_REQUEST }, requestFields(request));
  m.type = REQUEST_TYPES.indexOf(request.type);
  m.flags |= flag(options.isStrict, STRICT);
  m.lockWaitMs = Math.ceil(options.lockWaitMs ?? 0);
  m.commitBeforeMs = options.commitBeforeMs ?? 0;
  m.reason = options.reason === undefined ? 0 : TIMESTAMP_REASONS.indexOf(options.reason);
  m.otherKey = options.otherKey ?? EMPTY_BYTES;
  return wire.Request.encode(m).finish();
}

function requestFields(r: TxnRequest): Partial<wire.Request> {
  switch (r.type) {
    case 'get':
      return { keys: [...r.keys], flags: flag(r.isOptional, FIRST), ...readFields(r) };
    case 'scan':
      return {
        ranges: [r.range],
        limit: r.limit,
        maxBytes: r.maxBytes === Infinity ? 0 : r.maxBytes,
        flags: flag(r.reverse, FIRST) | flag(r.keysOnly, SECOND) | flag(r.isOptional, THIRD),
        ...readFields(r),
      };
    case 'prewrite':
      return {
        ts: `${r.startTs}`,
        secondTs: `${r.minCommitTs}`,
        thirdTs: `${r.maxCommitTs}`,
        forUpdateTs: `${r.forUpdateTs ?? 0}`,
        keys: [...r.reads],
        mutations: r.mutations.map(toWireMutation),
        primary: r.primary,
        ttlMs: r.lockTtlMs,
        limit: r.txnSize,
        ranges: [...(r.readRanges ?? [])],
        secondaries: [...r.secondaries],
        // A store that does not know the third flag ignores the ranges too, and therefore takes ordinary locks.
        flags: flag(r.isOnePhase, r.readRanges === undefined ? FIRST : THIRD) | flag(r.isAsync, SECOND),
      };
    case 'pessimistic-lock':
      return {
        ts: `${r.startTs}`,
        secondTs: `${r.minCommitTs}`,
        forUpdateTs: `${r.forUpdateTs}`,
        keys: [...r.keys],
        primary: r.primary,
        ttlMs: r.lockTtlMs,
        secondaries: [...r.absentKeys],
        flags: flag(r.returnsValues, FIRST) | flag(r.skipsAbsent, SECOND) | flag(r.isForced, THIRD),
      };
    case 'pessimistic-rollback':
      return { ts: `${r.startTs}`, forUpdateTs: `${r.forUpdateTs}`, keys: [...r.keys] };
    case 'resolved-ts':
      return { ts: `${r.ts}`, ranges: [r.range] };
    case 'commit':
    case 'resolve':
      return { ts: `${r.startTs}`, secondTs: `${r.commitTs}`, keys: [...r.keys] };
    case 'rollback':
    case 'check-secondaries':
      return { ts: `${r.startTs}`, keys: [...r.keys] };
    case 'check-status':
      return {
        ts: `${r.startTs}`,
        secondTs: `${r.currentTs}`,
        thirdTs: `${r.callerStartTs}`,
        primary: r.primary,
        flags:
          flag(r.rollsBackIfAbsent, FIRST) |
          flag(r.forcesSyncCommit, SECOND) |
          flag(r.verifiesPrimary, THIRD) |
          flag(r.isForPessimisticLock, FOURTH),
      };
    case 'heartbeat':
      return { ts: `${r.startTs}`, primary: r.primary, ttlMs: r.ttlMs };
    case 'cleanup':
      return { ts: `${r.startTs}`, secondTs: `${r.currentTs}`, primary: r.primary };
    case 'validate':
      return {
        ts: `${r.startTs}`,
        secondTs: `${r.commitTs}`,
        thirdTs: `${r.readTs ?? 0}`,
        keys: [...r.keys],
        ranges: [...r.ranges],
      };
    case 'scan-locks':
      return { ts: `${r.maxTs}`, ranges: [r.range], limit: r.limit };
    case 'resolve-region':
      return {
        resolvedLocks: r.transactions.map(({ startTs }) => `${startTs}`),
        committedLocks: r.transactions.map(({ commitTs }) => `${commitTs}`),
      };
    case 'versioning':
      return {
        ts: `${r.reader?.id ?? 0}`,
        flags:
          flag(r.enables, FIRST) |
          flag(r.reader?.type === 'snapshot', SECOND) |
          flag(r.reader?.type === 'backup', THIRD),
      };
    case 'collect':
      return { ts: `${r.safePoint}`, secondTs: `${r.outcomeSafePoint}`, flags: flag(r.isQuick, FIRST) };
  }
}

const readFields = (read: ReadOptions): Partial<wire.Request> => ({
  ts: `${read.ts}`,
  isolation: ISOLATIONS.indexOf(read.isolation ?? 'snapshot'),
  resolvedLocks: read.resolvedLocks?.map(String) ?? [],
  committedLocks: read.committedLocks?.map(String) ?? [],
});

const toWireMutation = ({ op, key, value, ttlMs, expireAtMs, assertion, guard, added }: Mutation): wire.Mutation => ({
  op: OPS.indexOf(op),
  key,
  value,
  ttlMs,
  assertion: ASSERTIONS.indexOf(assertion),
  guard: guard === undefined ? 0 : GUARD_TYPES.indexOf(guard.type) + 1,
  forUpdateTs: `${guard?.forUpdateTs ?? 0}`,
  expireAtMs: expireAtMs ?? 0,
  added: added?.toString(),
});

/**
 * Keys and values are views of `bytes`.
 * @throws BadMessageError
 */
export function decodeTxnRequest(bytes: Uint8Array): {
  readonly request: TxnRequest;
  readonly options: TxnCallOptions;
} {
  try {
    const m = wire.Request.decode(limitedInput(bytes));
    const options = {
      lockWaitMs: m.lockWaitMs,
      isStrict: has(m, STRICT),
      commitBeforeMs: m.commitBeforeMs === 0 ? undefined : m.commitBeforeMs,
      reason: m.reason === 0 ? undefined : TIMESTAMP_REASONS[m.reason],
      otherKey: m.otherKey.length === 0 ? undefined : m.otherKey,
    };
    return { request: requestOf(m), options };
  } catch (cause) {
    throw new BadMessageError('braid.txn.v1.Request', cause);
  }
}

function mutationOf(m: wire.Mutation): Mutation {
  return {
    op: named(OPS, m.op, 'operation'),
    key: m.key,
    value: m.value,
    ttlMs: m.ttlMs,
    assertion: named(ASSERTIONS, m.assertion, 'assertion'),
    ...(m.expireAtMs !== 0 && { expireAtMs: m.expireAtMs }),
    ...(m.added !== undefined && { added: Number(m.added) }),
    ...(m.guard !== 0 && {
      guard: { type: named(GUARD_TYPES, m.guard - 1, 'guard'), forUpdateTs: BigInt(m.forUpdateTs) },
    }),
  };
}

function requestOf(m: wire.Request): TxnRequest {
  const type = named(REQUEST_TYPES, m.type, 'type of request');
  const { keys, primary, limit } = m;
  const ts = BigInt(m.ts);
  const secondTs = BigInt(m.secondTs);
  const thirdTs = BigInt(m.thirdTs);
  const forUpdateTs = BigInt(m.forUpdateTs);
  const resolvedLocks = m.resolvedLocks.map(BigInt);
  const committedLocks = m.committedLocks.map(BigInt);
  const isolation = named(ISOLATIONS, m.isolation, 'isolation level');
  switch (type) {
    case 'get':
      return { type, ts, keys, isolation, resolvedLocks, committedLocks, ...(has(m, FIRST) && { isOptional: true }) };
    case 'scan':
      return {
        type,
        ts,
        isolation,
        resolvedLocks,
        committedLocks,
        range: required(m.ranges[0], 'range'),
        reverse: has(m, FIRST),
        keysOnly: has(m, SECOND),
        limit,
        maxBytes: m.maxBytes === 0 ? Infinity : m.maxBytes,
        ...(has(m, THIRD) && { isOptional: true }),
      };
    case 'prewrite':
      return {
        type,
        startTs: ts,
        primary,
        mutations: m.mutations.map(mutationOf),
        lockTtlMs: m.ttlMs,
        txnSize: limit,
        minCommitTs: secondTs,
        isOnePhase: has(m, FIRST | THIRD),
        isAsync: has(m, SECOND),
        secondaries: m.secondaries,
        maxCommitTs: thirdTs,
        reads: keys,
        ...(has(m, THIRD) && { readRanges: m.ranges }),
        ...(forUpdateTs !== 0n && { forUpdateTs }),
      };
    case 'pessimistic-lock':
      return {
        type,
        startTs: ts,
        forUpdateTs,
        primary,
        keys,
        absentKeys: m.secondaries,
        lockTtlMs: m.ttlMs,
        minCommitTs: secondTs,
        returnsValues: has(m, FIRST),
        skipsAbsent: has(m, SECOND),
        isForced: has(m, THIRD),
      };
    case 'pessimistic-rollback':
      return { type, startTs: ts, forUpdateTs, keys };
    case 'resolved-ts':
      return { type, ts, range: required(m.ranges[0], 'range') };
    case 'commit':
    case 'resolve':
      return { type, startTs: ts, commitTs: secondTs, keys };
    case 'rollback':
    case 'check-secondaries':
      return { type, startTs: ts, keys };
    case 'check-status':
      return {
        type,
        startTs: ts,
        primary,
        callerStartTs: thirdTs,
        currentTs: secondTs,
        rollsBackIfAbsent: has(m, FIRST),
        forcesSyncCommit: has(m, SECOND),
        verifiesPrimary: has(m, THIRD),
        ...(has(m, FOURTH) && { isForPessimisticLock: true }),
      };
    case 'heartbeat':
      return { type, startTs: ts, primary, ttlMs: m.ttlMs };
    case 'cleanup':
      return { type, startTs: ts, primary, currentTs: secondTs };
    case 'validate':
      return {
        type,
        startTs: ts,
        commitTs: secondTs,
        keys,
        ranges: m.ranges,
        ...(thirdTs !== 0n && { readTs: thirdTs }),
      };
    case 'scan-locks':
      return { type, range: required(m.ranges[0], 'range'), maxTs: ts, limit };
    case 'resolve-region':
      return {
        type,
        transactions: resolvedLocks.map((startTs, i) => ({
          startTs,
          commitTs: required(committedLocks[i], 'commit timestamp'),
        })),
      };
    case 'versioning':
      return {
        type,
        enables: has(m, FIRST),
        ...(has(m, SECOND) && { reader: { type: 'snapshot', id: 0n } }),
        ...(has(m, THIRD) && { reader: { type: 'backup', id: ts } }),
      };
    case 'collect':
      return { type, safePoint: ts, outcomeSafePoint: secondTs, ...(has(m, FIRST) && { isQuick: true }) };
  }
}

export function encodeTxnResponse(response: TxnResponse): Uint8Array {
  const type = RESPONSE_TYPES.indexOf(response.type);
  return wire.Response.encode({ ...NO_RESPONSE, type, ...responseFields(response) }).finish();
}

function responseFields(r: TxnResponse): Partial<wire.Response> {
  switch (r.type) {
    case 'done':
      return {};
    case 'failed':
      return { errors: r.errors.map(toWireError) };
    case 'entries':
      return { entries: r.entries.map(toWireEntry), range: r.rest, detail: flag(r.checksCommitTime, 1) };
    case 'prewritten':
      return { ts: `${r.minCommitTs}`, secondTs: `${r.onePhaseCommitTs}` };
    case 'status':
      return { ts: `${r.commitTs}`, locks: r.lock ? [toWireLock(r.lock)] : [], detail: ACTIONS.indexOf(r.action) };
    case 'secondaries':
      return { ts: `${r.commitTs}`, locks: r.locks.map(toWireLock) };
    case 'locks':
      return { locks: r.locks.map(toWireLock) };
    case 'versioning-state':
      return { range: r.range, locks: r.oldestLock ? [toWireLock(r.oldestLock)] : [], detail: Number(r.isVersioned) };
    case 'acquired':
      return { acquired: r.keys.map(({ value, conflictTs }) => ({ value, conflictTs: `${conflictTs}` })) };
    case 'resolved':
      return { ts: `${r.ts}`, secondTs: `${r.revision}`, detail: Number(r.isVersioned) };
  }
}

function toWireEntry({ key, found, error }: EntryAt): wire.Entry {
  if (found === undefined) {
    return { ...NO_ENTRY, key, error: toWireError(error) };
  }
  const { value, expireAtMs, revision, commitTs } = found;
  return { key, value, expireAtMs, revision: `${revisionBits(revision)}`, commitTs: `${commitTs}` };
}

const toWireLock = (lock: LockInfo): wire.Lock => ({
  ...lock,
  type: LOCK_TYPES.indexOf(lock.type),
  startTs: `${lock.startTs}`,
  minCommitTs: `${lock.minCommitTs}`,
  secondaries: [...lock.secondaries],
  forUpdateTs: `${lock.forUpdateTs ?? 0}`,
  waiters: lock.waiters ?? 0,
});

function toWireError(e: KeyError): wire.KeyError {
  const m = { ...NO_ERROR, type: ERROR_TYPES.indexOf(e.type) };
  switch (e.type) {
    case 'locked':
    case 'deadlock':
    case 'primary-mismatch':
      return { ...m, lock: toWireLock(e.lock) };
    case 'conflict':
      return {
        ...m,
        key: e.key,
        ts: `${e.conflictStartTs}`,
        secondTs: `${e.conflictCommitTs}`,
        detail: REASONS.indexOf(e.reason),
      };
    case 'assertion-failed':
      return {
        ...m,
        key: e.key,
        ts: `${e.existingStartTs}`,
        secondTs: `${e.existingCommitTs}`,
        detail: ASSERTIONS.indexOf(e.assertion),
      };
    case 'commit-ts-expired':
      return { ...m, key: e.key, ts: `${e.minCommitTs}` };
    case 'already-exists':
    case 'lock-not-found':
      return { ...m, key: e.key };
    case 'txn-not-found':
      return { ...m, key: e.primary };
    case 'too-early':
      return { ...m, ts: `${e.sinceTs}` };
    case 'abort':
      return { ...m, message: e.message, detail: ABORT_CODES.indexOf(e.code) };
  }
}

/**
 * Keys and values are views of `bytes`.
 * @throws BadMessageError
 */
export function decodeTxnResponse(bytes: Uint8Array): TxnResponse {
  try {
    return responseOf(wire.Response.decode(bytes));
  } catch (cause) {
    throw new BadMessageError('braid.txn.v1.Response', cause);
  }
}

function responseOf(m: wire.Response): TxnResponse {
  const { detail, range } = m;
  const ts = BigInt(m.ts);
  const secondTs = BigInt(m.secondTs);
  const locks = m.locks.map(lockOf);
  const type = named(RESPONSE_TYPES, m.type, 'type of response');
  switch (type) {
    case 'done':
      return { type };
    case 'failed':
      required(m.errors[0], 'error');
      return { type, errors: m.errors.map(errorOf) };
    case 'entries':
      return { type, entries: m.entries.map(entryOf), rest: range, ...(detail !== 0 && { checksCommitTime: true }) };
    case 'prewritten':
      return { type, minCommitTs: ts, onePhaseCommitTs: secondTs };
    case 'status':
      return { type, commitTs: ts, lock: locks[0], action: named(ACTIONS, detail, 'action') };
    case 'secondaries':
      return { type, locks, commitTs: ts };
    case 'locks':
      return { type, locks };
    case 'versioning-state':
      return {
        type,
        range: required(range, 'range'),
        isVersioned: detail !== 0,
        ...(locks[0] && { oldestLock: locks[0] }),
      };
    case 'acquired':
      return { type, keys: m.acquired.map(({ value, conflictTs }) => ({ value, conflictTs: BigInt(conflictTs) })) };
    case 'resolved':
      return { type, ts, revision: secondTs, isVersioned: detail !== 0 };
  }
}

const entryOf = ({ key, value, expireAtMs, revision, commitTs, error }: wire.Entry): EntryAt =>
  error === undefined
    ? { key, found: { value, expireAtMs, revision: asRevision(BigInt(revision)), commitTs: BigInt(commitTs) } }
    : { key, error: errorOf(error) };

const lockOf = ({ forUpdateTs, waiters, ...m }: wire.Lock): LockInfo => ({
  ...m,
  type: named(LOCK_TYPES, m.type, 'type of lock'),
  startTs: BigInt(m.startTs),
  minCommitTs: BigInt(m.minCommitTs),
  ...(forUpdateTs !== '0' && { forUpdateTs: BigInt(forUpdateTs) }),
  ...(waiters !== 0 && { waiters }),
});

function errorOf(m: wire.KeyError): KeyError {
  const { detail, key, message } = m;
  const ts = BigInt(m.ts);
  const secondTs = BigInt(m.secondTs);
  const lock = m.lock && lockOf(m.lock);
  const type = named(ERROR_TYPES, m.type, 'type of error');
  switch (type) {
    case 'locked':
    case 'primary-mismatch':
      return { type, lock: required(lock, 'lock') };
    case 'deadlock':
      // Only TiKV's protocol carries the cycle.
      return { type, lock: required(lock, 'lock'), cycle: [] };
    case 'conflict':
      return { type, reason: named(REASONS, detail, 'reason'), key, conflictStartTs: ts, conflictCommitTs: secondTs };
    case 'assertion-failed':
      return {
        type,
        key,
        assertion: named(ASSERTIONS, detail, 'assertion'),
        existingStartTs: ts,
        existingCommitTs: secondTs,
      };
    case 'commit-ts-expired':
      return { type, key, minCommitTs: ts };
    case 'already-exists':
    case 'lock-not-found':
      return { type, key };
    case 'txn-not-found':
      return { type, primary: key };
    case 'too-early':
      return { type, sinceTs: ts };
    case 'abort':
      return { type, code: named(ABORT_CODES, detail, 'code'), message };
  }
}
