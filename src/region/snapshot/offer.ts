/** The leader's side: a follower asks, the applier freezes the region, and the data leave with the core's message. */
import { assert } from '../../base/assert.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { decodeSnapshotDescriptor } from '../../codec/snapshot-record.ts';
import type { Message, Snapshot } from '../../raft/types.ts';
import { disturb } from '../hibernation/hibernation.ts';
import { onSnapshotSent } from '../merge/notices.ts';
import type { Replica } from '../replica.ts';
import { copyOf, endCopy, startCopy } from './catch-up.ts';
import { isLongTransfer } from './slots.ts';
import { snapshotsOf } from './state.ts';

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
      // The answer to a heartbeat makes the core try again and find the snapshot.
      replica.node.ping(toPeer);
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
  const copy = startCopy(replica, to, index);
  const { node } = replica;
  const { term } = node;
  const isWanted = (): boolean =>
    replica.isLeader && node.term === term
      ? node.progress().some(({ id, pendingSnapshot }) => id === to.id && pendingSnapshot === index)
      : // The next leader can use this snapshot, so a long transfer does not start again.
        (copy.reported?.bytes ?? 0) > ctx.config.regionMaxSizeBytes &&
        replica.fence === undefined &&
        replica.region.peers.some(({ id }) => id === to.id);
  const isOutdated = (): boolean => !replica.isActive || index + 1 < node.firstIndex || !isWanted();
  replica.log.debug({ to: to.id, toStore: to.storeId, index }, 'offering a snapshot');
  const envelope = replica.envelope(to, { type: 'raft', message }, true);
  const sizeBytes = replica.size.storedBytes;
  const isLong = isLongTransfer(ctx.config, sizeBytes);
  const onRefused = (reason: string): void => {
    snapshotsOf(replica).refused = { storeId: to.storeId, reason, atMs: ctx.clock.monoMs() };
  };
  ctx.transport.sendSnapshot(envelope, { ...source, sizeBytes, isLong, isOutdated, onRefused }, done);
}

/** Call this when a transfer has ended. The copy of a snapshot that was sent lasts until the follower reports its installation. */
export function onTransferEnded(replica: Replica, toPeer: number, index: number, isSent: boolean): void {
  replica.node.reportSnapshot(toPeer, isSent);
  const copy = copyOf(replica, toPeer);
  if (!isSent && copy?.index === index && !copy.isAbandoned) {
    endCopy(replica, copy);
  }
}

/** A follower acknowledges an entry only after it has installed its snapshot, so an idle region gets an empty one. */
const ensureEntryAfter = ({ node }: Replica, index: number): boolean =>
  node.lastIndex > index || node.propose(EMPTY_BYTES).type === 'proposed';

/** Call this at each maintenance tick, because the report of an installation may be lost. */
export function confirmInstallations(replica: Replica): void {
  const { node, snapshots, ctx } = replica;
  for (const { id, match } of snapshots.copies !== undefined && replica.isLeader && replica.isActive
    ? node.progress()
    : []) {
    const copy = copyOf(replica, id);
    if (match === node.lastIndex && copy?.isInstalledAt(match) === false && !copy.hasFreshReport(ctx.clock.monoMs())) {
      disturb(replica);
      ensureEntryAfter(replica, match);
    }
  }
}
