/**
 * Loads the fast paths of a round into the CPU cache. With thousands of regions none of them is cached, and the round would wait
 * for their objects one after the other. Short loops over all slots, one level of objects at a time, let the processor wait for
 * many of them simultaneously. Only speed depends on this.
 */
import type { ReplicaSlot } from './mailboxes.ts';

/** Fewer stay in the cache anyway. */
const REPLICAS_MIN = 128;

/** @returns a number without meaning, to be kept somewhere: else the compiler leaves the reads out */
export function prefetchFastPaths(slots: readonly ReplicaSlot[], replicasOnStore: number): number {
  if (replicasOnStore < REPLICAS_MIN) {
    return 0;
  }
  let bits = 0;
  for (const { fastPath } of slots) {
    bits ^= fastPath === undefined ? 0 : fastPath.raft.term ^ fastPath.durable.appliedIndex ^ fastPath.entriesLeft;
  }
  for (const { fastPath } of slots) {
    if (fastPath !== undefined) {
      const { hibernation, peer, leader, region, followers, pending } = fastPath;
      bits ^= hibernation.wakeAt ^ peer.id ^ leader.id ^ region.epoch.version ^ followers.length ^ pending.length;
      bits ^= region.range.start.length ^ region.range.end.length;
    }
  }
  for (const { fastPath } of slots) {
    if (fastPath !== undefined) {
      const { region, followers, pending } = fastPath;
      bits ^= (region.range.start[0] ?? 0) ^ (region.range.end[0] ?? 0) ^ (pending[0]?.entry.data[0] ?? 0);
      for (const { storeId } of followers) {
        bits ^= storeId;
      }
    }
  }
  return bits;
}
