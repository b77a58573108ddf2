/**
 * Executes an entry of a versioned region. A plain request is a small transaction there: it does nothing if one of its keys is
 * locked, and otherwise records its timestamp. As everywhere in apply, the result depends only on the entry and
 * on the region's records.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import { beginsStep, type Steps } from '../../base/steps.ts';
import type { WriteCommand, LoggedOp, WriteStamp } from '../../codec/command.ts';
import type { ForgetKeys, Prewrite, TxnCommand, TxnResult } from '../../codec/txn-command.ts';
import { NO_STATE } from '../../codec/txn-records.ts';
import { nextRevision, type Revision, revisionAfter } from '../../meta/revision.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { LATEST_TS, type LockInfo } from '../../meta/txn.ts';
import { isForgettable } from '../../meta/versioning.ts';
import type { OpResult } from '../messages.ts';
import type { WriteTarget } from '../../storage/values.ts';
import { executeRequest, type WriteResult } from '../write/execute.ts';
import { type CommandInput, DONE } from './commands/command.ts';
import { commit, resolve, rollback } from './commands/finish.ts';
import { pessimisticLock, pessimisticRollback } from './commands/pessimistic.ts';
import { prewrite } from './commands/prewrite.ts';
import { checkSecondaries, checkStatus, cleanup, heartbeat } from './commands/status.ts';
import { lockInfoOf, type TxnRecords } from '../../storage/versions.ts';

/** Records the change of every key that a plain request writes. */
class KeepingTarget implements WriteTarget {
  readonly #records: TxnRecords;
  readonly #ts: bigint;

  constructor(records: TxnRecords, ts: bigint) {
    this.#records = records;
    this.#ts = ts;
  }

  read(key: Uint8Array): Uint8Array | undefined {
    return this.#records.data.read(key);
  }

  put(key: Uint8Array, stored: Uint8Array): void {
    if (this.#records.isKept(key)) {
      this.#records.notePlainChange(key, this.#ts);
    }
    this.#records.data.put(key, stored);
  }

  delete(key: Uint8Array, hasExpired?: boolean): void {
    const old = this.#records.isKept(key) ? this.read(key) : undefined;
    if (old !== undefined) {
      this.#records.notePlainChange(key, this.#ts, old);
    }
    this.#records.data.delete(key, hasExpired);
  }

  /** The applier has checked the range for locks, and keeps the old values page by page (`write/delete-range.ts`). */
  deleteRange(range: KeyRange): void {
    this.#records.data.deleteRange(range);
  }
}

function* executePlain(
  { records, fetchedTs, revision }: CommandInput,
  count: number,
  entryOps: readonly LoggedOp[],
  results: OpResult[],
  isCommit: boolean,
): Steps<void> {
  let locks: readonly LockInfo[] = NO_ITEMS;
  let ts = fetchedTs;
  for (let i = 0; i < count; i++) {
    if (beginsStep(i)) {
      yield;
    }
    const op = entryOps[results.length + i] as LoggedOp;
    if (op.type !== 'delete-range' && op.type !== 'txn' && !records.isQuietBefore(op.key, fetchedTs)) {
      const { lock, touchedTs } = records.state(op.key);
      if (lock !== undefined) {
        locks = withItem(locks, lockInfoOf(op.key, lock));
      }
      ts = laterTs(ts, touchedTs + 1n);
    }
  }
  if (locks.length > 0) {
    for (let i = 0; i < count; i++) {
      results.push({ type: 'locked', locks });
    }
    return;
  }
  records.data.setCommitTs?.(ts);
  yield* executeRequest(count, entryOps, new KeepingTarget(records, ts), revision, results, isCommit);
}

function forgetKeys({ records }: CommandInput, { keys }: ForgetKeys): TxnResult {
  for (const key of keys) {
    const untilTs = records.isKept(key) ? records.versioning.safePoint : LATEST_TS;
    if (records.isQuietBefore(key, untilTs) || isForgettable(records.versioning, key, records.state(key))) {
      records.setState(key, NO_STATE);
    }
  }
  return DONE;
}

/** The leader divides these commands if they have many keys, so they need no steps. */
function executeCommand(input: CommandInput, command: Exclude<TxnCommand, Prewrite>): TxnResult {
  switch (command.type) {
    case 'pessimistic-lock':
      return pessimisticLock(input, command);
    case 'pessimistic-rollback':
      return pessimisticRollback(input, command);
    case 'commit':
      return commit(input, command);
    case 'rollback':
      return rollback(input, command);
    case 'resolve':
      return resolve(input, command);
    case 'check-status':
      return checkStatus(input, command);
    case 'check-secondaries':
      return checkSecondaries(input, command);
    case 'heartbeat':
      return heartbeat(input, command);
    case 'cleanup':
      return cleanup(input, command);
    case 'forget-keys':
      return forgetKeys(input, command);
  }
}

/** Every request takes the region's next revision, as in a region that is not versioned. */
export function* executeVersioned(
  { ops, stamp }: WriteCommand,
  records: TxnRecords,
  maxRevision: Revision,
): Steps<WriteResult> {
  const { nowMs, requests, timestamps } = stamp as Required<WriteStamp>;
  const firstRevision = nextRevision(maxRevision, nowMs);
  const results: OpResult[] = [];
  let revision = firstRevision;
  let newest = maxRevision;
  for (let i = 0; i < requests.length; i++) {
    const count = requests[i] as number;
    const first = count === 0 ? undefined : ops[results.length];
    const timeMs = first?.type === 'txn' ? first.timeMs : undefined;
    const input = { records, fetchedTs: timestamps[i] as bigint, revision, nowMs, timeMs };
    records.data.beginCommit?.(revision);
    if (first?.type === 'txn') {
      const { command } = first;
      const result = command.type === 'prewrite' ? yield* prewrite(input, command) : executeCommand(input, command);
      results.push({ type: 'txn', result });
    } else {
      yield* executePlain(input, count, ops, results, stamp?.commits?.includes(i) === true);
    }
    newest = revision;
    revision = revisionAfter(revision);
  }
  return { results, firstRevision, maxRevision: newest };
}
