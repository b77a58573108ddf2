/** The sizes of the records that a write replaces. Large values are not read for this. */
import { toLatin1 } from '../base/bytes.ts';
import { dataKey, keyStateKey } from '../engine/keyspace.ts';
import type { Engine } from '../env/engine.ts';
import { StateIndex } from './state-index.ts';
import { decodeKeyState, type StoredLock } from '../codec/txn-records.ts';

/** Returns the length of the stored value of a user key, or 0 if the engine has none. It blocks like `Engine.getSync`. */
export const valueBytesOf = (engine: Engine, key: Uint8Array): number => engine.lengthSync(dataKey(key));

/** Returns the length of a key's lock with its new value, or 0 if no lock is known. It reads only memory. */
export function lockBytesOf(engine: Engine, key: Uint8Array): number {
  const locked = StateIndex.of(engine)?.locked;
  return locked === undefined || locked.size === 0 ? 0 : (locked.get(toLatin1(key))?.bytes ?? 0);
}

/** Reads a whole lock, and blocks like `Engine.getSync`. */
export const lockOf = (engine: Engine, key: Uint8Array): StoredLock | undefined =>
  decodeKeyState(engine.getSync(keyStateKey(key))).lock;
