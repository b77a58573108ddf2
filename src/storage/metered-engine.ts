/**
 * The engine as one call of a client sees it. Handlers get no other, so they cannot read without being charged. Each page waits for the
 * caller's turn and for memory, and stays charged until the reply is sent or the handler releases it.
 *
 * A read of a few keys first tries a batch that all callers share. That batch cannot wait, because it has no snapshot. If it has no
 * memory, the read fails with {@link RepeatReadError}, and its repetition reads in pages.
 */
import { toLatin1 } from '../base/bytes.ts';
import { dataKey } from '../engine/keyspace.ts';
import {
  type AdmitRead,
  type EngineSnapshot,
  type ReadEngine,
  ReadRefusedError,
  type ScanOptions,
  type ScanPage,
  type WriteObserver,
} from '../env/engine.ts';
import { bytesOfPage, bytesOfValues, keyPages, memoryOf, withSnapshot } from './pages.ts';
import type { ReadBatcher, ReadDone } from './read-batcher.ts';
import { WriteBuffer } from './values.ts';

/** The SDK's largest request in a versioned region reads this many records. */
const BATCHED_KEYS_MAX = 1024;
/** The records of a page are converted without a pause. */
const PAGE_RECORDS_MAX = 1024;

type Values = (Uint8Array | undefined)[];

export interface ReadSize {
  readonly records: number;
  readonly bytes: number;
}

/** The time and the memory of one call. */
export interface Meter {
  readonly heldBytes: number;
  /** A read of several keys whose values are larger is refused permanently. */
  readonly readBytesMax: number;
  /** Runs one bounded read in the caller's turn. */
  step<T>(read: () => Promise<T>, sizeOf: (result: T) => ReadSize): Promise<T>;
  tryTake(bytes: number): boolean;
  /** Waits for memory. It rejects with {@link ReadRefusedError} if the call cannot wait any longer. */
  take(bytes: number): Promise<void>;
  /** Counts memory that is in use already. */
  add(bytes: number): void;
  release(bytes: number): void;
  /** Whether a read of so many keys would probably not fit into the shared batch. */
  expectsLargeRead(keys: number): boolean;
  notePointRead(keys: number, bytes: number): void;
  noteBytesRead(bytes: number): void;
}

/** The read must ask its region for a new permission, and try again. That happens at most once in a call. */
export class RepeatReadError extends ReadRefusedError {}

// These only steer a read, and a flood would capture thousands of stack traces in one turn.
const REPEAT = new RepeatReadError();
const NO_MEMORY = new ReadRefusedError();

const sizeOfPage = (page: ScanPage): ReadSize => ({ records: page.entries.length, bytes: bytesOfPage(page) });
const sizeOfValues = (values: Values): ReadSize => ({ records: values.length, bytes: bytesOfValues(values) });

export class MeteredEngine implements ReadEngine {
  readonly #batcher: ReadBatcher;
  readonly #meter: Meter;
  #wasBatchRefused = false;
  #pinnedBytes = 0;

  constructor(batcher: ReadBatcher, meter: Meter) {
    this.#batcher = batcher;
    this.#meter = meter;
  }

  get observers(): WriteObserver[] {
    return this.#batcher.engine.observers;
  }

  get heldBytes(): number {
    return this.#meter.heldBytes;
  }

  snapshot(): EngineSnapshot {
    return this.#batcher.engine.snapshot();
  }

  /** It cannot wait, so it is only for small records that describe a region. */
  getSync(key: Uint8Array): Uint8Array | undefined {
    const value = this.#batcher.engine.getSync(key);
    this.#meter.add(value?.length ?? 0);
    return value;
  }

  async get(key: Uint8Array, snapshot?: EngineSnapshot): Promise<Uint8Array | undefined> {
    return (await this.getMany([key], snapshot))[0];
  }

  getMany(keys: readonly Uint8Array[], snapshot?: EngineSnapshot, admit?: AdmitRead): Promise<Values> {
    if (snapshot === undefined) {
      return this.#mayBatch(keys.length)
        ? this.#readBatched(keys)
        : withSnapshot(this, (view) => this.getMany(keys, view.snapshot, admit));
    }
    if (admit === undefined) {
      return this.#readInPages(keys, snapshot);
    }
    const read = (charge: AdmitRead): Promise<Values> =>
      this.#batcher.engine.getMany(keys, snapshot, (bytes) => {
        admit(bytes);
        charge(bytes);
      });
    return this.#readPage(read, sizeOfValues);
  }

  scan(options: ScanOptions): Promise<ScanPage> {
    const limit = Math.min(options.limit, PAGE_RECORDS_MAX);
    return options.snapshot === undefined
      ? withSnapshot(this, ({ snapshot }) => this.scan({ ...options, snapshot }))
      : this.#readPage((admit) => this.#batcher.engine.scan({ ...options, limit, admit }), sizeOfPage);
  }

  /** Reads the value of a user key as of the current turn. */
  readValue(key: Uint8Array, done: ReadDone): void {
    if (this.#mayBatch(1)) {
      this.#batcher.get(dataKey(key), (stored, failure) => {
        if (failure === undefined && this.#chargeBatched(1, stored?.length ?? 0)) {
          done(stored, undefined);
        } else {
          this.#failBatched(failure ?? NO_MEMORY).catch((cause: unknown) => done(undefined, cause as Error));
        }
      });
    } else {
      this.get(dataKey(key)).then(
        (stored) => done(stored, undefined),
        (failure: unknown) => done(undefined, failure as Error),
      );
    }
  }

  /** Reads the values of user keys as of the current turn. The writes in the buffers take precedence over the engine. */
  async readValues(keys: readonly Uint8Array[], buffers?: readonly WriteBuffer[]): Promise<Values> {
    if (buffers === undefined) {
      return this.getMany(keys.map(dataKey));
    }
    const fresh = keys.map((key) => WriteBuffer.newestIn(buffers, toLatin1(key)));
    const freshBytes = fresh.reduce((sum, write) => sum + (write?.value?.length ?? 0), 0);
    this.checkSize(keys, freshBytes);
    const rest = keys.filter((_, i) => fresh[i] === undefined);
    const reading = this.getMany(rest.map(dataKey));
    if (rest.length > 0 && rest.length < keys.length) {
      // A later write of this turn must not show in the engine while the buffers lack it.
      this.#batcher.flush();
    }
    const stored = await reading;
    await this.take(freshBytes);
    let next = 0;
    return fresh.map((write) => (write === undefined ? stored[next++] : write.value));
  }

  /** Reads stored keys as of the current turn, and keeps only a small summary of each record. Their size therefore has no limit. */
  async summarize<T>(keys: readonly Uint8Array[], summaryOf: (stored: Uint8Array | undefined) => T): Promise<T[]> {
    if (this.#mayBatch(keys.length)) {
      return (await this.#readBatched(keys)).map(summaryOf);
    }
    return withSnapshot(this, async (view) => {
      const summaries: T[] = [];
      for await (const page of keyPages(view, keys)) {
        summaries.push(...page.map(summaryOf));
        this.release(bytesOfValues(page));
        // The loops still refer to this page while they wait for the next one.
        page.fill(undefined);
      }
      return summaries;
    });
  }

  /** Takes the memory for the present values of user keys, which applying a write will read for its reply. */
  async reserveValues(keys: readonly Uint8Array[]): Promise<void> {
    await withSnapshot(this, ({ snapshot }) => this.getMany(keys.map(dataKey), snapshot));
  }

  /** Charges a part of the reply that does not come from the engine. Returns false if there is no memory for it now. */
  tryTake(bytes: number): boolean {
    return this.#meter.tryTake(bytes);
  }

  /** Like {@link tryTake}, but it waits. @throws ReadRefusedError */
  take(bytes: number): Promise<void> {
    return this.#meter.take(bytes);
  }

  release(bytes: number): void {
    this.#meter.release(bytes);
  }

  /** Releases what the call has read so far, except for the records that it still refers to. */
  keepOnly(records: number, bytes: number): void {
    this.#meter.release(this.#meter.heldBytes - this.#pinnedBytes - memoryOf(records, bytes));
  }

  /** Exempts so many of the charged bytes from {@link keepOnly}. */
  pin(bytes: number): void {
    this.#pinnedBytes += bytes;
  }

  /** Releases everything that the call has read, before it reads again. */
  releaseAll(): void {
    this.#pinnedBytes = 0;
    this.keepOnly(0, 0);
  }

  /** Waits for the caller's next turn. @throws ReadRefusedError if the caller has gone */
  async nextTurn(): Promise<void> {
    await this.#meter.step(() => Promise.resolve([]), sizeOfValues);
  }

  #mayBatch(keys: number): boolean {
    return !this.#wasBatchRefused && keys <= BATCHED_KEYS_MAX && !this.#meter.expectsLargeRead(keys);
  }

  #readBatched(keys: readonly Uint8Array[]): Promise<Values> {
    return this.#batcher.getMany(keys).then(
      (values) =>
        keys.length === 0 || this.#chargeBatched(keys.length, bytesOfValues(values))
          ? values
          : this.#failBatched(NO_MEMORY),
      (failure: unknown) => this.#failBatched(failure),
    );
  }

  #chargeBatched(keys: number, bytes: number): boolean {
    this.#meter.notePointRead(keys, bytes);
    this.#meter.noteBytesRead(bytes);
    return this.#meter.tryTake(memoryOf(keys, bytes));
  }

  async #failBatched(failure: unknown): Promise<never> {
    if (!(failure instanceof ReadRefusedError)) {
      throw failure;
    }
    this.#wasBatchRefused = true;
    // Hundreds of reads fail together, so each waits for its turn before it is repeated.
    await this.nextTurn();
    throw REPEAT;
  }

  /** Refuses a read whose values are too large. One user key has two records in a versioned region, and its reader cannot ask for less. */
  checkSize(keys: readonly Uint8Array[], bytes: number): void {
    if (keys.length > 2 && bytes > this.#meter.readBytesMax) {
      throw new ReadRefusedError(bytes);
    }
  }

  async #readInPages(keys: readonly Uint8Array[], snapshot: EngineSnapshot): Promise<Values> {
    const values: Values = [];
    let bytes = 0;
    const check = (nextBytes: number): void => this.checkSize(keys, bytes + nextBytes);
    for await (const page of keyPages({ engine: this, snapshot }, keys, check)) {
      values.push(...page);
      bytes += bytesOfValues(page);
      check(0);
      this.#meter.notePointRead(values.length, bytes);
    }
    return values;
  }

  /** The size of a page is known only inside the engine. Without memory for it, the read ends there, waits, and is repeated. */
  async #readPage<T>(read: (admit: AdmitRead) => Promise<T>, sizeOf: (result: T) => ReadSize): Promise<T> {
    const meter = this.#meter;
    let takenBytes = 0;
    let missingBytes = 0;
    const admit = (bytes: number): void => {
      if (!meter.tryTake(bytes - takenBytes)) {
        missingBytes = bytes - takenBytes;
        throw NO_MEMORY;
      }
      takenBytes = Math.max(takenBytes, bytes);
    };
    const charge = (result: T): ReadSize => {
      const size = sizeOf(result);
      const bytes = memoryOf(size.records, size.bytes);
      meter.noteBytesRead(size.bytes);
      if (takenBytes === 0) {
        admit(bytes);
      }
      meter.add(bytes - takenBytes);
      return size;
    };
    for (;;) {
      try {
        return await meter.step(() => read(admit), charge);
      } catch (failure) {
        if (missingBytes === 0) {
          meter.release(takenBytes);
          throw failure;
        }
      }
      await meter.take(missingBytes);
      takenBytes += missingBytes;
      missingBytes = 0;
    }
  }
}
