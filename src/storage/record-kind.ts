/** A kind of single record: it joins a stored key with a codec, so that callers see only ids and decoded values. */
import type { ReadEngine, EngineSnapshot, WriteBatch } from '../env/engine.ts';

export interface RecordKind<Id, T> {
  /** Blocks the process while it reads. */
  read(engine: ReadEngine, id: Id): T | undefined;
  load(engine: ReadEngine, id: Id, snapshot?: EngineSnapshot): Promise<T | undefined>;
  put(batch: WriteBatch, id: Id, record: T): void;
  delete(batch: WriteBatch, id: Id): void;
}

export function recordKind<Id, T>(
  keyOf: (id: Id) => Uint8Array,
  encode: (record: T) => Uint8Array,
  decode: (bytes: Uint8Array) => T,
): RecordKind<Id, T> {
  const decoded = (bytes: Uint8Array | undefined): T | undefined => bytes && decode(bytes);
  return {
    read: (engine, id) => decoded(engine.getSync(keyOf(id))),
    load: (engine, id, snapshot) => engine.get(keyOf(id), snapshot).then(decoded),
    put: (batch, id, record) => batch.put(keyOf(id), encode(record)),
    delete: (batch, id) => batch.del(keyOf(id)),
  };
}
