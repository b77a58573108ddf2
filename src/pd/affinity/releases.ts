/** Decides when a held region does harm, and remembers for how long its keys then stay apart. */
import { assert } from '../../base/assert.ts';
import type { RegionId } from '../../base/ids.ts';
import { type KeyRange, rangesEqual, rangesOverlap } from '../../base/key-range.ts';
import { formatDurationMs } from '../../base/units.ts';
import { TASKS_HINT } from '../cluster/busy-partitions.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import type { Release, ReleaseCause } from '../state/affinity-record.ts';
import { isMostlyTransactions, needsSpreading } from './load.ts';
import { PREFIX_HINT, SIZE_HINT } from './runs.ts';
import type { Samples } from './samples.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const PAUSE_MS_MAX = 24 * HOUR_MS;
/** A store must have been saturated for this much longer than it was not. Moves of other regions may relieve it meanwhile. */
const SATURATED_MS = 2 * MINUTE_MS;
/** The lag of a group must have grown by this much. A lag that shrinks is an old backlog, which no split divides. */
const BEHIND_MS = MINUTE_MS;
/** A task that waits less for its sink lags for another reason, such as an old lock. */
const BUSY_TASK_PERCENT = 50;

/** A burst of other calls passes. The other causes last, or show that the merge was a mistake, so their first pause is long. */
export const CAUSES: Readonly<Record<ReleaseCause, { text: string; hint: string; pauseMs: number }>> = {
  size: { text: 'outgrew placement.affinity-size-max', hint: SIZE_HINT, pauseMs: HOUR_MS },
  calls: { text: 'saturated its store with other work than transactions', hint: PREFIX_HINT, pauseMs: 5 * MINUTE_MS },
  transactions: { text: 'saturated its store with transactions', hint: PREFIX_HINT, pauseMs: HOUR_MS },
  group: {
    text: 'had more changes than one task of a group could handle',
    hint: TASKS_HINT,
    pauseMs: HOUR_MS,
  },
};

interface Strain {
  readonly atMs: number;
  readonly saturatedMs: number;
  /** By task group, the least lag since its task became busy. */
  readonly lagsMs: ReadonlyMap<string, number>;
}

export interface Harm {
  readonly info: RegionInfo;
  readonly cause: ReleaseCause;
  /** The number of tasks of the group that has fallen behind. */
  readonly tasks?: number;
}

export class Releases {
  readonly #cluster: Cluster;
  readonly #samples: Samples;
  #all: (Release & { readonly untilMs: number })[] = [];
  #strains = new Map<RegionId, Strain>();

  constructor(cluster: Cluster, samples: Samples) {
    this.#cluster = cluster;
    this.#samples = samples;
  }

  /** The size of a range is known again after a restart, so such a release is not stored. */
  toSave(nowMs: number): Release[] {
    return this.#all
      .filter(({ cause, untilMs }) => cause !== 'size' && nowMs < untilMs)
      .map(({ range, cause, pauseMs }) => ({ range, cause, pauseMs }));
  }

  load(saved: readonly Release[], nowMs: number): void {
    this.#all = saved.map((release) => ({ ...release, untilMs: nowMs + release.pauseMs }));
  }

  /** A higher limit is the administrator's answer to a release, so it takes effect at once. */
  onLimitRaised(): void {
    this.#all = this.#all.filter(({ cause }) => cause !== 'size');
  }

  pausedFor(cause: ReleaseCause, nowMs: number): KeyRange[] {
    return this.#all.filter((one) => one.cause === cause && nowMs < one.untilMs).map(({ range }) => range);
  }

  obstacle(range: KeyRange, nowMs: number): Refusal | undefined {
    const release = this.#all.find((one) => nowMs < one.untilMs && rangesOverlap(one.range, range));
    if (release === undefined) {
      return undefined;
    }
    const { text, hint } = CAUSES[release.cause];
    const left = formatDurationMs(Math.ceil((release.untilMs - nowMs) / MINUTE_MS) * MINUTE_MS);
    return refuse('WouldSplitAgain', `a region with these keys ${text}, so PD waits another ${left}`, hint);
  }

  /** Examines all held regions, and returns those that must be released. */
  due(regions: Iterable<RegionInfo>, limitBytes: number, nowMs: number): Harm[] {
    // A pause is remembered after its end, so that the next one can be longer.
    this.#all = this.#all.filter(({ untilMs, pauseMs }) => nowMs < untilMs + pauseMs + HOUR_MS);
    const before = this.#strains;
    this.#strains = new Map();
    const busy = this.#cluster.busyPartitions.filter(({ busyPercent }) => busyPercent >= BUSY_TASK_PERCENT);
    return [...regions].flatMap((info): Harm[] => {
      const { atMs = nowMs, saturatedMs = 0, lagsMs } = before.get(info.region.id) ?? {};
      const sign = needsSpreading(this.#cluster, this.#samples, info) ? 1 : -1;
      const partitions = busy.filter(({ range }) => rangesEqual(range, info.region.range));
      const strain = {
        atMs: nowMs,
        saturatedMs: Math.max(0, saturatedMs + sign * (nowMs - atMs)),
        lagsMs: new Map(partitions.map(({ group, lagMs }) => [group, Math.min(lagMs, lagsMs?.get(group) ?? lagMs)])),
      };
      this.#strains.set(info.region.id, strain);
      if (info.sizeBytes > limitBytes) {
        return [{ info, cause: 'size' }];
      }
      if (strain.saturatedMs >= SATURATED_MS) {
        return [{ info, cause: isMostlyTransactions(this.#samples, info) ? 'transactions' : 'calls' }];
      }
      const behind = partitions.find(({ group, lagMs }) => lagMs - (lagsMs?.get(group) ?? lagMs) >= BEHIND_MS);
      return behind === undefined ? [] : [{ info, cause: 'group', tasks: behind.tasks }];
    });
  }

  /** Starts a pause, and returns its length. It is twice as long as the last one of these keys. */
  add(range: KeyRange, cause: ReleaseCause, nowMs: number): number {
    const earlier = this.#all.filter(
      (one) => one.cause === cause && one.untilMs <= nowMs && rangesOverlap(one.range, range),
    );
    const doubled = cause === 'size' ? [] : earlier.map(({ pauseMs }) => 2 * pauseMs);
    const pauseMs = Math.min(PAUSE_MS_MAX, Math.max(CAUSES[cause].pauseMs, ...doubled));
    assert(pauseMs >= CAUSES[cause].pauseMs, 'a pause is never shorter than the first one');
    this.#all.push({ range, cause, pauseMs, untilMs: nowMs + pauseMs });
    return pauseMs;
  }
}
