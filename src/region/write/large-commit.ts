/**
 * A commit names only keys, but moves the values of their locks through memory in one batch. The leader therefore divides a
 * large one. The keys of a transaction need not commit together, because their locks make readers wait.
 */
import { equalBytes, toLatin1 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { Commit, Resolve } from '../../codec/txn-command.ts';
import type { StoredLock } from '../../codec/txn-records.ts';
import { lockBytesOf, lockOf, valueBytesOf } from '../../storage/sizes.ts';
import type { StoreContext } from '../context.ts';
import type { WriteOutcome, WriteRequest } from '../messages.ts';

const PART_BYTES: number = 4 * MIB;
/** The SDK and TiKV's clients send fewer keys in one command. */
export const UNDIVIDED_KEYS_MAX = 2048;
export const PART_KEYS = 512;
/** The guess for a value whose lookup would wait for the disk. */
const COLD_VALUE_BYTES: number = MIB / 16;

const commitOf = (op: WriteOp | undefined): Commit | Resolve | undefined =>
  op?.type === 'txn' && (op.command.type === 'commit' || op.command.type === 'resolve') ? op.command : undefined;

/** The locks of a region, including those that were answered but are not in the engine yet. */
interface Locks {
  bytesOf(key: Uint8Array): number;
  read(key: Uint8Array): StoredLock | undefined;
}

type Store = Pick<StoreContext, 'engine' | 'router'>;

function locksOf({ engine, router }: Store, { header }: WriteRequest): Locks {
  const unwritten = router.unwritten(header.regionId);
  const buffered = (key: Uint8Array): StoredLock | undefined => unwritten.at(-1)?.bufferedState(toLatin1(key))?.lock;
  return {
    bytesOf: (key) => lockBytesOf(engine, key) || (buffered(key)?.value?.length ?? 0),
    read: (key) => buffered(key) ?? lockOf(engine, key),
  };
}

/** Returns the size of the stored values that a request writes again. They count towards the size of its entry. */
export function movedBytes(store: Store, request: WriteRequest): number {
  const [op] = request.ops;
  if (op?.type === 'touch') {
    return store.engine.isCold?.() === true ? COLD_VALUE_BYTES : valueBytesOf(store.engine, op.key);
  }
  const commit = commitOf(op);
  if (commit === undefined) {
    return 0;
  }
  const locks = locksOf(store, request);
  return commit.keys.reduce((sum, key) => sum + locks.bytesOf(key), 0);
}

function partsOf(locks: Locks, keys: readonly Uint8Array[]): Uint8Array[][] {
  const parts: Uint8Array[][] = [];
  let bytes = Infinity;
  for (const key of keys) {
    if (bytes >= PART_BYTES || parts.at(-1)?.length === PART_KEYS) {
      parts.push([]);
      bytes = 0;
    }
    parts.at(-1)?.push(key);
    bytes += locks.bytesOf(key);
  }
  return parts;
}

const isDone = (outcome: WriteOutcome): boolean =>
  outcome.type === 'ok' && outcome.results.every((each) => each.type === 'txn' && each.result.type === 'done');

/** Submits a large commit or rollback part by part. Returns false, and does nothing, for any other request. */
export function commitInParts(store: Store, request: WriteRequest, submit: (part: WriteRequest) => void): boolean {
  const [op] = request.ops;
  const command = op?.type === 'txn' && op.command.type === 'rollback' ? op.command : commitOf(op);
  if (op?.type !== 'txn' || command === undefined) {
    return false;
  }
  const locks = locksOf(store, request);
  const isLarge = command.keys.length > UNDIVIDED_KEYS_MAX || movedBytes(store, request) > 2 * PART_BYTES;
  const locked = isLarge ? command.keys.find((key) => locks.bytesOf(key) > 0) : undefined;
  const lock = locked && locks.read(locked);
  if (lock?.startTs !== command.startTs) {
    return false;
  }
  // The primary decides the transaction, so no other key may end before it.
  const others = command.keys.filter((key) => !equalBytes(key, lock.primary));
  const hasPrimary = others.length < command.keys.length;
  const parts = partsOf(locks, hasPrimary ? [lock.primary, ...others] : others);
  let committed: WriteOutcome | undefined;
  const submitPart = (at: number): void =>
    submit({
      ...request,
      ops: [{ ...op, command: { ...command, keys: parts[at] as Uint8Array[] } }],
      respond(outcome) {
        if (isDone(outcome) && at + 1 < parts.length) {
          committed = hasPrimary && command.type === 'commit' ? outcome : undefined;
          submitPart(at + 1);
        } else {
          // A refusal would tell the client that a committed transaction has failed. The leader resolves the remaining locks.
          request.respond(committed ?? outcome);
        }
      },
    });
  submitPart(0);
  return true;
}
