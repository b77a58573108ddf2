/** Pauses and resumes regions during one PD leadership: plans a change on the current state, writes it, then applies it. */
import type { RegionId } from '../../base/ids.ts';
import { PAUSES_MAX } from '../cluster/pauses.ts';
import type { RegionEpoch } from '../../meta/region.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { Operator } from '../schedule/operator/operator.ts';
import { type Result, ok, refuse, refused } from '../schedule/verdict.ts';

export interface PauseOptions {
  readonly reason: string;
  /** The duration of the pause; 0 means until it is resumed. */
  readonly forMs: number;
  readonly actor: string;
  readonly certificate?: string | undefined;
  /** If set, the request is refused unless the region has exactly this epoch. */
  readonly expectEpoch?: RegionEpoch | undefined;
}

/** What became of the operators on the paused regions. */
export interface PauseOutcome {
  readonly stopped: readonly Operator[];
  /** The merges that the stores finish or roll back on their own. */
  readonly going: readonly Operator[];
}

export class PauseManager {
  readonly #ctx: LeaderContext;
  #isForgetting = false;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  /** Stops all PD activity on a region. A crash before the pause is durable leaves the region as it was. */
  async pause(id: RegionId, options: PauseOptions): Promise<Result<PauseOutcome>> {
    const { reason, forMs, actor, certificate, expectEpoch } = options;
    const planned = this.#ctx.act((placement) => placement.planPause(id, reason, forMs, actor, expectEpoch));
    if (planned.type === 'refused') {
      return planned;
    }
    const pause = planned.value;
    const until = forMs === 0 ? '' : ` for ${Math.ceil(forMs / 1_000)} s`;
    const result = await this.#ctx.auditor.change({ type: 'pause-range', pause }, [
      { type: 'region-paused', message: `region ${id} was paused${until}`, regionId: id, actor, reason, certificate },
    ]);
    if (result.type === 'refused') {
      return refused(
        refuse(
          'TooManyPauses',
          `the limit of ${PAUSES_MAX} paused ranges has been reached`,
          'resume some regions first',
          {
            limit: PAUSES_MAX,
          },
        ),
      );
    }
    return this.#ctx.act((placement) => {
      placement.resources.pauses.set(this.#ctx.log.state.pauses);
      return ok(placement.onPaused(pause));
    });
  }

  /** Resumes a region, and returns whether any part of it was paused. */
  async resume(
    id: RegionId,
    options: Omit<PauseOptions, 'forMs' | 'reason'> & { readonly reason?: string },
  ): Promise<Result<boolean>> {
    const { actor, reason = '', certificate } = options;
    const found = this.#ctx.placement.findRegion(id, options.expectEpoch);
    if (found.type === 'refused') {
      return found;
    }
    if (this.#ctx.placement.resources.pauses.on(found.value) === undefined) {
      return ok(false);
    }
    await this.#ctx.auditor.change({ type: 'resume-range', range: found.value.region.range }, [
      { type: 'region-paused', message: `region ${id} was resumed`, regionId: id, actor, reason, certificate },
    ]);
    this.#ctx.act((placement) => placement.resources.pauses.set(this.#ctx.log.state.pauses));
    return ok(true);
  }

  /** Deletes expired pauses, which have had no effect since they expired. Returns undefined if there is nothing to do. */
  forgetOver(): Promise<void> | undefined {
    const over = this.#ctx.act(({ resources }) => resources.pauses.over());
    if (over.length === 0 || this.#isForgetting) {
      return undefined;
    }
    this.#isForgetting = true;
    const run = async (): Promise<void> => {
      await this.#ctx.log.propose({
        type: 'forget-pauses',
        wallMs: Math.max(0, Math.floor(this.#ctx.env.clock.wallMs())),
      });
      this.#ctx.act((placement) => {
        placement.resources.pauses.set(this.#ctx.log.state.pauses);
        for (const { regionId } of over) {
          placement.event({ type: 'region-paused', message: `the pause of region ${regionId} has expired`, regionId });
        }
      });
    };
    return run().finally(() => {
      this.#isForgetting = false;
    });
  }
}
