/** The leader's side: a follower asks, the applier freezes the region, and the data leave with the core's message. */
import { assert } from '../../base/assert.ts';
import { decodeSnapshotDescriptor } from '../../codec/snapshot-record.ts';
import type { Message, Snapshot } from '../../raft/types.ts';
import { onSnapshotSent } from '../merge/notices.ts';
import type { Replica } from '../replica.ts';
import { snapshotsOf } from './state.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';

/** The log is not kept for a follower that has not responded for this many election timeouts. */
const SILENT_TIMEOUTS_MAX = 10;

/** Asks the applier for a snapshot behind everything handed to it so far. */
export function requestWanted(replica: Replica): void {
  if (replica.snapshots.generating.type === 'wanted') {
    const { toPeer } = replica.snapshots.generating;
    const state = snapshotsOf(replica);
    const requestId = state.nextRequestId++;
    state.generating = { type: 'waiting', requestId, toPeer };
    if (!replica.ctx.router.toApply(replica.regionId, { type: 'gen-snapshot', requestId, toPeer })) {
      state.generating = { type: 'none' };
    }
  }
}

/** The applier's answer; undefined if the region cannot be copied now. */
export function onSnapshotGenerated(replica: Replica, requestId: number, snapshot: Snapshot | undefined): void {
  const state = snapshotsOf(replica);
  if (state.generating.type === 'waiting' && state.generating.requestId === requestId) {
    const { toPeer } = state.generating;
    state.generating = snapshot === undefined ? { type: 'none' } : { type: 'ready', toPeer, snapshot };
    if (replica.isLeader && replica.isActive) {
      // Heartbeat answers make the core try again and find the snapshot.
      replica.node.ping();
    }
  } else if (snapshot !== undefined) {
    replica.ctx.snapshots.dropOf(snapshot);
  }
}

/** Lets the frozen data leave with the message that announces them. */
export function sendSnapshot(replica: Replica, message: Message): void {
  const { snapshot } = message;
  const to = replica.findPeer(message.to);
  assert(snapshot !== null && to !== undefined, 'snapshot message without a snapshot');
  const { index } = snapshot.metadata;
  const { snapshotId } = decodeSnapshotDescriptor(snapshot.data);
  const source = replica.ctx.snapshots.take(snapshotId);
  const { ctx, regionId } = replica;
  const done = (ok: boolean): void => {
    ctx.router.toReplica(regionId, { type: 'snapshot-sent', toPeer: to.id, index, ok });
  };
  if (source === undefined) {
    done(false);
    return;
  }
  onSnapshotSent(replica, index);
  (snapshotsOf(replica).catchingUp ??= new Map()).set(to.id, index);
  const isOutdated = (): boolean =>
    !replica.isActive ||
    !replica.isLeader ||
    index + 1 < replica.node.firstIndex ||
    !replica.node.progress().some(({ id, pendingSnapshot }) => id === to.id && pendingSnapshot === index);
  replica.log.debug({ to: to.id, toStore: to.storeId, index }, 'offering a snapshot');
  const envelope = replica.envelope(to, { type: 'raft', message }, true);
  ctx.transport.sendSnapshot(envelope, { ...source, sizeBytes: replica.size.bytes, isOutdated }, done);
}

/** The transfer has ended. Only an entry after the snapshot shows when it is installed, so an idle region gets an empty one. */
export function onTransferEnded(replica: Replica, toPeer: number, index: number, isSent: boolean): void {
  const { node } = replica;
  node.reportSnapshot(toPeer, isSent);
  const isAwaited = isSent && (node.lastIndex > index || node.propose(EMPTY_BYTES).type === 'proposed');
  if (!isAwaited && replica.snapshots.catchingUp?.get(toPeer) === index) {
    snapshotsOf(replica).catchingUp?.delete(toPeer);
  }
}

/**
 * Returns whether a follower would stall commits, because it is installing its snapshot or replaying the log after it. It
 * acknowledges the snapshot as soon as that is durable, which can be minutes earlier on a store that receives many.
 */
export function isCatchingUp({ ctx, snapshots, storage }: Replica, id: number, match: number): boolean {
  const index = snapshots.catchingUp?.get(id);
  return index !== undefined && (match <= index || storage.logSize.behind(match) > ctx.config.maxInflightBytes);
}

/**
 * Returns the index after which followers need the log to continue from their snapshots, or Infinity. Without those entries,
 * each snapshot of a busy region would be outdated when it arrives.
 * @param isCovered whether the ordinary limits of the log keep the entries after an index
 */
export function neededAfterSnapshots(replica: Replica, isCovered: (index: number) => boolean): number {
  if (replica.snapshots.catchingUp === undefined) {
    return Infinity;
  }
  const { ctx, node, contacts, snapshots } = replica;
  const silentMsMax = SILENT_TIMEOUTS_MAX * ctx.config.electionTicks * ctx.config.tickMs;
  const rest = new Map<number, number>();
  let needed = Infinity;
  for (const { id, match } of node.progress()) {
    const index = snapshots.catchingUp?.get(id);
    if (index !== undefined && (match <= index || !isCovered(match)) && Math.max(index, match) + 1 >= node.firstIndex) {
      rest.set(id, index);
      if (contacts.silentMs(id, ctx.clock.monoMs()) < silentMsMax) {
        needed = Math.min(needed, Math.max(index, match));
      }
    }
  }
  snapshotsOf(replica).catchingUp = rest.size === 0 ? undefined : rest;
  return needed;
}
