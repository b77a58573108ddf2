/**
 * Brings the records of user keys into the caches, so that apply does not wait for the disk on the event loop. The values are
 * discarded and apply reads them again, so nothing here can change the result of an entry.
 */
import { dataKey, keyStateKey } from '../engine/keyspace.ts';
import { type Engine, ReadRefusedError } from '../env/engine.ts';
import { MIB } from '../base/units.ts';
import { keyPages, type View, withSnapshot } from './pages.ts';

/** One key in so many is read as a sample, because a single large entry can block for long while the engine still seems warm. */
const SAMPLE_STEP = 8;
const SAMPLES_MAX = 128;
const SAMPLE_BYTES_MAX: number = MIB;
/** The writes of the Raft log share the thread pool with these reads. */
const READS_IN_FLIGHT = 4;
/** Larger values are not cached anyway. */
const CACHED_BYTES_MAX: number = MIB / 4;

export function areCold(engine: Engine, keys: readonly Uint8Array[]): boolean {
  if (keys.length === 0 || engine.isCold === undefined) {
    return false;
  }
  const step = Math.max(SAMPLE_STEP, Math.ceil(keys.length / SAMPLES_MAX));
  for (let i = step, bytes = 0; i < keys.length && bytes < SAMPLE_BYTES_MAX && !engine.isCold(); i += step) {
    bytes += engine.getSync(dataKey(keys[i] as Uint8Array))?.length ?? 0;
  }
  return engine.isCold();
}

/** It never rejects. Apply meets the same failure if it needs the record. */
export async function readAhead(engine: Engine, keys: readonly Uint8Array[], isVersioned: boolean): Promise<void> {
  const stored = [...keys.map(dataKey), ...(isVersioned ? keys.map(keyStateKey) : [])];
  const count = Math.ceil(stored.length / READS_IN_FLIGHT);
  const readPart = async (view: Required<View>, part: number): Promise<void> => {
    const pages = keyPages(view, stored.slice(part * count, (part + 1) * count));
    while ((await pages.next()).done !== true);
  };
  await withSnapshot(engine, (view) =>
    Promise.allSettled(Array.from({ length: READS_IN_FLIGHT }, (_, part) => readPart(view, part))),
  ).catch(() => {});
}

/** Returns the stored keys of the values and key states that apply would have to read from the database. */
export function uncachedRecords(
  engine: Engine,
  keys: readonly Uint8Array[],
  isBuffered: (key: Uint8Array) => boolean,
): Uint8Array[] {
  const uncached: Uint8Array[] = [];
  for (const key of engine.isCached === undefined ? [] : keys) {
    const missing = [dataKey(key), keyStateKey(key)].filter((stored) => engine.isCached?.(stored) === false);
    if (missing.length > 0 && !isBuffered(key)) {
      uncached.push(...missing);
    }
  }
  return uncached;
}

/** Reads records into the engine's cache with one call. It never rejects. */
export async function cacheRecords(engine: Engine, stored: readonly Uint8Array[]): Promise<void> {
  const admit = (bytes: number): void => {
    if (bytes > CACHED_BYTES_MAX) {
      throw new ReadRefusedError();
    }
  };
  await engine.getMany(stored, undefined, admit).catch(() => {});
}
