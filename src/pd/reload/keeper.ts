/** Runs the one reload of the cluster for one leadership: admits it, writes each step before it is taken, gives up on regions. */
import { formatNumberOf, MIB } from '../../base/units.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { isUndecided, maintenanceOf } from '../../meta/maintenance.ts';
import type { Author, EventInput } from '../cluster/events.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { Placement } from '../placement.ts';
import { ok, type Refusal, type Result, refuse, refused } from '../schedule/verdict.ts';
import { changeIdOf, isRunning, type ReloadJob, type ReloadOrder, withResult } from './job.ts';
import { nextStep } from './step.ts';
import { type CallerCheck, ChangeQueue } from '../change-queue.ts';

/** How long a region may be busy or without a leader before the others go on without it. */
const LOCK_WAIT_MS = 30_000;
/** The same for its comparison, which continues afterwards. A large region gets longer. */
const COMPARISON_WAIT_MS: number = 10 * 60_000;
const COMPARISON_MS_PER_MIB = 600;

export class ReloadKeeper {
  readonly #ctx: LeaderContext;
  /** Each change is planned on what the one before left. */
  readonly #changes = new ChangeQueue();
  #isAttending = false;
  #writtenMs: number;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
    this.#writtenMs = ctx.env.clock.monoMs();
  }

  /** The one that runs, or ran last. */
  get job(): ReloadJob | undefined {
    return this.#ctx.log.state.reload;
  }

  get #running(): ReloadJob | undefined {
    const { job } = this;
    return job !== undefined && isRunning(job) ? job : undefined;
  }

  /** Why no other reload may begin now. */
  busy(): Refusal | undefined {
    const job = this.#running;
    return job === undefined
      ? undefined
      : refuse(
          'ReloadInProgress',
          `reload ${job.id} by ${job.actor} is running: ${job.done} of ${job.total} regions are done`,
          'wait until it finishes, or cancel it: braid ctl maintenance reload --cancel',
          { reload_id: job.id, done: job.done, total: job.total },
        );
  }

  /** @param total regions that have the keys now */
  start(
    { certificate, ...order }: ReloadOrder & Author,
    left: readonly KeyRange[],
    total: number,
    requireCaller?: CallerCheck,
  ): Promise<Result<ReloadJob>> {
    return this.#changes.run(async () => {
      const busy = this.busy();
      if (busy !== undefined) {
        return refused(busy);
      }
      const id = (this.job?.id ?? 0) + 1;
      const sinceWallMs = Math.max(0, Math.floor(this.#ctx.env.clock.wallMs()));
      const job = {
        ...order,
        id,
        sinceWallMs,
        left,
        turn: undefined,
        total,
        done: 0,
        failed: 0,
        results: [],
        isCanceled: false,
      };
      const of =
        order.storeId === 0
          ? ''
          : ` of store ${order.storeId}${order.isAuthoritative ? ', whose data is authoritative' : ''}`;
      await this.#write(job, [
        told(job, `started: ${formatNumberOf(total, 'region')}${of}`, { ...order, certificate }),
      ]);
      return ok(job);
    }, requireCaller);
  }

  /** No other region is taken away; the one whose turn it is comes back by itself. */
  cancel(author: Author, requireCaller?: CallerCheck): Promise<void> {
    return this.#changes.run(async () => {
      const job = this.#running;
      if (job !== undefined) {
        const event = told(job, `was canceled after ${job.done} of ${job.total} regions`, author);
        await this.#write({ ...job, left: [], turn: undefined, isCanceled: true }, [event]);
      }
    }, requireCaller);
  }

  /** Goes on as far as it can; undefined if there is nothing to do. To be called regularly, and when its region reports. */
  attend(): Promise<void> | undefined {
    if (this.#isAttending || this.#running === undefined) {
      return undefined;
    }
    this.#isAttending = true;
    return this.#changes
      .run(async () => {
        for (let job = this.#running; job !== undefined; job = this.#running) {
          const next = this.#step(job);
          if (next === undefined) {
            return;
          }
          await this.#write(next, eventsOf(job, next));
        }
      })
      .finally(() => {
        this.#isAttending = false;
      });
  }

  /** What is to be written; undefined while the job waits. */
  #step(job: ReloadJob): ReloadJob | undefined {
    const step = this.#ctx.act(({ cluster }) => nextStep(job, cluster.tree));
    const waitedMs = this.#ctx.env.clock.monoMs() - this.#writtenMs;
    switch (step.type) {
      case 'write':
        return step.job;
      case 'unknown':
        return undefined;
      case 'comparing': {
        const message = `region ${step.turn.regionId} stays unavailable until enough of its replicas have been compared`;
        return waitedMs < Math.max(COMPARISON_WAIT_MS, (COMPARISON_MS_PER_MIB * step.info.sizeBytes) / MIB)
          ? undefined
          : withResult(job, { ...step.turn, code: 'MaintenanceLocked', message });
      }
      case 'lock': {
        const isLate = waitedMs >= LOCK_WAIT_MS;
        const refusal = this.#ctx.act((placement) => lock(placement, job, step.info, isLate));
        const { code = 'NoLeader', message = `the leader of region ${step.turn.regionId} is unreachable` } =
          refusal ?? {};
        return isLate ? withResult(job, { ...step.turn, code, message }) : undefined;
      }
    }
  }

  async #write(job: ReloadJob, events: readonly EventInput[]): Promise<void> {
    await this.#ctx.auditor.change({ type: 'put-reload', job }, events);
    this.#writtenMs = this.#ctx.env.clock.monoMs();
  }
}

/** Sees to it that an operator takes the region away. @param isLate only finds out why none did, and ends the one that tries */
function lock(placement: Placement, job: ReloadJob, info: RegionInfo, isLate: boolean): Refusal | undefined {
  const { id } = info.region;
  const changeId = changeIdOf(job);
  const running = placement.controller.runningOn(id);
  if (running?.steps.some((step) => step.type === 'set-maintenance' && step.change.changeId === changeId) === true) {
    return isLate ? placement.cancelOperator(running, job.actor) : undefined;
  }
  const state = maintenanceOf(info.region);
  const isKept = job.keepsPaused || placement.resources.partitionOf(info)?.spec.maintenance === 'paused';
  const undecided = isUndecided(state) ? state.lock : undefined;
  const made = placement.maintain(
    id,
    {
      changeId,
      to: 'unavailable',
      expectVersion: state.version,
      by: job.actor,
      reason: job.reason,
      resumeAtMs: 0,
      ...(undecided === undefined ? {} : { holder: undecided.holder }),
      lock: {
        kind: 'reload',
        returnsTo: undecided?.returnsTo ?? (isKept && state.mode === 'paused' ? 'paused' : 'resume'),
        storeId: job.isAuthoritative ? job.storeId : 0,
      },
    },
    { dryRun: isLate },
  );
  return made.type === 'refused' ? made.refusal : undefined;
}

const told = ({ id }: ReloadJob, what: string, author?: Author): EventInput => ({
  type: 'maintenance',
  message: `reload ${id} ${what}`,
  actor: author?.actor ?? '',
  reason: author?.reason ?? '',
  certificate: author?.certificate,
});

/** Regions that were reloaded tell of that themselves. */
const eventsOf = (before: ReloadJob, job: ReloadJob): readonly EventInput[] => [
  ...(job.failed > before.failed ? [told(job, `skipped a region: ${job.results.at(-1)?.message ?? ''}`)] : []),
  ...(isRunning(job) ? [] : [told(job, `has ended: ${job.done - job.failed} of ${job.done} regions were reloaded`)]),
];
