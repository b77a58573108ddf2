import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import type { ReadRequest } from '../../../src/region/messages.ts';
import type { Replica } from '../../../src/region/replica.ts';
import { dropSettled, enqueue, settle, waitsForQueue } from '../../../src/region/txn/queue.ts';
import { txnOf } from '../../../src/region/txn/state.ts';

test('a refused write leaves the queue before an older one, for which its reads then wait', () => {
  const resumed: unknown[] = [];
  const ctx = {
    clock: { monoMs: () => 0 },
    router: { toReplica: (_: number, message: unknown) => resumed.push(message) },
  };
  const replica = { ctx, node: { term: 1 } } as unknown as Replica;
  const waits = (key: string) =>
    waitsForQueue(replica, { keys: [utf8(key)], isPointRead: true } as unknown as ReadRequest);
  [['a'], ['a', 'b']].forEach((keys) => enqueue(replica, { type: 'start', requests: [] }, keys, undefined));
  const txn = txnOf(replica);
  const [older, refused] = txn.open;
  expect(waits('a')).toBe(true);
  settle(replica, refused!);
  dropSettled(replica);
  expect([txn.open, txn.waiting, waits('a'), waits('b'), resumed]).toEqual([[older], [older], true, false, []]);
  settle(replica, older!);
  expect([resumed.length, txn.newestByKey.size]).toEqual([2, 0]);
});
