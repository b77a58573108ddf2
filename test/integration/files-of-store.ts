/** Looks into the database of a store that has closed it, and changes it behind the store's back. */
import { join } from 'node:path';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { decodeDataValue, encodeDataValue } from '../../src/codec/data-value.ts';
import { createLevelEngineFactory, dataKey } from '../../src/engine/index.ts';
import type { TestStore } from './cluster.ts';

const open = (store: Pick<TestStore, 'dataDir'>) =>
  createLevelEngineFactory().open({ path: join(store.dataDir, 'db'), createIfMissing: false });

/** As a disk that returns other bytes than were written, unnoticed by its checksums. */
export async function changeOffline(store: Pick<TestStore, 'dataDir'>, key: string, value: string): Promise<void> {
  const engine = await open(store);
  const batch = engine.createBatch();
  batch.put(dataKey(utf8(key)), encodeDataValue(utf8(value), 0));
  await engine.write(batch);
  await engine.close();
}

export async function readOffline(store: TestStore, key: string): Promise<string> {
  const engine = await open(store);
  const stored = await engine.get(dataKey(utf8(key)));
  await engine.close();
  return fromUtf8(decodeDataValue(stored ?? new Uint8Array())?.value ?? new Uint8Array());
}
