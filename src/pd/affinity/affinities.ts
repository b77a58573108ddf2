/**
 * The one owner of the decisions to keep a key range in one region, to merge its regions, and to let it be split again.
 *
 * ```text
 * samples.ts ─► key-groups.ts ─► runs.ts ─► seen ─ a minute ─► held ─ releases.ts ─► released, and noted as a peak
 *                                            │                  │ ◄─ crossings.ts
 *                       splits avoid it ◄────┴──────────────────┴────► its regions merge
 * ```
 *
 * Stores only report, and ask before they split. The held ranges are stored, so no restart and no new leader ends one.
 */
import { assert } from '../../base/assert.ts';
import { compareBytes, equalBytes } from '../../base/bytes.ts';
import { compareEnds, type KeyRange, rangeCovers, rangesEqual, rangesOverlap } from '../../base/key-range.ts';
import type { RegionHeartbeat } from '../../meta/heartbeat.ts';
import { checkTasks } from '../cluster/busy-partitions.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { EventInput } from '../cluster/events.ts';
import { PeakSurvey } from '../cluster/peak-survey.ts';
import { liveBytesOf, type RegionInfo } from '../cluster/region-info.ts';
import { boundaryObstacle } from '../schedule/checker/merge-checks.ts';
import { type Refusal, refuse } from '../schedule/verdict.ts';
import { cuts, quietKeys, sharedEdges } from './boundaries.ts';
import { Crossings, edgeToCut } from './crossings.ts';
import { type KeyGroup, keyGroups } from './key-groups.ts';
import { type AffinityScheduling, mergeRun, splitAt, splitForTasks } from './operators.ts';
import { Releases } from './releases.ts';
import {
  bytesOf,
  coreOf,
  fullness,
  type Growth,
  growthOf,
  mergeObstacle,
  overloadPercent,
  PREFIX_HINT,
  rangeOf,
  type Run,
  runOf,
  sizeLimitOf,
} from './runs.ts';
import { SAMPLE_AGE_MS_MAX, Samples } from './samples.ts';
import type { Peak, SavedAffinities } from '../state/affinity-record.ts';

const EVALUATION_MS = 2_500;
/** Transactions must use a run for this long before it is merged. */
const LASTING_MS = 60_000;
/** A range is held for this long after its last use, and from then on for as long as its region is large. */
const HOUR_MS = 3_600_000;
const AFFINITIES_MAX = 512;
/** A released region stays unprotected for this long, so that its store can split it. */
const RELEASE_MS = 300_000;
/** No boundary starts to move while so many ranges are being merged. */
const MERGING_MAX = 8;

/** The samples vary, so several of these may overlap. They are joined when they are no longer used. */
export interface Affinity {
  range: KeyRange;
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
  /** It is a prefix that a boundary cuts, so the rest of its regions need not merge. */
  isPrefix?: boolean;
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
  readonly wallMs: () => number;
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
  readonly #crossings: Crossings;
  readonly #survey: PeakSurvey;
  #lost: readonly Lost[] = [];
  #evaluatedAtMs = -Infinity;
  #limitBytes = 0;

  constructor(options: AffinityOptions) {
    this.#options = options;
    this.#releases = new Releases(options.cluster, this.#samples);
    this.#crossings = new Crossings(options.cluster);
    this.#survey = new PeakSurvey(options.cluster);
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
    return { held: this.held, peaks: this.#options.cluster.peaks.all, merging };
  }

  load({ held, peaks, merging }: SavedAffinities): void {
    const untilMs = this.#options.nowMs() + HOUR_MS;
    this.#all = held.map((range) => ({
      range,
      sinceMs: 0,
      seenMs: -Infinity,
      heldUntilMs: untilMs,
      keysPerSecond: 0,
      merging: merging.find((core) => rangeCovers(range, core)),
      isPrefix: merging.some((core) => rangesEqual(range, core)),
    }));
    this.#options.cluster.peaks.all = peaks;
    this.#advancePeaks();
  }

  note(heartbeat: RegionHeartbeat, info: RegionInfo): void {
    const nowMs = this.#options.nowMs();
    this.#samples.note(heartbeat, nowMs);
    this.#crossings.note(heartbeat, nowMs);
    this.#survey.note(info);
  }

  /** Only an evaluation ends a hold. */
  isHeld({ heldUntilMs }: Affinity): boolean {
    return heldUntilMs > 0;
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
        const isMoving = affinity.isPrefix === true && group === undefined;
        if (isMoving) {
          // Each split changes what would merge.
          affinity.obstacle = this.#obstacle(core, regions, undefined);
        }
        const edges = isMoving ? edgeToCut(this.#options.cluster, affinity, regions, nowMs) : [];
        const edgesOf = ({ region }: RegionInfo): Uint8Array[] =>
          group === undefined
            ? edges.filter((key) => cuts(key, region.range))
            : sharedEdges(this.#groups, group, region.range);
        const obstacle = edges.length > 0 ? undefined : affinity.obstacle;
        affinity.delay = obstacle ?? mergeRun(this.#options, regions, this.#limitBytes, edgesOf);
      }
    }
  }

  /** Holds a prefix that a boundary cuts, which merges its parts. Returns whether that has begun. */
  #startMove(range: KeyRange, nowMs: number): boolean {
    const context = this.#options.coordinator.mergeContext();
    const regions = context.cluster.tree.overlaps(range);
    const isFree =
      this.#limitBytes > 0 &&
      context.stopped === undefined &&
      this.#all.filter((one) => one.merging !== undefined && one.obstacle === undefined).length < MERGING_MAX &&
      !this.#all.some(
        (one) => rangesOverlap(one.range, range) && (one.merging !== undefined || this.#current.has(one)),
      ) &&
      regions.slice(1).every((right, i) => boundaryObstacle(context, regions[i] as RegionInfo, right) === undefined) &&
      context.cluster.peaks.obstacle(range, Infinity, () => true) === undefined;
    if (!isFree || !this.#makeRoom(nowMs)) {
      return false;
    }
    const times = { sinceMs: 0, seenMs: -Infinity, heldUntilMs: nowMs + HOUR_MS };
    this.#all.push({ range, ...times, keysPerSecond: 0, merging: range, isPrefix: true });
    return true;
  }

  /** Returns whether another affinity fits. If necessary, it drops an unused one whose region would not split without it. */
  #makeRoom(nowMs: number): boolean {
    if (this.#all.length >= AFFINITIES_MAX) {
      const isSpare = ({ seenMs, merging, range }: Affinity): boolean =>
        nowMs - seenMs >= HOUR_MS && merging === undefined && fullness(this.#options.cluster, range) <= 1;
      const spare = this.#all.find(isSpare);
      this.#all = this.#all.filter((one) => one !== spare);
    }
    return this.#all.length < AFFINITIES_MAX;
  }

  /** No timer splits a region, so an unused range stays held if its store might split it. A small one needs no protection. */
  #reviewIdle(affinity: Affinity, nowMs: number): void {
    const { cluster } = this.#options;
    const isLarge = fullness(cluster, affinity.range) > 1 / 2;
    Object.assign(affinity, { heldUntilMs: isLarge ? nowMs + HOUR_MS : 0, merging: undefined });
    const twin = this.#all.find(
      (one) =>
        isLarge &&
        one !== affinity &&
        one.heldUntilMs > nowMs &&
        nowMs - one.seenMs >= HOUR_MS &&
        rangesOverlap(one.range, affinity.range) &&
        fullness(cluster, one.range) > 0,
    );
    if (twin !== undefined) {
      const [a, b] = [affinity.range, twin.range];
      twin.range = {
        start: compareBytes(a.start, b.start) < 0 ? a.start : b.start,
        end: compareEnds(a.end, b.end) > 0 ? a.end : b.end,
      };
      affinity.heldUntilMs = 0;
    }
  }

  #advancePeaks(): void {
    const { cluster, wallMs } = this.#options;
    cluster.peaks.advance(wallMs(), cluster.config.peakHistoryMs);
  }

  #evaluate(nowMs: number): void {
    const { cluster } = this.#options;
    const { limitBytes } = this;
    this.#limitBytes = limitBytes;
    this.#evaluatedAtMs = nowMs;
    this.#advancePeaks();
    this.#survey.tick(nowMs);
    this.#all
      .filter((one) => this.isHeld(one) && one.heldUntilMs <= nowMs)
      .forEach((one) => this.#reviewIdle(one, nowMs));
    const isAlive = (one: Affinity): boolean => this.isHeld(one) || nowMs - one.seenMs <= SAMPLE_AGE_MS_MAX;
    this.#all = limitBytes === 0 ? [] : this.#all.filter(isAlive);
    this.#groups = limitBytes === 0 ? [] : keyGroups(this.#samples.spans(cluster.tree, nowMs));
    this.#current = new Map();
    this.#lost = this.#lost.filter(({ seenMs }) => nowMs - seenMs <= SAMPLE_AGE_MS_MAX);
    this.#releaseHarmful(nowMs);
    for (const group of this.#groups) {
      const run = runOf(cluster, this.#samples, group);
      if (run !== undefined) {
        this.#see(group, run, nowMs);
      }
    }
    this.#crossings.offer(nowMs, (prefix) => this.#startMove(prefix, nowMs));
    for (const affinity of this.#all) {
      if (affinity.merging !== undefined && !this.#current.has(affinity)) {
        affinity.obstacle = this.#obstacle(affinity.range, cluster.tree.overlaps(affinity.merging), affinity.growth);
      }
    }
  }

  #obstacle(range: KeyRange, regions: readonly RegionInfo[], growth: Growth | undefined): Refusal | undefined {
    const context = this.#options.coordinator.mergeContext();
    const lasting = mergeObstacle(context, regions, this.#limitBytes, growth?.bytesPerHour ?? 0);
    const { cluster } = context;
    if (lasting !== undefined || regions.length === 1) {
      return lasting ?? this.#release(range);
    }
    const [whole, bytes] = [rangeOf(regions), bytesOf(regions)];
    const percent = overloadPercent(cluster, this.#samples, regions);
    if (percent !== undefined) {
      const text = `one store would have needed about ${percent} % of a core for their load`;
      cluster.peaks.note({ range, cause: 'estimate', group: '', text, bytes });
      return refuse('WouldSplitAgain', `one store would need about ${percent} % of a core for their load`, PREFIX_HINT);
    }
    return (
      checkTasks(cluster.busyPartitions, regions) ??
      cluster.peaks.obstacle(range, bytes, (peak) => peak.cause === 'estimate' || this.#isRelease(peak)) ??
      cluster.peaks.obstacle(whole, bytes, ({ group }) => group !== '')
    );
  }

  /** A higher limit is the administrator's answer to a range that has outgrown it, so it takes effect immediately. */
  #isRelease({ cause, bytes }: Peak): boolean {
    return cause === 'saturation' || (cause === 'size' && bytes > this.#limitBytes);
  }

  /** Returns why a range has just been released. */
  #release(range: KeyRange): Refusal | undefined {
    const { cluster, wallMs } = this.#options;
    return cluster.peaks.obstacle(
      range,
      Infinity,
      (peak) => this.#isRelease(peak) && wallMs() - peak.atMs < RELEASE_MS,
    );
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
      if (!this.#makeRoom(nowMs)) {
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
    this.#noteLost(affinity, rangeOf(regions));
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
  #noteLost({ range, obstacle, sinceMs, seenMs }: Affinity, whole: KeyRange): void {
    const others = this.#lost.filter((one) => !rangesOverlap(one.range, range));
    const hasLasted = others.length < this.#lost.length || seenMs - sinceMs >= LASTING_MS;
    const isSplit = (peak: Peak): boolean => peak.cause === 'lag' || this.#isRelease(peak);
    const release = obstacle && this.#options.cluster.peaks.obstacle(whole, Infinity, isSplit);
    const why = obstacle?.code === 'MergedTooLarge' && hasLasted ? obstacle : release;
    this.#lost = why === undefined ? others : [...others, { range, why, seenMs }];
  }

  #releaseHarmful(nowMs: number): void {
    const { cluster, event } = this.#options;
    // The administrator decides about the size and the load of a Partition or a pinned region.
    const isFree = (info: RegionInfo): boolean => cluster.claims.pinnedReason(info) === undefined;
    const held = new Set(this.held.flatMap((range) => cluster.tree.overlaps(range)).filter(isFree));
    for (const { info, cause, text, lastedMs, partition } of this.#releases.due(held, this.#limitBytes, nowMs)) {
      const { id, range } = info.region;
      const peak = { range, cause, group: partition?.group ?? '', text: `a region with these keys ${text}` };
      // No store asks for a split for tasks, because the region may be neither large nor hot.
      const keys = partition && splitForTasks(this.#options, info, partition);
      if (partition !== undefined && keys === undefined) {
        continue;
      }
      cluster.peaks.note({ ...peak, bytes: liveBytesOf(info) }, lastedMs);
      // The parts cannot be measured before they have caught up, so each new boundary gets a peak now.
      keys?.forEach((_, i) => {
        const pair = { start: keys[i - 1] ?? range.start, end: keys[i + 1] ?? range.end };
        cluster.peaks.note({ ...peak, range: pair, cause: 'group', bytes: 0 }, LASTING_MS);
      });
      for (const affinity of this.of(info)) {
        Object.assign(affinity, { heldUntilMs: 0, merging: undefined, blockedMs: nowMs });
      }
      if (held.has(info)) {
        const message = `region ${id} may be split although transactions use its keys together, because it ${text}`;
        event({ type: 'affinity-ended', message, regionId: id });
      }
    }
  }
}
