/**
 * Decides until when an attempt may be used, so that a missing `await` does not commit half of a transaction.
 *
 *   running ─► settling: the function has returned, and its open reads finish ─► sealed: the commit may begin
 *                  └─► abandoned: it was used meanwhile, so the transaction fails
 */
import type { ClientCore } from '../core/client-core.ts';
import { InvalidArgumentError } from '../core/errors.ts';

const LATE_USE = 'the transaction was used after its function had ended, so an await is probably missing';
const HINT =
  'await every read and every helper that takes tx, replace forEach(async ...) with for...of, and do not keep tx';

export class Lifetime {
  #phase: 'running' | 'settling' | 'abandoned' | 'sealed' = 'running';
  #openReads = 0;
  #wasUsedLate = false;
  #failure: { readonly error: unknown } | undefined;
  #onChange: (() => void) | undefined;

  get isRunning(): boolean {
    return this.#phase === 'running';
  }

  get #hasOpenReads(): boolean {
    return this.#openReads > 0;
  }

  /**
   * Call before each read and write. While the transaction can still fail instead, this does not throw: the caller is a promise that
   * nothing awaits, whose rejection would end the process.
   */
  use(): void {
    if (this.#phase === 'settling') {
      this.#phase = 'abandoned';
      this.#failure = { error: new InvalidArgumentError(`${LATE_USE}; nothing was written`, { hint: HINT }) };
      this.#onChange?.();
    }
    this.continueRead();
  }

  /** Call before each further step of a scan. */
  continueRead(): void {
    if (this.#phase === 'sealed') {
      this.#wasUsedLate = true;
      throw new InvalidArgumentError(LATE_USE, { hint: HINT });
    }
  }

  /** The attempt fails with this error when its function returns. */
  abort(error: unknown): void {
    this.#failure ??= { error };
  }

  beginRead(): void {
    this.#openReads++;
  }

  endRead(): void {
    if (--this.#openReads === 0) {
      this.#onChange?.();
    }
  }

  /**
   * Returns what a failed read ends with. After the function has returned, writes may still depend on the read, so the transaction
   * takes over the error and the read never settles.
   */
  failRead(error: unknown): Promise<never> {
    if (this.#phase === 'running' || this.#phase === 'sealed') {
      throw error;
    }
    this.#phase = 'abandoned';
    this.#failure ??= { error };
    this.#onChange?.();
    return new Promise(() => {});
  }

  /** Call when the function has returned. Waits for its open reads, and for the code that continues after them. */
  async settle(core: ClientCore): Promise<void> {
    this.#phase = 'settling';
    do {
      if (this.#hasOpenReads) {
        await new Promise<void>((resolve) => {
          this.#onChange = resolve;
        });
      }
      await core.endOfTurn();
      if (this.#failure !== undefined) {
        throw this.#failure.error;
      }
    } while (this.#hasOpenReads);
    this.seal();
  }

  seal(): void {
    if (this.#phase !== 'abandoned') {
      this.#phase = 'sealed';
    }
  }

  /** Throws if the attempt was used after it was sealed, by code that had waited for something other than its reads. */
  requireNoLateUse(isCommitted: boolean): void {
    if (this.#wasUsedLate) {
      const effect = isCommitted
        ? 'its commit was in flight, so only the earlier writes were applied'
        : 'nothing was written';
      throw new InvalidArgumentError(`${LATE_USE}; ${effect}`, {
        hint: HINT,
        outcome: isCommitted ? 'unknown' : 'not-applied',
      });
    }
  }
}
