/**
 * Lets transactions that conflict with each other take turns, whichever processes they run in.
 *
 * ```text
 * conflict ─► the client asks for a turn on what it has used ─► waits for the earlier turns that would conflict with it
 *          ─► granted: other commits that write what it reads now wait ─► those in flight are answered ─► the function runs again
 *          ─► its commit is answered, or its time is up ─► the waiting commits continue ─► the next turn
 * ```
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
  /** It is called once, when the function may run. That is also so if the turn has ended before it began. */
  readonly begin: () => void;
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
  /** The waiting and the granted turns, in the order of their arrival. */
  readonly #line: Turn[] = [];
  readonly #granted = new Set<Turn>();
  readonly #open = new Set<OpenCommit>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  join(request: TurnRequest): void {
    this.end(request.id);
    if (this.#line.length === TURNS_MAX) {
      request.begin();
      return;
    }
    const turn = { ...request, waitsFor: undefined, hasBegun: false, timer: undefined, heldCommits: [] };
    this.#advance(turn, this.#line.push(turn) - 1);
  }

  end(id: number): void {
    const at = this.#line.findIndex((turn) => turn.id === id);
    const [ended] = at < 0 ? [] : this.#line.splice(at, 1);
    if (ended === undefined) {
      return;
    }
    this.#granted.delete(ended);
    this.#stopTimer(ended);
    this.#begin(ended);
    ended.heldCommits.forEach((resume) => resume());
    for (const turn of this.#line.filter(({ waitsFor }) => waitsFor === ended)) {
      this.#advance(turn, this.#line.indexOf(turn));
    }
  }

  commit(request: CommitRequest): void {
    const own = request.turn === 0 ? undefined : this.#line.find(({ id }) => id === request.turn);
    const other = own === undefined && this.#granted.size > 0 ? this.#turnInTheWay(request) : undefined;
    if (other !== undefined) {
      this.#hold(request, other);
      return;
    }
    const open: OpenCommit = { ops: request.ops };
    this.#open.add(open);
    this.#stopTimer(own);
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

  /** Grants a turn unless an earlier one is in its way. @param at its position in the line, or -1 if it has left */
  #advance(turn: Turn, at: number): void {
    turn.waitsFor = this.#line.findLast((other, i) => i < at && (disturbs(other, turn) || disturbs(turn, other)));
    if (turn.waitsFor !== undefined || at < 0) {
      return;
    }
    this.#granted.add(turn);
    const inFlight = [...this.#open].filter((open) => keysOf(open).some((key) => reads(turn, key)));
    let awaited = inFlight.length + 1;
    const countDown = (): void => {
      if (--awaited === 0 && !turn.hasBegun) {
        turn.timer = this.#clock.setTimer(turn.holdMs, () => this.end(turn.id), 'turn');
        this.#begin(turn);
      }
    };
    inFlight.forEach((open) => (open.onAnswer ??= []).push(countDown));
    countDown();
  }

  #begin(turn: Turn): void {
    if (!turn.hasBegun) {
      turn.hasBegun = true;
      turn.begin();
    }
  }

  #stopTimer(turn: Turn | undefined): void {
    if (turn?.timer !== undefined) {
      this.#clock.clearTimer(turn.timer);
      turn.timer = undefined;
    }
  }
}
