/**
 * Reads records into the point cache, from which the blocking reads of apply then take them. The cache drops a record when its
 * key is written, so a read may begin long before its result is used. A value that is too large for the cache reaches only the page cache.
 */
import { MIB } from '../../../base/units.ts';
import type { NeededRecord } from '../../../env/engine.ts';
import { SEAL_BYTES, unseal } from '../../checksum.ts';
import { inSteps, type Listed } from '../values/lists.ts';
import { answers, decodePointer } from '../values/pointer.ts';
import type { CachedReads } from './cached-reads.ts';
import { AHEAD_BYTES_MAX } from './point-cache.ts';

/** One thread looks up the keys of a part one after the other, so a cold disk gets several parts at a time. */
const PART_KEYS_MIN = 16;
const PART_KEYS_MAX = 256;
/** The writes of the Raft log share the thread pool with these reads. */
const PARTS_IN_FLIGHT = 4;

export interface ReadAheadSource {
  isCold(): boolean;
  /** Runs `body` immediately, and removes no value file until it has ended. */
  reading(body: () => Promise<void>): Promise<void>;
  /** Returns the sealed values or the pointers, as of the moment of the call. */
  lookUp(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]>;
  readValues(pointers: readonly Listed[]): Promise<Uint8Array[]>;
}

export class ReadAhead {
  readonly #source: ReadAheadSource;
  readonly #cached: CachedReads;
  #shared: { readonly records: NeededRecord[]; readonly done: Promise<void> } | undefined;

  constructor(source: ReadAheadSource, cached: CachedReads) {
    this.#source = source;
    this.#cached = cached;
  }

  /** The small requests of one turn share a read, because a trip to the thread pool costs more than several lookups. */
  read(records: readonly NeededRecord[]): Promise<void> {
    if (records.length + (this.#shared?.records.length ?? 0) > PART_KEYS_MAX) {
      return this.#readAll(records);
    }
    if (this.#shared === undefined) {
      const all: NeededRecord[] = [];
      const done = Promise.resolve().then(() => {
        this.#shared = undefined;
        return this.#readAll(all);
      });
      this.#shared = { records: all, done };
    }
    this.#shared.records.push(...records);
    return this.#shared.done;
  }

  async #readAll(records: readonly NeededRecord[]): Promise<void> {
    const isCold = this.#source.isCold();
    const readers = isCold ? Math.min(PARTS_IN_FLIGHT, Math.ceil(records.length / PART_KEYS_MIN)) : 1;
    const partKeys = Math.min(PART_KEYS_MAX, Math.ceil(records.length / readers));
    let taken = 0;
    const readParts = async (): Promise<void> => {
      while (taken < records.length) {
        const part = records.slice(taken, taken + partKeys);
        taken += partKeys;
        await this.#source.reading(() => this.#readPart(part, isCold));
      }
    };
    await Promise.allSettled(Array.from({ length: readers }, readParts));
  }

  async #readPart(records: readonly NeededRecord[], isCold: boolean): Promise<void> {
    const cached = this.#cached;
    const { mark } = cached;
    const found = await this.#source.lookUp(records.map(({ key }) => key));
    const large: Listed[] = [];
    records.forEach(({ key, need }, i) => {
      const stored = found[i];
      const pointer = stored && decodePointer(key, stored);
      if (pointer === undefined) {
        cached.keep(key, stored && unseal(key, stored), mark, 'value-ahead');
      } else if (answers(pointer, need)) {
        cached.keep(key, stored, mark, 'pointer');
      } else if (isCold || fitsCache(pointer)) {
        large.push({ key, file: pointer.file, offset: pointer.offset, length: pointer.length });
      }
    });
    for (const step of inSteps(large, MIB)) {
      const values = await this.#source.readValues(step);
      step.forEach(({ key }, i) => {
        const sealed = values[i] as Uint8Array;
        if (fitsCache(sealed)) {
          cached.keep(key, unseal(key, sealed), mark, 'value-ahead');
        }
      });
    }
  }
}

const fitsCache = (sealed: { readonly length: number }): boolean => sealed.length - SEAL_BYTES <= AHEAD_BYTES_MAX;
