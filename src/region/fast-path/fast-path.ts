/**
 * The fast path replicates and executes the puts and deletes of one replica; the file to read first. With many regions, nearly
 * every write is an entry of its own. The peer FSM and the apply FSM consist of about forty objects that are not in the CPU
 * cache, and they are visited five times for each entry. The fast path does the same work with a few objects while the term, the
 * leader and the members do not change. It writes the same records and sends the same messages as the peer FSM.
 *
 * ```text
 * on the leader (`leader.ts`)                        on a follower (`follower.ts`)
 *  'write' ─► admitted ─► entry ─► log ── App ─────►  log ─► durable ─► AppResp
 *  durable here and on a majority ◄────────────────┘
 *  executed (`execute.ts`) and answered               executed when a later App reports the commit
 *
 * any other message, a timer or periodic work ─► the peer FSM takes over first, with everything in flight (`hand-over.ts`)
 * ```
 *
 * The fast path has no rules of its own. Admission is in `../write/admit.ts` and `../read/admit.ts`, replication in
 * `raft/steady.ts`, execution in `../apply/write-entry.ts`, and writing in `../apply/pipeline.ts`.
 * It never refuses a request; it hands the request over instead.
 * While it is active, the replica receives no messages, and its log positions and counters are stale until `syncReplica` runs.
 */
import type { RegionId } from '../../base/ids.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { WriteCommand } from '../../codec/command.ts';
import type { RaftLocalState } from '../../codec/store-record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Peer, Region } from '../../meta/region.ts';
import type { Lease } from '../../raft/lease.ts';
import type { SteadyState } from '../../raft/steady.ts';
import type { Entry, Message } from '../../raft/types.ts';
import { putEntry, raftStates } from '../../storage/raft-log.ts';
import type { Applier } from '../apply/applier.ts';
import type { Pipeline } from '../apply/pipeline.ts';
import type { Recording } from '../changes/recorder.ts';
import type { StoreContext } from '../context.ts';
import { growthBudget } from '../hibernation/periodic-work.ts';
import type { HibernationView } from '../hibernation/state.ts';
import type { EntryReads } from '../jobs/entry-reads.ts';
import type { ReadRequest, ReplicaMsg } from '../messages.ts';
import type { QueuedProposal } from '../proposal-queue.ts';
import type { Replica } from '../replica.ts';
import { reportOverdueAtMs } from '../report/heartbeat.ts';
import type { LoadWatch } from '../split/load-watch.ts';

/** An entry that has not been executed yet. */
export interface PendingEntry {
  readonly entry: Entry;
  /** A follower decodes the entry only when it needs the command. */
  command: WriteCommand | undefined;
  readonly proposal: QueuedProposal | undefined;
}

export const receivedEntry = (entry: Entry): PendingEntry => ({ entry, command: undefined, proposal: undefined });

export class FastPath {
  readonly ctx: StoreContext;
  readonly replica: Replica;
  readonly regionId: RegionId;
  readonly region: Region;
  readonly peer: Peer;
  readonly leader: Peer;
  readonly hibernation: HibernationView;

  // --- The log: pipeline.durable.appliedIndex ≤ executed ≤ raft.stored, raft.committed ≤ raft.last.
  readonly raft: SteadyState;
  /** The entries after the last executed one. */
  pending: readonly PendingEntry[];

  // --- The data. Both are borrowed from the apply FSM.
  readonly pipeline: Pipeline;
  readonly recording: Recording | undefined;

  /** It exists only if the disk has been cold. */
  entryReads: EntryReads | undefined;

  // --- Only a leader uses these.
  readonly followers: readonly Peer[];
  readonly lease: Lease;
  readonly load: LoadWatch | undefined;
  /** The monotonic time at which the region's report to PD becomes overdue. */
  readonly reportDueMs: number;
  /** Reads that the lease has allowed. Each waits until its index is applied. */
  reads: readonly { readonly request: ReadRequest; readonly index: number }[] = NO_ITEMS;
  /** The entry that replaces a heartbeat and that all followers must acknowledge, and the monotonic time when it was sent. */
  awaited = 0;
  awaitedFromMs = 0;

  // --- Statistics that have not been added to those of the replica yet.
  logBytes = 0;
  keysWritten = 0;
  keysDeleted = 0;
  bytesWritten = 0;
  keysRead = 0;
  bytesRead = 0;

  /** How much the log may grow before periodic work has to check the region again. */
  entriesLeft: number;
  bytesLeft: number;
  /** A committed entry needs the apply FSM. */
  isStuck = false;
  /** The peer FSM has taken over. */
  isOver = false;
  /** The Ready to report to the peer FSM when the last entry is durable, if it took over before that. */
  readyNumber: number | undefined;

  /** The constructor does not change the replica. */
  constructor(replica: Replica, leader: Peer, pending: readonly PendingEntry[], applier: Applier) {
    const { node, region, peer, isLeader } = replica;
    const budget = growthBudget(replica);
    this.ctx = replica.ctx;
    this.replica = replica;
    this.regionId = replica.regionId;
    this.region = region;
    this.peer = peer;
    this.leader = leader;
    this.hibernation = replica.hibernation;
    this.raft = node.steadyState();
    this.pending = pending;
    this.pipeline = applier.pipeline;
    this.recording = applier.recording;
    this.followers = isLeader
      ? this.raft.followers.flatMap(({ id }) => region.peers.filter((member) => member.id === id))
      : NO_ITEMS;
    this.lease = replica.lease;
    this.load = replica.load;
    this.reportDueMs = isLeader ? Math.floor(reportOverdueAtMs(replica)) : 0;
    this.entriesLeft = budget.entries;
    this.bytesLeft = budget.bytes;
  }

  get raftState(): RaftLocalState {
    const { term, vote, committed, last } = this.raft;
    return { peerId: this.peer.id, term, vote, commit: committed, lastIndex: last };
  }

  /** Adds an entry that `raft` has appended to the batch. Call {@link storeRaftState} after the last one. */
  storeEntry(batch: WriteBatch, pending: PendingEntry): void {
    const bytes = putEntry(batch, this.regionId, pending.entry);
    this.logBytes += bytes;
    this.bytesLeft -= bytes;
    this.entriesLeft--;
    this.pending = withItem(this.pending, pending);
  }

  storeRaftState(batch: WriteBatch): void {
    raftStates.put(batch, this.regionId, this.raftState);
  }

  send(to: Peer, message: Message): void {
    const { regionId, peer: from, region } = this;
    this.ctx.liveness.leaseLength.stamp(message);
    const body = { type: 'raft', message } as const;
    this.ctx.transport.send({ regionId, from, to, epoch: region.epoch, range: undefined, body });
  }

  /** Returns the Raft message inside a peer message, if the envelope names this replica and the real sender. */
  raftMessageOf(msg: ReplicaMsg): Message | undefined {
    if (msg.type !== 'peer-message') {
      return undefined;
    }
    const { from, to, body } = msg.message;
    return body.type === 'raft' && to.id === this.peer.id && from.id === body.message.from ? body.message : undefined;
  }
}
