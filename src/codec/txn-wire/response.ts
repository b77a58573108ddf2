/** braid.txn.v1.Response, written by hand because every read and commit of a transaction passes here. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { revisionBits, asRevision, NO_REVISION } from '../../meta/revision.ts';
import { type AbortCode, type ConflictReason, type KeyError, LOCK_TYPES, type LockInfo } from '../../meta/txn.ts';
import { BadMessageError } from '../bad-message-error.ts';
import type { AcquiredKey, StatusAction } from '../txn-command.ts';
import type { EntryAt, TxnResponse } from '../txn-request.ts';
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

const TYPES: readonly (TxnResponse['type'] | undefined)[] = [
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

/** A response and a key error have these four fields in common. */
const TYPE = varint(1);
const DETAIL = varint(2);
const TS = fixed(4);
const SECOND_TS = fixed(5);

const ENTRIES = section(3);
const LOCKS = section(6);
const ERRORS = section(7);
const RANGE = section(8);
const ACQUIRED = section(9);

const ACQUIRED_VALUE = section(1);
const ACQUIRED_CONFLICT_TS = fixed(2);

const ERROR_KEY = section(3);
const ERROR_LOCK = section(6);
const ERROR_MESSAGE = section(7);

const ENTRY_KEY = section(1);
const ENTRY_VALUE = section(2);
const ENTRY_EXPIRE_AT_MS = varint(3);
const ENTRY_REVISION = fixed(4);
const ENTRY_COMMIT_TS = fixed(5);
const ENTRY_ERROR = section(6);

const LOCK_TYPE = varint(1);
const LOCK_KEY = section(2);
const LOCK_PRIMARY = section(3);
const LOCK_START_TS = fixed(4);
const LOCK_MIN_COMMIT_TS = fixed(5);
const LOCK_TTL_MS = varint(6);
const LOCK_TXN_SIZE = varint(7);
const LOCK_IS_ASYNC = varint(8);
const LOCK_SECONDARIES = section(9);
const LOCK_FOR_UPDATE_TS = fixed(10);
const LOCK_WAITERS = varint(11);

/** The tags, lengths and timestamps around the key and value of an entry. */
const ENTRY_BYTES_GUESS = 40;

/** Returns about how many bytes the values of a response take when it is encoded. A writer that has to grow copies them again. */
function entryBytesOf(response: TxnResponse): number {
  if (response.type === 'acquired') {
    return response.keys.reduce((sum, { value }) => sum + ENTRY_BYTES_GUESS + (value?.length ?? 0), 0);
  }
  return response.type === 'entries'
    ? response.entries.reduce(
        (sum, { key, found }) => sum + ENTRY_BYTES_GUESS + key.length + (found?.value.length ?? 0),
        0,
      )
    : 0;
}

export function encodeTxnResponse(response: TxnResponse): Uint8Array {
  const w = new WireWriter(entryBytesOf(response));
  switch (response.type) {
    case 'done':
      break;
    case 'failed':
      writeEach(w, ERRORS, response.errors, writeError);
      break;
    case 'entries':
      if (response.rest !== undefined) {
        writeEach(w, RANGE, [response.rest], writeRange);
      }
      writeEach(w, ENTRIES, response.entries, writeEntry);
      w.optionalNumber(DETAIL, Number(response.checksCommitTime === true));
      break;
    case 'prewritten':
      w.optionalFixed64(SECOND_TS, response.onePhaseCommitTs);
      w.optionalFixed64(TS, response.minCommitTs);
      break;
    case 'status':
      writeEach(w, LOCKS, response.lock === undefined ? [] : [response.lock], writeLock);
      w.optionalFixed64(TS, response.commitTs);
      w.optionalNumber(DETAIL, ACTIONS.indexOf(response.action));
      break;
    case 'secondaries':
      writeEach(w, LOCKS, response.locks, writeLock);
      w.optionalFixed64(TS, response.commitTs);
      break;
    case 'locks':
      writeEach(w, LOCKS, response.locks, writeLock);
      break;
    case 'versioning-state':
      writeEach(w, RANGE, [response.range], writeRange);
      writeEach(w, LOCKS, response.oldestLock === undefined ? [] : [response.oldestLock], writeLock);
      w.optionalNumber(DETAIL, Number(response.isVersioned));
      break;
    case 'acquired':
      writeEach(w, ACQUIRED, response.keys, writeAcquired);
      break;
    case 'resolved':
      w.optionalFixed64(SECOND_TS, response.revision);
      w.optionalFixed64(TS, response.ts);
      w.optionalBool(DETAIL, response.isVersioned);
      break;
  }
  w.optionalNumber(TYPE, TYPES.indexOf(response.type));
  return w.finish();
}

function writeEntry(w: WireWriter, { key, found, error }: EntryAt): void {
  if (found === undefined) {
    writeEach(w, ENTRY_ERROR, [error], writeError);
  } else {
    w.optionalFixed64(ENTRY_COMMIT_TS, found.commitTs);
    w.optionalFixed64(ENTRY_REVISION, revisionBits(found.revision));
    w.optionalNumber(ENTRY_EXPIRE_AT_MS, found.expireAtMs);
    w.optionalBytes(ENTRY_VALUE, found.value);
  }
  w.optionalBytes(ENTRY_KEY, key);
}

function writeAcquired(w: WireWriter, { value, conflictTs }: AcquiredKey): void {
  w.optionalFixed64(ACQUIRED_CONFLICT_TS, conflictTs);
  if (value !== undefined) {
    w.bytes(ACQUIRED_VALUE, value);
  }
}

function writeLock(w: WireWriter, lock: LockInfo): void {
  w.optionalNumber(LOCK_WAITERS, lock.waiters ?? 0);
  w.optionalFixed64(LOCK_FOR_UPDATE_TS, lock.forUpdateTs ?? 0n);
  writeByteStrings(w, LOCK_SECONDARIES, lock.secondaries);
  w.optionalBool(LOCK_IS_ASYNC, lock.isAsync);
  w.optionalNumber(LOCK_TXN_SIZE, lock.txnSize);
  w.optionalNumber(LOCK_TTL_MS, lock.ttlMs);
  w.optionalFixed64(LOCK_MIN_COMMIT_TS, lock.minCommitTs);
  w.optionalFixed64(LOCK_START_TS, lock.startTs);
  w.optionalBytes(LOCK_PRIMARY, lock.primary);
  w.optionalBytes(LOCK_KEY, lock.key);
  w.optionalNumber(LOCK_TYPE, LOCK_TYPES.indexOf(lock.type));
}

function writeError(w: WireWriter, error: KeyError): void {
  switch (error.type) {
    case 'locked':
    case 'deadlock':
    case 'primary-mismatch':
      writeEach(w, ERROR_LOCK, [error.lock], writeLock);
      break;
    case 'conflict':
      w.optionalFixed64(SECOND_TS, error.conflictCommitTs);
      w.optionalFixed64(TS, error.conflictStartTs);
      w.optionalBytes(ERROR_KEY, error.key);
      w.optionalNumber(DETAIL, REASONS.indexOf(error.reason));
      break;
    case 'assertion-failed':
      w.optionalFixed64(SECOND_TS, error.existingCommitTs);
      w.optionalFixed64(TS, error.existingStartTs);
      w.optionalBytes(ERROR_KEY, error.key);
      w.optionalNumber(DETAIL, ASSERTIONS.indexOf(error.assertion));
      break;
    case 'commit-ts-expired':
      w.optionalFixed64(TS, error.minCommitTs);
      w.optionalBytes(ERROR_KEY, error.key);
      break;
    case 'already-exists':
    case 'lock-not-found':
      w.optionalBytes(ERROR_KEY, error.key);
      break;
    case 'txn-not-found':
      w.optionalBytes(ERROR_KEY, error.primary);
      break;
    case 'too-early':
      w.optionalFixed64(TS, error.sinceTs);
      break;
    case 'abort':
      w.optionalString(ERROR_MESSAGE, error.message);
      w.optionalNumber(DETAIL, ABORT_CODES.indexOf(error.code));
      break;
  }
  w.optionalNumber(TYPE, ERROR_TYPES.indexOf(error.type));
}

/**
 * Keys and values are views of `bytes`.
 * @throws BadMessageError
 */
export function decodeTxnResponse(bytes: Uint8Array): TxnResponse {
  try {
    return readResponse(new WireReader(bytes));
  } catch (cause) {
    throw new BadMessageError('braid.txn.v1.Response', cause);
  }
}

function readResponse(r: WireReader): TxnResponse {
  let number = 0;
  let detail = 0;
  let ts = 0n;
  let secondTs = 0n;
  let range: KeyRange | undefined;
  const entries: EntryAt[] = [];
  const locks: LockInfo[] = [];
  const errors: KeyError[] = [];
  const acquired: AcquiredKey[] = [];
  while (r.isBefore(r.length)) {
    const tag = r.tag();
    switch (tag) {
      case TYPE:
        number = r.uint32();
        break;
      case DETAIL:
        detail = r.uint32();
        break;
      case ENTRIES:
        entries.push(readEntry(r));
        break;
      case TS:
        ts = r.fixed64();
        break;
      case SECOND_TS:
        secondTs = r.fixed64();
        break;
      case LOCKS:
        locks.push(readLock(r));
        break;
      case ERRORS:
        errors.push(readError(r));
        break;
      case ACQUIRED:
        acquired.push(readAcquired(r));
        break;
      case RANGE:
        range = readRange(r);
        break;
      default:
        r.skip(tag);
    }
  }
  const type = named(TYPES, number, 'type of response');
  switch (type) {
    case 'done':
      return { type };
    case 'failed':
      required(errors[0], 'error');
      return { type, errors };
    case 'entries':
      return detail === 0 ? { type, entries, rest: range } : { type, entries, rest: range, checksCommitTime: true };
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
      return { type, keys: acquired };
    case 'resolved':
      return { type, ts, revision: secondTs, isVersioned: detail !== 0 };
  }
}

function readAcquired(r: WireReader): AcquiredKey {
  let value: Uint8Array | undefined;
  let conflictTs = 0n;
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    if (tag === ACQUIRED_VALUE) {
      value = r.bytes();
    } else if (tag === ACQUIRED_CONFLICT_TS) {
      conflictTs = r.fixed64();
    } else {
      r.skip(tag);
    }
  }
  return { value, conflictTs };
}

function readEntry(r: WireReader): EntryAt {
  let key = EMPTY_BYTES;
  let error: KeyError | undefined;
  const found = { value: EMPTY_BYTES, expireAtMs: 0, revision: NO_REVISION, commitTs: 0n };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case ENTRY_KEY:
        key = r.bytes();
        break;
      case ENTRY_VALUE:
        found.value = r.bytes();
        break;
      case ENTRY_EXPIRE_AT_MS:
        found.expireAtMs = r.uint64();
        break;
      case ENTRY_REVISION:
        found.revision = asRevision(r.fixed64());
        break;
      case ENTRY_COMMIT_TS:
        found.commitTs = r.fixed64();
        break;
      case ENTRY_ERROR:
        error = readError(r);
        break;
      default:
        r.skip(tag);
    }
  }
  return error === undefined ? { key, found } : { key, error };
}

function readLock(r: WireReader): LockInfo {
  const secondaries: Uint8Array[] = [];
  const m: { -readonly [Field in keyof LockInfo]: LockInfo[Field] } = {
    type: 'put',
    key: EMPTY_BYTES,
    primary: EMPTY_BYTES,
    startTs: 0n,
    minCommitTs: 0n,
    ttlMs: 0,
    txnSize: 0,
    isAsync: false,
    secondaries,
  };
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case LOCK_TYPE:
        m.type = named(LOCK_TYPES, r.uint32(), 'type of lock');
        break;
      case LOCK_KEY:
        m.key = r.bytes();
        break;
      case LOCK_PRIMARY:
        m.primary = r.bytes();
        break;
      case LOCK_START_TS:
        m.startTs = r.fixed64();
        break;
      case LOCK_MIN_COMMIT_TS:
        m.minCommitTs = r.fixed64();
        break;
      case LOCK_TTL_MS:
        m.ttlMs = r.uint64();
        break;
      case LOCK_TXN_SIZE:
        m.txnSize = r.uint64();
        break;
      case LOCK_IS_ASYNC:
        m.isAsync = r.bool();
        break;
      case LOCK_SECONDARIES:
        secondaries.push(r.bytes());
        break;
      case LOCK_FOR_UPDATE_TS:
        m.forUpdateTs = r.fixed64();
        break;
      case LOCK_WAITERS:
        m.waiters = r.uint32();
        break;
      default:
        r.skip(tag);
    }
  }
  return m;
}

function readError(r: WireReader): KeyError {
  let number = 0;
  let detail = 0;
  let key = EMPTY_BYTES;
  let ts = 0n;
  let secondTs = 0n;
  let lock: LockInfo | undefined;
  let message = '';
  for (const end = r.sectionEnd(); r.isBefore(end);) {
    const tag = r.tag();
    switch (tag) {
      case TYPE:
        number = r.uint32();
        break;
      case DETAIL:
        detail = r.uint32();
        break;
      case ERROR_KEY:
        key = r.bytes();
        break;
      case TS:
        ts = r.fixed64();
        break;
      case SECOND_TS:
        secondTs = r.fixed64();
        break;
      case ERROR_LOCK:
        lock = readLock(r);
        break;
      case ERROR_MESSAGE:
        message = r.string();
        break;
      default:
        r.skip(tag);
    }
  }
  const type = named(ERROR_TYPES, number, 'type of error');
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
