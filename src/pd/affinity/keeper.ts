/** Runs the affinities of one leadership, and keeps their ranges in PD's log. */
import { equalBytes } from '../../base/bytes.ts';
import type { LeaderContext } from '../leader-context.ts';
import { encodeAffinities } from '../state/affinity-record.ts';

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
    placement.affinities.tick();
    const ranges = placement.affinities.toSave;
    const isSaved = (): boolean => equalBytes(encodeAffinities(ranges), encodeAffinities(log.state.affinities));
    if (env.clock.monoMs() - this.#savedAtMs >= SAVE_MS && !isSaved()) {
      this.#savedAtMs = env.clock.monoMs();
      this.#ctx.inBackground(log.propose({ type: 'set-affinities', ranges }));
    }
  }
}
