/** Predicts what a request writes on each replica: its log entry, its values, the records of transactions and the change history. */
import { unreachable } from '../../base/assert.ts';
import type { WriteOp } from '../../codec/command.ts';
import { keysOfCommand, type TxnCommand } from '../../codec/txn-command.ts';
import type { Engine } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { lockBytesOf } from '../../storage/sizes.ts';
import { storesValue } from '../maintenance/gate.ts';
import { keepsOldValues } from '../maintenance/room.ts';
import { opBytes } from './operations.ts';

/** What a record takes in addition to its user key and value. */
const RECORD_BYTES = 48;
const TOMBSTONE_BYTES = 16;

export class WriteCost {
  /** Everything except the copies below. */
  baseBytes = 0;
  /** Copies of replaced values that are always made. */
  copyBytes = 0;
  /** Copies that a plain write makes only while a reader needs old values. */
  readerBytes = 0;
  /** It decides how far the request may go into the reserve. A request that removes locks was paid for with them. */
  kind: 'put' | 'copy' | 'free' | 'prepaid' = 'free';
  /** The keys whose present values the caller must look up and pass to {@link addReplaced}. */
  readonly replaced: Uint8Array[] = [];
  readonly #engine: Engine;
  readonly #region: Region;
  #isTransactional = false;
  #rewritesValues = false;

  constructor(engine: Engine, region: Region) {
    this.#engine = engine;
    this.#region = region;
  }

  get bytes(): number {
    return this.baseBytes + this.copyBytes + this.readerBytes;
  }

  /** The caller passes the keys of a range deletion to {@link addDeletedInRange}. */
  add(op: WriteOp): void {
    this.baseBytes += this.#onDisk(opBytes(op), false);
    switch (op.type) {
      case 'put':
      case 'compare-and-swap':
        this.#addChange(op.key, op.value.length);
        break;
      case 'touch':
        this.#rewritesValues = true;
        this.#addChange(op.key, 0);
        break;
      case 'increment':
      case 'delete':
        this.#addChange(op.key, 0);
        break;
      case 'expire':
        if (op.expireAtMs !== 0) {
          this.#addChange(op.key, 0);
        }
        break;
      case 'txn':
        this.#addCommand(op.command);
        break;
      case 'check':
      case 'delete-range':
        break;
      default:
        unreachable(op);
    }
    if (storesValue(op)) {
      this.kind = 'put';
    }
  }

  addReplaced(valueBytes: number): void {
    const bytes = this.#onDisk(valueBytes);
    if (this.#isTransactional) {
      this.copyBytes += bytes;
    } else if (keepsOldValues(this.#region)) {
      this.readerBytes += bytes;
    }
    if (this.#region.capture?.keepsPrevious === true) {
      this.copyBytes += bytes;
    }
    if (this.#rewritesValues) {
      this.#addValue(valueBytes);
    }
  }

  /** The history records only the range, and not its values. */
  addDeletedInRange(keyBytes: number, valueBytes: number): void {
    this.baseBytes += keyBytes + TOMBSTONE_BYTES;
    if (keepsOldValues(this.#region)) {
      this.baseBytes += keyBytes + RECORD_BYTES;
      this.readerBytes += this.#onDisk(keyBytes + RECORD_BYTES + valueBytes);
    }
  }

  /** Adds what the commit of one key writes. */
  addCommit(key: Uint8Array, valueBytes: number): void {
    this.#isTransactional = true;
    this.#addRecord(key, 0);
    this.#addChange(key, valueBytes);
  }

  #onDisk(bytes: number, usesValueFiles: boolean = true): number {
    return this.#engine.diskBytesOf?.(bytes, usesValueFiles) ?? bytes;
  }

  #addRecord(key: Uint8Array, valueBytes: number): void {
    this.baseBytes += this.#onDisk(key.length + RECORD_BYTES + valueBytes);
  }

  #addValue(bytes: number): void {
    this.baseBytes += this.#onDisk(bytes) * (this.#region.capture === undefined ? 1 : 2);
  }

  #addChange(key: Uint8Array, valueBytes: number): void {
    this.#addValue(key.length + RECORD_BYTES + valueBytes);
    if (this.#region.versioning !== undefined) {
      // The key state, and the key of the old value.
      this.baseBytes += 2 * this.#onDisk(key.length + RECORD_BYTES);
    }
    if (copiesValues(this.#region) || this.#rewritesValues) {
      this.replaced.push(key);
    }
    if (!this.#isTransactional && copiesValues(this.#region)) {
      // The next write in flight may replace this value before a lookup can see it.
      this.baseBytes += this.#onDisk(valueBytes);
    }
  }

  #addCommand(command: TxnCommand): void {
    switch (command.type) {
      case 'prewrite':
        // A commit cannot be refused, so its prewrite pays for it.
        this.kind = 'copy';
        for (const { key, value } of command.mutations) {
          this.#addRecord(key, command.primary.length + value.length);
          this.addCommit(key, value.length);
        }
        return;
      case 'pessimistic-lock':
        this.kind = 'copy';
        command.keys.forEach((key) => this.#addRecord(key, command.primary.length));
        return;
      case 'commit':
      case 'resolve':
      case 'rollback':
      case 'pessimistic-rollback':
        return this.#addEnd(command.keys, 'commitTs' in command && command.commitTs !== 0n);
      case 'heartbeat':
      case 'check-status':
      case 'cleanup':
        // These may write the whole lock again.
        return this.#addRecord(command.primary, lockBytesOf(this.#engine, command.primary));
      case 'check-secondaries':
      case 'forget-keys':
        return keysOfCommand(command).forEach((key) => this.#addRecord(key, 0));
      default:
        unreachable(command);
    }
  }

  #addEnd(keys: readonly Uint8Array[], commits: boolean): void {
    let locks = 0;
    for (const key of keys) {
      const lockBytes = lockBytesOf(this.#engine, key);
      locks += Number(lockBytes > 0);
      if (commits && lockBytes > 0) {
        this.addCommit(key, lockBytes);
      } else {
        this.#addRecord(key, 0);
      }
    }
    if (locks > 0 && (commits || locks === keys.length)) {
      this.kind = 'prepaid';
    }
  }
}

/** Whether a write in this region may copy the value that it replaces. */
export const copiesValues = (region: Region): boolean =>
  keepsOldValues(region) || region.capture?.keepsPrevious === true;
