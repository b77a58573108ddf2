/** Blocks of the change history in value files, on LevelDB and real files. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { changeRest } from '../../src/codec/change-record.ts';
import { dataKey, historyKey } from '../../src/engine/keyspace.ts';
import { EngineBench } from '../support/engine-bench.ts';

const VALUE = new Uint8Array(2_000).fill(7);
const rowKey = (i: number) => dataKey(utf8(`k${i}`));
const blockKey = (i: number) => historyKey(utf8('k'), 1n, changeRest(BigInt(10 + i), 0));

test('expired history frees its files after their last reader, and no data is copied for that', async () => {
  const bench = await EngineBench.open({ valueFileBytes: 3_000 });
  const numbers = [0, 1, 2];
  for (const i of numbers) {
    await bench.write([rowKey(i), blockKey(i)].map((key) => [key, VALUE]));
  }
  const snapshot = bench.engine.snapshot();
  await bench.write(numbers.map((i) => [blockKey(i)]));
  await bench.collect();
  expect(await bench.engine.getMany(numbers.map(blockKey), snapshot)).toEqual([VALUE, VALUE, VALUE]);
  expect(bench.numbers('.values')).toEqual([1, 2, 3, 4]);
  snapshot.close();
  await bench.idle();
  expect(bench.numbers('.values')).toEqual([1, 3]);

  await bench.write([blockKey(3), rowKey(3)].map((key) => [key, VALUE]));
  await bench.restart();
  expect(await bench.engine.getMany([rowKey(0), rowKey(3), blockKey(3)])).toEqual([VALUE, VALUE, VALUE]);
});
