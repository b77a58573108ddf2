/**
 * A watch of a key range, for as long as somebody reads it. Each part of the history is read by a long poll of its own; one
 * page of it waits here until it is read, so a slow reader holds nobody up and costs no memory. A part that ends names the
 * parts behind it; they begin when all that lie before them have been read, and so every key has its changes in order.
 */
import { onAbort } from '../base/abort.ts';
import { type KeyRange, rangeContains } from '../base/key-range.ts';
import type { TimerId } from '../env/clock.ts';
import { earlierTs, laterTs } from '../meta/timestamp.ts';
import { behind, type ChangePosition, clip, type RawChange } from './change.ts';
import { Connection, type StateListener } from './connection.ts';
import { type Goal, Goals } from './goals.ts';
import {
  type CaptureTerms,
  type Closing,
  type HistoryAccess,
  nameOf,
  type PageOptions,
  type ReplyOfType,
  tokenOf,
} from './history.ts';
import { regionKeys, type Walk } from './lanes.ts';
import {
  type Beginning,
  type Child,
  childrenIn,
  continues,
  findBeginning,
  type LayoutContext,
  renewAll,
} from './layout.ts';
import { type Pace, paceOf, WIDE_FROM_PARTS, waitMsOf } from './pace.ts';
import {
  decodePosition,
  type Expected,
  markOf,
  type Progress,
  type Reached,
  stillAhead,
  throughTs,
} from './position.ts';
import { type Moment, NO_SETTING, ProgressLog, type Setting } from './progress-log.ts';
import { findContinuation, type Standing } from './recovery.ts';
import { type Mark, revisionFor } from './resolved.ts';
import { passScanned, type Scanned } from './scanned.ts';
import type { StartPoint } from './source.ts';

export type WatchStart = StartPoint | { readonly type: 'position'; readonly position: string };

export interface WatchOptions {
  readonly access: HistoryAccess;
  readonly range: KeyRange;
  readonly start: WatchStart;
  readonly keepsPrevious: boolean;
  readonly signal: AbortSignal | undefined;
  readonly onState?: StateListener | undefined;
  /** A busy part is read only this often, in large pages, unless the reader waits for a mark or a revision. */
  readonly pauseMs?: number;
}

export interface WatchedChange {
  /** Shared with other watches. */
  readonly change: RawChange;
  readonly token: string;
}

interface Reading extends Reached {
  readonly name: string;
  readonly token: string;
  after: ChangePosition;
  /** No change up to this timestamp will follow. In a quiet region it is later than the position. */
  watermarkTs: bigint;
  /** False once the part is finished, or the watch has ended or is looking for another place to continue. */
  isActive: boolean;
  /** Its page has arrived, and was not read to its end yet. */
  hasPage: boolean;
  isProbed: boolean;
  /** Its read does not wait for changes, so a probe would only fetch the same page again. */
  isCatchingUp: boolean;
  /** When its previous page was read, if the watch pauses. */
  readAtMs: number;
  readonly options: PageOptions;
  readonly askAgain: () => void;
}

/** An answer that was not read to its end yet. */
interface Fetched {
  readonly part: Reading;
  readonly page: ReplyOfType<'changes'>;
  next: number;
}

/** While changes are delivered, which carry positions themselves, progress is reported at most this often. */
const PROGRESS_MS = 1_000;

/** A page from the disk costs as much as several from memory, so a pause must collect at least this many changes. */
const PAUSE_CHANGES_MIN = 8;

/** A reader that has waited for a revision will probably do so again, so stores send it every change immediately for this long. */
const URGENT_MS = 10_000;

const completeTs = (part: Reading): bigint => laterTs(throughTs(part), part.watermarkTs);

const expectedOf = ({ parents, ...part }: Child): Expected => ({ ...part, missing: parents.map(nameOf) });

export class RawWatch {
  readonly #walk: Walk;
  readonly #terms: Pick<CaptureTerms, 'range' | 'keepsPrevious'>;
  readonly #pauseMs: number;
  readonly #paused: Set<Reading> = new Set();
  #hasPauseTimer = false;
  #pace: Pace = paceOf(1);
  readonly #parts: Map<string, Reading> = new Map();
  /** In the order of their turns. */
  readonly #fetched: Fetched[] = [];
  #setting: Setting = NO_SETTING;
  readonly #log: ProgressLog = new ProgressLog();
  readonly #stopped = new AbortController();
  /** Asking the signal is slow where a program has many. */
  #isEnded = false;
  readonly #timers: Set<TimerId> = new Set();
  readonly #forgetSignal: (() => void) | undefined;
  #wake: () => void = () => {};
  #goals: Goals<Reading> | undefined;
  #urgentUntilMs = -Infinity;
  #revision = 0n;
  /** Which kind of page has moved the watch since progress was last considered. */
  #movedBy: 'changes' | 'heartbeat' | undefined = 'heartbeat';
  /** The latest progress; undefined if the reader wants none. */
  #reported: { readonly revision: bigint; readonly atMs: number } | undefined;
  #isProgressWanted = false;
  readonly connection: Connection;
  #failure: { readonly cause: unknown } | undefined;
  /** Resolves when every region of the range records its changes: whatever is written from then on is seen. */
  readonly ready: Promise<void>;

  constructor({ access, range, start, keepsPrevious, signal, onState, pauseMs = 0 }: WatchOptions) {
    this.connection = new Connection(access.clock, (state, cause) => {
      try {
        onState?.(state, cause);
      } catch (error) {
        this.fail(error);
      }
    });
    this.#walk = { access, range, signal: this.#stopped.signal };
    this.#terms = { range, keepsPrevious };
    this.#pauseMs = pauseMs;
    this.#forgetSignal =
      signal === undefined ? undefined : onAbort(signal, () => this.fail(access.error('aborted', signal.reason)));
    // While one waits for the signal, those who come and go with every page cost next to nothing.
    onAbort(this.ended, () => this.#onEnded());
    this.ready = this.#begin(start);
    // Who reads hears of it, too; nobody has to look at both.
    this.ready.catch((cause: unknown) => this.fail(cause));
  }

  /** Where to go on after a restart: behind everything that was read. */
  get moment(): Moment {
    return this.#log.now;
  }

  /** Fires when the watch was closed or has failed. */
  get ended(): AbortSignal {
    return this.#stopped.signal;
  }

  /** Changes that these readings contain are not told. */
  passOver(scanned: readonly Scanned[]): void {
    this.#note({ scanned });
  }

  /** Every change up to this revision has been read. */
  get revision(): bigint {
    if (this.#parts.size > 0) {
      this.#revision = laterTs(this.#revision, [...this.#parts.values()].map(completeTs).reduce(earlierTs));
    }
    return this.#revision;
  }

  /**
   * Returns what is there to read, without waiting. It throws if the watch has failed.
   * - `progress`: {@link moment} or {@link revision} has moved, and no change is waiting. It comes only if it is asked for.
   * - `nothing`: call again after {@link changed}.
   */
  poll(withProgress: boolean): WatchedChange | 'progress' | 'nothing' | 'closed' {
    if (!this.#isEnded) {
      // The reader is back, so it has handled everything that it was given.
      this.#goals?.settle();
      if (withProgress && this.#isProgressWanted) {
        this.#isProgressWanted = false;
        return 'progress';
      }
      const change = this.#take();
      if (change !== undefined) {
        return change;
      }
      this.#goals?.settle();
      return withProgress && this.#isProgressDue() ? 'progress' : 'nothing';
    }
    if (this.#failure !== undefined) {
      throw this.#failure.cause;
    }
    return 'closed';
  }

  /** Resolves when {@link poll} may have something new. */
  changed(): Promise<void> {
    return this.#isEnded ? Promise.resolve() : new Promise(this.#setWake);
  }

  readonly #setWake = (wake: () => void): void => {
    this.#wake = wake;
  };

  /**
   * Resolves when the reader has handled every change up to a revision, of one key or of all.
   * @param signal ends the wait, which then rejects with its reason
   */
  reached(goal: Goal, signal: AbortSignal | undefined): Promise<void> {
    if (this.#isEnded) {
      return Promise.reject(this.#endCause);
    }
    this.#urgentUntilMs = this.#walk.access.clock.monoMs() + URGENT_MS;
    this.#goals ??= new Goals({
      partsBefore: (one) => this.#partsBefore(one),
      probe: (part) => this.#probe(part),
      later: (delayMs, run) => this.#later(delayMs, run),
    });
    this.#wake();
    return this.#goals.wait(goal, signal);
  }

  /** Returns whether the reader has been given every change of the mark. If not, the parts that lag are asked how far they are. */
  hasPassed(mark: Mark): boolean {
    const lagging = [...this.#parts.values()].filter((part) => throughTs(part) < revisionFor(mark, part));
    lagging.forEach((part) => this.#probe(part));
    return lagging.length === 0 && this.#setting.expected.every((part) => part.openTs >= revisionFor(mark, part));
  }

  /** Makes the next {@link poll} report progress, even if changes are waiting. */
  reportProgress(): void {
    this.#isProgressWanted = true;
    this.#wake();
  }

  get #endCause(): Error {
    return (this.#failure?.cause as Error | undefined) ?? this.#walk.access.error('closed');
  }

  close(): void {
    this.#isEnded = true;
    this.#stopped.abort();
  }

  #onEnded(): void {
    this.#stopReading();
    this.#forgetSignal?.();
    for (const timer of this.#timers) {
      this.#walk.access.clock.clearTimer(timer);
    }
    this.#wake();
    this.#goals?.fail(this.#endCause);
    this.connection.onEnded(this.#failure?.cause);
  }

  /** Ends the watch with an error, unless it has ended already. */
  fail(cause: unknown): void {
    if (!this.#isEnded) {
      this.#failure = { cause };
      this.close();
    }
  }

  #note(changed: Partial<Setting>): void {
    this.#setting = { ...this.#setting, ...changed };
    this.#log.restart(this.#parts, this.#setting);
  }

  // ------------------------------------------------------------------------------------------------- beginning

  get #layout(): LayoutContext {
    const { retentionMs, forMs } = this.#pace;
    return {
      ...this.#walk,
      terms: { ...this.#terms, retentionMs, forMs },
    };
  }

  async #begin(start: WatchStart): Promise<void> {
    const { access, range } = this.#walk;
    const rangeMark = markOf(range);
    const progress = start.type === 'position' ? decodePosition(start.position) : undefined;
    if (start.type === 'position' && (progress === undefined || (progress.rangeMark ?? rangeMark) !== rangeMark)) {
      throw access.error(progress === undefined ? 'no-position' : 'other-range');
    }
    this.#pace = paceOf((await regionKeys(this.#walk, WIDE_FROM_PARTS)).length);
    this.#setting = { ...NO_SETTING, scanned: progress?.scanned ?? [], rangeMark };
    await (progress === undefined ? this.#beginAt(start as StartPoint) : this.#resume(progress));
    this.#later(this.#pace.renewMs, () => this.#renew());
    this.connection.onReady();
  }

  async #beginAt(from: StartPoint): Promise<void> {
    const found = await findBeginning(this.#layout, from);
    const othersAfterTs = from.type === 'time' ? from.ts : undefined;
    this.#readFrom(found === 'gap' ? await this.#continuation({ reached: [], expected: [], othersAfterTs }) : found);
  }

  async #resume(progress: Progress): Promise<void> {
    const { reached, expected, recordedTs, othersAfterTs: ts } = progress;
    // With all parts listed this only renews the recording.
    const found = await findBeginning(
      this.#layout,
      ts === undefined ? { type: 'now' } : { type: 'time', ts },
      progress,
    );
    if (found === 'gap') {
      this.#readFrom(await this.#continuation(progress));
    } else {
      this.#readAll(ts === undefined ? reached : found.reached, { expected, recordedTs });
    }
  }

  async #continuation(standing: Standing): Promise<Beginning> {
    const found = await findContinuation(this.#layout, standing);
    if (found === 'gap') {
      throw this.#walk.access.error('gap');
    }
    return found;
  }

  #readFrom({ reached, waiting, recordedTs }: Beginning): void {
    this.#readAll(reached, { expected: waiting.map(expectedOf), recordedTs });
  }

  /** Some of the history is gone. Pages that were not read yet are dropped, and are fetched again from the new beginning. */
  #recover(failures: number = 0): void {
    const parts = [...this.#parts.values()];
    this.#stopReading();
    this.#continuation({ reached: parts, expected: this.#setting.expected, othersAfterTs: undefined }).then(
      (found) => {
        this.#parts.clear();
        this.#readFrom(found);
        [this, ...parts].forEach((activity) => this.connection.onSuccess(activity));
      },
      (cause: unknown) => {
        this.connection.onFailure(this, cause);
        this.#retry(cause, failures, () => this.#recover(failures + 1));
      },
    );
  }

  #renew(failures: number = 0): void {
    this.#pace = paceOf(this.#parts.size);
    renewAll(this.#layout).then(
      () => this.#later(this.#pace.renewMs, () => this.#renew()),
      (cause: unknown) => this.#retry(cause, failures, () => this.#renew(failures + 1)),
    );
  }

  #retry(cause: unknown, failures: number, again: () => void): void {
    const delayMs = this.#walk.access.retryMs(cause, failures);
    if (delayMs === undefined) {
      this.fail(cause);
    } else {
      this.#later(delayMs, again);
    }
  }

  #later(delayMs: number, run: () => void): void {
    const { clock } = this.#walk.access;
    if (this.#isEnded) {
      return;
    }
    const timer = clock.setTimer(
      delayMs,
      () => {
        this.#timers.delete(timer);
        run();
      },
      'client-watch',
    );
    this.#timers.add(timer);
  }

  // ------------------------------------------------------------------------------------------------- reading

  #readAll(parts: readonly Reached[], changed: Partial<Setting>): void {
    const readings = parts.map((part) => {
      // A spread would give every reading a shape of its own.
      const { start, end, openTs, regionId, after } = part;
      const reading: Reading = {
        start,
        end,
        openTs,
        regionId,
        after,
        name: nameOf(part),
        token: tokenOf(part),
        watermarkTs: 0n,
        isActive: !this.#isEnded,
        hasPage: false,
        isProbed: false,
        isCatchingUp: false,
        readAtMs: -Infinity,
        askAgain: () => this.#ask(reading),
        options: {
          range: this.#walk.range,
          signal: this.ended,
          mayWaitLonger: true,
          isUrgent: () => this.#walk.access.clock.monoMs() < this.#urgentUntilMs,
          onRetry: (cause) => reading.isActive && this.connection.onFailure(reading, cause),
        },
      };
      this.#parts.set(reading.name, reading);
      return reading;
    });
    for (const reading of readings) {
      this.#ask(reading);
    }
    this.#note(changed);
  }

  #stopReading(): void {
    this.#fetched.length = 0;
    for (const part of this.#parts.values()) {
      part.isActive = false;
    }
  }

  #ask(part: Reading, failures: number = 0): void {
    if (!part.isActive) {
      return;
    }
    // After a failure the answer must not wait, because it also tells that the region is back.
    const waitMs = failures > 0 || part.isCatchingUp ? 0 : waitMsOf(this.#pace, this.#parts.size, part.regionId);
    this.#walk.access.page(part, part.after, waitMs, part.options).then(
      (page) => part.isActive && this.#onPage(part, page),
      (cause: unknown) => {
        if (part.isActive) {
          // Whatever failed, the history is where it was.
          this.connection.onFailure(part, cause);
          this.#retry(cause, failures, () => this.#ask(part, failures + 1));
        }
      },
    );
  }

  #onPage(part: Reading, page: ReplyOfType<'changes' | 'forgotten'>): void {
    if (page.type === 'forgotten') {
      this.#recover();
      return;
    }
    this.connection.onSuccess(part);
    const isStill = page.changes.length === 0 && page.watermarkTs === part.after.ts;
    part.hasPage = true;
    this.#queue({ part, page, next: 0 });
    if (isStill && this.#reported !== undefined) {
      // A follower of a quiet region cannot tell that time has passed, but a reader of progress must hear it.
      this.#probe(part);
    }
    this.#wake();
  }

  /** The next change of any part, in turn. */
  #take(): WatchedChange | undefined {
    for (let fetched = this.#fetched.shift(); fetched !== undefined; fetched = this.#fetched.shift()) {
      const { part, page } = fetched;
      const change = page.changes[fetched.next++] as RawChange;
      const seen = clip(change, this.#walk.range);
      const scanned = seen === undefined ? undefined : passScanned(this.#setting.scanned, seen);
      if (scanned !== undefined && scanned !== this.#setting.scanned) {
        this.#note({ scanned });
      }
      // After its last change, a page that has reached the present moves the position further anyway.
      if (fetched.next < page.changes.length || (page.throughTs ?? 0n) < change.ts || page.closing !== undefined) {
        this.#advance(part, { ts: change.ts, number: change.number });
      }
      this.#queue(fetched);
      if (seen !== undefined && scanned !== undefined) {
        return { token: part.token, change: seen };
      }
    }
    return undefined;
  }

  /** A page waits for its next turn. When it has been read its part goes on, or those behind it begin. */
  #queue(fetched: Fetched): void {
    const { part, page } = fetched;
    if (fetched.next < page.changes.length) {
      this.#fetched.push(fetched);
    } else if (page.closing === undefined) {
      part.hasPage = false;
      this.#pass(part, page);
      if (this.#pauseMs === 0 || !this.#tryPause(part, page)) {
        this.#walk.access.afterDelivery(part.askAgain);
      }
    } else {
      this.#finish(part, page.closing);
    }
  }

  /** Pauses a part that is busy and has reached the present. */
  #tryPause(part: Reading, page: ReplyOfType<'changes'>): boolean {
    const previousMs = part.readAtMs;
    part.readAtMs = this.#walk.access.clock.monoMs();
    const isBusy = page.changes.length * this.#pauseMs > PAUSE_CHANGES_MIN * (part.readAtMs - previousMs);
    part.isCatchingUp = isBusy || page.throughTs === undefined;
    if (!isBusy || page.throughTs === undefined) {
      return false;
    }
    this.#paused.add(part);
    if (!this.#hasPauseTimer) {
      this.#hasPauseTimer = true;
      this.#later(this.#pauseMs, () => {
        this.#hasPauseTimer = false;
        this.#paused.forEach((each) => this.#endPause(each));
      });
    }
    return true;
  }

  #endPause(part: Reading): void {
    if (this.#paused.delete(part)) {
      this.#ask(part);
    }
  }

  /** Moves a part to the end of a page whose changes have all been read. */
  #pass(part: Reading, { changes, throughTs: ts, watermarkTs = 0n, next }: ReplyOfType<'changes'>): void {
    const after = ts === undefined ? next : behind(ts);
    if (after !== undefined && after.ts >= part.after.ts) {
      this.#advance(part, after);
    }
    part.watermarkTs = laterTs(part.watermarkTs, watermarkTs);
    this.#movedBy = changes.length === 0 ? 'heartbeat' : (this.#movedBy ?? 'changes');
  }

  #finish(part: Reading, closing: Closing): void {
    const { range } = this.#walk;
    const own = part.name;
    const { expected, recordedTs } = this.#setting;
    const children = childrenIn(range, closing);
    // A neighbour whose recording has ended is no parent. Its own reading tells the gap, too, but perhaps behind later changes.
    if (children.some((child) => child.openTs > recordedTs && !continues(child, range))) {
      this.#advance(part, behind(closing.endTs));
      this.#recover();
      return;
    }
    part.isActive = false;
    this.#parts.delete(own);
    const known = new Set(expected.map(nameOf));
    const fresh = children.filter((child) => !known.has(nameOf(child)));
    const waiting = [...expected, ...fresh.map(expectedOf)].map((child) => ({
      ...child,
      missing: child.missing.filter((name) => name !== own),
    }));
    this.#readAll(
      waiting.filter(({ missing }) => missing.length === 0).map((child) => ({ ...child, after: behind(child.openTs) })),
      { expected: waiting.filter(({ missing }) => missing.length > 0) },
    );
  }

  #advance(part: Reading, after: ChangePosition): void {
    part.after = after;
    if (this.#log.step(part.name, after)) {
      this.#note({ scanned: stillAhead(this.#setting.scanned, [...this.#parts.values()]) });
    }
  }

  // ------------------------------------------------------------------------------------------------- progress

  #isProgressDue(): boolean {
    const movedBy = this.#movedBy;
    if (movedBy === undefined) {
      return false;
    }
    this.#movedBy = undefined;
    const atMs = this.#walk.access.clock.monoMs();
    const last = this.#reported;
    const isDue =
      last === undefined ||
      atMs - last.atMs >= PROGRESS_MS ||
      (movedBy === 'heartbeat' && this.revision > last.revision);
    if (isDue) {
      this.#reported = { revision: this.revision, atMs };
    }
    return isDue;
  }

  /** The parts that may still have a change which a goal waits for. */
  #partsBefore({ ts, key }: Goal): readonly Reading[] {
    const parts = [...this.#parts.values()];
    const holders = key === undefined ? [] : parts.filter((part) => rangeContains(part, key));
    return (holders.length > 0 ? holders : parts).filter((part) => completeTs(part) < ts);
  }

  /** Asks the leader how far a part is complete, without waiting for its long poll. Changes still come with that poll. */
  #probe(part: Reading): void {
    this.#endPause(part);
    if (part.isCatchingUp || part.isProbed || part.hasPage || !part.isActive) {
      return;
    }
    const { access, range, signal } = this.#walk;
    part.isProbed = true;
    access.page(part, part.after, 0, { range, signal, needsLeader: true }).then(
      (page) => {
        part.isProbed = false;
        const isEmpty = page.type === 'changes' && page.changes.length === 0 && page.closing === undefined;
        if (isEmpty && !part.hasPage && part.isActive) {
          this.#pass(part, { ...page, next: undefined });
          this.#wake();
        }
      },
      // The long poll meets the same failure, and decides what it means.
      () => {
        part.isProbed = false;
      },
    );
  }
}
