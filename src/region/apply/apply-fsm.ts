/**
 * The apply FSM of one region; the file to read first. It executes committed entries in log order and turns them into batches
 * of data and apply state. This file dispatches, pauses and resumes. The folder of each subject executes its own commands.
 *
 * ```text
 * 'apply' ─► entry ─┬─ write ─► ../write/execute.ts ─► buffer ─► the proposer is answered ─┐
 *                   └─ admin command ─► admin-commands.ts ─► the executor of its row ──────┤
 *                               'applied' to the peer FSM ◄─ durable ◄─ apply-batches.ts ◄─┘
 * ```
 *
 * Batches of plain writes are pipelined: later entries execute while earlier batches are being written, and read through their
 * buffers. A plain write is answered when its entry has been executed, because the entry is committed and its result cannot
 * change. A reader must therefore check `conflictIndex`. Admin commands, range deletions, snapshots and the end of the FSM wait
 * until all batches are durable, and so does the result for the peer FSM. After a crash the entries after the durable applied
 * index are executed again. None of their effects is on disk, except for pages of a range deletion or a large write.
 *
 * The apply FSM never reads a clock, draws a random number or awaits a promise. Its counterpart in TiKV is
 * `components/raftstore/src/store/fsm/apply.rs` (`ApplyFsm`, `ApplyDelegate`).
 */
import { assert, unreachable } from '../../base/assert.ts';
import { BoundedQueue } from '../../base/bounded-queue.ts';
import type { PeerId, RegionId } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { runSteps, type Steps } from '../../base/steps.ts';
import { MIB } from '../../base/units.ts';
import type { AdminCommand, RaftCommand, WriteCommand } from '../../codec/command.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import type { FailpointName } from '../../env/failpoint-names.ts';
import { STAMPED_LEVEL, TRANSACTION_LEVEL } from '../../meta/feature-level.ts';
import { type Revision, revisionMs, NO_REVISION, revisionBits } from '../../meta/revision.ts';
import { findPeer, type Region } from '../../meta/region.ts';
import type { ConfChangeV2, Entry, Snapshot } from '../../raft/types.ts';
import { concernsReaders } from '../changes/feeds.ts';
import type { ApplyRegistration, StoreContext } from '../context.ts';
import type { ApplyTask, EntryOutcome, ExecResult, PendingProposal } from '../messages.ts';
import { releaseTarget } from '../merge/catch-up.ts';
import { messageOnly } from '../refusal.ts';
import { isBiased } from '../bias.ts';
import { freezeRegion } from '../snapshot/generate.ts';
import { ApplyBatches, type Flight, type Pending } from './apply-batches.ts';
import { decodePayload, type Payload, takeProposal } from './apply-entry.ts';
import type { HistoryTail } from '../changes/read.ts';
import { Recording } from '../changes/recorder.ts';
import { OwnHash } from '../consistency/own-hash.ts';
import { advance, withCommit } from '../log/apply-state.ts';
import type { AdminResult, AdminInput } from './admin-execution.ts';
import { checkEpochAtApply, execAdmin, execConfChange, failpointOf } from './admin-commands.ts';
import type { WriteBuffer } from '../../storage/values.ts';
import { LockSearch, RangeDeletion } from '../write/delete-range.ts';
import type { WriteResult } from '../write/execute.ts';
import { checkOpsInRegion } from '../write/operations.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { Versioning } from '../../meta/versioning.ts';
import { cacheRecords, readAhead } from '../../storage/read-ahead.ts';
import { keysReadNext } from './keys-read.ts';
import type { ReplacedValues } from '../../storage/replaced-values.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import { isOutOfSpace } from '../maintenance/room.ts';
import { type LargeWriteResult, untilSpace, writeInSteps } from '../write/large-write.ts';
import {
  applyWrite,
  finishWrite,
  reasonToWait,
  startWrite,
  uncachedOf,
  type WriteExecutor,
  writeOf,
} from './write-entry.ts';
import type { Applying, WakeUp } from './waits.ts';

/** A batch this large is written although more entries are waiting. */
const BATCH_BYTES_MAX: number = 4 * MIB;
const BATCH_ENTRIES_MAX = 4096;
/** When the entries of one round have read this many keys, the next one waits for another round. */
const ROUND_KEYS_MAX = 256;
/** A warning is logged when more tasks than this wait in one FSM. It is not a limit, because tasks must never be refused. */
const TASKS_WARN = 10_000;
/** How long a step held back by a failpoint waits before it is tried again. */
const PAUSE_RETRY_MS = 10;

type Task<T extends ApplyTask['type']> = Extract<ApplyTask, { type: T }>;

type RunState =
  | { readonly type: 'running' }
  /** The next step needs every pipelined batch to be durable, or there are too many of them. */
  | { readonly type: 'draining' }
  /** A failpoint holds the next step back, it waits for the next round, its keys are being read ahead, or a large write is in progress. */
  | { readonly type: 'paused' }
  /** A batch is in flight. `deletion` is the range deletion to continue when the batch is durable, if there is one. */
  | { readonly type: 'writing'; readonly flight: Flight; readonly deletion: RangeDeletion | undefined }
  /** An admin command waits for a message. */
  | { readonly type: 'waiting'; readonly awaited: WakeUp['type'] }
  | { readonly type: 'wait-range-page'; readonly deletion: RangeDeletion }
  | { readonly type: 'wait-lock-page'; readonly search: LockSearch }
  | { readonly type: 'stopped' };

const NOTHING_WRITTEN: EntryOutcome = Object.freeze({ type: 'write-applied', results: [], firstRevision: NO_REVISION });
const RUNNING: RunState = Object.freeze({ type: 'running' });

/** The state that is kept of an idle applier. */
export interface ApplyRest extends ApplyRegistration {
  /** The replica's own hash, if a VerifyHash may still need it. */
  readonly hash?: OwnHash;
  /** It is kept while the region is recorded. */
  readonly recording?: Recording | undefined;
}

/** The state of an applier that only waits for the disk. The fast path can continue from it. */
export interface ApplierState {
  /** The applier's registration, with the durable apply state. */
  readonly rest: ApplyRest;
  /** The apply state of everything executed. `unwritten` holds the effects that are not durable yet. */
  readonly applyState: ApplyState;
  readonly unwritten: readonly WriteBuffer[];
}

export class ApplyFsm {
  readonly #ctx: StoreContext;
  readonly regionId: RegionId;
  readonly #peerId: PeerId;
  #region: Region;
  #applyState: ApplyState;
  /** The apply state that is known to be durable in the engine. */
  #durable: ApplyState;
  #isMerging: boolean;
  /** A conf change removed this replica: nothing after that entry is applied. */
  #isRemoved = false;
  #state: RunState = RUNNING;
  readonly #batches: ApplyBatches;
  readonly #recording: Recording;
  readonly #tasks: BoundedQueue<ApplyTask> = new BoundedQueue(TASKS_WARN);
  #task: ApplyTask | undefined;
  /** The commit index of the newest task of this incarnation. */
  #lastCommitIndex = 0;
  /** The position of the next entry in the current apply task. */
  #next = 0;
  #payload: { readonly index: number; readonly payload: Payload } | undefined;
  #proposals: readonly PendingProposal[] = NO_ITEMS;
  /** The admin command that waits, and the message with which it resumes. */
  #command: Applying<AdminResult> | undefined;
  #wakeUp: WakeUp | undefined;
  readonly #hash: OwnHash;
  /** The finished search for locks of the range deletion that is about to run its second pass. */
  #lockSearch: LockSearch | undefined;
  /** The last entry whose keys were read ahead. */
  #readAheadIndex = 0;
  #roundKeys = 0;
  /** The result of the large write that only lacks its last batch. */
  #largeWrite: LargeWriteResult | undefined;

  constructor(ctx: StoreContext, registration: ApplyRest) {
    const { region, peerId, applyState, isMerging, hash, recording } = registration;
    assert(findPeer(region, peerId) !== undefined, 'apply FSM for a peer that is not a member', {
      region: region.id,
      peerId,
    });
    assert(applyState.truncatedIndex <= applyState.appliedIndex, 'log is compacted beyond the applied index', {
      region: region.id,
      truncatedIndex: applyState.truncatedIndex,
      appliedIndex: applyState.appliedIndex,
    });
    this.#ctx = ctx;
    this.regionId = region.id;
    this.#peerId = peerId;
    this.#region = region;
    this.#applyState = applyState;
    this.#durable = applyState;
    this.#isMerging = isMerging;
    this.#hash = hash ?? new OwnHash(ctx, region.id);
    this.#batches = new ApplyBatches(ctx, region.id);
    this.#recording = recording ?? new Recording(ctx);
    this.#recording.noteDurable(region);
    if (region.versioning !== undefined) {
      // A versioned region proves the feature level, even to a store that has not heard from PD yet.
      ctx.cluster.observe({ timeMs: undefined, featureLevel: TRANSACTION_LEVEL });
    }
    if (applyState.maxRevision !== NO_REVISION) {
      this.#noteStamp(revisionMs(applyState.maxRevision));
    }
  }

  /** A stamped entry proves that the whole cluster can read stamped entries. Even a process that has just started can rely on that. */
  #noteStamp(timeMs: number): void {
    this.#ctx.cluster.notePassed(timeMs);
    this.#ctx.cluster.observe({ timeMs: undefined, featureLevel: STAMPED_LEVEL });
  }

  /** Whether the FSM has stopped and may be discarded. Tasks given to it are still answered. */
  get isStopped(): boolean {
    return this.#state.type === 'stopped';
  }

  get peerId(): PeerId {
    return this.#peerId;
  }

  /** The state that a new applier needs to replace this one. Undefined while this one has work, or has state that would be lost. */
  get rest(): ApplyRest | undefined {
    return this.#isOnlyWriting && !this.#batches.isFlying && this.#applyState === this.#durable
      ? this.#registration
      : undefined;
  }

  /** Like {@link rest}, but for the fast path, which also takes over plain writes that are not durable yet. */
  get handOverState(): ApplierState | undefined {
    const unwritten = this.#isOnlyWriting ? this.#batches.unwritten : undefined;
    return unwritten && { rest: this.#registration, applyState: this.#applyState, unwritten };
  }

  get #registration(): ApplyRest {
    const region = this.#region;
    const recording = region.capture === undefined ? undefined : this.#recording;
    const rest = { peerId: this.#peerId, region, applyState: this.#durable, isMerging: this.#isMerging, recording };
    return this.#hash.isInUse ? { ...rest, hash: this.#hash } : rest;
  }

  get #isOnlyWriting(): boolean {
    const isIdle =
      this.#state.type === 'running' &&
      this.#task === undefined &&
      this.#tasks.length === 0 &&
      this.#proposals.length === 0 &&
      this.#batches.isFlushed;
    const knowsMore = this.#isRemoved || this.#hash.hasEarlyResults;
    return isIdle && !knowsMore;
  }

  /** The fast path has taken over the {@link handOverState}. */
  giveUp(): void {
    this.#batches.giveUp();
  }

  /** Handles one task of the mailbox. Batches are collected until {@link endRound}. */
  handle(task: ApplyTask): void {
    switch (task.type) {
      case 'batch-written':
        this.#onBatchWritten(task.batchNumber);
        break;
      case 'range-page':
        this.#onRangePage(task);
        break;
      case 'hash-computed':
        this.#onHashComputed(task);
        break;
      case 'retry':
        if (this.#state.type === 'paused') {
          this.#state = RUNNING;
          this.#finishLargeWrite();
        }
        break;
      case 'released':
        break;
      case 'apply':
      case 'gen-snapshot':
      case 'destroy':
      case 'release-target':
        if (this.#state.type === 'stopped') {
          this.#answerDead(task);
        } else {
          if (!this.#tasks.push(task)) {
            this.#ctx.log.warn({ region: this.regionId, waiting: this.#tasks.length }, 'apply is falling behind');
            this.#tasks.forcePush(task);
          }
        }
        break;
      default:
        unreachable(task);
    }
    if (this.#state.type === 'waiting' && this.#state.awaited === task.type) {
      this.#state = RUNNING;
      this.#wakeUp = task as WakeUp;
    }
    this.#run();
  }

  /** Continues where the fast path has stopped, with the effects of what it has executed up to `applyState`, which are not durable yet. */
  takeOver(writes: readonly WriteBuffer[], applyState: ApplyState): void {
    const { pending } = this.#batches;
    writes.forEach((each) => pending.writes.takeOver(each));
    pending.entries = applyState.appliedIndex - this.#durable.appliedIndex;
    this.#applyState = applyState;
    this.#batches.sendPlain(applyState);
  }

  /** Submits the collected effects to the engine. The store loop calls this after it has delivered all tasks of the round. */
  endRound(): void {
    this.#roundKeys = 0;
    if (this.#state.type === 'running' && !this.#batches.isFlushed) {
      this.#submitPlain();
    }
  }

  /**
   * Stops the FSM when the store shuts down. Every waiting proposer is told that its outcome is unknown, and nothing more is
   * executed.
   */
  abandon(mailbox: readonly ApplyTask[]): void {
    const written = this.#state.type === 'writing' ? this.#state.flight.pending.outcomes : [];
    this.#state = { type: 'stopped' };
    this.#hash.stop();
    const waiting = [...written, ...this.#batches.pending.outcomes].map(({ proposal }) => proposal);
    const tasks = [...this.#tasks.drain(), ...mailbox];
    const queued = tasks.flatMap((task) => (task.type === 'apply' ? task.proposals : []));
    for (const proposal of [...waiting, ...this.#takeProposals(), ...queued]) {
      proposal.complete({ type: 'lead-lost' });
    }
  }

  /**
   * Returns the index that must be durably applied before `keys` (any key, if undefined) may be read from the engine. Writes to
   * those keys may have been answered although their batch is still in flight. Returns 0 if the engine may be read now.
   */
  conflictIndex(keys: readonly Uint8Array[] | undefined): number {
    return this.#batches.conflictIndex(keys);
  }

  get writesInFlight(): readonly WriteBuffer[] {
    return this.#batches.writesInFlight;
  }

  /** Returns the part of the change history that readers may see but that is not on disk yet. */
  historyTail(): HistoryTail {
    const { maxRevision } = this.#durable;
    return {
      changes: this.#batches.changesOnTheWay(),
      newestTs: revisionBits(this.#batches.newestRevision ?? maxRevision),
      durableTs: revisionBits(maxRevision),
    };
  }

  // -------------------------------------------------------------------------------------------------- batches

  /** Submits plain writes without waiting for them. If the batch holds anything else, the FSM waits until it is durable. */
  #submitPlain(): void {
    if (!this.#batches.isPlain) {
      this.#submit(undefined);
      return;
    }
    const sinceTs = revisionBits(this.#batches.newestRevision ?? this.#durable.maxRevision);
    const changes = this.#recording.takeUnpublished();
    this.#batches.sendPlain(this.#applyState);
    this.#ctx.meta.feeds.publish(this.regionId, {
      sinceTs,
      throughTs: revisionBits(this.#applyState.maxRevision),
      changes,
    });
    if (this.#batches.isFull) {
      this.#drain();
    } else if (this.#applyState.appliedTerm > this.#durable.appliedTerm) {
      // A new leader cannot use its lease or accept a command until an entry of its term is applied.
      this.#ctx.flushWrites();
    }
  }

  /** Executes nothing more until every pipelined batch is durable. */
  #drain(): void {
    this.#state = { type: 'draining' };
    this.#ctx.flushWrites();
  }

  /** Hands the pending batch to the engine. With `deletion`, the batch is a page of keys and does not advance the applied index. */
  #submit(deletion: RangeDeletion | undefined): void {
    assert(this.#state.type !== 'writing', 'two apply batches in flight', { region: this.regionId });
    const flight = this.#batches.send(deletion === undefined ? this.#applyState : undefined);
    this.#state = { type: 'writing', flight, deletion };
  }

  #onBatchWritten(batchNumber: number): void {
    const plain = this.#batches.takeWritten(batchNumber);
    if (plain !== undefined) {
      this.#durable = plain.applyState;
      this.#report(this.#hash.takeEarly(), plain.pending);
      if (this.#state.type === 'draining' && !this.#batches.isFlying) {
        this.#state = RUNNING;
      }
      return;
    }
    assert(
      this.#state.type === 'writing' && this.#state.flight.number === batchNumber,
      'unexpected end of an apply batch',
      {
        region: this.regionId,
        batchNumber,
        state: this.#state.type,
      },
    );
    const { flight, deletion } = this.#state;
    this.#state = RUNNING;
    if (deletion !== undefined) {
      this.#askForPage(deletion);
      return;
    }
    const { pending, applyState } = flight;
    assert(applyState !== undefined, 'an apply batch without its state', { region: this.regionId });
    const sinceTs = revisionBits(this.#durable.maxRevision);
    this.#durable = applyState;
    this.#recording.noteDurable(this.#region);
    const changes = this.#recording.takeUnpublished();
    for (const { proposal, outcome } of pending.outcomes) {
      proposal.complete(outcome);
    }
    this.#report([...pending.results, ...this.#hash.takeEarly()], pending);
    if (pending.results.some(concernsReaders) || pending.wakesReaders === true) {
      this.#ctx.meta.feeds.wake(this.regionId);
    } else {
      this.#ctx.meta.feeds.publish(this.regionId, {
        sinceTs,
        throughTs: revisionBits(applyState.maxRevision),
        changes,
      });
    }
    for (const task of pending.cleanTasks) {
      this.#ctx.workers.startCleaning(task);
    }
  }

  #report(results: readonly ExecResult[], written: Pick<Pending, 'writes' | 'keysDeleted'> | undefined): void {
    const ranges = written?.keysDeleted ?? 0;
    this.#ctx.router.toReplica(this.regionId, {
      type: 'applied',
      result: {
        peerId: this.#peerId,
        applyState: this.#durable,
        results,
        keysWritten: (written?.writes.count ?? 0) + ranges,
        bytesWritten: written?.writes.bytes ?? 0,
        keysDeleted: (written?.writes.deletes ?? 0) + ranges,
      },
    });
  }

  #onHashComputed({ index, hash, read }: Task<'hash-computed'>): void {
    const results = this.#hash.computed(index, hash, read, this.#durable.appliedIndex);
    if (results.length > 0) {
      this.#report(results, undefined);
    }
  }

  // -------------------------------------------------------------------------------------------------- tasks

  #run(): void {
    while (this.#state.type === 'running') {
      const task = this.#task ?? this.#takeTask();
      if (task === undefined) {
        return;
      }
      if (this.#runTask(task)) {
        this.#task = undefined;
      }
    }
  }

  #takeTask(): ApplyTask | undefined {
    const task = this.#tasks.shift();
    if (task?.type === 'apply') {
      assert(task.commitIndex >= this.#lastCommitIndex, 'commit position goes back', {
        region: this.regionId,
        commitIndex: task.commitIndex,
        before: this.#lastCommitIndex,
      });
      this.#lastCommitIndex = task.commitIndex;
      this.#applyState = withCommit(this.#applyState, task.commitIndex, task.commitTerm);
      this.#proposals = this.#proposals.length === 0 ? task.proposals : [...this.#proposals, ...task.proposals];
      this.#next = 0;
    }
    this.#task = task;
    return task;
  }

  #takeProposals(): readonly PendingProposal[] {
    const proposals = this.#proposals;
    this.#proposals = NO_ITEMS;
    return proposals;
  }

  /** Runs a task as far as possible. Returns true if it is finished. Otherwise the state says what it is waiting for. */
  #runTask(task: ApplyTask): boolean {
    switch (task.type) {
      case 'apply':
        return this.#runEntries(task);
      case 'gen-snapshot':
        this.#storeSummary();
        return this.#flushed() && this.#generateSnapshot(task);
      case 'destroy':
        return this.#flushed() && this.#destroy(task);
      case 'release-target':
        return this.#flushed() && this.#releaseTarget(task);
      default:
        throw new Error(`task ${task.type} is not queued`);
    }
  }

  /** Whether everything executed is durable. If not, this starts the flush and sets the state to what the FSM is waiting for. */
  #flushed(): boolean {
    if (!this.#batches.isFlushed) {
      this.#submit(undefined);
      return false;
    }
    if (this.#batches.isFlying) {
      this.#drain();
      return false;
    }
    return true;
  }

  #answerDead(task: ApplyTask): void {
    switch (task.type) {
      case 'apply':
        for (const proposal of task.proposals) {
          proposal.complete({ type: 'region-removed' });
        }
        return;
      case 'gen-snapshot':
        this.#answerSnapshot(task.requestId, undefined);
        return;
      case 'destroy':
        this.#reportDestroyed(task.mergeFromSnapshot);
        return;
      default:
        return;
    }
  }

  #answerSnapshot(requestId: number, snapshot: Snapshot | undefined): void {
    this.#ctx.router.toReplica(this.regionId, { type: 'snapshot-generated', requestId, snapshot });
  }

  /** The receiver of a snapshot has no log from which it could complete the change summary. */
  #storeSummary(): void {
    const ctx = this.#ctx;
    const state = { region: this.#region, applyState: this.#applyState };
    ctx.meta.summaries.storeIfChanged({ ctx, batch: this.#batches.pending.batch }, state);
  }

  /** Freezes everything applied so far for sending. Only a normal region may serve as a source. */
  #generateSnapshot(task: Task<'gen-snapshot'>): boolean {
    if (this.#isMerging || this.#isRemoved) {
      this.#answerSnapshot(task.requestId, undefined);
      return true;
    }
    const { failpoints } = this.#ctx;
    if (isBiased(failpoints, 'bias::fail-snapshot-generation', this.regionId)) {
      this.#answerSnapshot(task.requestId, undefined);
      return true;
    }
    failpoints.hit('snapshot::before-freeze', this.regionId);
    const frozen = freezeRegion(this.#ctx, this.#region, this.#durable);
    failpoints.hit('snapshot::after-freeze', this.regionId);
    this.#answerSnapshot(task.requestId, frozen);
    return true;
  }

  #destroy(task: Task<'destroy'>): boolean {
    this.#stop();
    this.#reportDestroyed(task.mergeFromSnapshot);
    return true;
  }

  #reportDestroyed(mergeFromSnapshot: boolean): void {
    this.#ctx.router.toReplica(this.regionId, { type: 'apply-destroyed', peerId: this.#peerId, mergeFromSnapshot });
  }

  #releaseTarget({ request }: Task<'release-target'>): boolean {
    const source = { regionId: this.regionId, isMerging: this.#isMerging, appliedIndex: this.#durable.appliedIndex };
    releaseTarget(this.#ctx, source, request, () => this.#stop());
    return true;
  }

  #stop(): void {
    assert(this.#batches.isFlushed && !this.#batches.isFlying, 'apply FSM stops with unwritten effects', {
      region: this.regionId,
    });
    this.#state = { type: 'stopped' };
    this.#hash.stop();
    for (const proposal of this.#takeProposals()) {
      proposal.complete({ type: 'region-removed' });
    }
    for (const task of this.#tasks.drain()) {
      this.#answerDead(task);
    }
  }

  /** Whether a failpoint holds the step back. */
  #isHeld(name: FailpointName): boolean {
    if (this.#ctx.failpoints.hit(name, this.regionId)?.type !== 'pause') {
      return false;
    }
    this.#hold();
    return true;
  }

  #hold(): void {
    if (!this.#flushed()) {
      // The entries before this step become durable first. The failpoint is then evaluated again.
      return;
    }
    this.#state = { type: 'paused' };
    const { router, clock } = this.#ctx;
    clock.setTimer(PAUSE_RETRY_MS, () => router.toApply(this.regionId, { type: 'retry' }), 'apply-paused');
  }

  // -------------------------------------------------------------------------------------------------- entries

  #runEntries(task: Task<'apply'>): boolean {
    while (this.#next < task.entries.length) {
      if (this.#isRemoved) {
        break;
      }
      const { entries, adminBytes, writes } = this.#batches.pending;
      if (entries >= BATCH_ENTRIES_MAX || writes.bytes + adminBytes >= BATCH_BYTES_MAX) {
        this.#submitPlain();
        if (this.#state.type !== 'running') {
          return false;
        }
      }
      const entry = task.entries[this.#next] as Entry;
      if (!this.#execute(entry)) {
        return false;
      }
    }
    if (this.#isRemoved) {
      // The remaining entries are not applied. Their proposals are answered with the batch that holds the removal.
      for (const proposal of this.#takeProposals()) {
        this.#batches.pending.outcomes.push({ proposal, outcome: { type: 'region-removed' } });
      }
    }
    return true;
  }

  /** Executes one entry. Returns false if it has to be retried later; the state says when. */
  #execute(entry: Entry): boolean {
    if (this.#payload?.index !== entry.index) {
      const { appliedIndex } = this.#applyState;
      if (entry.index !== appliedIndex + 1) {
        this.#ctx.abort(`region ${this.regionId} is to apply entry ${entry.index} but has applied ${appliedIndex}`);
      }
      this.#payload = { index: entry.index, payload: this.#decode(entry) };
    }
    const { payload } = this.#payload;
    switch (payload.type) {
      case 'noop':
        this.#finishEntry(entry, NOTHING_WRITTEN);
        return true;
      case 'conf-change':
        return this.#executeConfChange(entry, payload.confChange, payload.command);
      case 'command':
        if (payload.command.type === 'write') {
          return this.#executeWrite(entry, payload.command);
        }
        return this.#executeAdmin(entry, payload.command, payload.command.command);
    }
  }

  /** An entry that this binary cannot decode stops the store, because skipping it would make this replica differ from the others. */
  #decode(entry: Entry): Payload {
    try {
      const payload = decodePayload(entry);
      if (payload.type === 'command' && payload.command.stamp !== undefined) {
        this.#noteStamp(payload.command.stamp.nowMs);
      }
      return payload;
    } catch (cause) {
      return this.#ctx.abort(`entry ${entry.index} of region ${this.regionId} cannot be decoded`, cause);
    }
  }

  /** @param maxRevision the region's newest revision after this entry, if the entry advanced it */
  #finishEntry(entry: Entry, outcome: EntryOutcome, maxRevision: Revision = this.#applyState.maxRevision): void {
    this.#applyState = advance(this.#applyState, entry.index, entry.term, maxRevision);
    this.#payload = undefined;
    this.#next++;
    this.#batches.pending.entries++;
    this.#proposals = takeProposal(this.#proposals, entry, outcome, this.#batches.pending.outcomes);
  }

  // -------------------------------------------------------------------------------------------------- data

  #executeWrite(entry: Entry, command: Extract<RaftCommand, { type: 'write' }>): boolean {
    const error = checkEpochAtApply(command, this.#region) ?? checkOpsInRegion(command.ops, this.#region);
    if (error !== undefined) {
      this.#finishEntry(entry, { type: 'refused', error });
      return true;
    }
    if (this.#roundKeys >= ROUND_KEYS_MAX) {
      if (this.#pause()) {
        this.#ctx.router.toApply(this.regionId, { type: 'retry' });
      }
      return false;
    }
    const write = writeOf(command);
    const executor = this.#executor;
    const reason = reasonToWait(executor, write, entry.index <= this.#readAheadIndex);
    switch (reason?.type) {
      case undefined: {
        this.#roundKeys += write.keys.length;
        const { results, firstRevision, maxRevision } = applyWrite(executor, write);
        this.#finishEntry(entry, { type: 'write-applied', results, firstRevision }, maxRevision);
        return true;
      }
      case 'failpoint':
        this.#hold();
        return false;
      case 'earlier-entries':
        return this.#flushed();
      case 'disk-full':
        this.#waitForSpace();
        return false;
      case 'cold-keys':
        this.#readAhead(entry, write.keys, []);
        return false;
      case 'uncached-records':
        this.#readAhead(entry, write.keys, reason.records);
        return false;
      case 'large-write':
        this.#startLargeWrite(command, write.keys);
        return false;
      case 'range-deletion':
        return this.#deleteRanges(entry, command, reason.ranges);
    }
  }

  get #executor(): WriteExecutor {
    const batches = this.#batches;
    const pipeline = {
      writes: batches.pending.writes,
      applyState: this.#applyState,
      readBytes: batches.readBytes,
      hasAdminResults: batches.pending.results.length > 0,
      isDurable: batches.isFlushed && !batches.isFlying,
      touches: (key: Uint8Array) => batches.touches(key),
    };
    return { ctx: this.#ctx, region: this.#region, recording: this.#recording, pipeline };
  }

  #deleteRanges(entry: Entry, command: WriteCommand, ranges: readonly KeyRange[]): boolean {
    const { versioning } = this.#region;
    if (versioning !== undefined) {
      return this.#deleteVersioned(entry, command, ranges, versioning);
    }
    const written = runSteps(this.#executeOps(command));
    this.#askForPage(new RangeDeletion(this.#ctx.engine, ranges, written));
    return false;
  }

  #waitForSpace(): void {
    const ctx = this.#ctx;
    if (this.#flushed()) {
      this.#state = { type: 'paused' };
      void untilSpace(ctx, this.#region, () => this.isStopped).then(() =>
        ctx.router.toApply(this.regionId, { type: 'retry' }),
      );
    }
  }

  #startLargeWrite(command: WriteCommand, keys: readonly Uint8Array[]): void {
    if (!this.#flushed()) {
      return;
    }
    this.#state = { type: 'paused' };
    writeInSteps(this.#ctx, {
      region: this.#region,
      command,
      keys,
      applyState: this.#applyState,
      execute: (replaced) => this.#executeOps(command, replaced),
      isStopped: () => this.isStopped,
    }).then(
      (result) => {
        this.#largeWrite = result;
        this.#ctx.router.toApply(this.regionId, { type: 'retry' });
      },
      (cause: unknown) => stopOnReadFailure(this.#ctx, `old values of region ${this.regionId}`, cause),
    );
  }

  #finishLargeWrite(): void {
    if (this.#largeWrite !== undefined) {
      const { result, hasStubs } = this.#largeWrite;
      this.#finishWrite(this.#currentEntry(), result);
      this.#largeWrite = undefined;
      if (hasStubs) {
        this.#batches.pending.wakesReaders = true;
        this.#submit(undefined);
      }
    }
  }

  #readAhead({ index }: Entry, keys: readonly Uint8Array[], uncached: readonly Uint8Array[]): void {
    const { engine, router } = this.#ctx;
    const isCold = uncached.length === 0;
    if (this.#pause()) {
      const executor = { ctx: this.#ctx, region: this.#region, recording: this.#recording };
      const next = keysReadNext(
        executor,
        !isCold && this.#task?.type === 'apply' ? this.#task.entries : [],
        this.#next + 1,
      );
      this.#readAheadIndex = index + next.count;
      const reading = isCold
        ? readAhead(engine, keys, this.#region.versioning !== undefined)
        : cacheRecords(engine, [...uncached, ...uncachedOf(this.#executor, next.keys)]);
      void reading.then(() => router.toApply(this.regionId, { type: 'retry' }));
    }
  }

  /** Answers the earlier entries, and waits for a `retry`. Returns false if it waits for their batch instead. */
  #pause(): boolean {
    this.endRound();
    const mayPause = this.#state.type === 'running';
    if (mayPause) {
      this.#state = { type: 'paused' };
    }
    return mayPause;
  }

  /** In a versioned region, a range deletion is the only operation of its entry. */
  #deleteVersioned(entry: Entry, command: WriteCommand, ranges: readonly KeyRange[], versioning: Versioning): boolean {
    const search = this.#lockSearch;
    this.#lockSearch = undefined;
    if (search === undefined) {
      this.#state = { type: 'wait-lock-page', search: new LockSearch(this.#ctx.engine, ranges[0] as KeyRange) };
      this.#state.search.askForPage(this.#ctx, this.regionId);
      return false;
    }
    if (search.found.length > 0) {
      this.#finishEntry(entry, {
        type: 'write-applied',
        results: [{ type: 'locked', locks: search.found }],
        firstRevision: NO_REVISION,
      });
      return true;
    }
    const fetchedTs = command.stamp?.timestamps?.[0] as bigint;
    const versioned = { versioning, fetchedTs, dropsOldValues: command.stamp?.dropsOldValues };
    this.#askForPage(new RangeDeletion(this.#ctx.engine, ranges, runSteps(this.#executeOps(command)), versioned));
    return false;
  }

  #executeOps(command: WriteCommand, replaced?: ReplacedValues): Steps<WriteResult> {
    return startWrite(this.#executor, { ...writeOf(command), replaced });
  }

  #finishWrite(entry: Entry, result: WriteResult): void {
    const { results, firstRevision, maxRevision } = result;
    const payload = this.#payload?.payload;
    assert(payload?.type === 'command' && payload.command.type === 'write', 'no write is being applied');
    finishWrite(this.#executor, writeOf(payload.command), result);
    this.#finishEntry(entry, { type: 'write-applied', results, firstRevision }, maxRevision);
  }

  #askForPage(deletion: RangeDeletion): void {
    this.#state = { type: 'wait-range-page', deletion };
    const ctx = this.#ctx;
    if (deletion.copiesValues && isOutOfSpace(this.#region, ctx.cluster, ctx.storeId)) {
      void untilSpace(ctx, this.#region, () => this.isStopped).then(() => this.isStopped || this.#askForPage(deletion));
    } else {
      deletion.askForPage(ctx, this.regionId);
    }
  }

  #onRangePage(task: Task<'range-page'>): void {
    if (this.#state.type === 'wait-lock-page') {
      const { search } = this.#state;
      if (search.takePage(task.page)) {
        search.askForPage(this.#ctx, this.regionId);
      } else {
        this.#lockSearch = search;
        this.#state = RUNNING;
      }
      return;
    }
    assert(this.#state.type === 'wait-range-page', 'unexpected page of keys', { region: this.regionId });
    const { deletion } = this.#state;
    if (deletion.takePage(this.#ctx.engine, task.page, this.#batches.pending)) {
      this.#submit(deletion);
      return;
    }
    this.#state = RUNNING;
    this.#batches.pending.keysDeleted = deletion.keysDeleted;
    this.#finishWrite(this.#currentEntry(), deletion.written);
  }

  #currentEntry(): Entry {
    assert(this.#task?.type === 'apply', 'no entry is being applied', { region: this.regionId });
    const entry = this.#task.entries[this.#next];
    assert(entry !== undefined, 'no entry is being applied', { region: this.regionId });
    return entry;
  }

  // -------------------------------------------------------------------------------------------------- admin

  #input(entry: Entry, { epoch, stamp }: RaftCommand): AdminInput {
    const isWriting = (): boolean => this.#state.type === 'writing';
    const batches = this.#batches;
    return {
      ctx: this.#ctx,
      peerId: this.#peerId,
      region: this.#region,
      applyState: this.#applyState,
      isMerging: this.#isMerging,
      entry,
      pipeline: {
        get isDurable() {
          return batches.isFlushed && !batches.isFlying && !isWriting();
        },
        flush: () => void this.#flushed(),
      },
      get batch() {
        return batches.pending.batch;
      },
      epoch,
      stamp,
      hash: this.#hash,
    };
  }

  #executeAdmin(entry: Entry, envelope: RaftCommand, command: AdminCommand): boolean {
    if (this.#command === undefined && this.#isHeld(failpointOf(command.type))) {
      return false;
    }
    const error = checkEpochAtApply(envelope, this.#region);
    if (error !== undefined) {
      this.#finishEntry(entry, { type: 'refused', error });
      return true;
    }
    const input = this.#input(entry, envelope);
    this.#command ??= execAdmin(input, command);
    const step = this.#command.next(this.#wakeUp as WakeUp);
    if (step.done !== true) {
      if (step.value !== 'batch-written') {
        this.#state = { type: 'waiting', awaited: step.value };
      }
      return false;
    }
    this.#command = undefined;
    const execution = step.value;
    if (execution.type === 'applied') {
      this.#ctx.meta.summaries.noteAdmin(input, command, execution);
    }
    return this.#conclude(entry, execution);
  }

  #executeConfChange(entry: Entry, confChange: ConfChangeV2, envelope: RaftCommand | undefined): boolean {
    if (this.#isHeld(failpointOf('change-peer'))) {
      return false;
    }
    const command =
      envelope?.type === 'admin' && envelope.command.type === 'change-peer' ? envelope.command : undefined;
    const execution: AdminResult =
      envelope === undefined || command === undefined
        ? { type: 'refused', error: messageOnly('the conf change carries no command') }
        : this.#checkedConfChange(entry, confChange, envelope, command);
    if (execution.type === 'refused') {
      // The Raft core must also be told of the refusal, so that it does not change its configuration.
      this.#batches.pending.results.push({
        type: 'change-peer',
        index: entry.index,
        confChange,
        changes: command?.changes ?? [],
        region: this.#region,
        applied: false,
      });
    }
    return this.#conclude(entry, execution);
  }

  #checkedConfChange(
    entry: Entry,
    confChange: ConfChangeV2,
    envelope: RaftCommand,
    command: Extract<AdminCommand, { type: 'change-peer' }>,
  ): AdminResult {
    const error = checkEpochAtApply(envelope, this.#region);
    return error === undefined
      ? execConfChange(this.#input(entry, envelope), command, confChange)
      : { type: 'refused', error };
  }

  #conclude(entry: Entry, execution: AdminResult): boolean {
    switch (execution.type) {
      case 'refused':
        this.#finishEntry(entry, execution);
        return true;
      case 'applied': {
        this.#region = execution.region;
        this.#applyState = execution.applyState;
        this.#isMerging = execution.isMerging;
        this.#batches.pending.adminBytes = this.#batches.pending.batch.bytes;
        this.#batches.pending.cleanTasks.push(...execution.cleanTasks);
        if (execution.result !== undefined) {
          this.#batches.pending.results.push(execution.result);
        }
        if (findPeer(execution.region, this.#peerId) === undefined) {
          this.#isRemoved = true;
        }
        this.#finishEntry(entry, { type: 'admin-applied', regions: execution.regions });
        return true;
      }
    }
  }
}
