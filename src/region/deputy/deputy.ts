/**
 * A replica's deputy takes its plain puts and deletes; the file to read first. Among many regions nearly every write is an entry of
 * its own, and a replica is some forty objects that no cache holds, visited five times for it. While term, leader and members stay
 * as they are, all of that comes to a few numbers. Disk and network see nothing that the replica could not have done.
 *
 * ```text
 * leader's deputy (`lead.ts`)                       follower's deputy (`follow.ts`)
 *  'write' ─► entry ─► log ── App ────────────────►  log ─► durable ─► AppResp
 *  durable here and on a majority ◄───────────────┘
 *  executed (`effects.ts`), answered                 executed when a later App says that it is committed
 *
 * any other mail, a timer, periodic work ─► the replica takes over at once, with all that is under way (`handover.ts`)
 * ```
 *
 * A deputy never refuses and never decides: what it cannot simply do is the replica's. Until then the replica gets no mail, and
 * is a picture of the past unless `inform` has brought it up to date.
 */
import type { RegionId } from '../../base/ids.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { WriteCommand } from '../../codec/command.ts';
import type { ApplyState, RaftLocalState } from '../../codec/store-record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Peer, Region } from '../../meta/region.ts';
import type { Lease } from '../../raft/lease.ts';
import type { Entry, Message } from '../../raft/types.ts';
import type { StoreContext } from '../context.ts';
import { roomToGrow } from '../hibernation/sleep.ts';
import type { HibernationView } from '../hibernation/state.ts';
import { putEntry, putRaftState } from '../log/storage.ts';
import type { ReadRequest } from '../messages.ts';
import type { QueuedProposal } from '../proposal-queue.ts';
import type { Replica } from '../replica.ts';
import { reportOverdueAtMs } from '../report/heartbeat.ts';
import type { LoadWatch } from '../split/load-watch.ts';
import type { WriteBuffer } from '../write/buffer.ts';

/** An entry that is not executed yet. */
export interface Slip {
  readonly entry: Entry;
  /** A follower looks at that when it is committed. */
  readonly command: WriteCommand | undefined;
  readonly proposal: QueuedProposal | undefined;
}

export const slipOf = (entry: Entry): Slip => ({ entry, command: undefined, proposal: undefined });

/** Another member, as its leader has heard of it. */
export interface Other {
  readonly id: number;
  readonly peer: Peer;
  readonly votes: boolean;
  match: number;
  applied: number;
}

/** Effects of executed entries up to an apply state. */
export interface Unwritten {
  readonly writes: WriteBuffer;
  applyState: ApplyState;
}

export class Deputy {
  readonly ctx: StoreContext;
  readonly replica: Replica;
  readonly regionId: RegionId;
  readonly region: Region;
  readonly peer: Peer;
  readonly leader: Peer;
  readonly leads: boolean;
  readonly term: number;
  readonly vote: number;
  readonly hibernation: HibernationView;

  // --- the log: durable.appliedIndex ≤ executed ≤ stored, committed ≤ last
  last: number;
  stored: number;
  committed: number;
  /** Behind the executed entries, up to the last. */
  slips: readonly Slip[];

  // --- the data
  durable: ApplyState;
  /** On their way to the disk, and waiting for the next batch. */
  flying: Unwritten | undefined;
  waiting: Unwritten | undefined;

  // --- a leader
  readonly others: readonly Other[];
  readonly lease: Lease;
  readonly load: LoadWatch | undefined;
  /** Monotonic time from which on a report is overdue. */
  readonly untilMs: number;
  /** Allowed by the lease; each waits until its index is applied. */
  reads: readonly { readonly request: ReadRequest; readonly index: number }[] = NO_ITEMS;
  sentCommit = 0;
  /** What all are to have within a heartbeat, and the monotonic time from which that counts. */
  awaited = 0;
  awaitedFromMs = 0;

  // --- what the replica has not been informed of
  logBytes = 0;
  keysWritten = 0;
  keysDeleted = 0;
  bytesWritten = 0;
  keysRead = 0;
  bytesRead = 0;

  /** Entries and bytes of the log until periodic work has to look at the region again. */
  entriesLeft: number;
  bytesLeft: number;
  /** It has met an entry that is not for it. */
  isStuck = false;
  isOver = false;
  /** What the replica has to hear when the last entry is durable, if it took over before. */
  readyNumber: number | undefined;

  /** Changes nothing. */
  constructor(replica: Replica, leader: Peer, slips: readonly Slip[], waiting: Unwritten | undefined) {
    const { node, region, peer, isLeader } = replica;
    const room = roomToGrow(replica);
    this.ctx = replica.ctx;
    this.replica = replica;
    this.regionId = replica.regionId;
    this.region = region;
    this.peer = peer;
    this.leader = leader;
    this.leads = isLeader;
    this.term = node.term;
    this.vote = node.vote;
    this.hibernation = replica.hibernation;
    this.last = node.lastIndex;
    this.stored = node.stableIndex;
    this.committed = node.committed;
    this.slips = slips;
    this.waiting = waiting;
    this.durable = replica.storage.applyState;
    this.others = isLeader ? othersOf(replica) : NO_ITEMS;
    this.lease = replica.lease;
    this.load = replica.load;
    this.untilMs = isLeader ? Math.floor(reportOverdueAtMs(replica)) : 0;
    this.entriesLeft = room.entries;
    this.bytesLeft = room.bytes;
  }

  /** The newest state, on disk or not. */
  get applyState(): ApplyState {
    return (this.waiting ?? this.flying)?.applyState ?? this.durable;
  }

  get raftState(): RaftLocalState {
    return { peerId: this.peer.id, term: this.term, vote: this.vote, commit: this.committed, lastIndex: this.last };
  }

  /** Adds the next entry to the log; {@link endAppend} has to follow. */
  append(batch: WriteBatch, slip: Slip): void {
    const bytes = putEntry(batch, this.regionId, slip.entry);
    this.logBytes += bytes;
    this.bytesLeft -= bytes;
    this.entriesLeft--;
    this.last = slip.entry.index;
    this.slips = withItem(this.slips, slip);
  }

  endAppend(batch: WriteBatch): void {
    putRaftState(batch, this.regionId, this.raftState);
  }

  send(to: Peer, message: Message): void {
    const { regionId, peer: from, region } = this;
    const body = { type: 'raft', message } as const;
    this.ctx.transport.send({ regionId, from, to, epoch: region.epoch, range: undefined, body });
  }
}

const othersOf = ({ node, region, peer: self }: Replica): readonly Other[] =>
  node.progress().flatMap(({ id, match, isLearner }) => {
    const peer = region.peers.find((member) => member.id === id);
    return peer === undefined || id === self.id ? [] : [{ id, peer, votes: !isLearner, match, applied: 0 }];
  });
