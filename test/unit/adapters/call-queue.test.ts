/** The queue of an adapter on virtual time: what waits, for how long, and what happens at a close. */
import { AsyncLocalStorage } from 'node:async_hooks';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { CallOrder, type Turn } from '../../../src/adapters/call-order.ts';
import { CallQueue } from '../../../src/adapters/call-queue.ts';
import { KeyvBraid } from '../../../src/adapters/keyv.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { connectWith } from '../../../src/client/connect.ts';
import { ENTRY_BYTES_MAX } from '../../../src/client/core/defaults.ts';
import type { BraidError } from '../../../src/client/core/errors.ts';
import { sleep } from '../../../src/env/clock.ts';
import { FakeCluster } from '../client/fake-cluster.ts';

const KEY = utf8('k');

async function open() {
  const cluster = new FakeCluster();
  const { clock } = cluster;
  const db = await clock.drive(connectWith(cluster.env, { pd: 'pd:1', timeoutMs: 1000, queueMax: 40 }));
  const calls = new CallQueue(db);
  const slowPut = (): Promise<unknown> =>
    calls.write([KEY], (view) => sleep(clock, 600, 'test').then(() => view.put(KEY, 'v')));
  const codesOf = (results: Promise<unknown>[]): Promise<string[]> =>
    clock.drive(
      Promise.all(
        results.map((result) =>
          result.then(
            () => 'ok',
            ({ code }: BraidError) => code,
          ),
        ),
      ),
    );
  return { cluster, clock, db, calls, slowPut, codesOf };
}

test('a call is ready exactly when no earlier unfinished call conflicts with it', async () => {
  const call = fc.record({
    keys: fc.array(fc.nat(5), { minLength: 1, maxLength: 3 }),
    isRange: fc.boolean(),
    writes: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(fc.oneof(call, call, fc.nat()), { minLength: 30 }), (steps) => {
      let unfinished: { id: number; used: number[]; writes: boolean }[] = [];
      const ready: Turn<number>[] = [];
      const order = new CallOrder<number>((turn) => ready.push(turn));
      for (const [id, step] of steps.entries()) {
        if (typeof step !== 'number') {
          const { keys, isRange, writes } = step;
          const [first, last] = [Math.min(...keys), Math.max(...keys)];
          const range = { start: utf8(`${first}`), end: utf8(last === 5 ? '' : `${last + 1}`) };
          order.add(id, isRange ? range : keys.map((key) => utf8(`${key}`)), writes);
          unfinished.push({ id, writes, used: isRange ? [0, 1, 2, 3, 4, 5].slice(first, last + 1) : keys });
        } else if (ready.length > 0) {
          const turn = ready.splice(step % ready.length, 1)[0] as Turn<number>;
          order.remove(turn);
          unfinished = unfinished.filter((other) => other.id !== turn.call);
        }
        const free = unfinished.filter(
          (a, i, list) =>
            !list.slice(0, i).some((b) => (a.writes || b.writes) && a.used.some((key) => b.used.includes(key))),
        );
        expect(ready.map((turn) => turn.call).toSorted((a, b) => a - b)).toEqual(free.map((other) => other.id));
      }
    }),
  );
});

test('calls wait beyond the timeout while earlier ones succeed or are refused', async () => {
  const { calls, slowPut, codesOf } = await open();
  const results = [slowPut(), slowPut(), calls.write([KEY], (view) => view.put('', '')), slowPut()];
  expect(await codesOf(results)).toEqual(['ok', 'ok', 'InvalidArgument', 'ok']);
});

test('in an outage the timeouts do not add up, and expired calls are never sent', async () => {
  const { cluster, clock, calls, codesOf } = await open();
  cluster.interfere = () => 'ignore';
  const startedMs = clock.monoMs();
  const puts = Array.from({ length: 50 }, () => calls.write([KEY], (view) => view.put(KEY, 'v')));
  expect(await codesOf(puts)).not.toContain('ok');
  expect(clock.monoMs() - startedMs).toBeLessThanOrEqual(2000);
  await expect(puts[49]).rejects.toMatchObject({ code: 'DeadlineExceeded', outcome: 'not-applied' });
  cluster.interfere = () => 'serve';
  expect(await clock.drive(calls.read([KEY], (view) => view.has(KEY)))).toBe(false);
});

test('an adapter accepts more calls than its connection does', async () => {
  const { db, codesOf } = await open();
  const store = new KeyvBraid(db);
  expect(new Set(await codesOf(Array.from({ length: 200 }, (_, i) => store.set(`${i}`, 'v'))))).toEqual(
    new Set(['ok']),
  );
});

test('waiting writes of one key are combined, except across a read or with an invalid write', async () => {
  const { cluster, db, codesOf } = await open();
  const store = new KeyvBraid(db);
  const set = (value: string): Promise<void> => store.set('k', value);
  const results = [
    set('1'),
    set('2'),
    set('3'),
    store.get('k'),
    set('4'),
    store.set('k', '5', Number.NaN),
    set('x'.repeat(ENTRY_BYTES_MAX)),
  ];
  expect(await codesOf(results)).toEqual(['ok', 'ok', 'ok', 'ok', 'ok', 'InvalidArgument', 'EntryTooLarge']);
  expect([await results[3], [...cluster.writes.keys()]]).toEqual(['3', ['1', '3', '4']]);
});

test.each([
  [5000, ['ok', 'ok']],
  [1000, ['ok', 'ClientClosed']],
  [0, ['ClientClosed', 'ClientClosed']],
])('closing the connection waits up to %i ms for queued calls, and refuses new ones', async (drainMs, codes) => {
  const { db, slowPut, codesOf } = await open();
  expect(await codesOf([slowPut(), slowPut(), db.close({ drainMs }), slowPut()])).toEqual([
    ...codes,
    'ok',
    'ClientClosed',
  ]);
});

test('a call that has waited runs in the asynchronous context of its caller', async () => {
  const { calls } = await open();
  const context = new AsyncLocalStorage<number>();
  const seen = await Promise.all(
    [1, 2].map((id) => context.run(id, () => calls.write([KEY], async () => context.getStore()))),
  );
  context.disable();
  expect(seen).toEqual([1, 2]);
});
