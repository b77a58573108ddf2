/** Decides which calls of an adapter wait for which. Two calls conflict if they share a key and at least one of them writes. */
import { toLatin1 } from '../base/bytes.ts';
import type { KeyRange } from '../base/key-range.ts';
import { type TextRange, textRangeOf } from '../base/key-texts.ts';

/** The keys that a call uses. */
export type Scope = readonly Uint8Array[] | KeyRange;

/** A call's place in the order. Keys are Latin-1 strings, which compare like their bytes. */
export interface Turn<Call> {
  readonly call: Call;
  readonly writes: boolean;
  readonly keys: readonly string[];
  /** The later calls that wait for this one. */
  readonly successors: Turn<Call>[];
  /** The number of earlier calls that this one still waits for. */
  blockers: number;
}

/** The last unfinished write of a key, and the unfinished reads after it. That write already waits for all earlier calls. */
interface KeyUsers<Call> {
  writer: Turn<Call> | undefined;
  readers: Set<Turn<Call>> | undefined;
}

const contains = ({ start, end }: TextRange, key: string): boolean => key >= start && (end === '' || key < end);

function waitFor<Call>(turn: Turn<Call>, earlier: Turn<Call> | undefined): void {
  if (earlier !== undefined && earlier !== turn && earlier.successors.at(-1) !== turn) {
    earlier.successors.push(turn);
    turn.blockers++;
  }
}

function waitForUsers<Call>(turn: Turn<Call>, { writer, readers }: KeyUsers<Call>): void {
  waitFor(turn, writer);
  if (turn.writes) {
    readers?.forEach((reader) => waitFor(turn, reader));
  }
}

export class CallOrder<Call> {
  readonly #keys = new Map<string, KeyUsers<Call>>();
  readonly #ranges = new Map<Turn<Call>, TextRange>();
  readonly #onReady: (turn: Turn<Call>) => void;

  /** @param onReady is called for each call when all earlier calls that conflict with it have been removed */
  constructor(onReady: (turn: Turn<Call>) => void) {
    this.#onReady = onReady;
  }

  add(call: Call, scope: Scope, writes: boolean): void {
    const keys = 'start' in scope ? [] : scope.map(toLatin1);
    const turn: Turn<Call> = { call, writes, keys, successors: [], blockers: 0 };
    if ('start' in scope) {
      this.#addRange(turn, textRangeOf(scope));
    } else {
      this.#addKeys(turn);
    }
    if (turn.blockers === 0) {
      this.#onReady(turn);
    }
  }

  remove(turn: Turn<Call>): void {
    this.#ranges.delete(turn);
    for (const key of turn.keys) {
      const users = this.#keys.get(key);
      users?.readers?.delete(turn);
      if (users?.writer === turn) {
        users.writer = undefined;
      }
      if (users?.writer === undefined && (users?.readers?.size ?? 0) === 0) {
        this.#keys.delete(key);
      }
    }
    for (const successor of turn.successors) {
      if (--successor.blockers === 0) {
        this.#onReady(successor);
      }
    }
  }

  /** Returns the last unfinished write of a key, unless another call waits for it. */
  lastWrite(key: Uint8Array): Call | undefined {
    const writer = this.#keys.get(toLatin1(key))?.writer;
    return writer?.successors.length === 0 ? writer.call : undefined;
  }

  #addKeys(turn: Turn<Call>): void {
    for (const [earlier, bounds] of this.#ranges) {
      if ((turn.writes || earlier.writes) && turn.keys.some((key) => contains(bounds, key))) {
        waitFor(turn, earlier);
      }
    }
    for (const key of turn.keys) {
      const users = this.#keys.getOrInsert(key, { writer: undefined, readers: undefined });
      waitForUsers(turn, users);
      if (turn.writes) {
        users.writer = turn;
        users.readers = undefined;
      } else {
        users.readers = (users.readers ?? new Set()).add(turn);
      }
    }
  }

  #addRange(turn: Turn<Call>, bounds: TextRange): void {
    for (const [earlier, other] of this.#ranges) {
      if ((turn.writes || earlier.writes) && (contains(bounds, other.start) || contains(other, bounds.start))) {
        waitFor(turn, earlier);
      }
    }
    for (const [key, users] of this.#keys) {
      if (contains(bounds, key)) {
        waitForUsers(turn, users);
      }
    }
    this.#ranges.set(turn, bounds);
  }
}
