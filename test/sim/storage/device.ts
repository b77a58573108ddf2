/** The disk below the simulated files and the simulated LevelDB, as one process sees it: delays and write faults. */
import type { Clock } from '../../../src/env/clock.ts';
import type { Rng } from '../../../src/env/rng.ts';
import type { DelayRange, MemoryDisk, WriteFault } from '../memory/crash-model.ts';

/** The Raft log, or the database with its value files. */
export type Target = 'log' | 'database';

/** What writes take in addition to the delay of the whole disk. */
export type ExtraDelays = Record<Target, DelayRange>;

export const systemError = (code: string, what: string): Error =>
  Object.assign(new Error(`${code}: ${what}`), { code });

export const never = <T>(): Promise<T> => new Promise<T>(() => {});

export class Device {
  /** A read or a write is one record of LevelDB or one access to a file. */
  readonly counts = { syncs: 0, reads: 0, writes: 0 };
  readonly #disk: MemoryDisk;
  readonly #clock: Clock;
  readonly #rng: Rng;
  readonly #extra: ExtraDelays;
  readonly #isAlive: () => boolean;

  /** @param isAlive whether the process still runs; nothing begins or completes after its death */
  constructor(disk: MemoryDisk, clock: Clock, rng: Rng, extra: ExtraDelays, isAlive: () => boolean) {
    this.#isAlive = isAlive;
    this.#disk = disk;
    this.#clock = clock;
    this.#rng = rng;
    this.#extra = extra;
  }

  /** Runs `finish` after the delay of a read. */
  async read<T>(finish: () => T): Promise<T> {
    await this.#wait(this.#disk.readDelayMs(), 'engine-read');
    return finish();
  }

  /** @param begin returns what to do when the write has become durable, which may be well before the caller hears of it */
  async write(target: Target, begin: () => () => void): Promise<void> {
    if (!this.#isAlive()) {
      return never();
    }
    this.counts.syncs++;
    const persist = begin();
    const fault = this.#disk.takeWriteFault();
    if (fault === 'stuck') {
      return never();
    }
    const [min, max] = this.#extra[target];
    const delayMs = this.#disk.writeDelayMs() + min + this.#rng.float() * (max - min);
    const isEarly = this.#disk.isEarlyVisible();
    await this.#wait(isEarly ? delayMs / 2 : delayMs, `${target}-write`);
    if (fault !== undefined) {
      throw errorOf(fault);
    }
    persist();
    if (isEarly) {
      await this.#wait(delayMs / 2, `${target}-write`);
    }
  }

  #wait(delayMs: number, tag: string): Promise<void> {
    return new Promise((resolve) => this.#clock.setTimer(delayMs, resolve, tag));
  }
}

const errorOf = (fault: WriteFault): Error => systemError(fault === 'no-space' ? 'ENOSPC' : 'EIO', `injected ${fault}`);

export const isInjected = (error: unknown): boolean => error instanceof Error && error.message.includes(': injected ');
