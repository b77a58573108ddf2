/** The way of a batch to the disk: into the journal, or into the database with its large values beside it. */
import { LatencyHistogram } from '../../base/histogram.ts';
import type { StoredPair } from '../../codec/pair-frame.ts';
import { sleep } from '../../env/clock.ts';
import { EngineClosedError, type WriteFigures, type WriteOrder } from '../../env/engine.ts';
import { addSealed } from '../checksum.ts';
import type { EngineGate } from '../engine-gate.ts';
import { familyOf } from '../families.ts';
import { isRaftKey, isStagingKey } from '../keyspace.ts';
import type { EngineWriteBatch } from '../write-batch.ts';
import { type WriteGroup, WriteQueue } from '../write-queue.ts';
import type { CachedReads } from './cache/cached-reads.ts';
import type { Directory } from './directory.ts';
import { type Head, putHead } from './journal/head.ts';
import { Journal } from './journal/journal.ts';
import { Lanes } from './lanes.ts';
import type { Limits } from './limits.ts';
import { nativeErrorMessage } from './native.ts';
import { type Exclusively, NumberedWrites } from './numbered-writes.ts';
import { putFormat } from './open.ts';
import type { Platform } from './platform.ts';
import type { OpenedDatabase } from './recovery.ts';
import { Patrol } from './values/patrol.ts';
import { BlockBatch, InstallBatch } from './values/staged.ts';
import { ValueFiles } from './values/value-files.ts';

/** A larger group is copied into LevelDB's batch over several turns of the event loop. */
const RECORDS_PER_TURN = 1024;
/** A larger group would displace the records that are in use. */
const KEPT_RECORDS_MAX = 4096;

/**
 * Every replica reads a lock again for its commit, and the state and the value of a key for its next change. Nothing is read again
 * after garbage collection, or after plain writes that store only key states without locks.
 */
const hasTransactions = ({ keys, values }: EngineWriteBatch): boolean =>
  values.some((value, i) => {
    const family = familyOf(keys[i] as Uint8Array);
    return value !== undefined && family?.needsVersioning === true && family.isKey?.(value.length) !== false;
  });

export class LevelWriter {
  readonly values: ValueFiles;
  readonly #platform: Platform;
  readonly #directory: Directory;
  readonly #limits: Limits;
  readonly #gate: EngineGate;
  readonly #cached: CachedReads;
  readonly #batch: NumberedWrites;
  readonly #toDatabase: WriteQueue;
  readonly #toJournal: WriteQueue;
  readonly #lanes: Lanes;
  readonly collector: Patrol | undefined;
  readonly #exclusively: Exclusively = (work) => this.#toDatabase.alone(() => work(this.#batch));
  #journal: Journal | undefined;
  #lastAppend: Promise<void> | undefined;

  constructor(
    { platform, directory, database, lastNumber, head, valueFiles }: OpenedDatabase,
    gate: EngineGate,
    limits: Limits,
    cached: CachedReads,
  ) {
    const nowMs = (): number => platform.clock.monoMs();
    const syncs = new LatencyHistogram();
    this.values = new ValueFiles(directory, valueFiles, limits);
    this.#platform = platform;
    this.#directory = directory;
    this.#limits = limits;
    this.#gate = gate;
    this.#cached = cached;
    this.#batch = new NumberedWrites(database, lastNumber, limits.memtableBytes);
    this.#toDatabase = new WriteQueue(gate, () => this.#databaseGroup(), nowMs, syncs);
    this.#toJournal = new WriteQueue(gate, () => this.#journalGroup(), nowMs, syncs, 'at-once');
    this.#lanes = new Lanes({
      leadBytesMax: limits.leadBytesMax,
      hasJournal: () => this.#journal?.isFull === false,
      toJournal: (batch) => {
        this.#lastAppend = this.#toJournal.write(batch);
        return this.#lastAppend;
      },
      toDatabase: (batch) => this.#toDatabase.write(batch, this.#lastAppend),
    });
    const ctx = { database, files: this.values, exclusively: this.#exclusively, stepBytes: limits.rewriteStepBytes };
    this.collector =
      limits.patrolRestMs === Infinity ? undefined : new Patrol(ctx, platform.clock, limits.patrolRestMs);
    this.#journal = head && this.#openJournal(head);
  }

  /** Undefined in the first format. */
  get journal(): Journal | undefined {
    return this.#journal;
  }

  get figures(): WriteFigures {
    const [database, journal] = [this.#toDatabase.figures, this.#toJournal.figures];
    return {
      syncs: database.syncs,
      pendingMs: Math.max(database.pendingMs, journal.pendingMs),
      waiting: database.waiting + journal.waiting + this.#lanes.held,
    };
  }

  get isChangingDatabase(): boolean {
    return this.#batch.isInFlight;
  }

  get bytesWritten(): number {
    return this.#toDatabase.bytesWritten + this.#toJournal.bytesWritten;
  }

  get lastWrite(): number {
    return this.#batch.acknowledged + (this.#journal?.last ?? 0);
  }

  write(batch: EngineWriteBatch, order: WriteOrder): Promise<void> {
    batch.assertUnwritten();
    return this.#lanes.write(batch, order);
  }

  blockOf(stagingKey: Uint8Array, pairs: readonly StoredPair[]): BlockBatch {
    return new BlockBatch(stagingKey, pairs, (key, value) => this.isLarge(key, value));
  }

  isLarge(key: Uint8Array, value: Uint8Array): boolean {
    return value.length >= this.#limits.largeValueBytes && familyOf(key)?.usesValueFiles === true;
  }

  async raiseFormat(format: 2 | 3): Promise<void> {
    const isReached = (): boolean => (format === 2 ? this.#journal !== undefined : this.values.storesExpiries);
    if (isReached()) {
      return;
    }
    await this.#exclusively(async (batch) => {
      if (isReached()) {
        return;
      }
      const head = this.#journal === undefined ? { salt: this.#platform.newSalt(), first: 1, last: 0 } : undefined;
      putFormat(batch, format);
      if (head !== undefined) {
        putHead(batch, head);
      }
      await batch.commit();
      this.#journal ??= head && this.#openJournal(head);
      this.values.storesExpiries = format === 3;
    });
  }

  /** Closes the gate, and waits for what was accepted. */
  async stop(): Promise<void> {
    this.#lanes.flush();
    this.#gate.startClosing();
    await Promise.all([this.collector?.stop(), this.#toJournal.whenIdle(), this.#toDatabase.whenIdle()]);
  }

  /** Once nobody reads. */
  async close(): Promise<void> {
    await this.#journal?.close();
    await this.values.close();
  }

  #openJournal(head: Head): Journal {
    return new Journal({
      directory: this.#directory,
      clock: this.#platform.clock,
      limits: this.#limits,
      head,
      exclusively: this.#exclusively,
      betweenAppends: (work) => this.#toJournal.alone(work),
      onFailure: (error) => {
        if (!(error instanceof EngineClosedError)) {
          this.#gate.poison(`a file of the journal cannot be released: ${nativeErrorMessage(error)}`, error);
        }
      },
    });
  }

  #journalGroup(): WriteGroup {
    return collecting((batches) => (this.#journal as Journal).append(batches, this.#batch.acknowledged));
  }

  #databaseGroup(): WriteGroup {
    return collecting(async (batches) => {
      await this.#commit(batches);
      this.#cached.settle();
      if (batches.reduce((sum, { count }) => sum + count, 0) <= KEPT_RECORDS_MAX && batches.some(hasTransactions)) {
        batches.forEach(({ keys, values }) => keys.forEach((key, i) => this.#cached.keepWritten(key, values[i])));
      }
    });
  }

  async #commit(batches: readonly EngineWriteBatch[]): Promise<void> {
    const journal = this.#journal;
    let hasData = false;
    /** The large values that are written, and an estimate of those in deleted ranges. */
    let largeBytes = 0;
    let records = 0;
    let changes = 0;
    for (const { emptied } of batches) {
      for (const range of emptied) {
        this.#cached.noteEmptied(range);
        largeBytes += range.keys * this.#limits.largeValueBytes;
      }
    }
    for (const batch of batches) {
      if (batch instanceof BlockBatch) {
        await batch.writeTo(this.values, this.#batch);
        continue;
      }
      const { keys, values } = batch;
      const pointers = batch instanceof InstallBatch ? batch.pointers : undefined;
      for (let i = 0; i < keys.length; i++) {
        if (++records % RECORDS_PER_TURN === 0) {
          await sleep(this.#platform.clock, 0, 'large-batch');
        }
        const key = keys[i] as Uint8Array;
        const value = values[i];
        const family = familyOf(key);
        if (family?.isCached === true) {
          hasData = true;
          this.#cached.noteWrite(key, value === undefined);
        }
        // Deleting a staging key can free a value file.
        hasData ||= isStagingKey(key);
        // An installation writes into an empty range.
        changes += pointers === undefined && family?.usesValueFiles === true ? 1 : 0;
        const pointer = pointers?.[i];
        if (pointer !== undefined) {
          this.values.putPointer(this.#batch, key, value as Uint8Array, pointer);
        } else if (value !== undefined && journal !== undefined && this.isLarge(key, value)) {
          this.values.add(this.#batch, key, value);
          largeBytes += value.length;
        } else {
          addSealed(this.#batch, key, value);
        }
      }
    }
    if (journal === undefined) {
      return this.#batch.commit();
    }
    await this.values.sync(this.#batch);
    await journal.commitBeside(
      this.#batch,
      batches.flatMap(({ keys, raftKeys }) => (raftKeys > 0 ? keys.filter(isRaftKey) : [])),
    );
    if (hasData || changes > 0) {
      this.collector?.noteWrite(largeBytes, changes);
    }
  }
}

function collecting(commit: (batches: readonly EngineWriteBatch[]) => Promise<void>): WriteGroup {
  const batches: EngineWriteBatch[] = [];
  return { append: (batch) => void batches.push(batch), commit: () => commit(batches) };
}
