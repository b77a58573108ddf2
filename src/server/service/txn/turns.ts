/**
 * Lets transactions that conflict with each other take turns, whichever processes they run in.
 *
 * ```text
 * conflict ─► the client asks for a turn on what it has used ─► waits for the earlier turns that would conflict with it
 *          ─► granted: other commits that write what it reads now wait ─► those in flight are answered ─► the function runs again
 *          ─► its commit is answered, or its time is up ─► the waiting commits continue ─► the next turn
 * ```
 *
 * A turn that runs out dismisses all that wait for it. Their callers may have frozen too, and each would use up a turn of its own.
 * Those that are alive ask again.
 *
 * Turns exist only in memory, and only save work. Whether a transaction may commit is always decided by its region.
 */
import { assert } from '../../../base/assert.ts';
import { toLatin1 } from '../../../base/bytes.ts';
import { isInRanges, type TextRange } from '../../../base/key-texts.ts';
import type { Clock, TimerId } from '../../../env/clock.ts';

/** A transaction that asks for a further turn continues without one. */
const TURNS_MAX = 4096;

export interface TurnRequest {
  readonly id: number;
  readonly readKeys: ReadonlySet<string>;
  readonly readRanges: readonly TextRange[];
  readonly writtenKeys: readonly string[];
  readonly holdMs: number;
  /** It is called once, when the function may run. */
  readonly begin: () => void;
  /** It is called instead of `begin` if the turn leaves the line before it has begun. */
  readonly dismiss: () => void;
}

interface Turn extends TurnRequest {
  /** The last earlier turn that it has to wait for. */
  waitsFor: Turn | undefined;
  hasBegun: boolean;
  timer: TimerId | undefined;
  readonly heldCommits: (() => void)[];
}

export interface CommitRequest {
  readonly ops: readonly { readonly key: Uint8Array }[];
  /** The id of its own turn, or 0. */
  readonly turn: number;
  /** It waits for the turns of others until this monotonic time at most. */
  readonly untilMs: number;
  readonly onWait: () => void;
  /** It must call `done` when the commit is applied or refused. */
  readonly run: (done: () => void) => void;
}

interface OpenCommit extends Pick<CommitRequest, 'ops'> {
  onAnswer?: (() => void)[];
}

const reads = ({ readKeys, readRanges }: Turn, key: string): boolean =>
  readKeys.has(key) || isInRanges(readRanges, key);

const disturbs = (writer: Turn, reader: Turn): boolean => writer.writtenKeys.some((key) => reads(reader, key));

const keysOf = ({ ops }: OpenCommit): string[] => ops.map(({ key }) => toLatin1(key));

export class Turns {
  readonly #clock: Clock;
  /** The waiting and the granted turns by their ids, in the order of their arrival. */
  readonly #line = new Map<number, Turn>();
  readonly #granted = new Set<Turn>();
  readonly #open = new Set<OpenCommit>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  isRunning(id: number): boolean {
    return this.#line.get(id)?.hasBegun === true;
  }

  join(request: TurnRequest): void {
    this.end(request.id);
    // The id 0 is what every commit without a turn names.
    if (this.#line.size === TURNS_MAX || request.id === 0) {
      request.begin();
      return;
    }
    const turn = { ...request, waitsFor: undefined, hasBegun: false, timer: undefined, heldCommits: [] };
    this.#line.set(turn.id, turn);
    this.#advance(turn);
  }

  end(id: number): void {
    const ended = this.#line.get(id);
    if (ended === undefined) {
      return;
    }
    this.#line.delete(id);
    this.#granted.delete(ended);
    this.#clock.clearTimer(ended.timer);
    if (!ended.hasBegun) {
      ended.dismiss();
    }
    ended.heldCommits.forEach((resume) => resume());
    this.#line.forEach((turn) => turn.waitsFor === ended && this.#advance(turn));
  }

  commit(request: CommitRequest): void {
    const own = this.#line.get(request.turn);
    const other = own === undefined && this.#granted.size > 0 ? this.#turnInTheWay(request) : undefined;
    if (other !== undefined) {
      this.#hold(request, other);
      return;
    }
    const open: OpenCommit = { ops: request.ops };
    this.#open.add(open);
    this.#clock.clearTimer(own?.timer);
    request.run(() => {
      assert(this.#open.delete(open), 'a commit is answered once');
      if (own !== undefined) {
        this.end(own.id);
      }
      open.onAnswer?.forEach((call) => call());
    });
  }

  #turnInTheWay(request: CommitRequest): Turn | undefined {
    const keys = this.#clock.monoMs() < request.untilMs ? keysOf(request) : [];
    return [...this.#granted].find((turn) => keys.some((key) => reads(turn, key)));
  }

  #hold(request: CommitRequest, turn: Turn): void {
    const clock = this.#clock;
    const resume = (untilMs: number): void => {
      clock.clearTimer(timer);
      this.commit({ ...request, untilMs });
    };
    let isWaiting = true;
    const timeOut = (): void => {
      isWaiting = false;
      resume(0);
    };
    const timer = clock.setTimer(Math.max(0, request.untilMs - clock.monoMs()), timeOut, 'commit-waits-for-turn');
    turn.heldCommits.push(() => isWaiting && resume(request.untilMs));
    request.onWait();
  }

  /** Grants a turn unless an earlier one is in its way. */
  #advance(turn: Turn): void {
    const line = [...this.#line.values()];
    turn.waitsFor = line
      .slice(0, line.indexOf(turn))
      .findLast((other) => disturbs(other, turn) || disturbs(turn, other));
    if (turn.waitsFor !== undefined) {
      return;
    }
    this.#granted.add(turn);
    const inFlight = [...this.#open].filter((open) => keysOf(open).some((key) => reads(turn, key)));
    let awaited = inFlight.length + 1;
    const countDown = (): void => {
      if (--awaited === 0 && this.#granted.has(turn)) {
        turn.timer = this.#clock.setTimer(turn.holdMs, () => this.#runOut(turn), 'turn');
        turn.hasBegun = true;
        turn.begin();
      }
    };
    inFlight.forEach((open) => (open.onAnswer ??= []).push(countDown));
    countDown();
  }

  #runOut(unused: Turn): void {
    const gone = new Set<Turn | undefined>([unused]);
    for (const turn of this.#line.values()) {
      if (gone.has(turn.waitsFor)) {
        gone.add(turn);
        this.#line.delete(turn.id);
        turn.dismiss();
      }
    }
    this.end(unused.id);
  }
}
