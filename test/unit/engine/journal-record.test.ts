/** A record of the journal is read whole, or not at all. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readRecord, recordBytes, writeRecord } from '../../../src/engine/level/journal/record.ts';

const SALT = 77;

function record(number: number, values: readonly Uint8Array[]) {
  const puts = {
    keys: values.map((_, i) => Uint8Array.of(i)),
    values,
    bytes: values.reduce((sum, value) => sum + 1 + value.length, 0),
  };
  const bytes = Buffer.alloc(recordBytes([puts]));
  const last = writeRecord(bytes, SALT, { number, databaseBatch: 3 }, [puts]).at(-1);
  return { bytes, used: (last?.offset ?? 0) + (last?.length ?? 0) };
}

test('any changed or missing byte is noticed', async () => {
  const lists = fc.array(fc.uint8Array({ maxLength: 300, size: 'max' }), { minLength: 1 });
  const property = fc.property(lists, fc.nat(), fc.integer({ min: 1, max: 255 }), (values, where, mask) => {
    const { bytes, used } = record(5, values);
    const found = readRecord(bytes, 0, SALT);
    expect(found).toMatchObject({ number: 5, databaseBatch: 3, end: bytes.length });
    expect(found?.items.map(({ length }) => length - 4)).toEqual(values.map(({ length }) => length));
    expect(readRecord(bytes, 0, SALT + 1)).toBeUndefined();
    expect(readRecord(bytes.subarray(0, where % used), 0, SALT)).toBeUndefined();
    bytes[where % used] = (bytes[where % used] as number) ^ mask;
    expect(readRecord(bytes, 0, SALT)).toBeUndefined();
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

test('a sound item from an earlier life of the segment does not complete a torn record', () => {
  const fillsSector = new Uint8Array(474);
  const { bytes } = record(900, [fillsSector, Uint8Array.of(2)]);
  record(1, [fillsSector, Uint8Array.of(1)]).bytes.copy(bytes, 512, 512);
  expect(readRecord(bytes, 0, SALT)).toBeUndefined();
});
