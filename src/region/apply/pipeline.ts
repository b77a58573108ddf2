/**
 * Carries the effects of executed entries to the disk, in batches that also hold the apply state. A region has one pipeline,
 * which either the apply FSM or the fast path uses.
 *
 * ```text
 * pending ─┬─ submitPlain: answered now ─► open: later writes join it ─► being written ─┬─► durable
 *          └─ flush: answered when durable; nothing is executed until then ─────────────┘
 * ```
 *
 * A plain write can be answered early, because its entry is committed and its result cannot change. Later entries therefore read
 * through the buffers in flight, and readers must check `conflictIndex`. An idle pipeline holds no buffer.
 */
import { assert } from '../../base/assert.ts';
import type { RegionId } from '../../base/ids.ts';
import { NO_ITEMS, withItem, withoutFirst } from '../../base/short-list.ts';
import { MIB } from '../../base/units.ts';
import type { FoundChange } from '../../codec/change-record.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import { type Revision, revisionBits } from '../../meta/revision.ts';
import type { Entry } from '../../raft/types.ts';
import { applyStates } from '../../storage/region-records.ts';
import { type ReadKeys, WriteBuffer } from '../../storage/values.ts';
import type { HistoryTail } from '../changes/read.ts';
import type { Recording } from '../changes/recorder.ts';
import type { StoreContext } from '../context.ts';
import { advance } from '../log/apply-state.ts';
import type { EntryOutcome, ExecResult, PendingProposal } from '../messages.ts';

/** A pending batch this large is submitted although more entries are waiting. */
const BATCH_BYTES_MAX: number = 4 * MIB;
const BATCH_ENTRIES_MAX = 4096;
/** The apply FSM waits when this many plain batches are in flight. */
const FLIGHTS_MAX = 8;
/** Its later writes join the open batch until that holds this many bytes. */
const JOINED_BYTES_MAX: number = MIB;

/** What admin commands, range deletions and large writes add to a batch. A batch without any of it is plain. */
export interface Extras {
  readonly batch: WriteBatch;
  readonly results: ExecResult[];
  readonly cleanTasks: number[];
  keysDeleted: number;
  /** The changes were too large for memory, so waiting readers must read them from the disk. */
  wakesReaders: boolean;
}

/** A submitted batch, with the apply states before and after its entries. */
export interface Flight {
  readonly number: number;
  readonly writes: WriteBuffer;
  readonly extras: Extras | undefined;
  readonly before: ApplyState;
  after: ApplyState;
}

export class Pipeline {
  readonly #ctx: StoreContext;
  readonly #regionId: RegionId;
  /** The state after the last executed entry. */
  applyState: ApplyState;
  #durable: ApplyState;
  /** The two parts of the pending batch. Each is created on demand. */
  #writes: WriteBuffer | undefined;
  #extras: Extras | undefined;
  #answers: readonly { readonly proposal: PendingProposal; readonly outcome: EntryOutcome }[] = NO_ITEMS;
  /** The plain batches in flight, oldest first. The newest is open until the store's writer takes it. */
  #flights: readonly Flight[] = NO_ITEMS;
  #unwritten: readonly WriteBuffer[] = NO_ITEMS;
  #open: Flight | undefined;
  #unscheduled: Flight | undefined;
  /** The batch of a {@link flush}. It follows all plain ones, and readers ignore it because it is not answered yet. */
  #flushing: Flight | undefined;
  #lastNumber = 0;
  #lastFilled = 0;
  /** The newest batch for which `batch-written` was sent. */
  #lastReported = 0;
  #borrower: ((writes: WriteBuffer) => void) | undefined;

  constructor(ctx: StoreContext, regionId: RegionId, applyState: ApplyState) {
    this.#ctx = ctx;
    this.#regionId = regionId;
    this.applyState = applyState;
    this.#durable = applyState;
  }

  // -------------------------------------------------------------------------------------------- the pending batch

  get writes(): WriteBuffer {
    return (this.#writes ??= new WriteBuffer(this.#ctx.engine, () => this.unwritten));
  }

  get extras(): Extras {
    const { engine } = this.#ctx;
    this.#extras ??= { batch: engine.createBatch(), results: [], cleanTasks: [], keysDeleted: 0, wakesReaders: false };
    return this.#extras;
  }

  /** Call this when all effects of an entry are in the pending batch. */
  advance({ index, term }: Entry, maxRevision: Revision = this.applyState.maxRevision): void {
    this.applyState = advance(this.applyState, index, term, maxRevision);
  }

  addAnswer(proposal: PendingProposal, outcome: EntryOutcome): void {
    this.#answers = withItem(this.#answers, { proposal, outcome });
  }

  /** @param replacement the answer for all proposers, if the store stops before it knows that their batch is durable */
  sendAnswers(replacement?: EntryOutcome): void {
    const answers = this.#answers;
    this.#answers = NO_ITEMS;
    for (const { proposal, outcome } of answers) {
      proposal.complete(replacement ?? outcome);
    }
  }

  get hasAdminResults(): boolean {
    return this.#extras !== undefined && this.#extras.results.length > 0;
  }

  get isPlain(): boolean {
    if (this.#extras === undefined) {
      return true;
    }
    const { batch, results, cleanTasks, wakesReaders } = this.#extras;
    return batch.count + batch.emptied.length + results.length + cleanTasks.length === 0 && !wakesReaders;
  }

  get hasPending(): boolean {
    return this.applyState.appliedIndex > this.#answered.appliedIndex || this.#answers.length > 0 || !this.isPlain;
  }

  /** Whether the pending batch must be submitted before the next entry. */
  get isBatchFull(): boolean {
    const entries = this.applyState.appliedIndex - this.#answered.appliedIndex;
    const bytes = (this.#writes?.bytes ?? 0) + (this.#extras?.batch.bytes ?? 0);
    return entries >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX || this.#extras?.wakesReaders === true;
  }

  // -------------------------------------------------------------------------------------------- writing

  /** Submits a plain batch, and answers its proposers and the readers of its changes without waiting for the disk. */
  submitPlain(recording: Recording | undefined): void {
    assert(this.isPlain && this.#flushing === undefined, 'a batch that must be awaited is submitted as a plain one');
    this.#extras = undefined;
    if (!this.hasPending) {
      return;
    }
    const flight = this.#takePending();
    const changes = recording?.takeUnpublished() ?? NO_ITEMS;
    this.#enqueue(flight);
    // An answer can cause a hand-over, so the state is updated first.
    this.sendAnswers();
    this.publish(flight, changes);
  }

  publish({ before, after }: Flight, changes: readonly FoundChange[]): void {
    const commits = { sinceTs: revisionBits(before.maxRevision), throughTs: revisionBits(after.maxRevision), changes };
    this.#ctx.meta.feeds.publish(this.#regionId, commits);
  }

  /** Starts to write everything now. No entry may be executed until {@link isDurable}. */
  flush(): void {
    assert(this.#flushing === undefined, 'a region flushes twice at a time', { region: this.#regionId });
    if (this.#flights.length > 0) {
      this.#ctx.flushWrites();
    }
    if (this.hasPending) {
      const { batch } = this.extras;
      const flight = this.#takePending();
      this.#flushing = flight;
      this.#fill(batch, flight);
      this.#ctx.write(batch, () => this.#onWritten(flight));
    }
  }

  #takePending(): Flight {
    const { writes, applyState: after } = this;
    const flight = { number: ++this.#lastNumber, writes, extras: this.#extras, before: this.#answered, after };
    writes.seal();
    this.#writes = undefined;
    this.#extras = undefined;
    return flight;
  }

  #enqueue(flight: Flight): void {
    const open = this.#open;
    const isLent = this.#borrower !== undefined;
    if (open === undefined || (!isLent && open.writes.bytes >= JOINED_BYTES_MAX)) {
      this.#flights = withItem(this.#flights, flight);
      this.#unwritten = [...this.#unwritten, flight.writes];
      this.#open = flight;
      this.#unscheduled = flight;
      this.#schedule();
      return;
    }
    open.writes.takeOver(flight.writes);
    open.after = flight.after;
    if (!isLent && open.after.appliedIndex - open.before.appliedIndex > this.#ctx.config.mergeMaxLogGap) {
      // A region cannot merge while one of its replicas has twice this many entries to apply.
      this.#ctx.flushWrites();
    }
  }

  /** Asks the store's writer to take the open batch. The fast path writes only one batch at a time. */
  #schedule(): void {
    const flight = this.#unscheduled;
    if (flight !== undefined && (this.#borrower === undefined || flight === this.#flights[0])) {
      this.#unscheduled = undefined;
      this.#ctx.writeLazily(
        (batch) => this.#fill(batch, flight),
        () => this.#onWritten(flight),
      );
    }
  }

  #fill(batch: WriteBatch, flight: Flight): void {
    // The offsets of the history's blocks are assigned here.
    assert(flight.number > this.#lastFilled, 'apply batches are filled out of order');
    this.#lastFilled = flight.number;
    if (this.#open === flight) {
      this.#open = undefined;
    }
    flight.writes.drainTo(batch);
    applyStates.put(batch, this.#regionId, flight.after);
  }

  #onWritten({ number, writes }: Flight): void {
    if (this.#borrower === undefined) {
      this.#lastReported = number;
      this.#ctx.router.toApply(this.#regionId, { type: 'batch-written', batchNumber: number });
    } else {
      this.takeWritten(number);
      this.#schedule();
      this.#borrower(writes);
    }
  }

  /** Removes the oldest batch, which has become durable. */
  takeWritten(number: number): Flight {
    const flight = this.#flights[0] ?? this.#flushing;
    assert(flight?.number === number, 'apply batches complete out of order');
    if (flight === this.#flushing) {
      this.#flushing = undefined;
    } else {
      this.#flights = withoutFirst(this.#flights);
      this.#unwritten = this.#flights.length === 0 ? NO_ITEMS : this.#unwritten.slice(1);
    }
    this.#durable = flight.after;
    return flight;
  }

  // -------------------------------------------------------------------------------------------- the fast path

  /** Whether only plain batches are in flight, and the apply FSM has handled every `batch-written`. */
  get canLend(): boolean {
    return !this.hasPending && (this.#flights[0]?.number ?? Infinity) > this.#lastReported;
  }

  /** Reports durable batches by a call from now on, because a message to the apply FSM would end the fast path. */
  lend(onDurable: (writes: WriteBuffer) => void): void {
    this.#borrower = onDurable;
  }

  /** Returns the pipeline to the apply FSM, with its batches in flight. */
  reclaim(): void {
    this.#borrower = undefined;
    this.#schedule();
  }

  // -------------------------------------------------------------------------------------------- what is not durable

  get durable(): ApplyState {
    return this.#durable;
  }

  get #answered(): ApplyState {
    return this.#flights.at(-1)?.after ?? this.#durable;
  }

  get newestRevision(): bigint {
    return revisionBits(this.#answered.maxRevision);
  }

  get isDurable(): boolean {
    return this.#flights.length === 0 && this.#flushing === undefined && !this.hasPending;
  }

  get isWriting(): boolean {
    return this.#flights[0] !== this.#open;
  }

  get hasTooManyFlights(): boolean {
    return this.#flights.length >= FLIGHTS_MAX;
  }

  /** The answered writes that may not be in the engine yet, oldest first. */
  get unwritten(): readonly WriteBuffer[] {
    return this.#unwritten;
  }

  get unwrittenBytes(): number {
    return this.#flights.reduce((sum, { writes }) => sum + writes.bytes, 0);
  }

  /** The sum of {@link WriteBuffer.readBytes} over the pending batch and those in flight. */
  get readBytes(): number {
    return this.#flights.reduce((sum, { writes }) => sum + writes.readBytes, this.#writes?.readBytes ?? 0);
  }

  /** Returns the index that must be durable before `keys` (any key, if undefined) may be read from the engine, or 0 if none. */
  conflictIndex(keys: ReadKeys | undefined): number {
    return this.#flights.findLast(({ writes }) => keys === undefined || writes.touches(keys))?.after.appliedIndex ?? 0;
  }

  /** Whether the pending batch or one in flight writes the value or the state of a key. */
  touches(key: Uint8Array): boolean {
    return this.#writes?.touches([key]) === true || this.conflictIndex([key]) > 0;
  }

  /** Returns the part of the change history that readers may see but that is not on disk yet. */
  historyTail(): HistoryTail {
    const { unwritten } = this;
    return {
      changesOf: (part) => unwritten.flatMap((writes) => writes.changesOf(part)),
      newestTs: this.newestRevision,
      durableTs: revisionBits(this.#durable.maxRevision),
    };
  }
}
