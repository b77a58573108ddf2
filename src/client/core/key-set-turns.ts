/**
 * Lets the transactions of one client that conflict with each other take turns, instead of all but one of them failing again. A
 * turn covers a set of keys and is granted as a whole, so waiting cannot form a cycle. Turns only save work: whether a transaction
 * may commit is always decided by the stores.
 */
import { onAbort } from '../../base/abort.ts';
import type { Clock, TimerId } from '../../env/clock.ts';

/** How often later waiters may take a key while its first waiter still lacks another one. After that the key is reserved. */
const PASSES_MAX = 8;

/** A turn ends after this time, so that a slow function, or one that waits for another transaction, blocks nobody for long. */
const TURN_MS_MAX = 1000;

export interface Turn {
  readonly keys: readonly string[];
  /** Ends the turn. Further calls do nothing. */
  readonly leave: () => void;
}

interface Waiter extends Turn {
  readonly lines: readonly Line[];
  readonly start: () => void;
  passes: number;
}

interface Line {
  holder: Waiter | undefined;
  /** In order of arrival. */
  readonly waiters: Set<Waiter>;
}

const emptyLine = (): Line => ({ holder: undefined, waiters: new Set() });
const firstOf = ({ waiters }: Line): Waiter | undefined => waiters.values().next().value;

export class KeySetTurns {
  readonly #clock: Clock;
  readonly #lines = new Map<string, Line>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#lines.size === 0;
  }

  /** Whether a turn on the key is held or awaited. */
  isWanted(key: string): boolean {
    return this.#lines.has(key);
  }

  /** Waits for a turn on distinct keys. After the timeout or an abort it resolves too, with a turn that has already ended. */
  take(keys: readonly string[], timeoutMs: number, signal: AbortSignal | undefined): Promise<Turn> {
    return new Promise((resolve) => {
      let timer: TimerId | undefined;
      const endAfter = (delayMs: number): void => {
        if (timer !== undefined) {
          this.#clock.clearTimer(timer);
        }
        timer = this.#clock.setTimer(Math.max(0, delayMs), leave, 'client-txn-turn');
      };
      const leave = (): void => {
        if (timer !== undefined) {
          this.#clock.clearTimer(timer);
          timer = undefined;
          forgetSignal?.();
          resolve(waiter);
          this.#remove(waiter);
        }
      };
      const start = (): void => {
        endAfter(TURN_MS_MAX);
        resolve(waiter);
      };
      const lines = keys.map((key) => this.#lines.getOrInsertComputed(key, emptyLine));
      const waiter: Waiter = { keys, lines, leave, start, passes: 0 };
      const forgetSignal = signal === undefined ? undefined : onAbort(signal, leave);
      waiter.lines.forEach(({ waiters }) => waiters.add(waiter));
      if (!this.#grant(waiter)) {
        endAfter(timeoutMs);
      }
    });
  }

  /** The oldest waiter is the first in all of its lines, so reservations never block it. */
  #grant(waiter: Waiter): boolean {
    const isOpen = (line: Line): boolean => {
      const first = line.holder === undefined ? (firstOf(line) as Waiter) : undefined;
      return first !== undefined && (first === waiter || first.passes < PASSES_MAX);
    };
    if (!waiter.lines.every(isOpen)) {
      return false;
    }
    for (const line of waiter.lines) {
      (firstOf(line) as Waiter).passes++;
      line.waiters.delete(waiter);
      line.holder = waiter;
    }
    waiter.start();
    return true;
  }

  #remove(gone: Waiter): void {
    gone.lines.forEach((line, i) => {
      line.waiters.delete(gone);
      line.holder = line.holder === gone ? undefined : line.holder;
      if (line.holder === undefined && line.waiters.size === 0) {
        this.#lines.delete(gone.keys[i] as string);
      }
    });
    for (const line of gone.lines) {
      for (const waiter of line.waiters) {
        if (line.holder !== undefined || this.#grant(waiter)) {
          break;
        }
      }
    }
  }
}
