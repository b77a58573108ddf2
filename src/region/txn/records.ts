/** The records of transactions as the commands of one entry read and write them, on top of what earlier entries have buffered. */
import { toLatin1 } from '../../base/bytes.ts';
import { type DataValue, decodeDataValue, isExpired } from '../../codec/data-value.ts';
import {
  decodeKeyState,
  decodeOutcome,
  encodeKeyState,
  encodeOldValue,
  encodeOutcome,
  type KeyState,
  type StoredLock,
} from '../../codec/txn-records.ts';
import { keyStateKey, oldValueKey, outcomeKey } from '../../engine/keyspace.ts';
import type { LockInfo } from '../../meta/txn.ts';
import { sinceTsAt, type Versioning } from '../../meta/versioning.ts';
import type { WriteBuffer, WriteTarget } from '../write/buffer.ts';

export const ROLLED_BACK = 0n;

/** Returns what clients are told about a lock. */
export function lockInfoOf(key: Uint8Array, lock: StoredLock): LockInfo {
  const { type, startTs, primary, ttlMs, minCommitTs, txnSize, isAsync, secondaries, forUpdateTs } = lock;
  return {
    key,
    type,
    startTs,
    primary,
    ttlMs,
    minCommitTs,
    txnSize,
    isAsync,
    secondaries,
    ...(forUpdateTs !== undefined && { forUpdateTs }),
  };
}

export class TxnRecords {
  readonly versioning: Versioning;
  /** Changes of the data go through here, so that the change history records them. */
  readonly data: WriteTarget;
  readonly #buffer: WriteBuffer;
  readonly #states = new Map<string, KeyState>();

  constructor(versioning: Versioning, data: WriteTarget, buffer: WriteBuffer) {
    this.versioning = versioning;
    this.data = data;
    this.#buffer = buffer;
  }

  /** Whether changes of this key must be kept. Nobody can read or lock a key of a segment that has no timestamp. */
  isKept(key: Uint8Array): boolean {
    return sinceTsAt(this.versioning, key) !== 0n;
  }

  state(key: Uint8Array): KeyState {
    const text = toLatin1(key);
    let state = this.#states.get(text);
    if (state === undefined) {
      state = decodeKeyState(this.#buffer.readRecord(keyStateKey(key)));
      this.#states.set(text, state);
    }
    return state;
  }

  setState(key: Uint8Array, state: KeyState): void {
    this.#states.set(toLatin1(key), state);
    const isEmpty = state.touchedTs === 0n && state.lock === undefined;
    this.#buffer.setRecord(keyStateKey(key), isEmpty ? undefined : encodeKeyState(state));
  }

  /** Returns the lock that this transaction has on the key. */
  ownLock(key: Uint8Array, startTs: bigint): StoredLock | undefined {
    const { lock } = this.state(key);
    return lock?.startTs === startTs ? lock : undefined;
  }

  /** Like {@link ownLock}, but without a pessimistic lock, which does not count towards a commit. */
  prewrittenLock(key: Uint8Array, startTs: bigint): StoredLock | undefined {
    const lock = this.ownLock(key, startTs);
    return lock?.type === 'pessimistic' ? undefined : lock;
  }

  setLock(key: Uint8Array, lock: StoredLock | undefined): void {
    this.setState(key, { ...this.state(key), lock });
  }

  /**
   * Returns the commit timestamp, `ROLLED_BACK`, or undefined if the key has no outcome. Each replica deletes old outcomes
   * at its own pace, so they must count as absent.
   */
  outcome(key: Uint8Array, startTs: bigint): bigint | undefined {
    const isCollected = startTs < this.versioning.outcomeSafePoint;
    const bytes = isCollected ? undefined : this.#buffer.readRecord(outcomeKey(key, startTs));
    return bytes && decodeOutcome(bytes);
  }

  setOutcome(key: Uint8Array, startTs: bigint, commitTs: bigint): void {
    this.#buffer.setRecord(outcomeKey(key, startTs), encodeOutcome(commitTs));
  }

  /** Returns the newest value, unless it has expired at this cluster time. */
  liveValue(key: Uint8Array, timeMs: number): DataValue | undefined {
    const stored = this.data.read(key);
    const value = stored && decodeDataValue(stored);
    return value === undefined || isExpired(value.expireAtMs, timeMs) ? undefined : value;
  }

  /** Call this before the data record changes. It keeps the present value, and removes the lock. */
  keepOldValue(key: Uint8Array, stored: Uint8Array | undefined, commitTs: bigint, startTs: bigint): void {
    const { changedTs } = this.state(key);
    // A plain request may write one key twice. Only the value from before the request was ever visible.
    if (changedTs !== commitTs) {
      this.#buffer.addRecord(oldValueKey(key, commitTs), encodeOldValue({ changedTs, stored }));
    }
    this.setState(key, { changedTs: commitTs, touchedTs: commitTs, touchedBy: startTs, lock: undefined });
  }
}
