/** The state of a region as of its last executed entry, and the reports to its proposers and its peer FSM. */
import { assert } from '../../base/assert.ts';
import type { PeerId } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import type { WriteCommand } from '../../codec/command.ts';
import { findPeer, type Region } from '../../meta/region.ts';
import { NO_REVISION, revisionMs } from '../../meta/revision.ts';
import type { Entry } from '../../raft/types.ts';
import { concernsReaders } from '../changes/feeds.ts';
import { Recording } from '../changes/recorder.ts';
import { OwnHash } from '../consistency/own-hash.ts';
import type { ApplyRegistration, StoreContext } from '../context.ts';
import type { ApplyTask, EntryOutcome, ExecResult, PendingProposal } from '../messages.ts';
import type { Flight, Pipeline } from './pipeline.ts';

export class Applier {
  readonly ctx: StoreContext;
  readonly peerId: PeerId;
  readonly pipeline: Pipeline;
  region: Region;
  isMerging: boolean;
  /** No further entry is applied, because a conf change has removed this replica or the FSM has stopped. */
  isClosed = false;
  recording: Recording | undefined;
  /** The proposals whose entries have not been executed, in log order. */
  proposals: readonly PendingProposal[] = NO_ITEMS;
  /** The last entry whose keys were read ahead. */
  readAheadIndex = 0;
  /** The commands of the next entries, which that read has decoded. */
  decodedAhead: readonly WriteCommand[] = NO_ITEMS;
  /** The number of keys that the entries of this round have read. */
  roundKeys = 0;
  #hash: OwnHash | undefined;

  constructor(ctx: StoreContext, { region, peerId, applyState, isMerging }: ApplyRegistration, pipeline: Pipeline) {
    const { truncatedIndex, appliedIndex } = applyState;
    const details = { region: region.id, peerId, truncatedIndex, appliedIndex };
    assert(findPeer(region, peerId) !== undefined, 'apply FSM for a peer that is not a member', details);
    assert(truncatedIndex <= appliedIndex, 'log is compacted beyond the applied index', details);
    this.ctx = ctx;
    this.peerId = peerId;
    this.pipeline = pipeline;
    this.region = region;
    this.isMerging = isMerging;
    this.onRegionChanged();
    this.recording?.noteDurable(region);
  }

  get hash(): OwnHash {
    return (this.#hash ??= new OwnHash(this.ctx, this.region.id));
  }

  /** Whether it accepts entries, and owes neither a proposer nor the peer FSM a result. */
  get isSettled(): boolean {
    return !this.isClosed && this.proposals.length === 0 && this.#hash?.hasEarlyResults !== true;
  }

  onRegionChanged(): void {
    const { ctx, region } = this;
    const { maxRevision } = this.pipeline.applyState;
    this.isClosed ||= findPeer(region, this.peerId) === undefined;
    this.recording = region.capture && (this.recording ?? new Recording(ctx));
    if (maxRevision !== NO_REVISION) {
      ctx.cluster.notePassed(revisionMs(maxRevision));
    }
  }

  /** Adds the answer for an entry to the pending batch. Older proposals that still wait were overwritten in the log. */
  answer({ index, term }: Entry, outcome: EntryOutcome): void {
    let taken = 0;
    for (const proposal of this.proposals) {
      if (proposal.term > term || (proposal.term === term && proposal.index > index)) {
        break;
      }
      taken++;
      const isOwn = proposal.index === index && proposal.term === term;
      this.pipeline.addAnswer(proposal, isOwn ? outcome : { type: 'overwritten' });
    }
    this.proposals = taken === this.proposals.length ? NO_ITEMS : this.proposals.slice(taken);
  }

  answerRemaining(outcome: EntryOutcome): void {
    this.proposals.forEach((proposal) => this.pipeline.addAnswer(proposal, outcome));
    this.proposals = NO_ITEMS;
  }

  /** Submits the pending batch if it is plain. Returns false if everything must become durable before the next entry. */
  trySubmit(): boolean {
    const { pipeline } = this;
    if (!pipeline.isPlain) {
      return false;
    }
    // A new leader cannot use its lease or accept a command until an entry of its term is applied.
    const isUrgent = pipeline.hasPending && pipeline.applyState.appliedTerm > pipeline.durable.appliedTerm;
    pipeline.submitPlain(this.recording);
    if (isUrgent) {
      this.ctx.flushWrites();
    }
    return !pipeline.hasTooManyFlights;
  }

  onBatchWritten(batchNumber: number): void {
    const { ctx, pipeline, region, recording } = this;
    const flight = pipeline.takeWritten(batchNumber);
    const hashResults = this.#hash?.takeEarly() ?? NO_ITEMS;
    if (flight.extras === undefined) {
      this.#report(hashResults, flight);
      return;
    }
    const { results, cleanTasks, wakesReaders } = flight.extras;
    const changes = recording?.takeUnpublished() ?? NO_ITEMS;
    recording?.noteDurable(region);
    pipeline.sendAnswers();
    this.#report([...results, ...hashResults], flight);
    if (wakesReaders || results.some(concernsReaders)) {
      ctx.meta.feeds.wake(region.id);
    } else {
      pipeline.publish(flight, changes);
    }
    cleanTasks.forEach((task) => ctx.workers.startCleaning(task));
  }

  onHashComputed({ index, hash, read }: Extract<ApplyTask, { type: 'hash-computed' }>): void {
    const results = this.hash.computed(index, hash, read, this.pipeline.durable.appliedIndex);
    if (results.length > 0) {
      this.#report(results, undefined);
    }
  }

  #report(results: readonly ExecResult[], written: Flight | undefined): void {
    const rangeKeys = written?.extras?.keysDeleted ?? 0;
    const result = {
      peerId: this.peerId,
      applyState: this.pipeline.durable,
      results,
      keysWritten: (written?.writes.count ?? 0) + rangeKeys,
      bytesWritten: written?.writes.bytes ?? 0,
      keysDeleted: (written?.writes.deletes ?? 0) + rangeKeys,
    };
    this.ctx.router.toReplica(this.region.id, { type: 'applied', result });
  }

  /** Gives every proposer that still waits the same answer. */
  close(outcome: EntryOutcome): void {
    this.isClosed = true;
    this.#hash?.stop();
    this.answerRemaining(outcome);
    this.pipeline.sendAnswers(outcome);
  }
}
