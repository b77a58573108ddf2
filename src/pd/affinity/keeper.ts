/** Runs the affinities of one leadership, and keeps their ranges in PD's log. */
import { type KeyRange, rangesEqual } from '../../base/key-range.ts';
import type { LeaderContext } from '../leader-context.ts';

/** The edges of the ranges vary with the samples, so changes are collected for this long. */
const SAVE_MS = 5_000;

const areEqual = (a: readonly KeyRange[], b: readonly KeyRange[]): boolean =>
  a.length === b.length && a.every((range, i) => rangesEqual(range, b[i] as KeyRange));

export class AffinityKeeper {
  readonly #ctx: LeaderContext;
  #savedAtMs = -Infinity;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Call this every `schedulerIntervalMs`. */
  tick(): void {
    const { env, log, placement } = this.#ctx;
    placement.affinities.tick();
    const ranges = placement.affinities.toSave;
    const { held, saturated } = log.state.affinities;
    const isSaved = areEqual(ranges.held, held) && areEqual(ranges.saturated, saturated);
    if (!isSaved && env.clock.monoMs() - this.#savedAtMs >= SAVE_MS) {
      this.#savedAtMs = env.clock.monoMs();
      this.#ctx.inBackground(log.propose({ type: 'set-affinities', ranges }));
    }
  }
}
