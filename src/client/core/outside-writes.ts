/**
 * Stops the function of a transaction or an update from conflicting with itself. If it writes one of its own keys through the client,
 * every run applies that write, has a conflict, and is repeated.
 *
 *   first run    the client notes all of its writes, without knowing who made them
 *   conflict     did a call that began during the function write one of its keys?
 *   next run     if so, the function is followed through its awaits, and such a write of its own is refused
 *
 * Following a function slows down every promise of the process, so it is done only on this suspicion. The first write is always
 * applied, which lets a test provoke one conflict.
 */
import { equalBytes, escapeKey } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { AsyncContext } from '../../env/async-context.ts';
import { keyText } from './call.ts';
import { InvalidArgumentError } from './errors.ts';

/** A run during which the client writes more than half as many keys may count as suspicious without evidence. */
const NOTES_MAX = 8192;

export interface Write {
  readonly key: Uint8Array;
  /** The end of a deleted range that starts at `key`. */
  readonly end?: KeyRange['end'];
  /** Identifies what a conditional write expects. A second write with the same condition changes nothing, so it is not refused. */
  readonly condition?: 'absent' | 'present' | number | bigint | undefined;
}

/** When a call began, and in which followed function. */
export interface Origin {
  readonly sequence: number;
  readonly run: FunctionRun | undefined;
}

interface Note extends Write {
  readonly sequence: number;
}

export interface Footprint {
  /** False until the run has chosen the state that it reads. An earlier write is part of that state. */
  hasBegun(): boolean;
  conflictsWith(write: Write): boolean;
}

export interface Suspicion {
  readonly footprint: Footprint;
  /** The writes that the function may have made, or undefined if the notes are incomplete. */
  readonly writes: readonly Write[] | undefined;
}

/** One run of a function, until its result is written or discarded. */
export interface FunctionRun {
  readonly call: 'transaction' | 'update';
  readonly footprint: Footprint;
  readonly outer: FunctionRun | undefined;
  readonly firstNote: number;
  /** The calls that began during the function have sequence numbers in this range. */
  readonly firstSequence: number;
  lastSequence: number;
  /** What the previous run left. It is set only while this run is followed. */
  suspicion: Suspicion | undefined;
  /** The call must fail with this error, even if its function has caught it. */
  refusal: InvalidArgumentError | undefined;
}

export class OutsideWrites {
  readonly #context: AsyncContext<FunctionRun> | undefined;
  #notes: Note[] = [];
  #droppedNotes = 0;
  #sequence = 0;
  #runs = 0;
  #followedRuns = 0;

  constructor(context: AsyncContext<FunctionRun> | undefined) {
    this.#context = context;
  }

  /** While this is false, writes need not be announced. */
  get isNoting(): boolean {
    return this.#runs > 0;
  }

  origin(): Origin {
    return { sequence: ++this.#sequence, run: this.#followedRuns > 0 ? this.#context?.current() : undefined };
  }

  /** Checks and notes the writes of a call that begins now. */
  announce(writes: readonly Write[]): void {
    if (this.isNoting) {
      const origin = this.origin();
      this.check(origin, writes);
      this.note(origin, writes);
    }
  }

  /** Throws if the writes come from a followed function and would make it run once more. */
  check(origin: Origin, writes: readonly Write[]): void {
    for (let run = origin.run; run !== undefined; run = run.outer) {
      const { suspicion, footprint } = run;
      if (suspicion !== undefined && footprint.hasBegun()) {
        const refused = writes.find(
          (write) =>
            (suspicion.footprint.conflictsWith(write) || footprint.conflictsWith(write)) &&
            !changesNothing(write, suspicion),
        );
        if (refused !== undefined) {
          run.refusal ??= selfConflict(run.call, refused.key);
          throw run.refusal;
        }
      }
    }
  }

  note({ sequence }: Origin, writes: readonly Write[]): void {
    for (const { key, end, condition } of writes) {
      if (this.#notes.length >= NOTES_MAX) {
        this.#drop(NOTES_MAX / 2);
      }
      this.#notes.push(end === undefined ? { sequence, key, condition } : { sequence, key, condition, end });
    }
  }

  /** Every run must be ended with {@link end}. */
  begin(
    call: FunctionRun['call'],
    origin: Origin,
    footprint: Footprint,
    suspicion: Suspicion | undefined,
  ): FunctionRun {
    this.#runs++;
    this.#followedRuns += suspicion === undefined ? 0 : 1;
    return {
      call,
      footprint,
      outer: origin.run,
      firstNote: this.#droppedNotes + this.#notes.length,
      firstSequence: this.#sequence + 1,
      lastSequence: Infinity,
      suspicion,
      refusal: undefined,
    };
  }

  call<R>(run: FunctionRun, body: () => R): R {
    return run.suspicion === undefined || this.#context === undefined ? body() : this.#context.run(run, body);
  }

  /** Marks the end of the function, and throws if one of its writes was refused. */
  returned(run: FunctionRun): void {
    run.lastSequence = this.#sequence;
    if (run.refusal !== undefined) {
      throw run.refusal;
    }
  }

  /** Returns the reason to follow the next run of the function, if there is one. */
  suspicionAfter({ firstNote, firstSequence, lastSequence, footprint }: FunctionRun): Suspicion | undefined {
    if (lastSequence < firstSequence) {
      return undefined;
    }
    if (firstNote < this.#droppedNotes) {
      return { footprint, writes: undefined };
    }
    const writes = this.#notes
      .slice(firstNote - this.#droppedNotes)
      .filter(
        (note) => note.sequence >= firstSequence && note.sequence <= lastSequence && footprint.conflictsWith(note),
      );
    return writes.length === 0 ? undefined : { footprint, writes };
  }

  end(run: FunctionRun): void {
    if (run.suspicion !== undefined && --this.#followedRuns === 0) {
      this.#context?.stop();
    }
    run.suspicion = undefined;
    if (--this.#runs === 0) {
      this.#drop(this.#notes.length);
    }
  }

  #drop(count: number): void {
    this.#notes = this.#notes.slice(count);
    this.#droppedNotes += count;
  }
}

function changesNothing({ key, condition }: Write, { writes }: Suspicion): boolean {
  if (writes === undefined) {
    return condition === 'absent' || condition === 'present';
  }
  return condition !== undefined && writes.some((write) => write.condition === condition && equalBytes(write.key, key));
}

const HINTS: Readonly<Record<FunctionRun['call'], string>> = {
  transaction: 'pass tx to the code that writes the key; to provoke several conflicts in a test, set attemptsMax',
  update: 'return the new value from the function instead of writing it there',
};

/** The outcome is not `not-applied`, because a caller that repeated the call would apply the outside write again. */
const selfConflict = (call: FunctionRun['call'], key: Uint8Array): InvalidArgumentError =>
  new InvalidArgumentError(
    `the ${call} conflicts with itself: its function writes ${keyText(key)} with a separate call on the client, outside the ${call}. ` +
      `That write was applied once if the previous run of the function made it, and was refused now. The ${call} itself wrote nothing`,
    { outcome: 'unknown', hint: HINTS[call], details: { key: escapeKey(key) } },
  );
