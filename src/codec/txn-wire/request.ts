/** braid.txn.v1.Request, written by hand because every read and commit of a transaction passes here. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import { BadMessageError } from '../bad-message-error.ts';
import { REQUEST_FIELDS_MAX } from '../request-limits.ts';
import { GUARD_TYPES, type Mutation, type MutationOp } from '../txn-command.ts';
import type { ReadOptions, TxnCallOptions, TxnRequest } from '../txn-request.ts';
import { WireReader } from '../wire-reader.ts';
import { WireWriter } from '../wire-writer.ts';
import {
  ASSERTIONS,
  fixed,
  named,
  readRange,
  required,
  section,
  varint,
  writeByteStrings,
  writeEach,
  writeRange,
} from './fields.ts';
import { TIMESTAMP_REASONS } from '../../meta/txn.ts';

const TYPES: readonly (TxnRequest['type'] | undefined)[] = [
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

const TYPE = varint(1);
const FLAGS = varint(2);
const TS = fixed(3);
const SECOND_TS = fixed(4);
const THIRD_TS = fixed(5);
const KEYS = section(6);
const MUTATIONS = section(7);
const PRIMARY = section(8);
const TTL_MS = varint(9);
const LIMIT = varint(10);
const LOCK_WAIT_MS = varint(11);
const RANGES = section(12);
const MAX_BYTES = varint(13);
const SECONDARIES = section(14);
const ISOLATION = varint(15);
const RESOLVED_LOCKS = fixed(16);
const COMMITTED_LOCKS = fixed(17);
const FOR_UPDATE_TS = fixed(18);
const COMMIT_BEFORE_MS = varint(19);
const REASON = varint(20);
const OTHER_KEY = section(21);

const MUTATION_OP = varint(1);
const MUTATION_KEY = section(2);
const MUTATION_VALUE = section(3);
const MUTATION_TTL_MS = varint(4);
const MUTATION_ASSERTION = varint(5);
const MUTATION_GUARD = varint(6);
const MUTATION_FOR_UPDATE_TS = fixed(7);
const MUTATION_EXPIRE_AT_MS = varint(8);
const MUTATION_ADDED = fixed(9);

const STRICT = 1;
/** The meaning of these flags depends on the type of the request. */
const FIRST = 2;
const SECOND = 4;
const THIRD = 8;
const FOURTH = 16;

const flag = (isSet: boolean, bit: number): number => (isSet ? bit : 0);

/** An estimate of everything but keys and values, for the writer's first allocation. */
const FIXED_BYTES_GUESS = 160;

/** @param payloadBytes about how many bytes its keys and values have */
export function encodeTxnRequest(request: TxnRequest, options: TxnCallOptions, payloadBytes: number = 0): Uint8Array {
  const w = new WireWriter(FIXED_BYTES_GUESS + payloadBytes);
  w.optionalBytes(OTHER_KEY, options.otherKey ?? EMPTY_BYTES);
  w.optionalNumber(REASON, options.reason === undefined ? 0 : TIMESTAMP_REASONS.indexOf(options.reason));
  w.optionalNumber(COMMIT_BEFORE_MS, options.commitBeforeMs ?? 0);
  w.optionalNumber(LOCK_WAIT_MS, Math.ceil(options.lockWaitMs ?? 0));
  const flags = writeFields(w, request);
  w.optionalNumber(FLAGS, flags | flag(options.isStrict === true, STRICT));
  w.optionalNumber(TYPE, TYPES.indexOf(request.type));
  return w.finish();
}

/** Returns the flags of the request. */
function writeFields(w: WireWriter, request: TxnRequest): number {
  switch (request.type) {
    case 'get':
      writeByteStrings(w, KEYS, request.keys);
      writeReadOptions(w, request);
      return flag(request.isOptional === true, FIRST);
    case 'scan':
      w.optionalNumber(MAX_BYTES, request.maxBytes === Infinity ? 0 : request.maxBytes);
      w.optionalNumber(LIMIT, request.limit);
      writeEach(w, RANGES, [request.range], writeRange);
      writeReadOptions(w, request);
      return flag(request.reverse, FIRST) | flag(request.keysOnly, SECOND) | flag(request.isOptional === true, THIRD);
    case 'pessimistic-lock':
      w.optionalFixed64(FOR_UPDATE_TS, request.forUpdateTs);
      writeByteStrings(w, SECONDARIES, request.absentKeys);
      w.optionalNumber(TTL_MS, request.lockTtlMs);
      w.optionalBytes(PRIMARY, request.primary);
      writeByteStrings(w, KEYS, request.keys);
      writeTimestamps(w, request.startTs, request.minCommitTs);
      return flag(request.returnsValues, FIRST) | flag(request.skipsAbsent, SECOND) | flag(request.isForced, THIRD);
    case 'pessimistic-rollback':
      w.optionalFixed64(FOR_UPDATE_TS, request.forUpdateTs);
      writeByteStrings(w, KEYS, request.keys);
      writeTimestamps(w, request.startTs);
      return 0;
    case 'resolved-ts':
      writeEach(w, RANGES, [request.range], writeRange);
      writeTimestamps(w, request.ts);
      return 0;
    case 'prewrite':
      w.optionalFixed64(FOR_UPDATE_TS, request.forUpdateTs ?? 0n);
      writeByteStrings(w, SECONDARIES, request.secondaries);
      writeEach(w, RANGES, request.readRanges ?? [], writeRange);
      w.optionalNumber(LIMIT, request.txnSize);
      w.optionalNumber(TTL_MS, request.lockTtlMs);
      w.optionalBytes(PRIMARY, request.primary);
      writeEach(w, MUTATIONS, request.mutations, writeMutation);
      writeByteStrings(w, KEYS, request.reads);
      writeTimestamps(w, request.startTs, request.minCommitTs, request.maxCommitTs);
      // A store that does not know the third flag ignores the ranges too, and therefore takes ordinary locks.
      return flag(request.isOnePhase, request.readRanges === undefined ? FIRST : THIRD) | flag(request.isAsync, SECOND);
    case 'commit':
    case 'resolve':
      writeByteStrings(w, KEYS, request.keys);
      writeTimestamps(w, request.startTs, request.commitTs);
      return 0;
    case 'rollback':
    case 'check-secondaries':
      writeByteStrings(w, KEYS, request.keys);
      writeTimestamps(w, request.startTs);
      return 0;
    case 'check-status':
      w.optionalBytes(PRIMARY, request.primary);
      writeTimestamps(w, request.startTs, request.currentTs, request.callerStartTs);
      return (
        flag(request.rollsBackIfAbsent, FIRST) |
        flag(request.forcesSyncCommit, SECOND) |
        flag(request.verifiesPrimary, THIRD) |
        flag(request.isForPessimisticLock === true, FOURTH)
      );
    case 'heartbeat':
      w.optionalNumber(TTL_MS, request.ttlMs);
      w.optionalBytes(PRIMARY, request.primary);
      writeTimestamps(w, request.startTs);
      return 0;
    case 'cleanup':
      w.optionalBytes(PRIMARY, request.primary);
      writeTimestamps(w, request.startTs, request.currentTs);
      return 0;
    case 'validate':
      writeEach(w, RANGES, request.ranges, writeRange);
      writeByteStrings(w, KEYS, request.keys);
      writeTimestamps(w, request.startTs, request.commitTs, request.readTs);
      return 0;
    case 'scan-locks':
      writeEach(w, RANGES, [request.range], writeRange);
      w.optionalNumber(LIMIT, request.limit);
      writeTimestamps(w, request.maxTs);
      return 0;
    case 'resolve-region':
      for (const { startTs, commitTs } of request.transactions.toReversed()) {
        w.fixed64(COMMITTED_LOCKS, commitTs);
        w.fixed64(RESOLVED_LOCKS, startTs);
      }
      return 0;
    case 'versioning':
      writeTimestamps(w, request.reader?.id ?? 0n);
      return (
        flag(request.enables, FIRST) |
        flag(request.reader?.type === 'snapshot', SECOND) |
        flag(request.reader?.type === 'backup', THIRD)
      );
    case 'collect':
      writeTimestamps(w, request.safePoint, request.outcomeSafePoint);
      return flag(request.isQuick === true, FIRST);
  }
}

function writeTimestamps(w: WireWriter, first: bigint, second = 0n, third = 0n): void {
  w.optionalFixed64(THIRD_TS, third);
  w.optionalFixed64(SECOND_TS, second);
  w.optionalFixed64(TS, first);
}

function writeReadOptions(w: WireWriter, { ts, isolation, resolvedLocks, committedLocks }: ReadOptions): void {
  committedLocks?.toReversed().forEach((startTs) => w.fixed64(COMMITTED_LOCKS, startTs));
  resolvedLocks?.toReversed().forEach((startTs) => w.fixed64(RESOLVED_LOCKS, startTs));
  w.optionalNumber(ISOLATION, ISOLATIONS.indexOf(isolation ?? 'snapshot'));
  w.optionalFixed64(TS, ts);
}

function writeMutation(w: WireWriter, { op, key, value, ttlMs, expireAtMs, assertion, guard, added }: Mutation): void {
  if (added !== undefined) {
    w.fixed64(MUTATION_ADDED, BigInt.asUintN(64, BigInt(added)));
  }
  if (expireAtMs !== undefined) {
    w.optionalNumber(MUTATION_EXPIRE_AT_MS, expireAtMs);
  }
  if (guard !== undefined) {
    w.optionalFixed64(MUTATION_FOR_UPDATE_TS, guard.forUpdateTs);
    w.optionalNumber(MUTATION_GUARD, GUARD_TYPES.indexOf(guard.type) + 1);
  }
  w.optionalNumber(MUTATION_ASSERTION, ASSERTIONS.indexOf(assertion));
  w.optionalNumber(MUTATION_TTL_MS, ttlMs);
  w.optionalBytes(MUTATION_VALUE, value);
  w.optionalBytes(MUTATION_KEY, key);
  w.optionalNumber(MUTATION_OP, OPS.indexOf(op));
}

class Fields {
  type = 0;
  flags = 0;
  ts = 0n;
  secondTs = 0n;
  thirdTs = 0n;
  forUpdateTs = 0n;
  keys: readonly Uint8Array[] = NO_ITEMS;
  mutations: readonly Mutation[] = NO_ITEMS;
  primary: Uint8Array = EMPTY_BYTES;
  ttlMs = 0;
  limit = 0;
  lockWaitMs = 0;
  commitBeforeMs = 0;
  reason = 0;
  otherKey: Uint8Array | undefined = undefined;
  ranges: readonly KeyRange[] = NO_ITEMS;
  maxBytes = 0;
  secondaries: readonly Uint8Array[] = NO_ITEMS;
  isolation = 0;
  resolvedLocks: readonly bigint[] = NO_ITEMS;
  committedLocks: readonly bigint[] = NO_ITEMS;

  has(bit: number): boolean {
    return (this.flags & bit) !== 0;
  }
}

/**
 * Keys and values are views of `bytes`.
 * @throws BadMessageError
 */
export function decodeTxnRequest(bytes: Uint8Array): {
  readonly request: TxnRequest;
  readonly options: TxnCallOptions;
} {
  try {
    const m = readFields(new WireReader(bytes, REQUEST_FIELDS_MAX));
    const commitBeforeMs = m.commitBeforeMs === 0 ? undefined : m.commitBeforeMs;
    const reason = m.reason === 0 ? undefined : TIMESTAMP_REASONS[m.reason];
    const options = { lockWaitMs: m.lockWaitMs, isStrict: m.has(STRICT), commitBeforeMs, reason, otherKey: m.otherKey };
    return { request: requestOf(m), options };
  } catch (cause) {
    throw new BadMessageError('braid.txn.v1.Request', cause);
  }
}

function readFields(r: WireReader): Fields {
  const m = new Fields();
  while (r.isBefore(r.length)) {
    const tag = r.tag();
    switch (tag) {
      case TYPE:
        m.type = r.uint32();
        break;
      case FLAGS:
        m.flags = r.uint32();
        break;
      case TS:
        m.ts = r.fixed64();
        break;
      case SECOND_TS:
        m.secondTs = r.fixed64();
        break;
      case THIRD_TS:
        m.thirdTs = r.fixed64();
        break;
      case FOR_UPDATE_TS:
        m.forUpdateTs = r.fixed64();
        break;
      case KEYS:
        m.keys = withItem(m.keys, r.bytes());
        break;
      case MUTATIONS:
        m.mutations = withItem(m.mutations, readMutation(r));
        break;
      case PRIMARY:
        m.primary = r.bytes();
        break;
      case TTL_MS:
        m.ttlMs = r.uint64();
        break;
      case LIMIT:
        m.limit = r.uint64();
        break;
      case LOCK_WAIT_MS:
        m.lockWaitMs = r.uint64();
        break;
      case COMMIT_BEFORE_MS:
        m.commitBeforeMs = r.uint64();
        break;
      case REASON:
        m.reason = r.uint32();
        break;
      case OTHER_KEY:
        m.otherKey = r.bytes();
        break;
      case RANGES:
        m.ranges = withItem(m.ranges, readRange(r));
        break;
      case MAX_BYTES:
        m.maxBytes = r.uint64();
        break;
      case SECONDARIES:
        m.secondaries = withItem(m.secondaries, r.bytes());
        break;
      case ISOLATION:
        m.isolation = r.uint32();
        break;
      case RESOLVED_LOCKS:
        m.resolvedLocks = withItem(m.resolvedLocks, r.fixed64());
        break;
      case COMMITTED_LOCKS:
        m.committedLocks = withItem(m.committedLocks, r.fixed64());
        break;
      default:
        r.skip(tag);
    }
  }
  return m;
}

function readMutation(r: WireReader): Mutation {
  const m = {
    op: 'put' as MutationOp,
    key: EMPTY_BYTES,
    value: EMPTY_BYTES,
    ttlMs: 0,
    assertion: 'none' as Mutation['assertion'],
  };
  let guard = 0;
  let added: number | undefined;
  let expireAtMs = 0;
  let forUpdateTs = 0n;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case MUTATION_OP:
        m.op = named(OPS, r.uint32(), 'operation');
        break;
      case MUTATION_KEY:
        m.key = r.bytes();
        break;
      case MUTATION_VALUE:
        m.value = r.bytes();
        break;
      case MUTATION_GUARD:
        guard = r.uint32();
        break;
      case MUTATION_FOR_UPDATE_TS:
        forUpdateTs = r.fixed64();
        break;
      case MUTATION_TTL_MS:
        m.ttlMs = r.uint64();
        break;
      case MUTATION_EXPIRE_AT_MS:
        expireAtMs = r.uint64();
        break;
      case MUTATION_ADDED:
        added = Number(BigInt.asIntN(64, r.fixed64()));
        break;
      case MUTATION_ASSERTION:
        m.assertion = named(ASSERTIONS, r.uint32(), 'assertion');
        break;
      default:
        r.skip(tag);
    }
  }
  const expiring = expireAtMs === 0 ? m : { ...m, expireAtMs };
  const mutation = added === undefined ? expiring : { ...expiring, added };
  return guard === 0 ? mutation : { ...mutation, guard: { type: named(GUARD_TYPES, guard - 1, 'guard'), forUpdateTs } };
}

function requestOf(m: Fields): TxnRequest {
  const type = named(TYPES, m.type, 'type of request');
  const { ts, keys, primary, limit, resolvedLocks, committedLocks, forUpdateTs } = m;
  const isolation = named(ISOLATIONS, m.isolation, 'isolation level');
  switch (type) {
    case 'get':
      return { type, ts, keys, isolation, resolvedLocks, committedLocks, ...(m.has(FIRST) && { isOptional: true }) };
    case 'scan':
      return {
        type,
        ts,
        isolation,
        resolvedLocks,
        committedLocks,
        range: required(m.ranges[0], 'range'),
        reverse: m.has(FIRST),
        keysOnly: m.has(SECOND),
        limit,
        maxBytes: m.maxBytes === 0 ? Infinity : m.maxBytes,
        ...(m.has(THIRD) && { isOptional: true }),
      };
    case 'prewrite':
      return {
        type,
        startTs: ts,
        primary,
        mutations: m.mutations,
        lockTtlMs: m.ttlMs,
        txnSize: limit,
        minCommitTs: m.secondTs,
        isOnePhase: m.has(FIRST | THIRD),
        isAsync: m.has(SECOND),
        secondaries: m.secondaries,
        maxCommitTs: m.thirdTs,
        reads: keys,
        ...(m.has(THIRD) && { readRanges: m.ranges }),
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
        minCommitTs: m.secondTs,
        returnsValues: m.has(FIRST),
        skipsAbsent: m.has(SECOND),
        isForced: m.has(THIRD),
      };
    case 'pessimistic-rollback':
      return { type, startTs: ts, forUpdateTs, keys };
    case 'resolved-ts':
      return { type, ts, range: required(m.ranges[0], 'range') };
    case 'commit':
    case 'resolve':
      return { type, startTs: ts, commitTs: m.secondTs, keys };
    case 'rollback':
    case 'check-secondaries':
      return { type, startTs: ts, keys };
    case 'check-status':
      return {
        type,
        startTs: ts,
        primary,
        callerStartTs: m.thirdTs,
        currentTs: m.secondTs,
        rollsBackIfAbsent: m.has(FIRST),
        forcesSyncCommit: m.has(SECOND),
        verifiesPrimary: m.has(THIRD),
        ...(m.has(FOURTH) && { isForPessimisticLock: true }),
      };
    case 'heartbeat':
      return { type, startTs: ts, primary, ttlMs: m.ttlMs };
    case 'cleanup':
      return { type, startTs: ts, primary, currentTs: m.secondTs };
    case 'validate':
      return {
        type,
        startTs: ts,
        commitTs: m.secondTs,
        keys,
        ranges: m.ranges,
        ...(m.thirdTs !== 0n && { readTs: m.thirdTs }),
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
        enables: m.has(FIRST),
        ...(m.has(SECOND) && { reader: { type: 'snapshot', id: 0n } }),
        ...(m.has(THIRD) && { reader: { type: 'backup', id: ts } }),
      };
    case 'collect':
      return { type, safePoint: ts, outcomeSafePoint: m.secondTs, ...(m.has(FIRST) && { isQuick: true }) };
  }
}
