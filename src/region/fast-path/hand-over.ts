/** The hand-over from the peer FSM and the apply FSM to the fast path, and back. Neither direction waits for anything. */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { Applier } from '../apply/applier.ts';
import { isOwnMaster } from '../maintenance/gate.ts';
import { serveOnceApplied } from '../read/read.ts';
import type { Replica } from '../replica.ts';
import { countBytesRead, countKeysRead, countWritten } from '../report/heartbeat.ts';
import { FastPath, type PendingEntry, receivedEntry } from './fast-path.ts';
import { onDurable, simpleWriteOf } from './execute.ts';
import { BYTES_MAX, ENTRIES_MAX } from './limits.ts';
import { usesQueue } from '../txn/queue.ts';

/** Returns whether the replica has no work other than writes that only have to be stored. Requests are admitted one by one later. */
function isFit(replica: Replica, { pipeline }: Applier): boolean {
  const { node, region, appliedIndex } = replica;
  return (
    replica.isActive &&
    replica.isInitialized &&
    replica.fence === undefined &&
    replica.snapshots.installing.type === 'none' &&
    !replica.isMerging &&
    !replica.isSplitting &&
    replica.held.count === 0 &&
    replica.reads.pending.length === 0 &&
    isOwnMaster(region) &&
    !usesQueue(replica) &&
    pipeline.durable.appliedIndex === appliedIndex &&
    pipeline.applyState.appliedIndex === replica.progress.handedTo &&
    node.lastIndex - appliedIndex < ENTRIES_MAX &&
    replica.driver.isOnlyAppending &&
    node.isSteady
  );
}

/** Returns the unexecuted entries. On a leader they must all be its own simple writes, because other commands have work to do when they commit. */
function pendingEntriesOf(replica: Replica): readonly PendingEntry[] | undefined {
  const { node, progress, proposals, region, isLeader } = replica;
  const count = node.lastIndex - progress.handedTo;
  const entries = node.slice(progress.handedTo + 1, node.lastIndex + 1, BYTES_MAX);
  if (entries.length !== count || proposals.count !== (isLeader ? count : 0)) {
    return undefined;
  }
  let pending: readonly PendingEntry[] = NO_ITEMS;
  for (const entry of entries) {
    const proposal = proposals.all[pending.length];
    const isOwn = proposal?.index === entry.index && proposal.term === entry.term;
    const command = isOwn ? simpleWriteOf(entry, region) : undefined;
    if (isLeader && command === undefined) {
      return undefined;
    }
    pending = withItem(pending, isLeader ? { entry, command, proposal } : receivedEntry(entry));
  }
  return pending;
}

/** Returns a fast path for the replica if its state allows one. Nothing changes until {@link install} is called. */
export function candidateFor(replica: Replica, applier: Applier): FastPath | undefined {
  const leader = isFit(replica, applier) ? replica.leaderPeer() : undefined;
  const pending = leader && pendingEntriesOf(replica);
  return leader && pending && new FastPath(replica, leader, pending, applier);
}

/**
 * The fast path must append an entry in the same round. When that entry is durable, so is everything that the peer FSM was still
 * writing, and the 'persisted' messages of those writes can be ignored.
 */
export function install(path: FastPath): void {
  path.replica.driver.abandon();
  path.replica.proposals.takeAll();
  path.pipeline.lend((writes) => onDurable(path, writes));
}

/** Brings the replica up to date for a caller that inspects it. The fast path stays active. */
export function syncReplica(path: FastPath): void {
  const { replica, raft } = path;
  const { applyState, durable } = path.pipeline;
  const tail = path.pending.map(({ entry }) => entry);
  const executed = applyState.appliedIndex;
  replica.storage.noteAppended(path.raftState, tail, path.logBytes);
  replica.storage.applyState = durable;
  replica.node.syncWith(raft, { tail, executed, applied: durable.appliedIndex });
  replica.progress.passTo(executed);
  replica.size.noteWritten(path.bytesWritten, path.keysDeleted, path.keysWritten);
  if (path.raft.isLeader) {
    replica.progress.commit(raft.committed);
    countWritten(replica, path.keysWritten, path.bytesWritten);
    countKeysRead(replica, path.keysRead);
    countBytesRead(replica, path.bytesRead);
  }
  path.logBytes = 0;
  path.keysWritten = 0;
  path.keysDeleted = 0;
  path.bytesWritten = 0;
  path.keysRead = 0;
  path.bytesRead = 0;
}

/** Makes the peer FSM and the apply FSM wait for everything that the fast path was waiting for. */
export function dismiss(path: FastPath): void {
  const { replica, pipeline } = path;
  const { applyState, durable } = pipeline;
  syncReplica(path);
  path.isOver = true;
  pipeline.reclaim();
  if (path.raft.stored < path.raft.last) {
    path.readyNumber = replica.driver.afterSteadyState();
  }
  if (applyState.appliedIndex > durable.appliedIndex) {
    replica.progress.passTo(applyState.appliedIndex, replica.node.whenApplied());
  }
  for (const { proposal } of path.pending) {
    if (proposal !== undefined) {
      replica.proposals.add(proposal);
    }
  }
  for (const { request, index } of path.reads) {
    serveOnceApplied(replica, request, index);
  }
  for (const { id } of path.followers) {
    replica.contacts.noteHeard(id, Math.max(path.awaitedFromMs, replica.contacts.heardMs(id) ?? 0));
  }
}
