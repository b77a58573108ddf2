/**
 * The write batches of one applier. The effects of executed entries collect in one pending batch, and several batches of plain
 * writes may be in flight to the disk simultaneously. Later entries read through the buffers of those batches.
 */
import type { RegionId } from '../../base/ids.ts';
import { NO_ITEMS, withItem, withoutFirst } from '../../base/short-list.ts';
import { MIB } from '../../base/units.ts';
import type { ApplyState } from '../../codec/store-record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Revision } from '../../meta/revision.ts';
import { applyStates } from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import type { EntryOutcome, ExecResult, PendingProposal } from '../messages.ts';
import { type StoredChange, WriteBuffer } from '../../storage/values.ts';

/** The maximum number of batches of plain writes in flight. */
const FLIGHTS_MAX = 8;
/** Later plain writes join a batch that has not been submitted yet, until it holds this many bytes. */
const JOINED_BYTES_MAX: number = MIB;

/** The effects of executed entries that have not been handed to the engine yet. */
export interface Pending {
  readonly batch: WriteBatch;
  readonly writes: WriteBuffer;
  readonly outcomes: { readonly proposal: PendingProposal; readonly outcome: EntryOutcome }[];
  readonly results: ExecResult[];
  readonly cleanTasks: number[];
  entries: number;
  /** The size of the region records in `batch`, in bytes. */
  adminBytes: number;
  /** The number of keys that a delete-range removed. */
  keysDeleted: number;
  /** Its changes were too large for memory, so waiting readers must read them from the disk. */
  wakesReaders?: boolean;
}

/** A batch that is being written to disk. */
export interface Flight {
  readonly number: number;
  readonly pending: Pending;
  /** Undefined for a page of a delete-range, which changes data only. */
  readonly applyState: ApplyState | undefined;
}

interface PlainFlight extends Flight {
  applyState: ApplyState;
}

export class ApplyBatches {
  readonly #ctx: StoreContext;
  readonly #regionId: RegionId;
  /** The in-flight batches of plain writes, oldest first. */
  #flights: readonly PlainFlight[] = NO_ITEMS;
  /** The newest of those batches, until it is submitted to the engine. */
  #open: PlainFlight | undefined;
  /** The pending batch. It is created on demand, because most regions are idle. */
  #pending: Pending | undefined;
  #number = 0;
  /** The number of the newest batch whose completion was reported. */
  #reported = 0;
  #isGivenUp = false;

  constructor(ctx: StoreContext, regionId: RegionId) {
    this.#ctx = ctx;
    this.#regionId = regionId;
  }

  #newPending(): Pending {
    return {
      batch: this.#ctx.engine.createBatch(),
      writes: new WriteBuffer(this.#ctx.engine, () => this.#flights.map((flight) => flight.pending.writes)),
      outcomes: [],
      results: [],
      cleanTasks: [],
      entries: 0,
      adminBytes: 0,
      keysDeleted: 0,
    };
  }

  /** The batch to which executed entries add their effects. */
  get pending(): Pending {
    this.#pending ??= this.#newPending();
    return this.#pending;
  }

  /** Whether the pending batch is empty. Batches in flight are not considered. */
  get isFlushed(): boolean {
    if (this.#pending === undefined) {
      return true;
    }
    const { entries, batch, writes, outcomes, results } = this.pending;
    return entries === 0 && batch.count === 0 && writes.count === 0 && outcomes.length === 0 && results.length === 0;
  }

  /** Whether the pending batch holds only plain writes, so that the applier does not have to wait for it. */
  get isPlain(): boolean {
    const { results, cleanTasks, batch } = this.pending;
    return results.length === 0 && cleanTasks.length === 0 && batch.count === 0 && batch.emptied.length === 0;
  }

  /** Whether any batch of plain writes is in flight. */
  get isFlying(): boolean {
    return this.#flights.length > 0;
  }

  /** Whether the maximum number of batches is in flight. */
  get isFull(): boolean {
    return this.#flights.length >= FLIGHTS_MAX;
  }

  /** See {@link WriteBuffer.readBytes}; for all batches that are not durable. */
  get readBytes(): number {
    return this.#flights.reduce((sum, { pending }) => sum + pending.writes.readBytes, this.pending.writes.readBytes);
  }

  /** See {@link ApplyFsm.conflictIndex}. */
  conflictIndex(keys: readonly Uint8Array[] | undefined): number {
    let index = 0;
    for (const { pending, applyState } of this.#flights) {
      if (keys === undefined || pending.writes.touches(keys)) {
        index = applyState.appliedIndex;
      }
    }
    return index;
  }

  /** Whether a batch that is not durable writes the value or the state of a key. */
  touches(key: Uint8Array): boolean {
    return this.pending.writes.touches([key]) || this.conflictIndex([key]) > 0;
  }

  /** Hands plain writes over and answers their proposers, without waiting for the disk. */
  sendPlain(applyState: ApplyState): void {
    const { pending } = this;
    const open = this.#open;
    this.#pending = undefined;
    if (open !== undefined && open.pending.writes.bytes < JOINED_BYTES_MAX) {
      open.pending.writes.takeOver(pending.writes);
      open.pending.entries += pending.entries;
      open.applyState = applyState;
      if (open.pending.entries > this.#ctx.config.mergeMaxLogGap) {
        // A region cannot merge while one of its replicas has twice this many entries to apply.
        this.#ctx.flushWrites();
      }
    } else {
      const flight = { number: ++this.#number, pending, applyState };
      this.#flights = withItem(this.#flights, flight);
      this.#open = flight;
      this.#ctx.writeLazily(
        (batch) => this.#isGivenUp || this.#close(flight, batch),
        () => this.#isGivenUp || this.#report(flight.number),
      );
    }
    for (const { proposal, outcome } of pending.outcomes.splice(0)) {
      proposal.complete(outcome);
    }
  }

  #close(flight: PlainFlight, batch: WriteBatch): void {
    const { pending, applyState } = flight;
    if (this.#open === flight) {
      this.#open = undefined;
    }
    pending.writes.drainTo(batch);
    applyStates.put(batch, this.#regionId, applyState);
  }

  /**
   * The buffers of plain writes that are not durable, oldest first. Undefined while a `batch-written` message for one of them has
   * been sent but not handled.
   */
  get unwritten(): readonly WriteBuffer[] | undefined {
    const isNewsDue = (this.#flights[0]?.number ?? Infinity) <= this.#reported;
    return isNewsDue ? undefined : this.writesInFlight;
  }

  /** The buffers of the plain batches in flight, oldest first. */
  get writesInFlight(): readonly WriteBuffer[] {
    return this.#flights.map(({ pending }) => pending.writes);
  }

  /** Called when the fast path takes over the unwritten buffers. This object then neither writes nor reports them. */
  giveUp(): void {
    this.#isGivenUp = true;
  }

  /** Returns the history records of executed entries that may not be in the engine yet. */
  changesOnTheWay(): readonly StoredChange[] {
    return this.#flights.flatMap((flight) => flight.pending.writes.history);
  }

  /** The newest revision whose entry is executed and answered, or undefined if that entry is already on disk. */
  get newestRevision(): Revision | undefined {
    return this.#flights.at(-1)?.applyState.maxRevision;
  }

  /**
   * Submits a batch that the applier must wait for.
   * @param applyState undefined for a page of a delete-range, which does not advance the applied index
   */
  send(applyState: ApplyState | undefined): Flight {
    const { pending } = this;
    if (applyState === undefined) {
      // The buffered effects of the entry itself wait for the last page.
      this.#pending = { ...this.#newPending(), writes: pending.writes };
    } else {
      pending.writes.drainTo(pending.batch);
      applyStates.put(pending.batch, this.#regionId, applyState);
      this.#pending = undefined;
    }
    const number = ++this.#number;
    this.#ctx.write(pending.batch, () => this.#report(number));
    return { number, pending, applyState };
  }

  #report(batchNumber: number): void {
    this.#reported = batchNumber;
    this.#ctx.router.toApply(this.#regionId, { type: 'batch-written', batchNumber });
  }

  /** Removes and returns the oldest batch of plain writes, if it is the batch `number` that has become durable. */
  takeWritten(number: number): PlainFlight | undefined {
    const oldest = this.#flights[0];
    if (oldest?.number !== number) {
      return undefined;
    }
    this.#flights = withoutFirst(this.#flights);
    return oldest;
  }
}
