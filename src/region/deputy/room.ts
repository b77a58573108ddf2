/** How much a deputy may have under way. Flow control is the replica's, so it stays below all of its limits. */
import { KIB } from '../../base/units.ts';
import type { Deputy } from './deputy.ts';

export const ENTRIES_MAX = 64;
export const BYTES_MAX: number = 512 * KIB;

/** Bytes of entries that it may still take; none if it is negative. */
export function roomOf(deputy: Deputy): number {
  const { last, durable, flying, waiting, ctx } = deputy;
  const { maxInflightMsgs, maxSizePerMsgBytes, proposalBatchBytesMax, entrySizeMaxBytes } = ctx.config;
  let behind = durable.appliedIndex;
  for (const { match } of deputy.others) {
    behind = Math.min(behind, match);
  }
  let bytes = (flying?.writes.bytes ?? 0) + (waiting?.writes.bytes ?? 0);
  for (const { entry } of deputy.slips) {
    bytes += entry.data.length;
  }
  return last - behind < Math.min(ENTRIES_MAX, maxInflightMsgs)
    ? Math.min(BYTES_MAX, maxSizePerMsgBytes, proposalBatchBytesMax, entrySizeMaxBytes) - bytes
    : -1;
}
