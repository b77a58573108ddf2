/**
 * Follows the changes of the cluster into the log, and makes restore points.
 *
 * ```text
 * watch ─► receive ─► buffer ────────────────────────────────────────────────────────┐
 *                                                                                    ├─► store: segment ─► manifest
 * barrier ─► a mark at its timestamp ─► wait until the watch has passed it ─► point ─┘
 * ```
 *
 * Segments are also stored while no point can be made, so that the stores need not keep those changes.
 */
import { pauseAfter } from '../../changestream/resolved.ts';
import type { RawWatch } from '../../changestream/watch.ts';
import { type Barrier, takeBarrier } from '../../client/watch/take-barrier.ts';
import { takeMark } from '../../client/watch/take-mark.ts';
import { asRevision, revisionMs } from '../../meta/revision.ts';
import { timeOfTs } from '../../meta/timeline.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { type ArchiveJob, ROUNDING_MS } from './job.ts';
import { type Base, hexRangeOf, type Manifest, type RestorePoint, type TimeSpan } from './manifest.ts';
import { withGap } from './gaps.ts';
import { type ArchivedChange, archivedChangeOf, changeBytes, encodeBatch } from './segment.ts';
import { checkTerms, raisePointPin } from './supervision.ts';
import { Witnesses } from './witnesses.ts';

const CHECK_MS_MIN = 5;
const CHECK_MS_MAX = 200;
/** More points than this move from the manifest into a segment. */
const MANIFEST_POINTS_MAX = 8;
/** A point that is late by more than this leaves a gap. */
const LATE_MS_MAX = 3_000;
/** Time that the archiver has not seen pass uses up at most this share of the retention, because the clocks may have jumped. */
const UNSEEN_SHARE_MAX = 0.1;

interface NewPoint {
  readonly point: Omit<RestorePoint, 'sequence'>;
  readonly gap: TimeSpan | undefined;
  readonly uncountedMs: number;
}

/** Returns the bases that the present log continues without a hole. */
export const currentBases = ({ bases, chainSequence }: Manifest): readonly Base[] =>
  bases.filter(({ firstSequence }) => firstSequence >= chainSequence);

export class Follower {
  /** The stores must keep the changes after this revision. It is undefined until the first manifest. */
  storedRevision: bigint | undefined;
  readonly #job: ArchiveJob;
  readonly #watch: RawWatch;
  readonly #witnesses: Witnesses;
  #changes: ArchivedChange[] = [];
  #bytes = 0;
  #points: NewPoint[] = [];
  #newest: Manifest['newest'];
  /** Whether something has happened since the last barrier was asked for. */
  #hasNews = true;
  /** No change in the log has a higher commit timestamp. */
  #commitTsMax: bigint;
  /** The times of the first and the last change that the newest point may lack. */
  #lacking: TimeSpan | undefined;
  /** When this follower made the newest point. */
  #newestMonoMs: number | undefined;
  /** The value of `job.keyChanges` when the segment that is being written began. */
  #keyChangesAtSegment: number | undefined;

  /** @param startTs a timestamp that was taken after the last writer has stopped */
  constructor(job: ArchiveJob, watch: RawWatch, startTs: bigint) {
    this.#job = job;
    this.#watch = watch;
    this.#witnesses = new Witnesses(job);
    this.#newest = job.writer.draft.newest;
    this.#commitTsMax = startTs;
    this.#lacking = job.writer.draft.hasLaterChanges === false ? undefined : { fromMs: 0, untilMs: 0 };
  }

  /** Resolves when a stored restore point has every write that was acknowledged before this call. */
  async catchUp(): Promise<void> {
    const job = this.#job;
    const { ts } = await job.now();
    this.#commitTsMax = laterTs(this.#commitTsMax, ts);
    this.requestPoint();
    await job.until(() => BigInt(job.writer.committed.newest?.ts ?? 0) >= ts, Infinity);
  }

  /** Whether the key has changed since the segment that is being written began. */
  get mayWriteWithOldKey(): boolean {
    return this.#keyChangesAtSegment !== undefined && this.#keyChangesAtSegment !== this.#job.keyChanges;
  }

  /** Asks for a restore point although no key has changed. */
  requestPoint(): void {
    this.#hasNews = true;
    this.#job.wake();
  }

  async receive(): Promise<void> {
    const job = this.#job;
    for (let next = this.#watch.poll(false); next !== 'closed'; next = this.#watch.poll(false)) {
      if (typeof next === 'string') {
        await this.#watch.changed();
        continue;
      }
      const change = archivedChangeOf(next.change);
      this.#changes.push(change);
      this.#witnesses.note(change, next.token);
      this.#bytes += changeBytes(change);
      this.#commitTsMax = laterTs(this.#commitTsMax, change.commitTs);
      const changeMs = revisionMs(asRevision(change.revision));
      const { fromMs = changeMs, untilMs = changeMs } = this.#lacking ?? {};
      this.#lacking = { fromMs: Math.min(fromMs, changeMs), untilMs: Math.max(untilMs, changeMs) };
      if (!this.#hasNews || this.#changes.length === 1) {
        this.requestPoint();
      }
      if (this.#isFull) {
        job.wake();
        await job.until(() => !this.#isFull, Infinity);
      }
    }
  }

  async makePoints(): Promise<never> {
    const job = this.#job;
    const { clock, settings, range, signal } = job;
    const { core } = job.cluster.admin;
    await job.until(() => currentBases(job.writer.draft).length > 0, Infinity);
    for (;;) {
      const isComplete = (): boolean => BigInt(this.#newest?.ts ?? 0) >= this.#commitTsMax && !this.#hasNews;
      await job.until(() => !isComplete(), settings.idleMs);
      const wasComplete = isComplete();
      const startMs = clock.monoMs();
      this.#hasNews = false;
      const barrier = await job.persist(() => takeBarrier(core, range, signal));
      // The mark is taken later, so its revisions also include those of the barrier.
      const mark = await job.persist(() => takeMark(core, range, core.options.timeoutMs, signal, barrier.ts));
      const fromMs = timeOfTs((await job.now()).jumps, barrier.ts);
      const untilMs = fromMs + ROUNDING_MS;
      for (let checkMs = CHECK_MS_MIN; !this.#watch.hasPassed(mark); checkMs = Math.min(2 * checkMs, CHECK_MS_MAX)) {
        await job.sleep(checkMs);
      }
      await Promise.all([checkTerms(job), raisePointPin(job, untilMs)]);
      await this.#witnesses.check();
      this.#addPoint(barrier, { fromMs, untilMs, isIdle: wasComplete && !this.#hasNews });
      await (job.isEnding
        ? job.sleep(CHECK_MS_MAX)
        : job.until(() => job.isEnding, startMs + pauseAfter(mark, settings.intervalMs) - clock.monoMs()));
    }
  }

  async store(): Promise<never> {
    const job = this.#job;
    const isDue = (): boolean => this.#points.length > 0 || this.#isFull;
    for (;;) {
      await this.#commit();
      await job.until(() => isDue() || this.#changes.length > 0, Infinity);
      await job.until(isDue, 2 * job.settings.intervalMs);
    }
  }

  get #isFull(): boolean {
    return this.#bytes >= this.#job.settings.batchBytes;
  }

  /** A base that has ended after the barrier may contain later writes, so the point uses an earlier base. */
  #addPoint(barrier: Barrier, times: Pick<RestorePoint, 'fromMs' | 'untilMs' | 'isIdle'>): void {
    const bases = currentBases(this.#job.writer.draft);
    const base = bases.findLast(({ endTs }) => BigInt(endTs) <= barrier.ts);
    const isNew = base !== undefined && barrier.ts > BigInt(this.#newest?.ts ?? 0);
    this.#hasNews ||= !isNew || base !== bases.at(-1);
    if (isNew) {
      const untilMs = Math.max(times.untilMs, (this.#newest?.untilMs ?? 0) + 1);
      const revisions = barrier.ranges.map((one) => [...hexRangeOf(one), String(one.revision)] as const);
      const newest = { fromMs: times.fromMs, untilMs, ts: String(barrier.ts) };
      const point = { ...times, ...newest, revisions, base: base.name };
      this.#points.push({ point, ...this.#sinceNewest(barrier, untilMs) });
      this.#newest = newest;
      this.#newestMonoMs = this.#job.clock.monoMs();
      this.#lacking = (this.#lacking?.untilMs ?? 0) < times.fromMs ? undefined : this.#lacking;
      this.#job.wake();
    }
  }

  /** Judges the time between the newest point and the next. */
  #sinceNewest(barrier: Barrier, untilMs: number): Omit<NewPoint, 'point'> {
    const { clock, settings } = this.#job;
    const previousMs = this.#newest?.untilMs ?? untilMs;
    // A running archiver makes no points until a key changes, and that wait is no gap.
    const fromMs = Math.max(previousMs, this.#newestMonoMs === undefined ? 0 : (this.#lacking?.fromMs ?? 0) - 1);
    const isLate = untilMs - fromMs > pauseAfter(barrier, settings.intervalMs) + LATE_MS_MAX;
    const seenMs = this.#newestMonoMs === undefined ? 0 : clock.monoMs() - this.#newestMonoMs;
    return {
      gap: isLate && this.#lacking !== undefined ? { fromMs, untilMs } : undefined,
      uncountedMs: Math.max(0, Math.round(untilMs - previousMs - seenMs - settings.keepMs * UNSEEN_SHARE_MAX)),
    };
  }

  /** The position enters the draft together with the changes before it. */
  async #commit(): Promise<void> {
    const job = this.#job;
    const { writer } = job;
    const [changes, added] = [this.#changes, this.#points];
    const hasLaterChanges = this.#lacking !== undefined;
    const [position, revision] = [this.#watch.moment.encode(), this.#watch.revision];
    [this.#changes, this.#points, this.#bytes] = [[], [], 0];
    job.wake();
    const hasBatch = changes.length > 0 || writer.draft.points.length >= MANIFEST_POINTS_MAX;
    const sequence = writer.draft.sequence + Number(hasBatch);
    // Points that repeat the same state need only their last one.
    const earlier = writer.draft.points.filter(
      (point, i, all) => !(point.isIdle && i === all.length - 1 && added[0]?.point.isIdle === true),
    );
    const points = [...earlier, ...added.map(({ point }) => ({ ...point, sequence }))];
    if (hasBatch) {
      const span = { firstPointMs: points[0]?.untilMs ?? null, lastPointMs: points.at(-1)?.untilMs ?? null };
      this.#keyChangesAtSegment = job.keyChanges;
      await writer.put('segment', encodeBatch({ sequence, changes, points }), (ref) => {
        const segment = { ...ref, ...span, firstSequence: sequence, lastSequence: sequence, level: 0 };
        writer.update({ segments: [...writer.draft.segments, segment], sequence, points: [] });
      });
      this.#keyChangesAtSegment = undefined;
    } else {
      writer.update({ points });
    }
    writer.update({ position, hasLaterChanges, witnesses: this.#witnesses.all });
    added.forEach((point) => writer.update(withPoint(writer.draft, point, writer.committed.number + 1)));
    await writer.commit();
    this.storedRevision = revision;
    job.wake();
    for (const { point } of added) {
      await job.onEvent({ type: 'point', fromMs: point.fromMs, untilMs: point.untilMs });
    }
  }
}

/** A point ends a hole, and makes its base usable. */
function withPoint(
  { bases, holes, gaps = [] }: Manifest,
  { point, gap, uncountedMs }: NewPoint,
  firstManifest: number,
): Partial<Manifest> {
  const { fromMs, untilMs, ts } = point;
  return {
    newest: { fromMs, untilMs, ts },
    bases: bases.map((base) => {
      if (base.firstPointMs !== null) {
        return { ...base, uncountedMs: (base.uncountedMs ?? 0) + uncountedMs };
      }
      return base.name === point.base ? { ...base, firstPointMs: untilMs, firstManifest } : base;
    }),
    holes: holes.map((hole) => (hole.untilMs === null ? { ...hole, untilMs } : hole)),
    gaps: gap === undefined || holes.at(-1)?.untilMs === null ? gaps : withGap(gaps, gap),
  };
}
