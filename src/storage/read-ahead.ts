/**
 * Decides which records the engine must read ahead, so that apply does not wait for the disk on the event loop. Apply then finds
 * them in the engine's cache, so nothing here can change the result of an entry.
 */
import { MIB } from '../base/units.ts';
import { dataKey, keyStateKey } from '../engine/keyspace.ts';
import type { Engine, NeededRecord, RecordNeed } from '../env/engine.ts';
import { readExpiry } from './replaced-values.ts';

/** One key in so many is read as a sample, because a single large entry can block for long while the engine still seems warm. */
const SAMPLE_STEP = 8;
const SAMPLES_MAX = 128;
const SAMPLE_BYTES_MAX: number = MIB;

/** The user keys whose whole values a write reads, and those of which it reads only whether they exist and when they expire. */
export interface KeysRead {
  readonly values: readonly Uint8Array[];
  readonly expiries: readonly Uint8Array[];
}

export const countOf = ({ values, expiries }: KeysRead): number => values.length + expiries.length;

export function areCold(engine: Engine, keys: KeysRead): boolean {
  const count = countOf(keys);
  if (count === 0 || engine.isCold === undefined) {
    return false;
  }
  const { values, expiries } = keys;
  const step = Math.max(SAMPLE_STEP, Math.ceil(count / SAMPLES_MAX));
  for (let i = step, bytes = 0; i < count && bytes < SAMPLE_BYTES_MAX && !engine.isCold(); i += step) {
    const key = values[i];
    bytes +=
      (key === undefined
        ? readExpiry(engine, expiries[i - values.length] as Uint8Array)?.bytesRead
        : engine.getSync(dataKey(key))?.length) ?? 0;
  }
  return engine.isCold();
}

/** Returns the values and key states that apply would have to read from the disk. */
export function uncachedRecords(
  engine: Engine,
  keys: KeysRead,
  isVersioned: boolean,
  isBuffered: (key: Uint8Array) => boolean,
): NeededRecord[] {
  const uncached: NeededRecord[] = [];
  const addRecord = (key: Uint8Array, need: RecordNeed): void => {
    if (engine.isCached?.(key, need) === false) {
      uncached.push({ key, need });
    }
  };
  const add = (key: Uint8Array, need: RecordNeed): void => {
    const before = uncached.length;
    addRecord(dataKey(key), need);
    if (isVersioned) {
      addRecord(keyStateKey(key), 'value');
    }
    if (uncached.length > before && isBuffered(key)) {
      uncached.length = before;
    }
  };
  keys.values.forEach((key) => add(key, 'value'));
  keys.expiries.forEach((key) => add(key, 'expiry'));
  return uncached;
}

/** It never rejects. */
export const readAhead = (engine: Engine, records: readonly NeededRecord[]): Promise<void> =>
  engine.readAhead?.(records) ?? Promise.resolve();

export const readLengthsAhead = (engine: Engine, keys: readonly Uint8Array[]): Promise<void> =>
  readAhead(
    engine,
    keys.map((key) => ({ key: dataKey(key), need: 'length' })),
  );
