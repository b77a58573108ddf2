/**
 * Decides which records the engine must read ahead, so that apply does not wait for the disk on the event loop. Apply then finds
 * them in the engine's cache, so nothing here can change the result of an entry.
 */
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import { MIB } from '../base/units.ts';
import { dataKey, keyStateKey } from '../engine/keyspace.ts';
import type { Engine, NeededRecord } from '../env/engine.ts';
import type { CommandKeys } from './command-keys.ts';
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

/** The writes that apply finds in memory. */
interface Unwritten {
  touches(key: Uint8Array): boolean;
}

/**
 * Returns the values and key states that apply would have to read from the disk.
 * @param commandKeys is given in a versioned region
 */
export function uncachedRecords(
  engine: Engine,
  { values, expiries, states }: KeysRead,
  commandKeys: CommandKeys | undefined,
  unwritten: Unwritten,
): readonly NeededRecord[] {
  let uncached: readonly NeededRecord[] = NO_ITEMS;
  const valueCount = values.length + expiries.length;
  for (let i = 0; i < valueCount + states.length; i++) {
    const key = (values[i] ?? expiries[i - values.length] ?? states[i - valueCount]) as Uint8Array;
    const need = i < values.length ? 'value' : 'expiry';
    const known = commandKeys?.of(key);
    const stored = i < valueCount ? (known?.dataKey ?? dataKey(key)) : undefined;
    const lacksValue = stored !== undefined && engine.isCached?.(stored, need) === false;
    const lacksState = known !== undefined && engine.isCached?.(known.stateKey, 'value') === false;
    if ((lacksValue || lacksState) && !unwritten.touches(key)) {
      uncached = lacksValue ? withItem(uncached, { key: stored, need }) : uncached;
      uncached = lacksState ? withItem(uncached, { key: known.stateKey, need: 'value' }) : uncached;
    }
  }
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
