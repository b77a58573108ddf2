/** Decides the commits of an entry when it is proposed. Only then is their place among the other writes of the region final. */
import { toLatin1 } from '../../base/bytes.ts';
import { textRangeOf } from '../../base/key-texts.ts';
import type { WriteOp } from '../../codec/command.ts';
import { NO_REVISION } from '../../meta/revision.ts';
import { keepsOldValues } from '../maintenance/room.ts';
import type { EarlierReads, WriteRequest } from '../messages.ts';
import { RANGES_UNCERTAIN } from '../refusal.ts';
import type { Replica } from '../replica.ts';
import { keysOfOp } from '../write/operations.ts';
import { needsOldValues, withOldValues } from './old-values.ts';
import { checkedKeys, type WriteMemory } from './write-memory.ts';

type Check = Extract<WriteOp, { type: 'check' }>;

/**
 * Replaces a commit with a check that never holds. The refusal then comes after the writes before it have been applied, when the
 * memory can tell whether they had an effect. It also spares the fast path from answering in the middle of a proposal.
 */
function refused(request: WriteRequest): WriteRequest {
  const key = keysOfOp(request.ops[0] as WriteOp)[0] as Uint8Array;
  return {
    ...request,
    ops: [{ type: 'check', key, expects: { type: 'revision', revision: NO_REVISION } }],
    respond: (outcome) =>
      request.respond(outcome.type === 'ok' ? { type: 'refused', error: RANGES_UNCERTAIN } : outcome),
  };
}

function decided(request: WriteRequest, reads: EarlierReads, memory: WriteMemory | undefined): WriteRequest {
  const { ops } = request;
  const { revision, ranges, optionalChecks = 0 } = reads;
  if (memory?.reaches(reads) !== true) {
    return ranges.length === 0 ? request : refused(request);
  }
  // A key with a check of its own is judged by that check, so the renewal of a lease in a range need not be a conflict.
  if (ranges.length > 0 && memory.writes.mayHaveChanged(ranges.map(textRangeOf), revision, checkedKeys(ops))) {
    return refused(request);
  }
  for (let i = 0; i < optionalChecks; i++) {
    if (memory.writes.hasKey(toLatin1((ops[i] as Check).key), revision, 'proposed')) {
      return request;
    }
  }
  return optionalChecks === 0 ? request : { ...request, ops: ops.slice(optionalChecks) };
}

const hasReads = ({ header }: WriteRequest): boolean => header.reads !== undefined;
const isCommit = ({ header }: WriteRequest): boolean => header.isCommit === true;

/** Returns the requests of the next entry as they must enter the log, and remembers their writes. */
export function decideCommits(replica: Replica, admitted: readonly WriteRequest[]): readonly WriteRequest[] {
  const { memories, clock } = replica.ctx;
  const addsOldValues = needsOldValues(replica) && admitted.some(isCommit);
  const memory = addsOldValues ? memories.use(replica, clock.monoMs()) : memories.of(replica);
  // The queue of a versioned region has already checked the ranges.
  if (memory === undefined && (!admitted.some(hasReads) || keepsOldValues(replica.region))) {
    return admitted;
  }
  return admitted.map((request) => {
    const { reads } = request.header;
    const checked = reads === undefined ? request : decided(request, reads, memory);
    const proposed = memory && addsOldValues && isCommit(checked) ? withOldValues(replica, checked, memory) : checked;
    memory?.noteProposed(proposed);
    return proposed;
  });
}
