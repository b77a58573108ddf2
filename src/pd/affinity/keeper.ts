/** Runs the affinities of one leadership, and keeps their ranges and the peaks in PD's log. */
import { equalBytes } from '../../base/bytes.ts';
import type { LeaderContext } from '../leader-context.ts';
import { encodeAffinities } from '../state/affinity-record.ts';

/** The edges of the ranges vary with the samples, so changes are collected for this long. */
const SAVE_MS = 5_000;

export class AffinityKeeper {
  readonly #ctx: LeaderContext;
  #checkedAtMs = -Infinity;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Call this every `schedulerIntervalMs`. */
  tick(): void {
    const { env, log, placement } = this.#ctx;
    placement.affinities.tick();
    if (env.clock.monoMs() - this.#checkedAtMs < SAVE_MS) {
      return;
    }
    this.#checkedAtMs = env.clock.monoMs();
    const ranges = placement.affinities.toSave;
    if (!equalBytes(encodeAffinities(ranges), encodeAffinities(log.state.affinities))) {
      this.#ctx.inBackground(log.propose({ type: 'set-affinities', ranges }));
    }
  }
}
