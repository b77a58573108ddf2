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

/** The user keys that a write reads. In a versioned region, it also reads the key state of each. */
export interface KeysRead {
  readonly values: readonly Uint8Array[];
  /** The write reads only whether these values exist, and when they expire. */
  readonly expiries: readonly Uint8Array[];
  /** The write reads nothing of these values. */
  readonly states: readonly Uint8Array[];
}

export const countOf = ({ values, expiries, states }: KeysRead): number =>
  values.length + expiries.length + states.length;

/** Reads what the write needs of the key at a position in its three lists, and returns the number of bytes. */
function readSample(engine: Engine, { values, expiries, states }: KeysRead, at: number): number | undefined {
  if (at < values.length) {
    return engine.getSync(dataKey(values[at] as Uint8Array))?.length;
  }
  const rest = at - values.length;
  return rest < expiries.length
    ? readExpiry(engine, expiries[rest] as Uint8Array)?.bytesRead
    : engine.getSync(keyStateKey(states[rest - expiries.length] as Uint8Array))?.length;
}

export function areCold(engine: Engine, keys: KeysRead): boolean {
  const count = countOf(keys);
  if (count === 0 || engine.isCold === undefined) {
    return false;
  }
  const step = Math.max(SAMPLE_STEP, Math.ceil(count / SAMPLES_MAX));
  for (let i = step, bytes = 0; i < count && bytes < SAMPLE_BYTES_MAX && !engine.isCold(); i += step) {
    bytes += readSample(engine, keys, i) ?? 0;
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
  const add = (key: Uint8Array, need: RecordNeed | undefined): void => {
    const before = uncached.length;
    if (need !== undefined) {
      addRecord(dataKey(key), need);
    }
    if (isVersioned) {
      addRecord(keyStateKey(key), 'value');
    }
    if (uncached.length > before && isBuffered(key)) {
      uncached.length = before;
    }
  };
  keys.values.forEach((key) => add(key, 'value'));
  keys.expiries.forEach((key) => add(key, 'expiry'));
  keys.states.forEach((key) => add(key, undefined));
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
