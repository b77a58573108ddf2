/** The table of costs notices planted slowdowns, and names the function that has one. */
import { beforeAll, expect, test } from 'vitest';
import { measure, tableOf } from './costs/program.ts';
import { differences, type Table } from './costs/table.ts';
import type { MeasuredRow } from './costs/worker.ts';

// A new measurement, unlike the committed table, can be compared on every version of Node.
let baseline: Table;
beforeAll(async () => {
  baseline = tableOf(await measure(['get', 'put']));
});

const risen = (rows: readonly MeasuredRow[], name: string): string[] =>
  differences(baseline, tableOf(rows))
    .filter(({ row, fails }) => fails && row === name)
    .map(({ column }) => column);

test('a put without the fast path makes more calls', async () => {
  const planted = [{ file: 'src/region/config.ts', find: 'deputyFromRegions: 1,', replace: 'deputyFromRegions: 0,' }];
  expect(risen(await measure(['put'], { planted }), 'put/1')).toEqual(expect.arrayContaining(['calls', 'heapBytes']));
});

test('needless allocations raise only the bytes, and their function leads the list', async () => {
  const find = 'mayBlock(): boolean {';
  const planted = [
    { file: 'src/env/real/blocking-reads.ts', find, replace: `${find} Array.from(new Uint8Array(512));` },
  ];
  const rows = await measure(['get'], { planted, samplesHeap: true });
  expect(risen(rows, 'get/1')).toEqual(['heapBytes', 'bufferBytes']);
  const { costs, functions } = rows[0]!;
  expect(costs.bufferBytes - baseline.rows['get/1']!.bufferBytes).toBe(512);
  const label = 'src/env/real/blocking-reads.ts mayBlock';
  expect(functions.calls[label]).toBe(1);
  expect(functions.heapBytes[label]).toBe(Math.max(...Object.values(functions.heapBytes)));
});

test('a garbage collection that rewrites too much is charged to the puts', async () => {
  const planted = [
    { file: 'src/engine/level/values/patrol.ts', find: 'LIVE_SHARE_MIN = 0.45', replace: 'LIVE_SHARE_MIN = 0.9' },
  ];
  expect(risen(await measure(['put'], { planted }), 'put/1')).toEqual(expect.arrayContaining(['reads', 'writes']));
});
