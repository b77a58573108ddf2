/** The walk over all records of LMDB, on files that LMDB wrote. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { createEngineFactory, dataKey } from '../../../src/engine/index.ts';
import { PAGE_BYTES } from '../../../src/engine/lmdb/native.ts';
import type { Engine } from '../../../src/env/engine.ts';
import { flipBit, flipEvery } from '../../support/flip-bit.ts';

const KEYS = 3000;
/** The header of a page has its flags at this offset, and then twice the number of its entries. */
const FLAGS_AT = 18;
const BRANCH = 1;

let directory: string;
let file: string;
let engine: Engine;

const keyOf = (i: number): Uint8Array => dataKey(utf8(`key/${10_000 + i}`));
const walk = (): number[] => [...(engine.verifyRecords?.() ?? [])];

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'braid-walk-'));
  file = join(directory, 'data.mdb');
  engine = await createEngineFactory({ engine: 'lmdb' }).open({ path: directory, createIfMissing: true });
  const batch = engine.createBatch();
  for (let i = 0; i < KEYS; i++) {
    batch.put(keyOf(i), new Uint8Array(100));
  }
  batch.put(dataKey(new Uint8Array(5000)), new Uint8Array(200_000));
  await engine.write(batch);
});

afterEach(async () => {
  await engine.close();
  rmSync(directory, { recursive: true, force: true });
});

test('a sound database passes in several steps, also if the keys of the next step are deleted meanwhile', async () => {
  expect(walk().length).toBeGreaterThan(3);
  let steps = 0;
  for (const _ of engine.verifyRecords?.() ?? []) {
    const batch = engine.createBatch();
    Array.from({ length: KEYS / 2 }, (__, i) => batch.del(keyOf(i)));
    await engine.write(batch);
    steps++;
  }
  expect(steps).toBeGreaterThan(1);
});

test('a flipped key reads as absent, and the walk finds it', () => {
  expect(flipEvery(file, 'key/12999')).toBe(1);
  expect(engine.getSync(keyOf(2999))).toBeUndefined();
  expect(walk).toThrow('does not match its checksum');
});

test('a flipped key in a branch page hides intact records from a get, and the walk finds it', () => {
  const content = readFileSync(file);
  const pages = Array.from({ length: content.length / PAGE_BYTES }, (_, i) => i * PAGE_BYTES);
  const branch = pages.find((at) => content.readUInt16LE(at + FLAGS_AT) === BRANCH) as number;
  flipBit(file, content.indexOf('key/11', branch) + 'key/1'.length, 1);
  expect(Array.from({ length: KEYS }, (_, i) => engine.getSync(keyOf(i)))).toContain(undefined);
  expect(walk).toThrow('cannot be found by its key');
});

test('a page that has lost entries is found by their number', () => {
  const content = readFileSync(file);
  const at = content.indexOf('key/12999');
  const countAt = at - (at % PAGE_BYTES) + FLAGS_AT + 2;
  const count = content.readUInt8(countAt);
  flipBit(file, countAt, Math.log2(count & -count));
  expect(engine.getSync(keyOf(2999))).toBeUndefined();
  expect(walk).toThrow(/has \d+ of its \d+ records/);
});

test('a walk ends when the engine closes', async () => {
  const steps = engine.verifyRecords?.()[Symbol.iterator]();
  steps?.next();
  await engine.close();
  expect(() => steps?.next()).toThrow('storage is closed');
});
