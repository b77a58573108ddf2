/** The order in which a subscription calls its handler, and how it ends. Time is virtual. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { type ChangeHandler, type Feed, Subscription } from '../../../src/client/group/subscription.ts';
import { sleep } from '../../../src/env/clock.ts';
import { Latch } from '../../../src/taskgroup/run/patience.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const RANGE = 0;
const STALE = 9;

/** A change for each of `keys`, whose place in the list is its `sequence`. */
function subscribe(
  clock: ManualClock,
  keys: readonly number[],
  concurrency: number,
  handler: ChangeHandler<number, never>,
) {
  const events: (number | 'closed')[] = [];
  const closed = new Latch();
  const feed: Feed<number, never> = {
    ready: Promise.resolve(),
    close: () => {
      events.push('closed');
      return Promise.resolve(closed.open());
    },
    async *[Symbol.asyncIterator]() {
      for (const [sequence, key] of keys.entries()) {
        const at = {
          sequence,
          revision: 1n,
          partition: '',
          ack: () => void events.push(sequence),
          isStale: () => key === STALE,
        };
        yield key === RANGE
          ? { ...at, type: 'deleteRange', key: undefined, end: undefined, range: FULL_RANGE }
          : { ...at, type: 'delete', key, previous: undefined, cause: 'client' };
      }
      await closed.opened;
    },
  };
  const core = { env: { clock }, consumers: new Set<Feed<number, never>>(), requireOpen: () => {} };
  const host = { core, open: () => feed, rawKey: (key: number) => Uint8Array.of(key) };
  return { events, subscription: new Subscription(host, { concurrency }, handler) };
}

test('a call begins behind all earlier ones of its key, a deleted range runs alone, and the limit holds', async () => {
  const work = fc.array(fc.tuple(fc.nat(5), fc.nat(20)), { maxLength: 60, size: 'max' });
  const holds = fc.asyncProperty(work, fc.integer({ min: 1, max: 4 }), async (changes, concurrency) => {
    const clock = new ManualClock();
    const keys = changes.map(([key]) => key);
    let running = 0;
    const { events, subscription } = subscribe(clock, keys, concurrency, async ({ sequence }) => {
      const [key, delayMs] = changes[sequence] as [number, number];
      const open = keys.filter((_, i) => i < sequence && !events.includes(i));
      expect(open.filter((other) => other === key || other === RANGE || key === RANGE)).toEqual([]);
      expect(++running).toBeLessThanOrEqual(concurrency);
      await sleep(clock, delayMs, 'test');
      running--;
    });
    await clock.settle(Promise.race([subscription.done, sleep(clock, 2_000, 'test')]));
    expect(events).toHaveLength(keys.length);
  });
  await fc.assert(holds, { numRuns: 50, seed: 1 });
});

test('a slow key holds up no other; a failure waits for running calls and begins none', async () => {
  const clock = new ManualClock();
  const { events, subscription } = subscribe(clock, [1, 1, STALE, 2, 3, 4], 2, async ({ key }) => {
    await sleep(clock, key === 1 ? 100 : 1, 'test');
    expect(key, 'cannot bill').not.toBe(3);
  });
  await expect(clock.settle(subscription.done)).rejects.toThrow('cannot bill');
  expect(events).toEqual([3, 0, 'closed']);
});

test('a handler may wait for the end of its own subscription', async () => {
  const clock = new ManualClock();
  const { subscription } = subscribe(clock, [1], 1, (): Promise<void> => subscription.close());
  await expect(clock.settle(subscription.done)).resolves.toBeUndefined();
});
