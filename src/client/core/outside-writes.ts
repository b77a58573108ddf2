/**
 * Stops the function of a transaction or an update from conflicting with itself. If it writes one of its own keys through the client,
 * every run applies that write, has a conflict, and is repeated.
 *
 *   first run    the function is followed through its awaits, and its writes through the client are applied and noted
 *   conflict     was one of them a write to a key that the run has used?
 *   next run     if so, another such write is refused
 *
 * The first write is always applied, which lets a test provoke one conflict.
 */
import { equalBytes, escapeKey } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { AsyncContext } from '../../env/async-context.ts';
import { keyText } from './call.ts';
import { InvalidArgumentError } from './errors.ts';

export interface Write {
  readonly key: Uint8Array;
  /** The end of a deleted range that starts at `key`. */
  readonly end?: KeyRange['end'];
  /** Identifies what a conditional write expects. A second write with the same condition changes nothing, so it is not refused. */
  readonly condition?: 'absent' | 'present' | number | bigint | undefined;
}

export interface Footprint {
  /** False until the run has chosen the state that it reads. An earlier write is part of that state. */
  hasBegun(): boolean;
  conflictsWith(write: Write): boolean;
}

/** One run of a function, until its result is written or discarded. */
export interface FunctionRun {
  readonly call: 'transaction' | 'update';
  /** Identifies the client. Another client may belong to another cluster, so its writes do not count. */
  readonly owner: OutsideWrites;
  readonly footprint: Footprint;
  /** The writes that the function has made through the client. */
  readonly writes: Write[];
  readonly scope: FunctionScope;
  /** The run whose function has made this call. */
  outer: FunctionRun | undefined;
  /** The previous run, if it has conflicted with itself. */
  previous: FunctionRun | undefined;
  /** The call must fail with this error, even if its function has caught it. */
  refusal: InvalidArgumentError | undefined;
}

/** What follows a function. Timers and connections that it has started keep this object, so it is emptied when the function returns. */
export interface FunctionScope {
  run: FunctionRun | undefined;
}

export class OutsideWrites {
  readonly #context: AsyncContext<FunctionScope> | undefined;

  constructor(context: AsyncContext<FunctionScope> | undefined) {
    this.#context = context;
  }

  /** While this is false, writes need not be announced. */
  get isNoting(): boolean {
    return this.origin() !== undefined;
  }

  /** Returns the run whose function makes the current call. */
  origin(): FunctionRun | undefined {
    return this.#context?.current()?.run;
  }

  /** Checks and notes the writes of a call that begins now. */
  announce(writes: readonly Write[]): void {
    const origin = this.origin();
    if (origin !== undefined) {
      this.check(origin, writes);
      this.note(origin, writes);
    }
  }

  /** Throws if the writes would make a function conflict with itself for the second time. */
  check(origin: FunctionRun | undefined, writes: readonly Write[]): void {
    for (let run = origin; run !== undefined; run = run.outer) {
      const { previous, footprint } = run;
      if (run.owner === this && previous !== undefined && footprint.hasBegun()) {
        const refused = writes.find(
          (write) =>
            (previous.footprint.conflictsWith(write) || footprint.conflictsWith(write)) &&
            !changesNothing(write, previous),
        );
        if (refused !== undefined) {
          run.refusal ??= selfConflict(run.call, refused.key);
          throw run.refusal;
        }
      }
    }
  }

  note(origin: FunctionRun | undefined, writes: readonly Write[]): void {
    for (let run = origin; run !== undefined; run = run.outer) {
      for (const { key, end, condition } of run.owner === this ? writes : []) {
        run.writes.push(end === undefined ? { key, condition } : { key, condition, end });
      }
    }
  }

  /** Every run must be ended with {@link end}. */
  begin(
    call: FunctionRun['call'],
    outer: FunctionRun | undefined,
    footprint: Footprint,
    previous: FunctionRun | undefined,
  ): FunctionRun {
    return { call, owner: this, footprint, writes: [], scope: { run: undefined }, outer, previous, refusal: undefined };
  }

  call<R>(run: FunctionRun, body: () => R): R {
    run.scope.run = run;
    return this.#context === undefined ? body() : this.#context.run(run.scope, body);
  }

  /** Marks the end of the function, and throws if one of its writes was refused. */
  returned(run: FunctionRun): void {
    run.scope.run = undefined;
    if (run.refusal !== undefined) {
      throw run.refusal;
    }
  }

  end(run: FunctionRun): void {
    run.scope.run = run.outer = run.previous = undefined;
  }
}

export const conflictsWithItself = ({ writes, footprint }: FunctionRun): boolean =>
  writes.some((write) => footprint.conflictsWith(write));

const changesNothing = ({ key, condition }: Write, { writes }: FunctionRun): boolean =>
  condition !== undefined && writes.some((write) => write.condition === condition && equalBytes(write.key, key));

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
