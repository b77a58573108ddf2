/**
 * Estimates how much applying a write will read. A small request can make every replica read large values or locks, and the log cannot
 * wait for its caller's turn. Looking up every key would slow down ordinary writes, so this takes a sample.
 */
import type { Engine } from '../env/engine.ts';
import { lockBytesOf, valueBytesOf } from './sizes.ts';

const SAMPLED_SHARE = 1 / 16;
const SAMPLES_MAX = 16;
/** Its multiples are spread evenly and have no period, so no regular pattern of keys escapes the sample. */
const GOLDEN_RATIO = 0.618_033_988_75;

export class RecordSizes {
  readonly #engine: Engine;
  #phase = 0;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Returns the exact bytes of the values of a few keys, or undefined if finding them out could block for long. */
  measure(keys: readonly Uint8Array[]): number | undefined {
    if (keys.length > SAMPLES_MAX || this.#engine.isCold?.() === true) {
      return undefined;
    }
    try {
      return keys.reduce((sum, key) => sum + valueBytesOf(this.#engine, key), 0);
    } catch {
      return undefined;
    }
  }

  /**
   * Returns the mean bytes of the records of a key, or undefined if no key was sampled.
   * @param keys anything in it that is not a user key is skipped
   */
  sample(keys: readonly unknown[]): number | undefined {
    const engine = this.#engine;
    this.#phase = (this.#phase + GOLDEN_RATIO) % 1;
    const wanted = Math.min(SAMPLES_MAX, Math.floor(keys.length * SAMPLED_SHARE + this.#phase));
    let [samples, bytes] = [0, 0];
    try {
      for (let i = 0; i < wanted && engine.isCold?.() !== true; i++) {
        const key = keys[Math.floor(((this.#phase / SAMPLED_SHARE + i * GOLDEN_RATIO) % 1) * keys.length)];
        if (key instanceof Uint8Array) {
          samples++;
          bytes += valueBytesOf(engine, key) + lockBytesOf(engine, key);
        }
      }
    } catch {
      // Apply meets the same failure if it needs the record.
    }
    return samples === 0 ? undefined : Math.floor(bytes / samples);
  }
}
