/** The callers that wait until a watch has delivered every change up to a revision. */
import { onAbort } from '../base/abort.ts';

export interface Goal {
  readonly ts: bigint;
  /** Only the changes of this key count. */
  readonly key: Uint8Array | undefined;
}

export interface GoalHost<Part> {
  /** Returns the parts that may still have a change which the goal waits for. */
  partsBefore(goal: Goal): readonly Part[];
  /** Asks how far a part is complete. */
  probe(part: Part): void;
  later(delayMs: number, run: () => void): void;
}

interface Waiting extends Goal {
  readonly resolve: () => void;
  readonly reject: (cause: Error) => void;
}

/** The pauses between two rounds of probes. The change itself usually arrives before the first round. */
const PROBE_MS_MIN = 10;
const PROBE_MS_MAX = 250;

export class Goals<Part> {
  readonly #host: GoalHost<Part>;
  readonly #waiting: Set<Waiting> = new Set();
  #isProbing = false;

  constructor(host: GoalHost<Part>) {
    this.#host = host;
  }

  /** @param signal ends the wait, which then rejects with its reason */
  async wait(goal: Goal, signal: AbortSignal | undefined): Promise<void> {
    signal?.throwIfAborted();
    let waiting: Waiting;
    const reached = new Promise<void>((resolve, reject) => {
      waiting = { ...goal, resolve, reject };
      this.#waiting.add(waiting);
    });
    const stopListening = signal && onAbort(signal, () => waiting.reject(signal.reason as Error));
    if (!this.#isProbing) {
      this.#probeLater(PROBE_MS_MIN);
    }
    await reached.finally(() => {
      stopListening?.();
      this.#waiting.delete(waiting);
    });
  }

  /** Call when the reader has handled everything that it was given. */
  settle(): void {
    this.#waiting.forEach((goal) => this.#host.partsBefore(goal).length === 0 && goal.resolve());
  }

  fail(cause: Error): void {
    this.#waiting.forEach(({ reject }) => reject(cause));
  }

  #probeLater(delayMs: number): void {
    this.#isProbing = this.#waiting.size > 0;
    if (this.#isProbing) {
      this.#host.later(delayMs, () => {
        this.#waiting.forEach((goal) => this.#host.partsBefore(goal).forEach((part) => this.#host.probe(part)));
        this.#probeLater(Math.min(2 * delayMs, PROBE_MS_MAX));
      });
    }
  }
}
