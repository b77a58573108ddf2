/** Pauses and resumes regions during one PD leadership: plans a change on the current state, writes it, then applies it. */
import type { RegionId } from '../../base/ids.ts';
import type { Clock } from '../../env/clock.ts';
import { PAUSES_MAX } from '../cluster/pauses.ts';
import type { RegionEpoch } from '../../meta/region.ts';
import type { Auditor } from '../auditor.ts';
import type { Placement } from '../placement.ts';
import type { Operator } from '../schedule/operator/operator.ts';
import { type Result, ok, refuse, refused, regionNotFound } from '../schedule/verdict.ts';
import type { RegionLog } from '../state/state-log.ts';

export interface PauseOptions {
  readonly reason: string;
  /** The duration of the pause; 0 means until it is resumed. */
  readonly forMs: number;
  readonly actor: string;
  readonly certificate?: string | undefined;
  /** If set, the request is refused unless the region has exactly this epoch. */
  readonly expectEpoch?: RegionEpoch;
}

/** What became of the operators on the paused regions. */
export interface PauseOutcome {
  readonly stopped: readonly Operator[];
  /** The merges that the stores finish or roll back on their own. */
  readonly going: readonly Operator[];
}

export interface PauseManagerOptions {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly log: Pick<RegionLog, 'propose' | 'state'>;
  readonly auditor: Auditor;
  /** Runs a change on the placement logic and executes its effects. */
  readonly act: <T>(change: (placement: Placement) => T) => T;
}

export class PauseManager {
  readonly #clock: PauseManagerOptions['clock'];
  readonly #log: PauseManagerOptions['log'];
  readonly #auditor: Auditor;
  readonly #act: PauseManagerOptions['act'];
  #isForgetting = false;

  constructor(options: PauseManagerOptions) {
    this.#clock = options.clock;
    this.#log = options.log;
    this.#auditor = options.auditor;
    this.#act = options.act;
  }

  /** Stops all PD activity on a region. A crash before the pause is durable leaves the region as it was. */
  async pause(id: RegionId, options: PauseOptions): Promise<Result<PauseOutcome>> {
    const { reason, forMs, actor, certificate, expectEpoch } = options;
    const planned = this.#act((placement) => placement.planPause(id, reason, forMs, actor, expectEpoch));
    if (planned.type === 'refused') {
      return planned;
    }
    const pause = planned.value;
    const until = forMs === 0 ? '' : ` for ${Math.ceil(forMs / 1_000)} s`;
    const result = await this.#auditor.change({ type: 'pause-range', pause }, [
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
    return this.#act((placement) => {
      placement.resources.pauses.set(this.#log.state.pauses);
      return ok(placement.onPaused(pause));
    });
  }

  /** Resumes a region, and returns whether any part of it was paused. */
  async resume(
    id: RegionId,
    options: Omit<PauseOptions, 'forMs' | 'reason'> & { readonly reason?: string },
  ): Promise<Result<boolean>> {
    const { actor, reason = '', certificate } = options;
    const found = this.#act((placement) => {
      const info = placement.cluster.tree.get(id);
      return info === undefined
        ? undefined
        : {
            range: info.region.range,
            pause: placement.resources.pauses.on(info),
            changed: placement.epochRefusal(info, options.expectEpoch),
          };
    });
    if (found === undefined) {
      return refused(regionNotFound(id));
    }
    if (found.changed !== undefined) {
      return refused(found.changed);
    }
    if (found.pause === undefined) {
      return ok(false);
    }
    await this.#auditor.change({ type: 'resume-range', range: found.range }, [
      { type: 'region-paused', message: `region ${id} was resumed`, regionId: id, actor, reason, certificate },
    ]);
    this.#act((placement) => placement.resources.pauses.set(this.#log.state.pauses));
    return ok(true);
  }

  /** Deletes expired pauses, which have had no effect since they expired. Returns undefined if there is nothing to do. */
  forgetOver(): Promise<void> | undefined {
    const over = this.#act(({ resources }) => resources.pauses.over());
    if (over.length === 0 || this.#isForgetting) {
      return undefined;
    }
    this.#isForgetting = true;
    const run = async (): Promise<void> => {
      await this.#log.propose({ type: 'forget-pauses', wallMs: Math.max(0, Math.floor(this.#clock.wallMs())) });
      this.#act((placement) => {
        placement.resources.pauses.set(this.#log.state.pauses);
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
