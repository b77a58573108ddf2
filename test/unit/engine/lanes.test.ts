/** Which batch goes which way, and when. */
import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { regionId } from '../../../src/base/ids.ts';
import { applyStateKey, raftStateKey } from '../../../src/engine/keyspace.ts';
import { Lanes } from '../../../src/engine/level/lanes.ts';
import { DEFAULT_LIMITS } from '../../../src/engine/level/limits.ts';
import { EngineWriteBatch } from '../../../src/engine/write-batch.ts';

function bench() {
  const ways: string[] = [];
  const pending: (() => void)[] = [];
  const lanes = new Lanes({
    leadBytesMax: DEFAULT_LIMITS.leadBytesMax,
    hasJournal: () => true,
    toJournal: () => Promise.resolve(void ways.push('journal')),
    toDatabase: () => {
      ways.push('database');
      return new Promise((resolve) => pending.push(resolve));
    },
  });
  const write = (kind: 'append' | 'yields' | 'ordered', bytes = 1) => {
    const batch = new EngineWriteBatch();
    batch.put((kind === 'append' ? raftStateKey : applyStateKey)(regionId(1)), new Uint8Array(bytes));
    void lanes.write(batch, kind === 'append' ? 'ordered' : kind);
    return ways.splice(0);
  };
  const syncOne = async () => {
    pending.shift()?.();
    await setImmediate();
    return ways.splice(0);
  };
  return { write, syncOne };
}

test('appends overtake a batch that yields, but not without end', async () => {
  const { write, syncOne } = bench();
  expect(write('yields')).toEqual(['database']);
  expect(write('append', DEFAULT_LIMITS.leadBytesMax)).toEqual(['journal']);
  expect(write('append')).toEqual([]);
  expect(await syncOne()).toEqual(['journal']);
});

test('an append waits for an ordered batch, and so does what follows it', async () => {
  const { write, syncOne } = bench();
  write('ordered');
  expect([...write('append'), ...write('yields')]).toEqual([]);
  expect(await syncOne()).toEqual(['journal', 'database']);
});

test('an append between two ordered batches shares the sync of the second', async () => {
  const { write, syncOne } = bench();
  write('ordered');
  write('append');
  expect(write('ordered')).toEqual(['database', 'database']);
  expect([...write('append'), ...(await syncOne()), ...(await syncOne())]).toEqual([]);
  expect(await syncOne()).toEqual(['journal']);
});
