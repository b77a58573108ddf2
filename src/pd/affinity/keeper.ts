/** Runs the affinities of one leadership, and keeps their ranges in PD's log. */
import { rangesEqual } from '../../base/key-range.ts';
import { AFFINITY_LEVEL } from '../../meta/feature-level.ts';
import type { LeaderContext } from '../leader-context.ts';

/** The edges of the ranges vary with the samples, so changes are collected for this long. */
const SAVE_MS = 5_000;

export class AffinityKeeper {
  readonly #ctx: LeaderContext;
  #savedAtMs = -Infinity;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Call this every `schedulerIntervalMs`. */
  tick(): void {
    const { env, log, placement } = this.#ctx;
    // Older stores do not say where they want to split.
    if (log.state.featureLevel < AFFINITY_LEVEL) {
      return;
    }
    placement.affinities.tick();
    const [ranges, saved] = [placement.affinities.held, log.state.affinities];
    const isSaved = ranges.length === saved.length && saved.every((range, i) => rangesEqual(range, ranges[i] ?? range));
    if (!isSaved && env.clock.monoMs() - this.#savedAtMs >= SAVE_MS) {
      this.#savedAtMs = env.clock.monoMs();
      this.#ctx.inBackground(log.propose({ type: 'set-affinities', ranges }));
    }
  }
}
