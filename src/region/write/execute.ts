/**
 * Executes the data operations of one entry on top of what earlier ones have buffered. Nothing here may depend on anything
 * but the entry and the state of the region: every replica must come to the same bytes.
 */
import { assert } from '../../base/assert.ts';
import { copyBytes, EMPTY_BYTES, equalBytes } from '../../base/bytes.ts';
import { isEmptyRange } from '../../base/key-range.ts';
import { STEP_ITEMS, type Steps } from '../../base/steps.ts';
import type { Expectation, LoggedOp, WriteCommand } from '../../codec/command.ts';
import { decodeDataValue, encodeDataValue, isExpired, type DataValue } from '../../codec/data-value.ts';
import { addToCounter } from '../../meta/counter.ts';
import { nextRevision, type Revision, revisionAfter, NO_REVISION } from '../../meta/revision.ts';
import type { OpResult } from '../messages.ts';
import { adjust } from './adjust.ts';
import type { WriteTarget } from '../../storage/values.ts';

const DONE: OpResult = Object.freeze({ type: 'done' });

function readValue(buffer: WriteTarget, key: Uint8Array): DataValue | undefined {
  const stored = buffer.read(key);
  if (stored === undefined) {
    return undefined;
  }
  const value = decodeDataValue(stored);
  assert(value !== undefined, 'a stored value has an unknown format', { bytes: stored.length });
  return value;
}

/**
 * What a condition sees. Whoever asked is told that an expired value is gone, so it goes: a later leader may see an earlier
 * time. Entries of format 1 leave it, as the programs do that know no other.
 * @param isReturned false if the caller needs only the revision, or the bytes only in this turn
 */
function liveValue(
  buffer: WriteTarget,
  key: Uint8Array,
  nowMs: number,
  isStamped: boolean,
  isReturned = true,
): DataValue | undefined {
  const found = readValue(buffer, key);
  if (found === undefined) {
    return undefined;
  }
  if (isExpired(found.expireAtMs, nowMs)) {
    if (isStamped) {
      buffer.delete(key, true);
    }
    return undefined;
  }
  return isReturned ? { ...found, value: copyBytes(found.value) } : found;
}

function compareAndSwap(
  buffer: WriteTarget,
  op: Extract<LoggedOp, { type: 'compare-and-swap' }>,
  revision: Revision,
  isStamped: boolean,
): OpResult {
  const previous = liveValue(buffer, op.key, op.nowMs, isStamped);
  const swapped =
    previous === undefined || op.expected === undefined
      ? previous === op.expected
      : equalBytes(previous.value, op.expected);
  if (swapped) {
    if (op.deletes) {
      buffer.delete(op.key);
    } else {
      buffer.put(op.key, encodeDataValue(op.value, op.expireAtMs, revision));
    }
  }
  return { type: 'compared', swapped, previous };
}

function holds(expects: Expectation, current: DataValue | undefined): boolean {
  switch (expects.type) {
    case 'absent':
      return current === undefined;
    case 'present':
      return current !== undefined;
    case 'counter':
      return typeof addToCounter(current?.value, expects.by) === 'number';
    case 'value':
      return current !== undefined && equalBytes(current.value, expects.value);
    case 'revision':
      // A value of format 1 has none: it may have been written anew since somebody read it.
      return current !== undefined && current.revision !== NO_REVISION && current.revision === expects.revision;
  }
}

function execute(
  op: LoggedOp,
  buffer: WriteTarget,
  revision: Revision,
  isStamped: boolean,
  isCommit = false,
): OpResult {
  switch (op.type) {
    case 'put':
      buffer.put(op.key, encodeDataValue(op.value, op.expireAtMs, revision), op.old);
      return DONE;
    case 'delete':
      buffer.delete(op.key, false, op.old);
      return DONE;
    case 'delete-range':
      if (!isEmptyRange(op.range)) {
        buffer.deleteRange(op.range);
      }
      return DONE;
    case 'compare-and-swap':
      return compareAndSwap(buffer, op, revision, isStamped);
    case 'expire': {
      const found = readValue(buffer, op.key);
      if (found !== undefined && op.expireAtMs !== 0 && found.expireAtMs === op.expireAtMs) {
        buffer.delete(op.key, true);
        return DONE;
      }
      return found === undefined ? DONE : { type: 'kept' };
    }
    case 'check': {
      const found = liveValue(buffer, op.key, op.nowMs, isStamped, !isCommit);
      // The answer to a commit contains no values, and all those that it checks might not fit into memory.
      const previous = isCommit && found !== undefined ? { ...found, value: EMPTY_BYTES } : found;
      return { type: 'checked', holds: holds(op.expects, found), previous };
    }
    case 'increment':
    case 'touch':
      return adjust(op, liveValue(buffer, op.key, op.nowMs, isStamped), buffer, revision);
    case 'txn':
      throw new Error('a transactional command is in the log of a region that is not versioned');
  }
}

/** Executes the next operations of an entry, up to `end`. After a failed check it changes nothing, and returns false. */
function executeUpTo(
  end: number,
  ops: readonly LoggedOp[],
  buffer: WriteTarget,
  revision: Revision,
  results: OpResult[],
  wasAllowed: boolean,
  isCommit: boolean,
): boolean {
  let isAllowed = wasAllowed;
  while (results.length < end) {
    const op = ops[results.length] as LoggedOp;
    const result: OpResult = isAllowed || op.type === 'check' ? execute(op, buffer, revision, true, isCommit) : DONE;
    isAllowed &&= result.type !== 'checked' || result.holds;
    results.push(result);
  }
  return isAllowed;
}

/** Executes the next request of a stamped entry, which has `count` operations, and appends a result for each of them. */
export function* executeRequest(
  count: number,
  ops: readonly LoggedOp[],
  buffer: WriteTarget,
  revision: Revision,
  results: OpResult[],
  isCommit: boolean,
): Steps<void> {
  const end = results.length + count;
  let isAllowed = true;
  while (end - results.length > STEP_ITEMS) {
    isAllowed = executeUpTo(results.length + STEP_ITEMS, ops, buffer, revision, results, isAllowed, isCommit);
    yield;
  }
  executeUpTo(end, ops, buffer, revision, results, isAllowed, isCommit);
}

export interface WriteResult {
  /** One for each operation. */
  readonly results: readonly OpResult[];
  /** The revision of the first request of a stamped entry, those of the others follow one by one; 0 for others. */
  readonly firstRevision: Revision;
  /** The region's newest revision from here on. */
  readonly maxRevision: Revision;
}

/** Executes the operations of an entry in order. */
export function* executeWrite(
  { ops, stamp }: WriteCommand,
  buffer: WriteTarget,
  maxRevision: Revision,
): Steps<WriteResult> {
  const first = nextRevision(maxRevision, stamp?.nowMs);
  let revision = first;
  let newest = maxRevision;
  if (stamp === undefined) {
    // Where its requests begin the entry does not say. Two of them may write the same key: each operation counts.
    const results: OpResult[] = [];
    for (const op of ops) {
      buffer.beginCommit?.(revision);
      results.push(execute(op, buffer, revision, false));
      newest = revision;
      revision = revisionAfter(revision);
    }
    return { results, firstRevision: NO_REVISION, maxRevision: newest };
  }
  const results: OpResult[] = [];
  for (let i = 0, commits = 0; i < stamp.requests.length; i++) {
    const count = stamp.requests[i] as number;
    const isCommit = stamp.commits?.[commits] === i;
    buffer.beginCommit?.(revision);
    if (stamp.commitTimestamps !== undefined) {
      buffer.setCommitTs?.(isCommit ? stamp.commitTimestamps[commits] : undefined);
    }
    commits += Number(isCommit);
    if (count > STEP_ITEMS) {
      yield* executeRequest(count, ops, buffer, revision, results, isCommit);
    } else {
      executeUpTo(results.length + count, ops, buffer, revision, results, true, isCommit);
    }
    newest = revision;
    revision = revisionAfter(revision);
  }
  return { results, firstRevision: first, maxRevision: newest };
}
