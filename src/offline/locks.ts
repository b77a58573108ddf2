/** Counts the locks of transactions in the directory of a stopped store. */
import type { KeyRange } from '../base/key-range.ts';
import { UNLOCKED_STATE_BYTES } from '../codec/txn-records.ts';
import { keyStateRange } from '../engine/keyspace.ts';
import type { Engine } from '../env/engine.ts';
import { walkRecords } from './record-walk.ts';

export async function countLocks(engine: Engine, ranges: readonly KeyRange[]): Promise<number> {
  let locks = 0;
  for (const range of ranges) {
    for await (const page of walkRecords(engine, keyStateRange(range))) {
      locks += page.filter((record) => record.type === 'record' && record.value.length > UNLOCKED_STATE_BYTES).length;
    }
  }
  return locks;
}
