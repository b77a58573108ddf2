/**
 * Gives back the space of large values that were deleted or replaced. Writes do not read what they replace, so nobody knows
 * where that is: the patrol goes from file to file, and stays at home behind a round during which nothing was written.
 */
import type { Clock } from '../../../env/clock.ts';
import { contentsOf, evacuate, liveShare, type ValueContext } from './evacuate.ts';

/** So a value is copied less than once for each that dies. */
const LIVE_SHARE_MIN = 0.45;
/** The rest behind a file, as a part of that between rounds; many short lists take longer to read. */
const REST_PER_FILE = 1 / 20;
const REST_PER_LIST = 1 / 8000;
/** Looks without a rest that each new file earns: however fast they come, a round ends before they have grown by a quarter. */
const LOOKS_PER_NEW_FILE = 4;

export class Patrol {
  readonly #ctx: ValueContext;
  readonly #clock: Clock;
  readonly #restMs: number;
  #rounds: Promise<void> | undefined;
  #wake: (() => void) | undefined;
  #hasNews = false;
  #isStopped = false;

  constructor(ctx: ValueContext, clock: Clock, restMs: number) {
    this.#ctx = ctx;
    this.#clock = clock;
    this.#restMs = restMs;
    // An earlier process may have ended before its round.
    this.noteWrite();
  }

  noteWrite(): void {
    if (this.#ctx.files.lengths.size > 0 && !this.#isStopped) {
      this.#hasNews = true;
      this.#rounds ??= this.#goRounds();
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#wake?.();
    await this.#rounds;
  }

  async #goRounds(): Promise<void> {
    while (this.#hasNews && !this.#isStopped) {
      await this.#rest(1);
      this.#hasNews = false;
      await this.#round();
    }
    this.#rounds = undefined;
  }

  async #round(): Promise<void> {
    const { files } = this.#ctx;
    const { newest } = files;
    for (const [looks, file] of [...files.lengths.keys()].entries()) {
      if (this.#isStopped) {
        return;
      }
      // A file that cannot be read stays; whoever reads its values is told, and a failed write has poisoned the engine.
      const rest = await this.#look(file).catch(() => REST_PER_FILE);
      if (rest > 0 && looks >= (files.newest - newest) * LOOKS_PER_NEW_FILE) {
        await this.#rest(rest);
      }
    }
  }

  /** @returns the rest behind it */
  async #look(file: number): Promise<number> {
    const contents = await contentsOf(this.#ctx, file);
    if (contents.bytes === 0 || (await liveShare(this.#ctx, contents)) >= LIVE_SHARE_MIN) {
      return REST_PER_FILE + contents.lists.length * REST_PER_LIST;
    }
    await evacuate(this.#ctx, file);
    return 0;
  }

  #rest(share: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#clock.setTimer(share * this.#restMs, resolve, 'value-gc');
      this.#wake = () => {
        this.#clock.clearTimer(timer);
        resolve();
      };
      if (this.#isStopped) {
        this.#wake();
      }
    });
  }
}
