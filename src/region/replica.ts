/**
 * One replica of a region on this store: who it is, its member of the Raft group, its durable storage, and one object for each
 * subject, which the folder of that subject alone writes to. Its messages are handled one by one (`peer-fsm.ts`).
 *
 * A store has thousands of these, and every object of one is a miss of the processor's caches. So a subject in which nothing has
 * happened has a frozen state that all replicas share, until its folder asks for one to write to.
 */
import { assert } from '../base/assert.ts';
import type { RegionId } from '../base/ids.ts';
import type { PeerMessage, PeerMessageBody } from '../codec/peer-message.ts';
import type { ApplyState, Fence, MergeState, RaftLocalState } from '../codec/store-record.ts';
import type { Logger } from '../env/log.ts';
import { findPeer, type Peer, type Region, type RegionEpoch } from '../meta/region.ts';
import { createMember, Driver } from '../raft/driver.ts';
import type { RawNode } from '../raft/raw-node.ts';
import type { Role, Snapshot } from '../raft/types.ts';
import type { StoreContext } from './context.ts';
import { NO_HISTORY, type HistoryView } from './changes/state.ts';
import { NO_CHECKS, type ConsistencyView } from './consistency/state.ts';
import type { EpochChecker } from './epoch.ts';
import { snapshotFor } from './snapshot/ready.ts';
import { NO_SNAPSHOTS, type SnapshotsView } from './snapshot/state.ts';
import { Lease } from '../raft/lease.ts';
import type { LoadWatch } from './split/load-watch.ts';
import { RegionSize } from './split/size.ts';
import { NO_SPLITS, type SplitsView } from './split/state.ts';
import { HeldRequests } from './held-requests.ts';
import { Hibernation, type HibernationView } from './hibernation/state.ts';
import { Contacts } from './membership/contacts.ts';
import type { LeadTransfers } from './membership/lead-transfers.ts';
import { NO_ENDING, type EndingView } from './ending/state.ts';
import { NO_UPKEEP, type UpkeepView } from './maintenance/state.ts';
import { Merge, type MergeView, NO_MERGE } from './merge/state.ts';
import { LogProgress } from './log/progress.ts';
import { ReplicaStorage } from './log/storage.ts';
import { Proposals } from './proposal-queue.ts';
import { NO_READS, type ReadsView } from './read/state.ts';
import { ReplicaLog } from './replica-log.ts';
import { NO_REPORT, type ReportView } from './report/state.ts';
import { NO_WRITES, type WritesView } from './write/state.ts';
import type { TxnState } from './txn/state.ts';
import type { Freshness } from './freshness/freshness.ts';

export interface ReplicaOptions {
  readonly ctx: StoreContext;
  readonly peer: Peer;
  readonly region: Region;
  readonly raftState: RaftLocalState;
  readonly applyState: ApplyState;
  readonly mergeState: MergeState | undefined;
  /** The ticks for which the replica must not vote, because a lease may rest on an answer that was given under its id. */
  readonly promiseTicks: number;
}

export class Replica {
  readonly ctx: StoreContext;
  readonly log: Logger;
  readonly regionId: RegionId;
  /** This replica's own descriptor entry; the role follows the region. */
  peer: Peer;
  readonly storage: ReplicaStorage;
  readonly progress: LogProgress;
  readonly node: RawNode;
  readonly driver: Driver;

  ending: EndingView = NO_ENDING;
  snapshots: SnapshotsView = NO_SNAPSHOTS;

  // --- ready and persistence
  role: Role = 'follower';
  lead = 0;

  // --- proposals
  writes: WritesView = NO_WRITES;
  readonly proposals: Proposals = new Proposals();
  /** From the first admin command on that this replica proposes. */
  epochChecker: EpochChecker | undefined;
  readonly held: HeldRequests = new HeldRequests();

  // --- transactions
  /** It exists once this replica has led a region with transactions. */
  txn: TxnState | undefined;

  // --- reads
  readonly lease: Lease;
  reads: ReadsView = NO_READS;
  /** It exists once a client has read here as at its nearest replica. */
  freshness: Freshness | undefined;

  // --- merge
  merge: MergeView;

  // --- split
  splits: SplitsView = NO_SPLITS;
  readonly size: RegionSize = new RegionSize();
  /** Of a leader. */
  load: LoadWatch | undefined;

  // --- liveness
  /** Monotonic time of the last end of a leadership; undefined if this replica never led in this process. */
  lostLeadAtMs: number | undefined;
  /** The monotonic time at which it last became the leader, in whole milliseconds. */
  electedAtMs = 0;
  /** The first write token of its present term as the leader. */
  electionToken = 0;
  /** From the first one on. */
  transfers: LeadTransfers | undefined;
  readonly contacts: Contacts = new Contacts();
  report: ReportView = NO_REPORT;
  readonly hibernation: HibernationView;

  // --- history
  history: HistoryView = NO_HISTORY;

  // --- maintenance
  upkeep: UpkeepView = NO_UPKEEP;

  // --- consistency
  consistency: ConsistencyView = NO_CHECKS;

  constructor(options: ReplicaOptions) {
    const { ctx, peer, region, raftState, applyState, mergeState, promiseTicks } = options;
    this.ctx = ctx;
    this.regionId = region.id;
    this.peer = peer;
    this.log = new ReplicaLog(ctx.log, region.id, peer.id);
    this.merge = mergeState === undefined ? NO_MERGE : new Merge(mergeState);
    this.hibernation = new Hibernation(ctx.liveness.now);
    this.lease = new Lease(ctx.liveness.leaseLength);
    this.progress = new LogProgress(applyState);
    this.storage = new ReplicaStorage({
      engine: ctx.engine,
      region,
      raftState,
      applyState,
      source: this,
    });
    this.node = createMember(ctx.raft, {
      id: peer.id,
      storage: this.storage,
      applied: applyState.appliedIndex,
      log: this.log,
      voteGraceTicks: promiseTicks,
    });
    this.driver = new Driver(peer.id, this.node);
    this.progress.commit(this.node.committed);
  }

  get region(): Region {
    return this.storage.region;
  }

  set region(region: Region) {
    this.storage.region = region;
    this.contacts.rememberAll(region.peers);
    const self = findPeer(region, this.peer.id);
    if (self !== undefined) {
      this.peer = self;
    }
  }

  get isActive(): boolean {
    return this.ending.life.type === 'active';
  }

  get isLeader(): boolean {
    return this.role === 'leader';
  }

  /** The core may have lost the lead earlier in this round, before its ready says so: from then on nothing is taken. */
  get mayPropose(): boolean {
    return this.isLeader && this.node.lead === this.peer.id;
  }

  /** The data here differ from the others' and serve nothing. */
  get fence(): Fence | undefined {
    return this.consistency.fence;
  }

  get isInitialized(): boolean {
    return this.storage.isInitialized;
  }

  get appliedIndex(): number {
    return this.storage.applyState.appliedIndex;
  }

  /** PrepareMerge is committed (applied or not) and not rolled back: no lease, no read index, no proposals. */
  get isMerging(): boolean {
    return this.merge.pending !== undefined || this.merge.committedPrepareIndex > this.appliedIndex;
  }

  get isSplitting(): boolean {
    return this.splits.committedIndex > this.appliedIndex;
  }

  /** The descriptor entry of a fellow peer, also of one that has left or that an uninitialized peer heard from. */
  findPeer(id: number): Peer | undefined {
    return this.region.peers.find((p) => p.id === id) ?? this.contacts.find(id);
  }

  /** What this replica knows of its membership; news that are older than this say nothing about it. */
  get knownEpoch(): RegionEpoch {
    return this.isInitialized ? this.region.epoch : this.contacts.epoch;
  }

  leaderPeer(): Peer | undefined {
    const { lead } = this.node;
    return lead === 0 ? undefined : this.findPeer(lead);
  }

  /** For the storage of the log. */
  snapshotFor(to: number): Snapshot | null {
    return snapshotFor(this, to);
  }

  /** Wraps a body into an envelope. */
  envelope(to: Peer, body: PeerMessageBody, withRange: boolean): PeerMessage {
    return {
      regionId: this.regionId,
      from: this.peer,
      to,
      epoch: this.region.epoch,
      range: withRange && this.isInitialized ? this.region.range : undefined,
      body,
    };
  }

  send(to: Peer, body: PeerMessageBody): void {
    this.ctx.transport.send(this.envelope(to, body, false));
  }

  broadcast(body: PeerMessageBody): void {
    for (const peer of this.isInitialized ? this.region.peers : this.contacts.all()) {
      if (peer.id !== this.peer.id) {
        this.send(peer, body);
      }
    }
  }

  /** Asserts what must hold between rounds. */
  checkInvariants(): void {
    assert(this.progress.handedTo >= this.appliedIndex, 'applied index is beyond what was handed to apply', {
      region: this.regionId,
      handedTo: this.progress.handedTo,
      applied: this.appliedIndex,
    });
  }
}
