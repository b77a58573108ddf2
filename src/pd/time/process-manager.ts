/**
 * Tracks, on the PD leader, the clock and the supported feature level of every process in the cluster, and derives cluster time and
 * the cluster's feature level from them. Both are sent in the responses to store reports.
 *
 * A new leader starts without this data. It reports no time until enough processes have reported to it, and does not raise the level
 * until all have. Every reported time is below a durable bound, so that the next leader never reports an earlier one.
 */
import { assert } from '../../base/assert.ts';
import type { StoreId } from '../../base/ids.ts';
import { FEATURE_LEVEL, FLOOR_LEVEL, versionOfLevel } from '../../meta/feature-level.ts';
import type { ClusterReport, ProcessReport } from '../../meta/heartbeat.ts';
import type { StoreInfo } from '../cluster/store-info.ts';
import type { LeaderContext } from '../leader-context.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { PdCommand, PdResult } from '../state/pd-state.ts';
import { ClusterClock, doMostAgree, medianOffset } from './cluster-clock.ts';
import type { ProcessStatus, ProcessesStatus } from './process-problems.ts';
import { type MemberSight, type ProcessSight, sightOf } from './process-sight.ts';

/** How far the durable time bound is ahead of cluster time. A restart that is faster than this waits for the remainder. */
const RESERVED_AHEAD_MS = 250;
/** How long a new leader waits for the processes beyond a majority before it reports a time. */
const SETTLE_MS = 3_000;

/** Whether a process is known, but has not reported its time. */
const isSilent = (sight: ProcessSight | undefined): boolean => sight !== undefined && sight.offsetMs === undefined;

export class ProcessManager {
  readonly #ctx: LeaderContext;
  readonly #members: () => readonly MemberSight[];
  readonly #stores = new Map<StoreId, ProcessSight>();
  readonly #time: ClusterClock;
  readonly #startedMs: number;
  #isTimeKnown = false;
  #reserving: Promise<unknown> | undefined;
  #raising: { readonly level: number; readonly done: Promise<unknown> } | undefined;
  /** The number of store registrations in flight. */
  #joining = 0;

  constructor(ctx: LeaderContext, members: () => readonly MemberSight[]) {
    this.#ctx = ctx;
    this.#members = members;
    this.#time = new ClusterClock(ctx.log.state.timeReservedMs);
    this.#startedMs = ctx.env.clock.monoMs();
  }

  // ------------------------------------------------------------------------------------------------------- reports

  /** Records a store's report. */
  onStore(id: StoreId, report: ProcessReport | undefined): void {
    this.#stores.set(id, sightOf(report, this.#ctx.env.clock.monoMs()));
    this.follow();
  }

  /**
   * Runs the registration of a store that supports `level`, unless the cluster already writes data that the store cannot read. The
   * cluster's level is not raised during the registration.
   */
  async admit(id: StoreId, level: number, register: () => Promise<Refusal | undefined>): Promise<Refusal | undefined> {
    const needed = Math.max(this.featureLevel, this.#raising?.level ?? 0);
    if (level < needed) {
      if (this.#ctx.placement.cluster.store(id) !== undefined) {
        // The store exits, and this lets `ctl check` say why.
        this.#stores.set(id, { offsetMs: this.#stores.get(id)?.offsetMs, version: '', featureLevel: level });
      }
      return tooOld(`store ${id}`, level, needed);
    }
    this.#joining++;
    try {
      const refusal = await register();
      if (refusal === undefined) {
        const known = this.#stores.get(id);
        this.#stores.set(id, { offsetMs: known?.offsetMs, version: known?.version ?? '', featureLevel: level });
      }
      return refusal;
    } finally {
      this.#joining--;
    }
  }

  // ------------------------------------------------------------------------------------------------------- time

  /** Updates cluster time from all clocks. Call it periodically, so that cluster time detects when this process was suspended. */
  follow(): void {
    const processes = this.#processes().filter(({ sight }) => !isSilent(sight));
    const offsets = processes.flatMap(({ sight }) => sight?.offsetMs ?? []);
    const monoMs = this.#ctx.env.clock.monoMs();
    const isEarly = !this.#isTimeKnown && offsets.length < processes.length && monoMs - this.#startedMs < SETTLE_MS;
    if (isEarly && !doMostAgree(offsets, processes.length)) {
      return;
    }
    const offsetMs = medianOffset(offsets, processes.length);
    if (offsetMs !== undefined) {
      this.#time.follow(monoMs, offsetMs);
      this.#isTimeKnown = this.#time.nowMs(monoMs) !== undefined;
    }
  }

  /** Returns cluster time; undefined while too few clocks are known. The time sent to other processes comes from `report`. */
  nowMs(): number | undefined {
    return this.#time.nowMs(this.#ctx.env.clock.monoMs());
  }

  /** Returns the cluster report for a store. @throws the errors of a proposal, if leadership is lost */
  async report(): Promise<ClusterReport> {
    await this.#raiseLevel();
    const { featureLevel } = this;
    return { timeMs: await this.#tell(), featureLevel };
  }

  async #tell(): Promise<number | undefined> {
    const { log } = this.#ctx;
    const nowMs = this.nowMs();
    if (nowMs === undefined) {
      return undefined;
    }
    while (log.state.timeReservedMs <= nowMs) {
      this.#reserving ??= this.#propose({ type: 'reserve-time', untilMs: nowMs + RESERVED_AHEAD_MS }).finally(() => {
        this.#reserving = undefined;
      });
      await this.#reserving;
    }
    return Math.min(this.nowMs() ?? nowMs, log.state.timeReservedMs - 1);
  }

  // ------------------------------------------------------------------------------------------------------- level

  get featureLevel(): number {
    return this.#ctx.log.state.featureLevel;
  }

  /** Gives a new cluster, or one that was stopped for its upgrade, the level that this version relies on. Call it before serving. */
  async start(): Promise<void> {
    if (this.featureLevel < FLOOR_LEVEL) {
      await this.#propose({ type: 'raise-level', level: FLOOR_LEVEL });
    }
    this.follow();
  }

  /** Raises the level as soon as every process supports a higher one. */
  async #raiseLevel(): Promise<void> {
    const { placement, env } = this.#ctx;
    if (this.#raising === undefined) {
      const level = Math.min(...this.#processes().map(({ sight }) => sight?.featureLevel ?? 0), FEATURE_LEVEL);
      // The level is not raised before the first store exists, because the store that bootstraps the cluster may run the last release.
      if (level <= this.featureLevel || this.#joining > 0 || !placement.cluster.bootstrapped) {
        return;
      }
      const done = this.#propose({ type: 'raise-level', level })
        .then(() => {
          env.log.info({ featureLevel: level }, 'every process supports a newer feature level, which is now in use');
          placement.event({ type: 'feature-level', message: `the cluster uses feature level ${level} from now on` });
        })
        .finally(() => {
          this.#raising = undefined;
        });
      this.#raising = { level, done };
    }
    await this.#raising.done;
  }

  async #propose(command: PdCommand): Promise<PdResult> {
    const result = await this.#ctx.log.propose(command);
    assert(result.type === 'done', 'only the leader changes time and level', { command: command.type });
    return result;
  }

  // ------------------------------------------------------------------------------------------------------- views

  #registered(): StoreInfo[] {
    return this.#ctx.placement.cluster
      .stores()
      .filter(({ record }) => record.store.state !== 'tombstone' && !record.physicallyDestroyed);
  }

  #processes(): { readonly sight: ProcessSight | undefined }[] {
    return [
      ...this.#members(),
      ...this.#registered().map(({ record }) => ({ sight: this.#stores.get(record.store.id) })),
    ];
  }

  /** The store's clock minus cluster time; undefined while either is not known. */
  differenceOfStore(id: StoreId): number | undefined {
    return this.#differenceOf(this.#stores.get(id));
  }

  /** The braid version that the store runs; undefined until the store has reported to this leader. */
  versionOfStore(id: StoreId): string | undefined {
    return this.#stores.get(id)?.version;
  }

  #differenceOf(sight: ProcessSight | undefined): number | undefined {
    const timeMs = this.nowMs();
    return sight?.offsetMs === undefined || timeMs === undefined
      ? undefined
      : Math.round(sight.offsetMs + this.#ctx.env.clock.monoMs() - timeMs);
  }

  /** Returns the status of all processes, PD members first. */
  status(): ProcessesStatus {
    const { clock } = this.#ctx.env;
    const processes: ProcessStatus[] = [
      ...this.#members().map(({ id, name, sight }) => ({
        role: 'pd' as const,
        id,
        name: `placement member ${name}`,
        sight,
        differenceMs: this.#differenceOf(sight),
      })),
      ...this.#registered().map(({ record }) => {
        const { id } = record.store;
        const sight = this.#stores.get(id);
        return { role: 'store' as const, id, name: `store ${id}`, sight, differenceMs: this.#differenceOf(sight) };
      }),
    ];
    return {
      timeMs: this.nowMs(),
      featureLevel: this.featureLevel,
      processes,
      ledMs: clock.monoMs() - this.#startedMs,
    };
  }
}

/** Returns the refusal for a process whose version is too old for the cluster. */
export const tooOld = (who: string, level: number, needed: number): Refusal =>
  refuse(
    'ProgramTooOld',
    `${who} runs braid ${versionOfLevel(level)} (feature level ${level}), but this cluster uses feature level ${needed}, which it cannot read`,
    `install braidkv ${versionOfLevel(needed)} or newer for this process, and restart it`,
    { feature_level: level, needed_feature_level: needed },
  );
