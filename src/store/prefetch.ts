/**
 * Fetches the replicas of a round into the processor's cache. Among thousands each is some forty objects that no cache holds,
 * and its work would wait for them one after the other. Short loops over all replicas, one level of objects at a time, let the
 * processor wait for many at once. Nothing but speed depends on this.
 */
import type { ReplicaSlot } from './mailboxes.ts';

/** Fewer stay in the cache anyway. */
const REPLICAS_MIN = 128;

/** @returns a number without meaning, to be kept somewhere: else the compiler leaves the reads out */
export function prefetch(slots: readonly ReplicaSlot[], replicasOnStore: number): number {
  if (replicasOnStore < REPLICAS_MIN) {
    return 0;
  }
  let bits = 0;
  for (const { fsm, mailbox } of slots) {
    const { replica } = fsm;
    bits ^= mailbox.length ^ replica.regionId ^ replica.lead ^ Number(replica.hibernation.isAsleep);
  }
  for (const { fsm } of slots) {
    const { node, storage, progress, driver, proposals, held, size, peer, report, writes, contacts, lease } =
      fsm.replica;
    bits ^= node.term ^ storage.regionId ^ progress.handedTo ^ driver.lastNumber ^ proposals.count ^ held.count;
    bits ^=
      size.keys ^
      peer.id ^
      Number(report.isDue) ^
      writes.collected.length ^
      contacts.epoch.version ^
      Number(lease.isValid(0));
  }
  for (const { fsm } of slots) {
    const { node, storage } = fsm.replica;
    const { region, raftState, applyState, cache, logSize } = storage;
    bits ^=
      node.lastIndex ^
      node.confState.voters.length ^
      raftState.term ^
      applyState.appliedIndex ^
      cache.bytes ^
      logSize.bytes;
    bits ^= region.epoch.version ^ region.range.start.length ^ region.range.end.length ^ region.peers.length;
  }
  for (const { fsm } of slots) {
    const { node, storage, contacts, lead } = fsm.replica;
    const { peers, range } = storage.region;
    bits ^=
      node.matchedByAll ^
      storage.cache.firstIndex ^
      (range.start[0] ?? 0) ^
      (range.end[0] ?? 0) ^
      Number(contacts.heardMs(lead) === 0);
    for (const { storeId } of peers) {
      bits ^= storeId;
    }
  }
  return bits;
}

/** Does the same for the slots whose fast path is active. */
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
      bits ^= hibernation.ackTicks ^ peer.id ^ leader.id ^ region.epoch.version ^ followers.length ^ pending.length;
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
