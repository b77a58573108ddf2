/**
 * Lets a transaction that has scanned commit in one phase. Apply cannot search a range, so the leader names every key in it that may
 * have changed or be locked by then, and apply checks those like any key that was read. A write that is queued later also commits later.
 * A commit that is a plain write has no such checks, so it passes only if there is no such key.
 */
import { type KeyRange, rangeCovers } from '../../base/key-range.ts';
import { isInRanges, keyOfText, textRangeOf } from '../../base/key-texts.ts';
import { ONE_PHASE_RANGES_MAX } from '../../meta/txn.ts';
import { StateIndex } from '../../storage/state-index.ts';
import { checkedKeys } from '../conflicts/write-memory.ts';
import { keepsOldValues } from '../maintenance/room.ts';
import type { WriteRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { txnOf } from './state.ts';

/** With more keys, a conflict is almost certain. */
const SUSPECT_KEYS_MAX = 64;
/** Each commit searches all queued keys, which is worthwhile only while they are few. */
const SEARCHED_KEYS_MAX = 4096;

/** Returns the keys in Latin-1, or undefined if this leader cannot know all of them. */
function suspectKeys(replica: Replica, ranges: readonly KeyRange[], startTs: bigint): Set<string> | undefined {
  const { ctx, region } = replica;
  const { newestByKey, newestOfAnyKey } = txnOf(replica);
  const index = StateIndex.of(ctx.engine);
  // The queue has neither the entries of earlier leaders nor the keys of a range deletion.
  if (index === undefined || !replica.node.appliedInTerm() || newestOfAnyKey !== undefined) {
    return undefined;
  }
  if (ranges.length > ONE_PHASE_RANGES_MAX || newestByKey.size > SEARCHED_KEYS_MAX) {
    return undefined;
  }
  const unwritten = ctx.router.unwritten(region.id).flatMap((buffer) => buffer.keysOfStates());
  const inFlight = [...newestByKey.keys(), ...unwritten];
  const keys = new Set<string>();
  for (const range of ranges) {
    const stored = rangeCovers(region.range, range) ? index.unsettled(undefined, range, startTs) : undefined;
    if (stored === undefined) {
      return undefined;
    }
    const texts = [textRangeOf(range)];
    [...stored, ...inFlight.filter((key) => isInRanges(texts, key))].forEach((key) => keys.add(key));
  }
  return keys.size <= SUSPECT_KEYS_MAX ? keys : undefined;
}

/** Call this in the turn in which the request is queued. A prewrite whose ranges cannot be checked takes ordinary locks. */
export function withRangesAsReads(replica: Replica, request: WriteRequest): WriteRequest {
  const [op] = request.ops;
  if (op?.type !== 'txn' || op.command.type !== 'prewrite' || op.command.readRanges === undefined) {
    return request;
  }
  const { readRanges, startTs, reads } = op.command;
  const keys = suspectKeys(replica, readRanges, startTs);
  const command =
    keys === undefined
      ? { ...op.command, isOnePhase: false }
      : { ...op.command, reads: [...reads, ...Array.from(keys, keyOfText)] };
  return { ...request, ops: [{ ...op, command }] };
}

/** Call this in the turn in which the request is queued. Returns true for a commit whose ranges may have changed since it has read them. */
export function hasUncertainRanges(replica: Replica, { header: { reads }, ops }: WriteRequest): boolean {
  const { versioning } = replica.region;
  if (reads === undefined || reads.ranges.length === 0 || versioning === undefined || !keepsOldValues(replica.region)) {
    return false;
  }
  const { ts, ranges } = reads;
  const hasStates = ts >= versioning.safePoint && versioning.segments.every(({ sinceTs }) => sinceTs <= ts);
  const suspects = hasStates ? suspectKeys(replica, ranges, ts) : undefined;
  const checked = checkedKeys(ops);
  return suspects === undefined || [...suspects].some((key) => !checked.has(key));
}
