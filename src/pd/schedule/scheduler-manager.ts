/** Changes checkers and schedulers during one PD leadership: plans a change on the current settings, writes it, then applies it. */
import { assert } from '../../base/assert.ts';
import type { Author } from '../cluster/events.ts';
import type { LeaderContext } from '../leader-context.ts';
import { type SchedulerChange, type SchedulerPlan, planSchedulerChange } from './scheduler-plan.ts';
import type { SwitchName } from './switches.ts';
import { type Result, ok } from './verdict.ts';
import type { ChangeQueue, Requested } from '../change-queue.ts';

export interface SchedulerChangeOptions extends Author, Requested {
  /** Whether to only plan the change. */
  readonly dryRun: boolean;
  /** If set, the change is refused unless the checker or scheduler has exactly this version. */
  readonly expectVersion: number | undefined;
}

export class SchedulerManager {
  readonly #ctx: LeaderContext;
  /** Runs a change after all earlier changes of documents and schedulers, so that it is planned on their result. */
  readonly #inTurn: ChangeQueue['run'];

  constructor(ctx: LeaderContext, inTurn: ChangeQueue['run']) {
    this.#ctx = ctx;
    this.#inTurn = inTurn;
  }

  /** Loads the scheduler records from the replicated state, including those that earlier leaders wrote. */
  load(): void {
    this.#ctx.placement.cluster.setSchedulers(this.#ctx.log.state.schedulers.values());
  }

  /**
   * All parts of a change take effect together, or none does. A crash before it is durable leaves everything as it was.
   * @throws NotLeaderError, LeadershipLostError
   */
  change(
    name: SwitchName,
    change: SchedulerChange,
    { requireCaller, ...options }: SchedulerChangeOptions,
  ): Promise<Result<SchedulerPlan>> {
    return this.#inTurn(() => this.#run(name, change, options), requireCaller);
  }

  async #run(
    name: SwitchName,
    change: SchedulerChange,
    { dryRun, expectVersion, ...author }: SchedulerChangeOptions,
  ): Promise<Result<SchedulerPlan>> {
    const planned = planSchedulerChange(this.#ctx.placement.cluster, name, change, expectVersion);
    if (planned.type === 'refused' || planned.value.record === undefined || dryRun) {
      return planned;
    }
    const { record, baseVersion, text } = planned.value;
    const result = await this.#ctx.auditor.change({ type: 'change-scheduler', record, baseVersion }, [
      { type: 'scheduler-changed', message: `${name} ${text}`, ...author },
    ]);
    assert(result.type === 'done', 'another member changed a scheduler', { name, base: baseVersion });
    this.load();
    return ok(planned.value);
  }
}
