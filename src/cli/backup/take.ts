/**
 * Reads ranges of keys out of a running cluster. A range is opened where it begins; the store says how far its region
 * reaches, and what lies behind that is the next range. So no region is looked up beforehand, and whatever splits,
 * merges or moves meanwhile, every key is in exactly one file.
 *
 * ```text
 * [a, z) ── open ──► region ends at k: [a, k) is read here, [k, z) is opened next to it
 *                └─► broke off: the file is thrown away, [a, k) is opened again
 * ```
 */
import { setMaxListeners } from 'node:events';
import { compareEnds, isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { type BackupEntry, storedBytes } from './format/entry-block.ts';
import type { RangeFile } from './format/manifest.ts';
import { RangeWriter } from './format/range-writer.ts';
import type { BackupOutput, RangeOutput } from './output.ts';
import type { Throttle } from './throttle.ts';
import type { Patience } from './patience.ts';

/** Entries as the cluster hands them out. */
export interface StoredEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly expireAtMs: number | undefined;
  readonly revision: bigint | undefined;
}

/** The part of a range that one region has, as of one moment. */
export interface RegionPart extends AsyncIterable<readonly StoredEntry[]> {
  readonly regionId: number;
  readonly range: KeyRange;
  readonly nowMs: number | undefined;
  /** The newest one of the region at that moment. */
  readonly revision: bigint | undefined;
  close(): void;
}

export interface ClusterReader {
  /** Opens the region that holds the start of the range. */
  read(range: KeyRange): Promise<RegionPart>;
}

export interface TakeOptions {
  readonly cluster: ClusterReader;
  readonly clusterId: string;
  readonly output: BackupOutput;
  /** Regions read at one time. */
  readonly concurrency: number;
  readonly throttle: Throttle;
  readonly signal: AbortSignal;
  readonly patience: Patience;
  /** Called after every page. */
  readonly onProgress: (progress: TakeProgress) => Promise<void>;
}

export interface TakeProgress {
  readonly entries: number;
  readonly bytes: number;
}

export const backupEntryOf = ({ key, value, expireAtMs, revision }: StoredEntry): BackupEntry => ({
  key,
  value,
  expireAtMs: expireAtMs ?? 0,
  revision: revision ?? 0n,
});

export class Taking {
  readonly #options: TakeOptions;
  readonly #todo: KeyRange[];
  readonly #files: RangeFile[] = [];
  readonly #stop = new AbortController();
  /** Ctrl-C, and the failure of any worker. */
  readonly #signal: AbortSignal;
  #running = 0;
  /** Wakes workers that found nothing to do while others may still hand them something. */
  #onTurn: (() => void)[] = [];
  readonly #progress = { entries: 0, bytes: 0 };

  constructor(todo: readonly KeyRange[], options: TakeOptions) {
    this.#todo = [...todo];
    this.#options = options;
    this.#signal = AbortSignal.any([options.signal, this.#stop.signal]);
    // Every worker may wait for it.
    setMaxListeners(0, this.#signal);
  }

  get progress(): TakeProgress {
    return this.#progress;
  }

  /** The files that were written, in no order. What was kept stays when this rejects. */
  async run(): Promise<readonly RangeFile[]> {
    const workers = Array.from({ length: this.#options.concurrency }, () => this.#work());
    await Promise.allSettled(workers);
    this.#stop.signal.throwIfAborted();
    return this.#files;
  }

  async #work(): Promise<void> {
    try {
      for (;;) {
        this.#signal.throwIfAborted();
        const range = this.#todo.shift();
        if (range !== undefined) {
          this.#running++;
          try {
            await this.#takeRegion(range);
          } finally {
            this.#running--;
            this.#turn();
          }
        } else if (this.#running === 0) {
          return;
        } else {
          await new Promise<void>((resolve) => this.#onTurn.push(resolve));
        }
      }
    } catch (error) {
      // The first failure is the one that is told.
      this.#stop.abort(error);
      this.#turn();
      throw error;
    }
  }

  #turn(): void {
    const waiting = this.#onTurn;
    this.#onTurn = [];
    for (const wake of waiting) {
      wake();
    }
  }

  async #takeRegion(asked: KeyRange): Promise<void> {
    let range = asked;
    for (let tries = 0; ; tries++) {
      const read = { entries: 0, bytes: 0 };
      try {
        const part = await this.#options.cluster.read(range);
        try {
          const rest = behind(part.range, range);
          if (rest !== undefined) {
            this.#todo.unshift(rest);
            this.#turn();
          }
          // Read again, it must not grow into what others read now.
          range = { start: range.start, end: part.range.end };
          await this.#copy(part, range, read);
          return;
        } finally {
          part.close();
        }
      } catch (error) {
        this.#progress.entries -= read.entries;
        this.#progress.bytes -= read.bytes;
        await this.#options.patience.afterFailure(error, tries);
      }
    }
  }

  /** One region into one file, or into several that follow each other and show the same moment. */
  async #copy(part: RegionPart, range: KeyRange, read: { entries: number; bytes: number }): Promise<void> {
    const { output, throttle, onProgress } = this.#options;
    const files: RangeFile[] = [];
    let file = await this.#openFile(part, range.start);
    try {
      for await (const page of part) {
        this.#signal.throwIfAborted();
        const entries = page.map(backupEntryOf);
        const [first] = entries;
        if (first !== undefined && file.writer.fileBytes >= output.fileBytesMax) {
          files.push(await file.finish(first.key));
          file = await this.#openFile(part, first.key);
        }
        await file.writer.add(entries);
        const bytes = entries.reduce((sum, entry) => sum + storedBytes(entry), 0);
        read.entries += entries.length;
        read.bytes += bytes;
        this.#progress.entries += entries.length;
        this.#progress.bytes += bytes;
        this.#options.patience.succeeded();
        await onProgress(this.#progress);
        await throttle.take(bytes, this.#signal);
      }
      files.push(await file.finish(range.end));
      this.#options.patience.succeeded();
      this.#files.push(...files);
    } catch (error) {
      await file.out.discard();
      throw error;
    }
  }

  async #openFile(part: RegionPart, start: Uint8Array): Promise<OpenFile> {
    const out = await this.#options.output.openRange();
    const head = { clusterId: this.#options.clusterId, regionId: part.regionId, start, readAtMs: part.nowMs ?? 0 };
    const writer = await RangeWriter.open((bytes) => out.write(bytes), head).catch(async (error: unknown) => {
      await out.discard();
      throw error;
    });
    return {
      out,
      writer,
      finish: async (end) => {
        const file: RangeFile = {
          file: out.name,
          range: { start, end },
          regionId: part.regionId,
          readAtMs: head.readAtMs,
          ...(await writer.finish(end, part.revision)),
        };
        await out.keep(file);
        return file;
      },
    };
  }
}

interface OpenFile {
  readonly out: RangeOutput;
  readonly writer: RangeWriter;
  readonly finish: (end: Uint8Array) => Promise<RangeFile>;
}

/** What of `asked` lies behind a region. */
function behind(region: KeyRange, asked: KeyRange): KeyRange | undefined {
  const rest = { start: region.end, end: asked.end };
  return region.end.length === 0 || compareEnds(region.end, asked.end) >= 0 || isEmptyRange(rest) ? undefined : rest;
}
