import { expect, test } from 'vitest';
import { EMPTY_BYTES, utf8 } from '../../../src/base/bytes.ts';
import { WaitGraph } from '../../../src/pd/deadlock/wait-graph.ts';

const wait = (waiter: bigint, holder: bigint, key = 'k') => ({ waiter, holder, key: utf8(key), tag: EMPTY_BYTES });

test('only the wait that closes a cycle is refused, with the waits of that cycle', () => {
  const graph = new WaitGraph({ monoMs: () => 0 });
  const before = [wait(1n, 9n), wait(1n, 2n), wait(2n, 3n), wait(4n, 1n)];
  expect(before.flatMap((one) => graph.add(one))).toEqual([]);
  expect(graph.add(wait(3n, 1n))).toEqual([wait(1n, 2n), wait(2n, 3n), wait(3n, 1n)]);
  expect(before.flatMap((one) => graph.add(one))).toEqual([]);
  expect([graph.waits, graph.deadlocks]).toEqual([before, 1]);
});

test('a wait counts until it is over, or until its store stops reporting it', () => {
  let nowMs = 0;
  const graph = new WaitGraph({ monoMs: () => nowMs });
  ['a', 'b'].forEach((key) => graph.add(wait(1n, 2n, key)));
  graph.remove(wait(1n, 2n, 'a'));
  expect(graph.add(wait(2n, 1n))).toEqual([wait(1n, 2n, 'b'), wait(2n, 1n)]);
  nowMs = 1_000;
  expect(graph.add(wait(2n, 1n))).toEqual([]);
});
