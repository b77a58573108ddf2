/** The bounds of what a store remembers about writes with ids. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { MIB } from '../../../src/base/units.ts';
import { createRng } from '../../../src/env/rng.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import type { OpResult } from '../../../src/region/messages.ts';
import { RecentWrites } from '../../../src/region/write/recent-writes.ts';
import { WriteTokens } from '../../../src/region/write/write-tokens.ts';
import { numbered } from '../../support/stubs.ts';

const KEY = utf8('k');
const DONE: OpResult = { type: 'done' };

function memory() {
  const clock = { nowMs: 0, monoMs: () => clock.nowMs };
  const writes = new RecentWrites(clock);
  const note = (...requests: [id: number, ...results: OpResult[]][]): void => {
    const results = requests.flatMap(([, ...own]) => own);
    const stamp = { nowMs: 0, requests: requests.map(({ length }) => length - 1), ids: requests.map(([id]) => id) };
    writes.note(
      {
        type: 'write',
        epoch: { confVer: 1, version: 1 },
        ops: results.map(() => ({ type: 'delete', key: KEY })),
        stamp,
      },
      { results, firstRevision: asRevision(100n), maxRevision: asRevision(0n) },
    );
  };
  return { clock, writes, note };
}

const check = (holds: boolean, bytes = 1): OpResult => ({
  type: 'checked',
  holds,
  previous: { value: new Uint8Array(bytes), expireAtMs: 0, revision: asRevision(1n) },
});

test('only requests that have changed something are remembered, each with its revision', () => {
  const { writes, note } = memory();
  note(
    [2, check(true), check(false), DONE],
    [0, DONE],
    [4, check(true), DONE],
    [6, { type: 'locked', locks: [] }],
    [8, { type: 'not-adjusted', reason: 'absent' }],
    [10, { type: 'compared', swapped: false, previous: undefined }],
    [12, { type: 'adjusted', count: -5 }],
  );
  expect([0, 2, 6, 8, 10].map((id) => writes.find(id))).toEqual(numbered(5, () => undefined));
  expect([writes.find(4), writes.find(12)]).toEqual([
    { revision: 102n, count: 0 },
    { revision: 106n, count: -5 },
  ]);
});

test('the memory is complete exactly as far back as it says, after it has dropped its oldest writes', () => {
  const { clock, writes, note } = memory();
  const idAt = (ms: number): number => 2 ** 45 + 2 * ms;
  for (; clock.nowMs < 500_000; clock.nowMs++) {
    note([idAt(clock.nowMs), DONE]);
  }
  const sinceMs = clock.nowMs - writes.completeForMs(KEY);
  expect(sinceMs).toBeGreaterThan(100_000);
  expect(sinceMs).toBeLessThan(120_000);
  expect([sinceMs - 1, sinceMs, 499_999].map((ms) => writes.find(idAt(ms)) !== undefined)).toEqual([false, true, true]);
});

test('a snapshot makes the memory incomplete for its range, and for all keys once it is forgotten', () => {
  const { clock, writes } = memory();
  clock.nowMs = 10;
  writes.noteSnapshot({ start: utf8('j'), end: utf8('l') });
  clock.nowMs = 30;
  expect(['k', 'l'].map((key) => writes.completeForMs(utf8(key)))).toEqual([20, 30]);
  numbered(256, () => writes.noteSnapshot({ start: utf8('x'), end: utf8('y') }));
  expect(['k', 'l'].map((key) => writes.completeForMs(utf8(key)))).toEqual([20, 20]);
});

test('large replaced values displace only each other, and are kept only for odd ids', () => {
  const { writes, note } = memory();
  numbered(20, (i) => note([i + 1, check(true, 3 * MIB), DONE]));
  const kept = numbered(20, (i) => i + 1).filter((id) => writes.find(id)!.previous !== undefined);
  expect(kept).toEqual([17, 19]);
});

test('a token is valid from the election on, and a forgotten bar invalidates the tokens before it', () => {
  const tokens = new WriteTokens(createRng(1), 0);
  const early = tokens.current;
  const elected = tokens.advance();
  expect([early, elected, elected + 1].map((token) => tokens.admits(1, token, elected))).toEqual([false, true, false]);
  tokens.bar(1);
  expect([1, 2].map((id) => tokens.admits(id, elected, elected))).toEqual([false, true]);
  numbered(20_000, (i) => tokens.bar(10 + i));
  expect([tokens.admits(1, elected, elected), tokens.admits(2, tokens.current, elected)]).toEqual([false, true]);
  expect(new WriteTokens(createRng(1), 60_000).admits(2, tokens.current, 0)).toBe(false);
});
