/** Runs changes one after another, so that each is planned on the result of the previous one. */
import { Mutex } from 'async-mutex';

/** Throws if the caller of a change has lost its rights, or no longer waits for the answer. */
export type CallerCheck = () => void;

export interface Requested {
  /** PD's own changes have no caller. */
  readonly requireCaller?: CallerCheck | undefined;
}

export class ChangeQueue {
  readonly #mutex = new Mutex();

  /** The caller is checked when its turn comes, because an earlier change in the queue may have revoked it. */
  run<T>(change: () => T | Promise<T>, requireCaller?: CallerCheck): Promise<T> {
    return this.#mutex.runExclusive(() => {
      requireCaller?.();
      return change();
    });
  }
}
