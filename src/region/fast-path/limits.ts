/** Limits on what the fast path may have in flight. Flow control belongs to the peer FSM, so they are below all of its limits. */
import { KIB } from '../../base/units.ts';
import type { FastPath } from './fast-path.ts';

export const ENTRIES_MAX = 64;
export const BYTES_MAX: number = 512 * KIB;

/** Returns how many bytes of entries the fast path may still accept. A negative result means that it may accept no entry. */
export function bytesAvailable(path: FastPath): number {
  const { raft, pipeline, ctx } = path;
  const { maxInflightMsgs, maxSizePerMsgBytes, proposalBatchBytesMax, entrySizeMaxBytes } = ctx.config;
  const inFlight = raft.last - Math.min(pipeline.durable.appliedIndex, raft.matchedByAll);
  let bytes = pipeline.unwrittenBytes;
  for (const { entry } of path.pending) {
    bytes += entry.data.length;
  }
  return inFlight < Math.min(ENTRIES_MAX, maxInflightMsgs)
    ? Math.min(BYTES_MAX, maxSizePerMsgBytes, proposalBatchBytesMax, entrySizeMaxBytes) - bytes
    : -1;
}
