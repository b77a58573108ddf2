/**
 * The store's own log for Raft entries and promises; the file to read first. Most entries are deleted within seconds and
 * never read, so they do not pass through the database.
 *
 * ```text
 * a batch of nothing but entries and promises ─► one record, one synced write ─► places, in memory
 * any other batch with such keys (split, snapshot, destruction, cut of a log) ─► the database, atomically with a note:
 *                                                           "records up to number n do not count for these keys"
 * the oldest segment ─► what still counts goes to the database ─► the head moves ─► the file is used again
 * ```
 */
import type { RegionId } from '../../../base/ids.ts';
import type { KeyRange } from '../../../base/key-range.ts';
import { MIB } from '../../../base/units.ts';
import type { Clock, TimerId } from '../../../env/clock.ts';
import { addAsItIs, addSealed, type CopyingBatch } from '../../checksum.ts';
import { isRaftKey } from '../../keyspace.ts';
import type { Directory } from '../directory.ts';
import type { Limits } from '../limits.ts';
import type { DatabaseBatch, Exclusively } from '../numbered-writes.ts';
import { numberInKey, ownKey, packList } from '../own-records.ts';
import { WriteMemory } from '../write-memory.ts';
import { type Head, putHead } from './head.ts';
import type { Place } from './place-table.ts';
import { keyOf, Places } from './places.ts';
import { type Puts, recordBytes, writeRecord } from './record.ts';
import { type Segment, Segments } from './segments.ts';

/** A segment of which no more counts goes at once. */
const LIVE_SHARE_MAX = 1 / 32;
/** A log that grows by this share of a segment in `quietMs` is in use. Its entries will be deleted soon, so copies would only fill the memtable. */
const IN_USE_SHARE = 1 / 16;
const STEP_BYTES: number = 2 * MIB;

export interface JournalOptions {
  readonly directory: Directory;
  readonly clock: Clock;
  readonly limits: Limits;
  readonly head: Head;
  readonly exclusively: Exclusively;
  /** Runs `work` in the place of an append. */
  readonly betweenAppends: (work: () => Promise<void>) => Promise<void>;
  readonly onFailure: (error: unknown) => void;
}

export class Journal {
  readonly #options: JournalOptions;
  readonly #segments: Segments;
  readonly #places = new Places();
  readonly #memory = new WriteMemory();
  /** Keys of the notes in the database. */
  readonly #notes: Uint8Array[] = [];
  #quietTimer: TimerId;
  #noteCount = 0;
  /** As the database has it. */
  #first: number;
  #last: number;
  #isQuiet = false;
  /** The bytes appended since the quiet timer was set. */
  #recentBytes = 0;
  #tidying: Promise<void> | undefined;
  /** The first record of the newest segment whose regions {@link takeOldLogs} has returned. */
  #reportedFirst = 0;

  constructor(options: JournalOptions) {
    this.#options = options;
    this.#segments = new Segments(options.directory, options.limits);
    this.#first = options.head.first;
    this.#last = options.head.last;
    this.#quietTimer = this.#setQuietTimer();
  }

  /** Number of the last durable record. */
  get last(): number {
    return this.#last;
  }

  get fileBytes(): number {
    return this.#segments.fileBytes;
  }

  /** Segments come faster than they go. */
  get isFull(): boolean {
    return this.#segments.inUse.length > 2 * this.#options.limits.segmentsMax;
  }

  /** Returns the regions with live records in the segments that have passed half of their way to retirement since the last call. */
  takeOldLogs(): ReadonlySet<RegionId> {
    const regions = new Set<RegionId>();
    for (const segment of this.#segments.inUse.slice(0, -Math.ceil(this.#options.limits.segmentsMax / 2))) {
      if (segment.first > this.#reportedFirst) {
        this.#reportedFirst = segment.first;
        for (const { region } of this.#places.of(segment)) {
          regions.add(region);
        }
      }
    }
    return regions;
  }

  /** One call at a time. */
  async append(batches: readonly Puts[], databaseBatch: number): Promise<void> {
    const number = this.#last + 1;
    let segment = this.#segments.inUse.at(-1);
    if (segment === undefined || segment.end >= this.#options.limits.segmentBytes) {
      segment = await this.#segments.begin(number);
      this.#isQuiet = false;
      this.#options.clock.clearTimer(this.#quietTimer);
      this.#quietTimer = this.#setQuietTimer();
      this.#tidy();
    }
    const bytes = recordBytes(batches);
    const out = this.#memory.take(this.#segments.withZerosAhead(segment, bytes));
    const items = writeRecord(out, this.#options.head.salt, { number, databaseBatch }, batches);
    await segment.file.write(out, segment.end);
    this.#places.add(segment, segment.end, items);
    segment.fileBytes = Math.max(segment.fileBytes, segment.end + out.length);
    segment.end += bytes;
    this.#recentBytes += bytes;
    this.#last = number;
  }

  /** The sealed value; undefined if the database is to be asked. */
  read(key: Uint8Array): Uint8Array | undefined {
    const place = isRaftKey(key) ? this.#places.get(key) : undefined;
    return place && place.segment.file.readSync(place.offset, place.length);
  }

  keysOf(range: KeyRange): Uint8Array[] {
    return this.#places.keysOf(range);
  }

  /** Commits a batch that puts or deletes `raftKeys`. If there are any, nothing may be appended meanwhile. */
  async commitBeside(batch: DatabaseBatch, raftKeys: readonly Uint8Array[]): Promise<void> {
    const superseded = raftKeys.filter((key) => this.#places.get(key) !== undefined);
    if (superseded.length > 0) {
      const note = ownKey('superseded', this.#last, this.#noteCount++);
      this.#notes.push(note);
      addSealed(batch, note, packList(superseded));
    }
    this.#putHead(batch, this.#first);
    await batch.commit();
    if (superseded.length > 0) {
      superseded.forEach((key) => this.#places.delete(this.#places.get(key)));
      this.#tidy();
    }
  }

  /** Once the engine takes no more writes. */
  async close(): Promise<void> {
    this.#options.clock.clearTimer(this.#quietTimer);
    await this.#tidying;
    await this.#segments.close();
  }

  #setQuietTimer(): TimerId {
    this.#recentBytes = 0;
    return this.#options.clock.setTimer(this.#options.limits.quietMs, () => this.#onQuiet(), 'journal-quiet');
  }

  #onQuiet(): void {
    this.#isQuiet = this.#recentBytes < this.#options.limits.segmentBytes * IN_USE_SHARE;
    this.#quietTimer = this.#setQuietTimer();
    this.#tidy();
    if (this.#isQuiet && this.#places.count > this.#options.limits.quietPlacesMax) {
      this.#options.betweenAppends(() => this.#endSegment()).catch(this.#options.onFailure);
    }
  }

  async #endSegment(): Promise<void> {
    if ((this.#segments.inUse.at(-1)?.end ?? 0) > 0) {
      await this.#segments.begin(this.#last + 1);
      this.#tidy();
    }
  }

  #putHead(batch: CopyingBatch, first: number): void {
    putHead(batch, { salt: this.#options.head.salt, first, last: this.#last });
  }

  #tidy(): void {
    this.#tidying ??= this.#retireDue()
      .catch(this.#options.onFailure)
      .finally(() => {
        this.#tidying = undefined;
      });
  }

  async #retireDue(): Promise<void> {
    const { inUse } = this.#segments;
    const { segmentsMax, placesMax } = this.#options.limits;
    for (let [oldest, next] = inUse; oldest !== undefined && next !== undefined; [oldest, next] = inUse) {
      const isUrged = this.#isQuiet || inUse.length > segmentsMax || this.#places.count > placesMax;
      if (!isUrged && oldest.liveBytes > oldest.end * LIVE_SHARE_MAX) {
        return;
      }
      await this.#retire(oldest, next);
    }
    if (this.#isQuiet) {
      await this.#segments.removeSpares(0);
    }
  }

  async #retire(segment: Segment, next: Segment): Promise<void> {
    const rest = this.#places.of(segment);
    while (this.#first < next.first) {
      await this.#options.exclusively((batch) =>
        moveStep(rest, batch, this.#options.limits.retireStepKeys) ? batch.commit() : this.#beginAt(batch, next.first),
      );
    }
    // Not before the head has moved: until then whoever deletes one of them has to leave a note.
    this.#places.forget(segment);
    await this.#segments.retireOldest();
  }

  async #beginAt(batch: DatabaseBatch, first: number): Promise<void> {
    this.#putHead(batch, first);
    const needed = this.#notes.findIndex((note) => numberInKey(note, 0) >= first);
    for (const note of this.#notes.splice(0, needed < 0 ? this.#notes.length : needed)) {
      batch.del(note);
    }
    await batch.commit();
    // Not before: behind a failed write appends that were accepted still go on, and would use the file again.
    this.#first = first;
  }
}

/**
 * Adds to the batch what still counts of the places that come next, with one read for all of them.
 * @param rest of one segment
 * @returns whether more may be left
 */
function moveStep(rest: Iterator<Place, undefined>, batch: CopyingBatch, keysMax: number): boolean {
  const step: Place[] = [];
  let isFull = false;
  for (let place = rest.next().value; place !== undefined; place = isFull ? undefined : rest.next().value) {
    step.push(place);
    isFull = step.length >= keysMax || place.offset - (step[0] as Place).offset >= STEP_BYTES;
  }
  const [first, last] = [step[0], step.at(-1)];
  if (first !== undefined && last !== undefined) {
    const { buffer, byteOffset } = first.segment.file.readSync(first.offset, last.offset + last.length - first.offset);
    for (const place of step) {
      const at = place.offset - first.offset;
      // With its seal: damage is found by whoever reads it.
      addAsItIs(batch, keyOf(place), new Uint8Array(buffer, byteOffset + at, place.length));
    }
  }
  return isFull;
}
