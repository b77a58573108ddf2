/**
 * Gives back the space of large values that were deleted or replaced. Writes do not read what they replace, so nobody knows
 * where that is: the patrol goes from file to file, and stays at home behind a round during which nothing was written.
 */
import { KIB } from '../../../base/units.ts';
import type { Clock } from '../../../env/clock.ts';
import { evacuate, isStagedIn, liveShare, type Sample, type ValueContext } from './evacuate.ts';
import { readLists } from './lists.ts';

/** So a value is copied less than once for each that dies. */
const LIVE_SHARE_MIN = 0.45;
/** Space is worth more copying once free space is below twice the reserve, and almost any once it is below the reserve. */
const LIVE_SHARE_MIN_NEAR_RESERVE = 0.7;
const LIVE_SHARE_MIN_WHEN_FULL = 0.97;
/**
 * A replica that leaves takes a small part of every file, and no later write frees the rest. Its bytes are therefore worth this much
 * copying, and so is all garbage on a disk that PD calls low on space, unless other files fill nearly all of that disk.
 */
const LIVE_SHARE_MIN_TO_SHRINK = 0.9;
const DISK_SHARE_MIN_TO_SHRINK = 1 / 16;
/** More replicas usually follow the first. Waiting for this many pauses after the last one copies each file only once. */
const RESTS_AFTER_REMOVAL = 5;
/** While large values keep arriving or a range is being deleted, more of a file soon dies. Waiting for that halves the work, and is allowed on a disk with much free space. */
const LIVE_SHARE_MIN_WHEN_BUSY = 0.25;
const BUSY_BYTES_PER_MS: number = KIB / 4;
const DISK_SHARE_MAX_WHEN_BUSY = 1 / 3;
/** The pause after a file, as a part of the pause between rounds. It grows with the time that the lists take to read. */
const REST_PER_FILE = 1 / 20;
const REST_PER_LIST = 1 / 8000;
const REST_PER_LIST_BYTE = 1 / 8_000_000;
/** Looks without a rest that each new file earns: however fast they come, a round ends before they have grown by a quarter. */
const LOOKS_PER_NEW_FILE = 4;

export class Patrol {
  readonly #ctx: ValueContext;
  readonly #clock: Clock;
  readonly #restMs: number;
  #rounds: Promise<void> | undefined;
  #wake: (() => void) | undefined;
  #liveShareMin = LIVE_SHARE_MIN;
  /** The bytes of removed replicas that have not been freed. `isPending` is false once a round has freed what it could. */
  #removed = { bytes: 0, dueMs: 0, isPending: false };
  #freeBytes = Infinity;
  #capacityBytes = Infinity;
  /** The bytes of large values that were written or deleted since a time, and whether the period before that was busy. */
  #period = { startMs: 0, bytes: 0, wasBusy: false };
  /** Counts the writes that may have replaced or deleted a value. */
  #changes = 0;
  /** The last sample of each file, and the count of changes before it. */
  readonly #samples = new Map<number, Sample & { readonly changes: number }>();
  #hasNews = false;
  #isStopped = false;

  constructor(ctx: ValueContext, clock: Clock, restMs: number) {
    this.#ctx = ctx;
    this.#clock = clock;
    this.#restMs = restMs;
    this.#period.startMs = clock.monoMs();
    // An earlier process may have ended before its round.
    this.noteWrite();
  }

  noteWrite(largeBytes: number = 0, changes: number = 0): void {
    this.#changes += changes;
    this.#period.bytes += largeBytes;
    if (this.#ctx.files.lengths.size > 0 && !this.#isStopped) {
      this.#hasNews = true;
      this.#rounds ??= this.#goRounds();
    }
  }

  /** The bytes of removed replicas that the next rounds are expected to free. */
  get reclaimableBytes(): number {
    return this.#removed.isPending ? Math.min(this.#removed.bytes, this.#ctx.files.bytes) : 0;
  }

  noteRemoved(bytes: number): void {
    const dueMs = this.#clock.monoMs() + RESTS_AFTER_REMOVAL * this.#restMs;
    this.#removed = { bytes: this.#removed.bytes + bytes, dueMs, isPending: true };
    this.noteWrite();
  }

  noteFreeSpace(
    freeBytes: number,
    reserveBytes: number,
    capacityBytes: number = Infinity,
    isLow: boolean = false,
  ): void {
    const before = this.#liveShareMin;
    const unlessLow = freeBytes < 2 * reserveBytes ? LIVE_SHARE_MIN_NEAR_RESERVE : LIVE_SHARE_MIN;
    const mustShrink = isLow && this.#ctx.files.bytes >= DISK_SHARE_MIN_TO_SHRINK * capacityBytes;
    const unlessFull = mustShrink ? LIVE_SHARE_MIN_TO_SHRINK : unlessLow;
    this.#liveShareMin = freeBytes < reserveBytes ? LIVE_SHARE_MIN_WHEN_FULL : unlessFull;
    this.#freeBytes = freeBytes;
    this.#capacityBytes = capacityBytes;
    if (this.#liveShareMin > before) {
      this.noteWrite();
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#wake?.();
    await this.#rounds;
  }

  async #goRounds(): Promise<void> {
    while (this.#hasNews && !this.#isStopped) {
      // Near the reserve, a store that frees space later than the other replicas can run out of it when they accept puts again.
      await this.#rest(this.#liveShareMin > LIVE_SHARE_MIN ? REST_PER_FILE : 1);
      this.#hasNews = false;
      const removed = this.#removed;
      const isDue = this.#isRemovalDue();
      await this.#round();
      removed.isPending &&= removed.bytes > 0 && !isDue;
      this.#hasNews ||= removed.isPending;
    }
    this.#rounds = undefined;
  }

  async #round(): Promise<void> {
    const { files } = this.#ctx;
    const { newest } = files;
    for (const [looks, file] of [...files.lengths.keys()].entries()) {
      if (this.#isStopped) {
        return;
      }
      // A file that cannot be read stays; whoever reads its values is told, and a failed write has poisoned the engine.
      const rest = await this.#look(file).catch(() => REST_PER_FILE);
      if (rest > 0 && looks >= (files.newest - newest) * LOOKS_PER_NEW_FILE) {
        await this.#rest(rest);
      }
    }
  }

  /** @returns the rest behind it */
  async #look(file: number): Promise<number> {
    const changes = this.#changes;
    const liveShareMin = Math.max(this.#liveShareMin, this.#isRemovalDue() ? LIVE_SHARE_MIN_TO_SHRINK : 0);
    const last = this.#samples.get(file);
    // A change kills at most one value, so few writes cannot have made a file worth rewriting.
    if (
      last !== undefined &&
      last.bytes === this.#ctx.files.lengths.get(file) &&
      last.share - (changes - last.changes) * last.valueShare >= liveShareMin
    ) {
      return REST_PER_FILE;
    }
    this.#samples.delete(file);
    const lists = await readLists(this.#ctx.database, file);
    const sample = (await isStagedIn(this.#ctx, lists)) ? undefined : await liveShare(this.#ctx, lists);
    const share = sample?.share ?? 1;
    if (sample !== undefined && share >= liveShareMin) {
      this.#samples.set(file, { ...sample, changes });
    }
    const isWorthIt = share < liveShareMin;
    const waits = this.#canWait() && liveShareMin === LIVE_SHARE_MIN && share >= LIVE_SHARE_MIN_WHEN_BUSY;
    if (isWorthIt && !waits && this.#mayCopy(share * (this.#ctx.files.lengths.get(file) ?? 0))) {
      const freedBytes = await evacuate(this.#ctx, file);
      this.#removed.bytes = Math.max(0, this.#removed.bytes - freedBytes);
      return 0;
    }
    this.#hasNews ||= isWorthIt;
    return lists.reduce((rest, { value }) => rest + REST_PER_LIST + value.length * REST_PER_LIST_BYTE, REST_PER_FILE);
  }

  #isRemovalDue(): boolean {
    return this.#removed.bytes > 0 && this.#clock.monoMs() >= this.#removed.dueMs;
  }

  #canWait(): boolean {
    const nowMs = this.#clock.monoMs();
    const periodMs = nowMs - this.#period.startMs;
    if (periodMs >= this.#restMs) {
      this.#period = { startMs: nowMs, bytes: 0, wasBusy: this.#period.bytes > periodMs * BUSY_BYTES_PER_MS };
    }
    const { bytes } = this.#ctx.files;
    const hasSpace = bytes <= DISK_SHARE_MAX_WHEN_BUSY * Math.min(this.#capacityBytes, bytes + this.#freeBytes);
    return this.#period.wasBusy && hasSpace;
  }

  /** A copy takes space before it frees any, and frees none while a reader pins the old file. It must not fill the disk. */
  #mayCopy(bytes: number): boolean {
    const isShort = this.#liveShareMin > LIVE_SHARE_MIN;
    return bytes === 0 || (2 * bytes <= this.#freeBytes && !(isShort && this.#ctx.files.readers.hasPinnedFiles));
  }

  #rest(share: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#clock.setTimer(share * this.#restMs, resolve, 'value-gc');
      this.#wake = () => {
        this.#clock.clearTimer(timer);
        resolve();
      };
      if (this.#isStopped) {
        this.#wake();
      }
    });
  }
}
