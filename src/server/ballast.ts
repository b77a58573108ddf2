/**
 * The ballast is a file that only holds disk space. An engine must write before it serves, so a store whose disk has no free
 * space deletes this file, opens its engine, and then takes a part of the space back for the next start.
 */
import { randomBytes } from 'node:crypto';
import { open, rm, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { MIB } from '../base/units.ts';
import type { Engine, EngineFactory, EngineOptions, EngineSpace } from '../env/engine.ts';
import type { Logger } from '../env/log.ts';
import { fileSystemSpace } from './data-dir.ts';

export const BALLAST_FILE = 'BALLAST';
/** For the small files of a start, and for the first deletes. */
const BASE_BYTES: number = 4 * MIB;
const KEPT_SHARE = 3 / 4;
/** Each step is synced, so that the writes of the Raft log never wait for much. */
const STEP_BYTES: number = MIB;

const isOutOfSpace = (reason: unknown): boolean => /ENOSPC|EDQUOT|No space left|quota exceeded/i.test(String(reason));

export interface BallastOptions {
  readonly dataDir: string;
  /** The setting; 0 for no limit. */
  readonly bytesMax: number;
  readonly engines: EngineFactory;
  readonly log: Logger;
}

export interface BallastNeeds extends EngineSpace {
  /** The free space above the reserve that no write has claimed. */
  readonly unclaimedBytes: number;
  readonly bytesWritten: number;
}

export class Ballast implements EngineFactory {
  readonly #options: BallastOptions;
  readonly #path: string;
  #bytes = 0;
  #targetBytes = 0;
  /** The share of the free space that is taken back. It falls with each attempt, in case the engine needs more of it. */
  #keptShare = 1;
  #hasRunOut = false;
  #isClosed = false;
  #resizing: Promise<void> | undefined;

  constructor(options: BallastOptions) {
    this.#options = options;
    this.#path = join(options.dataDir, BALLAST_FILE);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** How much the file is about to grow. */
  get growthBytes(): number {
    return this.#resizing === undefined ? 0 : Math.max(0, this.#targetBytes - this.#bytes);
  }

  async open(options: EngineOptions): Promise<Engine> {
    const { dataDir, engines } = this.#options;
    await this.#resizing;
    this.#bytes = (await stat(this.#path).catch(() => undefined))?.size ?? 0;
    const isNeeded = this.#hasRunOut || (await fileSystemSpace(dataDir)).availableBytes < this.#bytes;
    const engine = isNeeded
      ? await this.#openWithout(options)
      : await engines.open(options).catch((error: unknown) => {
          if (!isOutOfSpace(error)) {
            throw error;
          }
          return this.#openWithout(options);
        });
    this.#hasRunOut = false;
    engine.onPoisoned((reason) => (this.#hasRunOut = isOutOfSpace(reason)));
    return engine;
  }

  /** Resizes the file in the background. A start may begin a compaction, so it needs all of the engine's working space. */
  adjust({ workingBytes, storedBytes, bytesWritten, unclaimedBytes }: BallastNeeds): void {
    if (this.#resizing !== undefined || this.#isClosed) {
      return;
    }
    const neededBytes = BASE_BYTES + Math.min(workingBytes, storedBytes + bytesWritten);
    const wantedBytes = Math.min(neededBytes, this.#options.bytesMax || Infinity);
    const bytes = Math.min(wantedBytes, this.#bytes + Math.max(0, unclaimedBytes));
    // The need rises and falls with the load. The file follows it downwards only when space is short.
    if (bytes >= this.#bytes + STEP_BYTES || (bytes <= this.#bytes - STEP_BYTES && unclaimedBytes < this.#bytes)) {
      this.#resizing = this.#resize(bytes).finally(() => (this.#resizing = undefined));
    }
    if (unclaimedBytes > 0) {
      this.#keptShare = 1;
    }
  }

  /** Frees the bytes that a replica lacks to catch up. It frees nothing if the rest of the file would not suffice for a restart. */
  release(lackingBytes: number, restartBytes: number): void {
    const leastBytes = BASE_BYTES + restartBytes;
    if (
      lackingBytes > 0 &&
      this.#bytes - lackingBytes >= leastBytes &&
      this.#resizing === undefined &&
      !this.#isClosed
    ) {
      const bytes = Math.max(leastBytes, this.#bytes - lackingBytes - STEP_BYTES);
      this.#resizing = this.#resize(bytes).finally(() => (this.#resizing = undefined));
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#resizing;
  }

  async #openWithout(options: EngineOptions): Promise<Engine> {
    const { dataDir, engines, log } = this.#options;
    const bytes = this.#bytes;
    await rm(this.#path, { force: true });
    this.#bytes = 0;
    this.#keptShare *= KEPT_SHARE;
    log.warn({ bytes }, 'the disk is full: the store uses the space of its ballast file');
    try {
      const engine = await engines.open(options);
      // A failure shows at the first write.
      await engine.finishCompactions?.().catch(() => {});
      return engine;
    } finally {
      const { availableBytes } = await fileSystemSpace(dataDir);
      await this.#resize(Math.min(bytes, this.#keptShare * availableBytes));
    }
  }

  /** Never rejects. The bytes are random, because a file system may compress them. */
  async #resize(bytes: number): Promise<void> {
    this.#targetBytes = bytes;
    try {
      await using file = await open(this.#path, 'a');
      this.#bytes = Math.min(Math.ceil(bytes), (await file.stat()).size);
      // Windows cannot truncate through a handle that appends.
      await truncate(this.#path, this.#bytes);
      while (this.#bytes < bytes && !this.#isClosed) {
        const { bytesWritten } = await file.write(randomBytes(Math.ceil(Math.min(STEP_BYTES, bytes - this.#bytes))));
        this.#bytes += bytesWritten;
        await file.datasync();
      }
    } catch (cause) {
      this.#options.log.debug({ cause }, 'the ballast file could not be resized');
    }
  }
}
