/**
 * The stored values of the three key families of transactions. Each begins with a format byte, and timestamps take eight bytes,
 * big-endian. They are written for every change in a versioned region, so only the lock goes through the general packer.
 *
 * | record | after the format byte |
 * |---|---|
 * | key state | `changedTs`, `touchedTs`, `touchedBy`, and then the lock as a record, if there is one |
 * | outcome | the commit timestamp, or 0 for a rollback |
 * | old value | its own `changedTs`, and then the data record, unless the key was absent |
 */
import { readBigUint64 as readTs, writeBigUint64 as writeTs } from '../base/bytes.ts';
import { Slab } from '../base/slab.ts';
import { type Lock, LOCK_TYPES } from '../meta/txn.ts';
import { decodeRecord, encodeRecord, fieldBytes, fieldInt, fieldKeys, fieldTs, RecordError } from './record.ts';

export interface StoredLock extends Lock {
  /** What a lock of type `put` will write. */
  readonly value: Uint8Array;
  readonly valueTtlMs: number;
  /** It replaces `valueTtlMs`, which is then not 0 either. */
  readonly valueExpireAtMs?: number | undefined;
}

export interface KeyState {
  /** The timestamp of the newest put or delete. */
  readonly changedTs: bigint;
  /** The commit and start timestamps of the newest commit, which may have changed nothing. A plain write has the start 0. */
  readonly touchedTs: bigint;
  readonly touchedBy: bigint;
  readonly lock: StoredLock | undefined;
}

export interface OldValue {
  readonly changedTs: bigint;
  readonly stored: Uint8Array | undefined;
}

/** The state of a key that has no record. Its value is visible at every timestamp. */
export const NO_STATE: KeyState = Object.freeze({ changedTs: 0n, touchedTs: 0n, touchedBy: 0n, lock: undefined });

const FORMAT = 1;
const TS_BYTES = 8;
const ONE_TS_BYTES: number = 1 + TS_BYTES;
/** A longer key state has a lock. */
export const UNLOCKED_STATE_BYTES: number = 1 + 3 * TS_BYTES;
const LOCK_FIELDS = 10;
const LOCK_NUMBERS_BYTES = 32;

const slab = new Slab();

function begin(headBytes: number, firstTs: bigint, tail: Uint8Array | undefined): Uint8Array {
  const out = slab.take(headBytes + (tail?.length ?? 0));
  out[0] = FORMAT;
  writeTs(out, 1, firstTs);
  if (tail !== undefined) {
    out.set(tail, headBytes);
  }
  return out;
}

function checkHead(bytes: Uint8Array, headBytes: number, what: string): void {
  if (bytes[0] !== FORMAT || bytes.length < headBytes) {
    throw new RecordError(`${what} has an unknown format`);
  }
}

function encodeLock(lock: StoredLock): Uint8Array {
  const fields = [
    LOCK_TYPES.indexOf(lock.type),
    lock.startTs,
    lock.primary,
    lock.ttlMs,
    lock.minCommitTs,
    lock.txnSize,
    lock.isAsync,
    lock.secondaries,
    lock.value,
    lock.valueTtlMs,
  ];
  if (lock.valueExpireAtMs !== undefined) {
    return encodeRecord(FORMAT, [...fields, lock.forUpdateTs ?? null, lock.valueExpireAtMs]);
  }
  return encodeRecord(FORMAT, lock.forUpdateTs === undefined ? fields : [...fields, lock.forUpdateTs]);
}

function decodeLock(bytes: Uint8Array): StoredLock {
  const { fields: f } = decodeRecord(bytes, 'lock', FORMAT, LOCK_FIELDS, true);
  const type = LOCK_TYPES[fieldInt(f[0], 'lock type')];
  if (type === undefined) {
    throw new RecordError(`a lock has the unknown type ${String(f[0])}`);
  }
  const lock = {
    type,
    startTs: fieldTs(f[1], 'start timestamp'),
    primary: fieldBytes(f[2], 'primary'),
    ttlMs: fieldInt(f[3], 'time to live'),
    minCommitTs: fieldTs(f[4], 'least commit timestamp'),
    txnSize: fieldInt(f[5], 'transaction size'),
    isAsync: f[6] === true,
    secondaries: fieldKeys(f[7]),
    value: fieldBytes(f[8], 'value'),
    valueTtlMs: fieldInt(f[9], 'time to live'),
    ...(f[11] !== undefined && { valueExpireAtMs: fieldInt(f[11], 'expiry') }),
  };
  return f[10] === undefined || f[10] === null
    ? lock
    : { ...lock, forUpdateTs: fieldTs(f[10], 'timestamp of the lock') };
}

const addSecondaryBytes = (sum: number, key: Uint8Array): number => sum + key.length + 2;

/** Returns about the length of {@link encodeKeyState}. */
export const estimatedStateBytes = ({ lock }: KeyState): number =>
  lock === undefined
    ? UNLOCKED_STATE_BYTES
    : lock.secondaries.reduce(
        addSecondaryBytes,
        UNLOCKED_STATE_BYTES + LOCK_NUMBERS_BYTES + lock.primary.length + lock.value.length,
      );

export function encodeKeyState({ changedTs, touchedTs, touchedBy, lock }: KeyState): Uint8Array {
  const out = begin(UNLOCKED_STATE_BYTES, changedTs, lock && encodeLock(lock));
  writeTs(out, 1 + TS_BYTES, touchedTs);
  writeTs(out, 1 + 2 * TS_BYTES, touchedBy);
  return out;
}

/** The keys and the value of the lock are views of `bytes`. @throws RecordError */
export function decodeKeyState(bytes: Uint8Array | undefined): KeyState {
  if (bytes === undefined) {
    return NO_STATE;
  }
  checkHead(bytes, UNLOCKED_STATE_BYTES, 'a key state');
  return {
    changedTs: readTs(bytes, 1),
    touchedTs: readTs(bytes, 1 + TS_BYTES),
    touchedBy: readTs(bytes, 1 + 2 * TS_BYTES),
    lock: bytes.length === UNLOCKED_STATE_BYTES ? undefined : decodeLock(bytes.subarray(UNLOCKED_STATE_BYTES)),
  };
}

/** Returns the `changedTs` of a stored key state without decoding it, or undefined if it has a lock. */
export const changedTsIfUnlocked = (bytes: Uint8Array): bigint | undefined =>
  bytes.length === UNLOCKED_STATE_BYTES ? readTs(bytes, 1) : undefined;

export const touchedTsOf = (bytes: Uint8Array): bigint => readTs(bytes, 1 + TS_BYTES);

export const touchedByOf = (bytes: Uint8Array): bigint => readTs(bytes, 1 + 2 * TS_BYTES);

export const encodeOutcome = (commitTs: bigint): Uint8Array => begin(ONE_TS_BYTES, commitTs, undefined);

/** @throws RecordError */
export function decodeOutcome(bytes: Uint8Array): bigint {
  checkHead(bytes, ONE_TS_BYTES, 'an outcome');
  return readTs(bytes, 1);
}

export const encodeOldValue = ({ changedTs, stored }: OldValue): Uint8Array => begin(ONE_TS_BYTES, changedTs, stored);

/** @throws RecordError */
export function decodeOldValue(bytes: Uint8Array): OldValue {
  checkHead(bytes, ONE_TS_BYTES, 'an old value');
  return {
    changedTs: readTs(bytes, 1),
    stored: bytes.length === ONE_TS_BYTES ? undefined : bytes.subarray(ONE_TS_BYTES),
  };
}

/** Turns one of the decoders above into a check. */
export const isDecodableBy =
  (decode: (bytes: Uint8Array) => unknown): ((bytes: Uint8Array) => boolean) =>
  (bytes) => {
    try {
      decode(bytes);
      return true;
    } catch (error) {
      if (error instanceof RecordError) {
        return false;
      }
      throw error;
    }
  };
