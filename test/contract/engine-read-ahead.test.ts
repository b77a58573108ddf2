/** What the engine reads from its files for the blocking reads of apply, with and without a read-ahead. */
import { expect, test } from 'vitest';
import { toHex, utf8 } from '../../src/base/bytes.ts';
import { FULL_RANGE } from '../../src/base/key-range.ts';
import { encodeDataValue } from '../../src/codec/data-value.ts';
import { dataKey } from '../../src/engine/index.ts';
import type { RecordNeed } from '../../src/env/engine.ts';
import { asRevision } from '../../src/meta/revision.ts';
import { readExpiries } from '../../src/store/jobs/ttl-sweep.ts';
import { type Change, EngineBench } from '../support/engine-bench.ts';

const EXPIRY_MS = 1_798_000_123_456;
const NEEDS: RecordNeed[] = ['value', 'expiry', 'length'];
const keyOf = (name: string | number) => dataKey(utf8(`k${name}`));
const valueOf = (bytes: number, expireAtMs = 0) =>
  encodeDataValue(new Uint8Array(bytes).fill(bytes), expireAtMs, asRevision(7n));
const ROWS: Change[] = [
  [keyOf('small'), valueOf(3, EXPIRY_MS)],
  [keyOf('large'), valueOf(1_000)],
  [keyOf('larger'), valueOf(30_000, EXPIRY_MS + 1)],
  [keyOf('missing'), undefined],
];
const EXPECTED = {
  value: ROWS.map(([, value]) => value && toHex(value)),
  expiry: [EXPIRY_MS, 0, EXPIRY_MS + 1, undefined],
  length: ROWS.map(([, value]) => value?.length ?? 0),
};

function read({ engine }: EngineBench, need: RecordNeed) {
  return ROWS.map(([key]) => {
    if (need === 'value') {
      const value = engine.getSync(key);
      return value && toHex(value);
    }
    return need === 'expiry' ? engine.expirySync(key)?.expireAtMs : engine.lengthSync(key);
  });
}

const readAhead = ({ engine }: EngineBench, need: RecordNeed, rows = ROWS) =>
  engine.readAhead(rows.map(([key]) => ({ key, need })));

async function filled(format: number, rows = ROWS) {
  const bench = await EngineBench.open({}, { format });
  await bench.write(rows);
  bench.engine.isCold = () => true;
  bench.takeCalls();
  return bench;
}

test.each([
  [2, 2],
  [3, 0],
])('in format %i, the expiries take %i reads of value files, also after a restart', async (format, reads) => {
  const bench = await filled(format);
  await bench.restart();
  expect(read(bench, 'expiry')).toEqual(EXPECTED.expiry);
  expect(bench.blockingReads.filter((name) => name.endsWith('.values'))).toHaveLength(reads);
  expect(bench.engine.expirySync(keyOf('large'))?.bytesRead).toBe(format === 2 ? EXPECTED.length[1] : 0);
  const { expiries, keys } = await readExpiries(bench.engine, FULL_RANGE, 10);
  expect([keys, ...expiries.map(({ expireAtMs }) => expireAtMs)]).toEqual([3, EXPIRY_MS + 1, EXPIRY_MS]);
  expect(bench.takeCalls(/^read/).length > 0).toBe(reads > 0);
});

test('garbage collection gives old pointers their expiries', async () => {
  const bench = await filled(2, [...ROWS, [keyOf('dead'), valueOf(500_000)]]);
  await bench.engine.raiseFormat(3);
  await bench.write([[keyOf('dead'), undefined]]);
  await bench.collect();
  expect(read(bench, 'expiry')).toEqual(EXPECTED.expiry);
  expect(new Set(bench.blockingReads)).toEqual(new Set(['database']));
});

test.each([2, 3].flatMap((format) => NEEDS.map((need) => ({ format, need }))))(
  'in format $format, a $need that was read ahead is not read again, and all other reads stay right',
  async ({ format, need }) => {
    const bench = await filled(format);
    await readAhead(bench, need);
    const needsFile = need === 'value' || (need === 'expiry' && format === 2);
    expect(bench.takeCalls(/^get|^read/)).toEqual(needsFile ? ['get', 'read 000001.values'] : ['get']);
    expect(ROWS.filter(([key]) => !bench.engine.isCached(key, need))).toEqual([]);
    expect(bench.engine.isCached(keyOf('large'), 'value')).toBe(needsFile);
    expect(read(bench, need)).toEqual(EXPECTED[need]);
    expect(bench.blockingReads).toEqual([]);
    NEEDS.forEach((other) => expect(read(bench, other)).toEqual(EXPECTED[other]));
    await readAhead(bench, 'value');
    expect(bench.engine.isCached(keyOf('large'), 'value')).toBe(true);
  },
);

test.each(NEEDS.flatMap((need) => ['before', 'during', 'after'].map((when) => ({ need, when }))))(
  'a write that begins $when the read-ahead of a $need is seen',
  async ({ need, when }) => {
    const bench = await filled(
      3,
      ROWS.map(([key]) => [key, valueOf(2_000, 5)]),
    );
    if (when === 'after') {
      await readAhead(bench, need);
      await bench.write(ROWS);
    } else {
      const steps = [() => bench.write(ROWS), () => readAhead(bench, need)];
      const [first, second] = when === 'before' ? steps : steps.toReversed();
      const pause = bench.pause(when === 'before' ? /^commit/ : /^got/);
      const paused = first!();
      await pause.reached;
      await second!();
      pause.resume();
      await paused;
    }
    expect(read(bench, need)).toEqual(EXPECTED[need]);
  },
);

test('the small requests of one turn share a lookup, and a large request is read completely', async () => {
  const rows = Array.from({ length: 1_100 }, (_, i): Change => [keyOf(i), valueOf(600)]);
  const bench = await filled(3, rows);
  await Promise.all([0, 3, 6].map((at) => readAhead(bench, 'expiry', rows.slice(at, at + 3))));
  expect(bench.takeCalls(/^get/)).toHaveLength(1);
  await readAhead(bench, 'expiry', rows.slice(9));
  expect(bench.takeCalls(/^get/)).toHaveLength(5);
  expect(rows.filter(([key]) => !bench.engine.isCached(key, 'expiry'))).toEqual([]);
});

test.each([true, false])('a value beyond the cache is read ahead only from a cold disk: %s', async (isCold) => {
  const rows: Change[] = [[keyOf('huge'), valueOf(70_000)]];
  const bench = await filled(3, rows);
  bench.engine.isCold = () => isCold;
  await readAhead(bench, 'value', rows);
  expect(bench.takeCalls(/^read/)).toHaveLength(Number(isCold));
  expect(bench.engine.getSync(keyOf('huge'))).toHaveLength(70_009);
});

test('a failed read-ahead leaves the read to its caller', async () => {
  const bench = await filled(3);
  bench.fail(/^read/);
  await readAhead(bench, 'value');
  expect(read(bench, 'value')).toEqual(EXPECTED.value);
});

test('a client is charged for a large value that was read ahead', async () => {
  const bench = await filled(3);
  await readAhead(bench, 'value');
  const charged: number[] = [];
  await bench.engine.getMany([keyOf('larger')], undefined, (bytes) => void charged.push(bytes));
  expect(charged).toEqual([30_019]);
});
