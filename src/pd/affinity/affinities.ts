/**
 * The one owner of the decisions to keep a key range in one region, to merge its regions, and to let it be split again.
 *
 * ```text
 * samples.ts ─► key-groups.ts ─► runs.ts ─► seen ─ a minute ─► held ─ releases.ts, or unused for an hour ─► released
 *                                            │                  │
 *                       splits avoid it ◄────┴──────────────────┴────► its regions merge
 * ```
 *
 * Stores only report, and ask before they split. The held ranges are stored, so no restart and no new leader ends one.
 */
import { assert } from '../../base/assert.ts';
import { equalBytes } from '../../base/bytes.ts';
import { type KeyRange, rangeCovers, rangesEqual, rangesOverlap } from '../../base/key-range.ts';
import { formatDurationMs } from '../../base/units.ts';
import type { RegionHeartbeat } from '../../meta/heartbeat.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { EventInput } from '../cluster/events.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import { evenKeys, quietKeys, sharedEdges } from './boundaries.ts';
import { type KeyGroup, keyGroups } from './key-groups.ts';
import { type AffinityScheduling, mergeRun, splitAt, splitForTasks } from './operators.ts';
import { Overloads } from './overloads.ts';
import { CAUSES, Releases } from './releases.ts';
import { coreOf, type Growth, growthOf, loadObstacle, mergeObstacle, type Run, runOf, sizeLimitOf } from './runs.ts';
import { SAMPLE_AGE_MS_MAX, Samples } from './samples.ts';
import type { SavedAffinities } from '../state/affinity-record.ts';

const EVALUATION_MS = 2_500;
/** Transactions must use a run for this long before it is merged. */
const LASTING_MS = 60_000;
/** A range is held for this long after its last use. */
const HOUR_MS = 3_600_000;
const AFFINITIES_MAX = 512;
/** A region is split into at most this many partitions for the tasks of a group. */
const PARTS_MAX = 64;

/** The samples vary, so several of these may overlap. Each expires on its own, which lets a held range shrink. */
export interface Affinity {
  readonly range: KeyRange;
  /** Transactions have used it without a break from `sinceMs` to `seenMs`. */
  sinceMs: number;
  seenMs: number;
  heldUntilMs: number;
  keysPerSecond: number;
  /** Why it cannot be one region. */
  obstacle?: Refusal | undefined;
  /** When it last had an obstacle. */
  blockedMs?: number;
  /** The regions of this range are being merged. That continues without transactions, or a job with pauses would never see its end. */
  merging?: KeyRange | undefined;
  /** Why its last round of merges did not start. */
  delay?: Refusal | undefined;
  growth?: Growth | undefined;
}

export interface Lost {
  readonly range: KeyRange;
  readonly why: Refusal;
  readonly seenMs: number;
}

export interface AffinityOptions extends AffinityScheduling {
  readonly cluster: Cluster;
  readonly nowMs: () => number;
  readonly event: (event: EventInput) => void;
}

export class Affinities {
  readonly #options: AffinityOptions;
  readonly #samples = new Samples();
  #groups: readonly KeyGroup[] = [];
  #all: Affinity[] = [];
  /** The affinities that the last evaluation has seen. */
  #current = new Map<Affinity, KeyGroup>();
  readonly #releases: Releases;
  readonly #overloads = new Overloads();
  #lost: readonly Lost[] = [];
  #evaluatedAtMs = -Infinity;
  #limitBytes = 0;

  constructor(options: AffinityOptions) {
    this.#options = options;
    this.#releases = new Releases(options.cluster, this.#samples);
  }

  /** The size up to which regions are kept together. */
  get limitBytes(): number {
    return sizeLimitOf(this.#options.cluster);
  }

  get held(): KeyRange[] {
    return this.#all.filter((one) => this.isHeld(one)).map(({ range }) => range);
  }

  /** The ranges in use that have been released, or have been too large for a minute. */
  get lost(): readonly Lost[] {
    return this.#lost;
  }

  get toSave(): SavedAffinities {
    const merging = this.#all.flatMap((one) => one.merging ?? []);
    return { held: this.held, released: this.#releases.toSave(this.#options.nowMs()), merging };
  }

  load({ held, released, merging }: SavedAffinities): void {
    const untilMs = this.#options.nowMs() + HOUR_MS;
    this.#all = held.map((range) => ({
      range,
      sinceMs: 0,
      seenMs: -Infinity,
      heldUntilMs: untilMs,
      keysPerSecond: 0,
      merging: merging.find((core) => rangeCovers(range, core)),
    }));
    this.#releases.load(released, this.#options.nowMs());
  }

  note(heartbeat: RegionHeartbeat): void {
    this.#samples.note(heartbeat, this.#options.nowMs());
  }

  isHeld({ heldUntilMs }: Affinity): boolean {
    return this.#options.nowMs() < heldUntilMs;
  }

  /** Returns the affinities of a region, the most recently seen one first. */
  of({ region }: RegionInfo): Affinity[] {
    return this.#all.filter(({ range }) => rangesOverlap(range, region.range)).sort((a, b) => b.seenMs - a.seenMs);
  }

  /** Whether no automatic split may cut it: it is held and in one region, or it is on its way there. */
  isProtected(affinity: Affinity): boolean {
    const { cluster, nowMs } = this.#options;
    return (
      (affinity.obstacle === undefined && nowMs() - affinity.seenMs <= SAMPLE_AGE_MS_MAX) ||
      (this.isHeld(affinity) && (affinity.merging !== undefined || cluster.tree.scan(affinity.range, 2).length === 1))
    );
  }

  protectedIn(info: RegionInfo): KeyRange[] {
    return this.of(info)
      .filter((one) => this.isProtected(one))
      .map(({ range }) => range);
  }

  /** Returns why a store may not split a region at these keys, and starts a split at better ones if there are any. */
  reviewSplit(info: RegionInfo, wanted: readonly Uint8Array[]): Refusal | undefined {
    const { id, range } = info.region;
    const work = this.#samples.usageOf(info).keysPerSecond;
    const keys = quietKeys(wanted, range, { groups: this.#groups, whole: this.protectedIn(info), work });
    if (keys.length === wanted.length && keys.every((key, i) => equalBytes(key, wanted[i] as Uint8Array))) {
      return undefined;
    }
    splitAt(this.#options, info, keys);
    return refuse(
      'UsedTogether',
      `transactions use the keys on both sides of that boundary in region ${id}`,
      `see why: braid ctl explain region ${id}`,
      { region_id: id },
    );
  }

  /** Call this every `schedulerIntervalMs`. */
  tick(): void {
    const { nowMs } = this.#options;
    if (nowMs() - this.#evaluatedAtMs >= EVALUATION_MS) {
      this.#evaluate(nowMs());
    }
    this.#merge(nowMs());
  }

  #merge(nowMs: number): void {
    const handled: KeyRange[] = [];
    // Of the ranges that overlap, the latest one decides.
    for (const affinity of this.#all.filter((one) => one.merging !== undefined).sort((a, b) => b.seenMs - a.seenMs)) {
      const core = affinity.merging as KeyRange;
      const regions = this.#options.cluster.tree.overlaps(core);
      if (regions.length <= 1) {
        Object.assign(affinity, { merging: undefined, delay: undefined, heldUntilMs: nowMs + HOUR_MS });
      } else if (!handled.some((other) => rangesOverlap(other, core))) {
        handled.push(core);
        const group = this.#current.get(affinity);
        const edgesOf = ({ region }: RegionInfo): Uint8Array[] =>
          group === undefined ? [] : sharedEdges(this.#groups, group, region.range);
        affinity.delay = affinity.obstacle ?? mergeRun(this.#options, regions, this.#limitBytes, edgesOf);
      }
    }
  }

  #evaluate(nowMs: number): void {
    const { cluster } = this.#options;
    const { limitBytes } = this;
    if (limitBytes > this.#limitBytes) {
      this.#releases.onLimitRaised();
    }
    this.#limitBytes = limitBytes;
    this.#evaluatedAtMs = nowMs;
    const isAlive = (one: Affinity): boolean => this.isHeld(one) || nowMs - one.seenMs <= SAMPLE_AGE_MS_MAX;
    this.#all = limitBytes === 0 ? [] : this.#all.filter(isAlive);
    this.#groups = limitBytes === 0 ? [] : keyGroups(this.#samples.spans(cluster.tree, nowMs));
    this.#current = new Map();
    this.#lost = this.#lost.filter(({ seenMs }) => nowMs - seenMs <= SAMPLE_AGE_MS_MAX);
    this.#releaseHarmful(nowMs);
    cluster.splitForTasks = this.#releases.pausedFor('group', nowMs);
    for (const group of this.#groups) {
      const run = runOf(cluster, this.#samples, group);
      if (run !== undefined) {
        this.#see(group, run, nowMs);
      }
    }
    for (const affinity of this.#all) {
      if (affinity.merging !== undefined && !this.#current.has(affinity)) {
        affinity.obstacle = this.#obstacle(affinity.range, cluster.tree.overlaps(affinity.merging), affinity.growth);
      }
    }
  }

  #obstacle(range: KeyRange, regions: readonly RegionInfo[], growth: Growth | undefined): Refusal | undefined {
    const context = this.#options.coordinator.mergeContext();
    const lasting = mergeObstacle(context, regions, this.#limitBytes, growth?.bytesPerHour ?? 0);
    // The load is also followed during a pause, which may end in a dip.
    const overload =
      lasting !== undefined || regions.length === 1
        ? undefined
        : this.#overloads.review(range, loadObstacle(context.cluster, this.#samples, regions), context.nowMs);
    return this.#releases.obstacle(range, context.nowMs) ?? lasting ?? overload;
  }

  #see(group: KeyGroup, run: Run, nowMs: number): void {
    const { range, regions } = run;
    // The range moves with appended keys, so an affinity continues an earlier one that reached the same regions.
    const reached = [range, ...[regions[0], regions.at(-1)].map((info) => (info as RegionInfo).region.range)];
    const earlier = this.#all
      .filter(
        (one) => nowMs - one.seenMs <= SAMPLE_AGE_MS_MAX && reached.every((part) => rangesOverlap(one.range, part)),
      )
      .sort((a, b) => a.sinceMs - b.sinceMs || b.seenMs - a.seenMs);
    const [oldest] = earlier;
    let affinity = this.#all.find((one) => rangesEqual(one.range, range));
    if (affinity === undefined) {
      if (this.#all.length >= AFFINITIES_MAX) {
        return;
      }
      affinity = { range, sinceMs: nowMs, seenMs: nowMs, heldUntilMs: 0, keysPerSecond: 0 };
      this.#all.push(affinity);
    }
    const growth = growthOf(regions, oldest?.growth, nowMs);
    const obstacle = this.#obstacle(range, regions, growth);
    const sinceMs = oldest?.sinceMs ?? nowMs;
    // One sample that misses some regions must not start a merge that the next one finds too large.
    const blockedMs = obstacle ? nowMs : Math.max(...earlier.map((one) => one.blockedMs ?? -Infinity));
    Object.assign(affinity, {
      sinceMs,
      blockedMs,
      seenMs: nowMs,
      keysPerSecond: group.keysPerSecond,
      growth,
      obstacle,
    });
    this.#current.set(affinity, group);
    this.#noteLost(affinity);
    // A short use renews a range that is whole already.
    const isRenewed =
      obstacle === undefined &&
      regions.length === 1 &&
      this.#all.some((one) => this.isHeld(one) && rangesOverlap(one.range, range));
    if (isRenewed || nowMs - Math.max(sinceMs, blockedMs) >= LASTING_MS) {
      affinity.heldUntilMs = nowMs + HOUR_MS;
      this.#all = this.#all.filter((one) => one === affinity || !rangeCovers(range, one.range));
    }
    if (this.isHeld(affinity) && obstacle === undefined && regions.length > 1) {
      affinity.merging = coreOf(run, group);
      assert(rangesOverlap(range, affinity.merging), 'an affinity merges the regions of its own keys');
    }
  }

  /** A range stays on the list when a sample shifts its ends, which restarts its minute. */
  #noteLost({ range, obstacle, sinceMs, seenMs }: Affinity): void {
    const others = this.#lost.filter((one) => !rangesOverlap(one.range, range));
    const hasLasted = others.length < this.#lost.length || seenMs - sinceMs >= LASTING_MS;
    const why = obstacle?.code === 'MergedTooLarge' && hasLasted ? obstacle : this.#releases.obstacle(range, seenMs);
    this.#lost = why === undefined ? others : [...others, { range, why, seenMs }];
  }

  #releaseHarmful(nowMs: number): void {
    const { cluster, event } = this.#options;
    // The administrator decides about the size and the load of a Partition or a pinned region.
    const regions = new Set(
      this.held
        .flatMap((range) => cluster.tree.overlaps(range))
        .filter((info) => cluster.claims.pinnedReason(info) === undefined),
    );
    for (const { info, cause, tasks } of this.#releases.due(regions, this.#limitBytes, nowMs)) {
      const { region } = info;
      // No store asks for this split, because the region may be neither large nor hot.
      if (
        tasks !== undefined &&
        !splitForTasks(this.#options, info, evenKeys(this.#groups, region.range, Math.min(tasks, PARTS_MAX)))
      ) {
        continue;
      }
      const pause = formatDurationMs(this.#releases.add(region.range, cause, nowMs));
      this.#all = this.#all.filter(({ range }) => !rangesOverlap(range, region.range));
      const message = `region ${region.id} may be split for ${pause} although transactions use its keys together, because it ${CAUSES[cause].text}`;
      event({ type: 'affinity-ended', message, regionId: region.id });
    }
  }
}
