/** Changes checkers and schedulers during one PD leadership: plans a change on the current settings, writes it, then applies it. */
import { assert } from '../../base/assert.ts';
import type { Auditor } from '../auditor.ts';
import type { Author } from '../cluster/events.ts';
import type { Placement } from '../placement.ts';
import { type SchedulerChange, type SchedulerPlan, planSchedulerChange } from './scheduler-plan.ts';
import type { SwitchName } from './switches.ts';
import { type Result, ok } from './verdict.ts';
import type { RegionLog } from '../state/state-log.ts';
import type { ChangeQueue, Requested } from '../change-queue.ts';

export interface SchedulerChangeOptions extends Author, Requested {
  /** Whether to only plan the change. */
  readonly dryRun: boolean;
  /** If set, the change is refused unless the checker or scheduler has exactly this version. */
  readonly expectVersion: number | undefined;
}

export interface SchedulerManagerOptions {
  readonly log: Pick<RegionLog, 'state'>;
  readonly auditor: Auditor;
  readonly placement: Placement;
  /** Runs a change after all earlier changes of documents and schedulers, so that it is planned on their result. */
  readonly inTurn: ChangeQueue['run'];
}

export class SchedulerManager {
  readonly #log: SchedulerManagerOptions['log'];
  readonly #auditor: Auditor;
  readonly #placement: Placement;
  readonly #inTurn: SchedulerManagerOptions['inTurn'];

  constructor(options: SchedulerManagerOptions) {
    this.#log = options.log;
    this.#auditor = options.auditor;
    this.#placement = options.placement;
    this.#inTurn = options.inTurn;
  }

  /** Loads the scheduler records from the replicated state, including those that earlier leaders wrote. */
  load(): void {
    this.#placement.cluster.setSchedulers(this.#log.state.schedulers.values());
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
    const planned = planSchedulerChange(this.#placement.cluster, name, change, expectVersion);
    if (planned.type === 'refused' || planned.value.record === undefined || dryRun) {
      return planned;
    }
    const { record, baseVersion, text } = planned.value;
    const result = await this.#auditor.change({ type: 'change-scheduler', record, baseVersion }, [
      { type: 'scheduler-changed', message: `${name} ${text}`, ...author },
    ]);
    assert(result.type === 'done', 'another member changed a scheduler', { name, base: baseVersion });
    this.load();
    return ok(planned.value);
  }
}
