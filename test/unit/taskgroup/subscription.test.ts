/** The order in which a subscription calls its handler, and how it ends. Time is virtual. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import {
  type ChangeHandler,
  type Feed,
  type HandlerOptions,
  Subscription,
} from '../../../src/client/group/subscription.ts';
import { RAW_CHANGE } from '../../../src/client/watch/decode-change.ts';
import { sleep } from '../../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { createRng } from '../../../src/env/rng.ts';
import type { SinkChange } from '../../../src/taskgroup/sink.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const RANGE = 0;
const STALE = 9;

/** A change for each of `keys`, whose place in the list is its `sequence`. */
function subscribe(
  clock: ManualClock,
  keys: readonly number[],
  concurrency: number,
  handler: ChangeHandler<number, never>,
  options: HandlerOptions<number, never> = {},
) {
  const events: (number | 'closed')[] = [];
  const closed = Promise.withResolvers<void>();
  const feed: Feed<number, never> = {
    ready: Promise.resolve(),
    close: () => {
      events.push('closed');
      return Promise.resolve(closed.resolve());
    },
    async *[Symbol.asyncIterator]() {
      for (const [sequence, key] of keys.entries()) {
        const at = {
          sequence,
          revision: 1n,
          partition: '',
          ack: () => void events.push(sequence),
          [RAW_CHANGE]: {
            type: 'delete',
            key: Uint8Array.of(key),
            value: EMPTY_BYTES,
            ts: 1n,
            number: sequence,
          } as SinkChange,
          isStale: () => key === STALE,
        };
        yield key === RANGE
          ? { ...at, type: 'deleteRange', key: undefined, end: undefined, range: FULL_RANGE }
          : { ...at, type: 'delete', key, previous: undefined, cause: 'client' };
      }
      await closed.promise;
    },
  };
  const core = {
    env: { clock, rng: createRng(1), log: SILENT_LOGGER },
    consumers: new Set<Feed<number, never>>(),
    requireOpen: () => {},
  };
  const host = { core, open: () => feed, rawKey: (key: number) => Uint8Array.of(key) };
  return { events, subscription: new Subscription(host, { concurrency, ...options }, handler) };
}

test('a call begins behind all earlier ones of its key, a deleted range runs alone, and the limit holds', async () => {
  const work = fc.array(fc.tuple(fc.nat(5), fc.nat(20)), { maxLength: 60, size: 'max' });
  const holds = fc.property(work, fc.integer({ min: 1, max: 4 }), async (changes, concurrency) => {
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

const failOn =
  (bad: number): ChangeHandler<number, never> =>
  ({ key }) => {
    if (key === bad) {
      throw new Error('no');
    }
  };

/** The code for dead letters is loaded on demand, which takes real time. */
async function settle(clock: ManualClock, subscription: Subscription<number, never>): Promise<void> {
  await subscription.ready;
  await clock.settle(sleep(clock, 10_000, 'test'));
  await subscription.close();
}

test('retries pause longer each time, and hold up only their own key', async () => {
  const clock = new ManualClock();
  const calledMs: number[] = [];
  const handler: ChangeHandler<number, never> = ({ sequence }) => {
    if (sequence === 0 && calledMs.push(clock.monoMs()) <= 4) {
      throw new Error('not yet');
    }
  };
  const { events, subscription } = subscribe(clock, [1, 1, 2], 4, handler, { retries: 4 });
  await settle(clock, subscription);
  await subscription.done;
  expect(events).toEqual([2, 0, 1, 'closed']);
  calledMs.slice(1).forEach((ms, i) => expect(ms - calledMs[i]!).toBeGreaterThanOrEqual(50 * 2 ** i));
});

test('after its retries, a change ends the subscription with the error of the handler', async () => {
  const clock = new ManualClock();
  const { events, subscription } = subscribe(clock, [1], 4, failOn(1), { retries: 2 });
  const done = subscription.done.catch((error: unknown) => error);
  await settle(clock, subscription);
  expect([await done, events]).toEqual([new Error('no'), ['closed']]);
});

test('closing during a pause leaves the change unacknowledged, and is no failure', async () => {
  const clock = new ManualClock();
  const { events, subscription } = subscribe(clock, [1], 4, failOn(1), { retries: Infinity, onRefused: 'skip' });
  await settle(clock, subscription);
  await subscription.done;
  expect(events).toEqual(['closed']);
});

test('a change that keeps failing is skipped, or acknowledged after its dead letter', async () => {
  const letters: unknown[] = [];
  const deadLetter: HandlerOptions<number, never>['deadLetter'] = ({ key }, error) => letters.push([key, error]);
  for (const options of [{ onRefused: 'skip' as const, deadLetter }, { deadLetter }]) {
    const clock = new ManualClock();
    const { events, subscription } = subscribe(clock, [1, 2], 1, failOn(1), { retries: 1, ...options });
    await settle(clock, subscription);
    await subscription.done;
    expect(events).toEqual([0, 1, 'closed']);
  }
  expect(letters).toEqual([[1, new Error('no')]]);
});

test('a dead letter that fails ends the subscription, and loses nothing', async () => {
  const deadLetter = (): Promise<never> => Promise.reject(new Error('full'));
  const { events, subscription } = subscribe(new ManualClock(), [1], 1, failOn(1), { deadLetter });
  await expect(subscription.done).rejects.toThrow('full');
  expect(events).toEqual(['closed']);
});

test.each([{ retries: -1 }, { retries: '3' }, { onRefused: 'dead-letter' }, { onRefused: 'drop' }, { deadLetter: 1 }])(
  'the options %j are refused',
  (options) => {
    expect(() => subscribe(new ManualClock(), [], 1, () => {}, options as never)).toThrow(
      expect.objectContaining({ code: 'InvalidArgument' }),
    );
  },
);
