/**
 * A watch of a key range, for as long as somebody reads it. Each part of the history is read by a long poll of its own; one
 * page of it waits here until it is read, so a slow reader holds nobody up and costs no memory. A part that ends names the
 * parts behind it; they begin when all that lie before them have been read, and so every key has its changes in order.
 */
import { onAbort } from '../base/abort.ts';
import type { KeyRange } from '../base/key-range.ts';
import type { TimerId } from '../env/clock.ts';
import { behind, type ChangePosition, clip, type RawChange } from './change.ts';
import { type Closing, type HistoryAccess, nameOf, type ReplyOfType, tokenOf } from './history.ts';
import { regionKeys, type Walk } from './lanes.ts';
import {
  type Beginning,
  type Child,
  childrenIn,
  continues,
  findBeginning,
  type Known,
  type LayoutContext,
  recordAll,
} from './layout.ts';
import { type Pace, paceOf, WIDE_FROM_PARTS, waitMsOf } from './pace.ts';
import { decodePosition, type Expected, markOf, type Reached, stillAhead } from './position.ts';
import { type Moment, NO_SETTING, ProgressLog, type Setting } from './progress-log.ts';
import { passScanned, type Scanned } from './scanned.ts';
import type { StartPoint } from './source.ts';

export type WatchStart = StartPoint | { readonly type: 'position'; readonly position: string };

export interface WatchOptions {
  readonly access: HistoryAccess;
  readonly range: KeyRange;
  readonly start: WatchStart;
  readonly keepsPrevious: boolean;
  readonly signal: AbortSignal | undefined;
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
}

/** An answer that was not read to its end yet. */
interface Fetched {
  readonly part: Reading;
  readonly page: ReplyOfType<'changes'>;
  next: number;
}

const expectedOf = ({ parents, ...part }: Child): Expected => ({ ...part, missing: parents.map(nameOf) });

export class RawWatch {
  readonly #walk: Walk;
  readonly #keepsPrevious: boolean;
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
  #failure: { readonly cause: unknown } | undefined;
  /** Resolves when every region of the range records its changes: whatever is written from then on is seen. */
  readonly ready: Promise<void>;

  constructor({ access, range, start, keepsPrevious, signal }: WatchOptions) {
    this.#walk = { access, range, signal: this.#stopped.signal };
    this.#keepsPrevious = keepsPrevious;
    this.#forgetSignal =
      signal === undefined ? undefined : onAbort(signal, () => this.#fail(access.error('aborted', signal.reason)));
    // While one waits for the signal, those who come and go with every page cost next to nothing.
    onAbort(this.ended, () => this.#onEnded());
    this.ready = this.#begin(start);
    // Who reads hears of it, too; nobody has to look at both.
    this.ready.catch((cause: unknown) => this.#fail(cause));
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

  /** The next change; undefined when the watch was closed. */
  async next(): Promise<WatchedChange | undefined> {
    while (!this.#isEnded) {
      const change = this.#take();
      if (change !== undefined) {
        return change;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    if (this.#failure !== undefined) {
      throw this.#failure.cause;
    }
    return undefined;
  }

  close(): void {
    this.#isEnded = true;
    this.#stopped.abort();
  }

  #onEnded(): void {
    this.#forgetSignal?.();
    for (const timer of this.#timers) {
      this.#walk.access.clock.clearTimer(timer);
    }
    this.#wake();
  }

  #fail(cause: unknown): void {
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
    return { ...this.#walk, terms: { keepsPrevious: this.#keepsPrevious, retentionMs, forMs } };
  }

  async #begin(start: WatchStart): Promise<void> {
    if (start.type === 'position') {
      await this.#resume(start.position);
    } else {
      const { reached, waiting, recordedTs } = await this.#find(start);
      this.#readAll(reached, { expected: waiting.map(expectedOf), recordedTs, rangeMark: markOf(this.#walk.range) });
    }
    this.#later(this.#pace.renewMs, () => this.#renew());
  }

  async #resume(position: string): Promise<void> {
    const { access, range } = this.#walk;
    const progress = decodePosition(position);
    const rangeMark = markOf(range);
    if (progress === undefined || (progress.rangeMark ?? rangeMark) !== rangeMark) {
      throw access.error(progress === undefined ? 'no-position' : 'other-range');
    }
    const { reached, othersAfterTs: ts, ...setting } = progress;
    // With all parts listed this only renews the recording.
    const found = await this.#find(ts === undefined ? { type: 'now' } : { type: 'time', ts }, progress);
    this.#readAll(ts === undefined ? reached : found.reached, { ...setting, rangeMark });
  }

  async #find(from: StartPoint, known?: Known): Promise<Beginning> {
    this.#pace = paceOf((await regionKeys(this.#walk, WIDE_FROM_PARTS)).length);
    const found = await findBeginning(this.#layout, from, known);
    if (found === 'gap') {
      throw this.#walk.access.error('gap');
    }
    return found;
  }

  #renew(failures: number = 0): void {
    this.#pace = paceOf(this.#parts.size);
    recordAll(this.#layout).then(
      () => this.#later(this.#pace.renewMs, () => this.#renew()),
      (cause: unknown) => this.#retry(cause, failures, () => this.#renew(failures + 1)),
    );
  }

  #retry(cause: unknown, failures: number, again: () => void): void {
    const delayMs = this.#walk.access.retryMs(cause, failures);
    if (delayMs === undefined) {
      this.#fail(cause);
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
      const reading: Reading = { start, end, openTs, regionId, after, name: nameOf(part), token: tokenOf(part) };
      this.#parts.set(reading.name, reading);
      return reading;
    });
    for (const reading of readings) {
      this.#ask(reading);
    }
    this.#note(changed);
  }

  #ask(part: Reading, failures: number = 0): void {
    const { access } = this.#walk;
    if (this.#isEnded) {
      return;
    }
    const waitMs = waitMsOf(this.#pace, this.#parts.size, part.regionId);
    access.page(part, part.after, waitMs, this.ended).then(
      (page) => {
        if (page.type === 'forgotten') {
          this.#fail(access.error('gap'));
        } else {
          this.#queue({ part, page, next: 0 });
          this.#wake();
        }
      },
      // Whatever failed, the history is where it was.
      (cause: unknown) => this.#retry(cause, failures, () => this.#ask(part, failures + 1)),
    );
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
      this.#advance(part, { ts: change.ts, number: change.number });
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
      if (page.throughTs !== undefined && page.throughTs >= part.after.ts) {
        this.#advance(part, behind(page.throughTs));
      }
      // First the change is delivered, to all watches that share the page.
      this.#walk.access.clock.defer(() => this.#ask(part), 'client-watch');
    } else {
      this.#finish(part.name, page.closing);
    }
  }

  #finish(own: string, closing: Closing): void {
    const { access, range } = this.#walk;
    const { expected, recordedTs } = this.#setting;
    const children = childrenIn(range, closing);
    // A neighbour whose recording has ended is no parent. Its own reading tells the gap, too, but perhaps behind later changes.
    if (children.some((child) => child.openTs > recordedTs && !continues(child, range))) {
      this.#fail(access.error('gap'));
      return;
    }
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
}
