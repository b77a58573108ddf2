/** A shared connection closes when it is broken or idle, but never while a transfer uses it. */
import { expect, test } from 'vitest';
import { sleep } from '../../../src/env/clock.ts';
import type { Channel } from '../../../src/env/net.ts';
import { SharedChannels } from '../../../src/server/transport/shared-channels.ts';
import { ManualClock } from '../../support/manual-clock.ts';

function setUp() {
  const clock = new ManualClock();
  const isOpen: boolean[] = [];
  const channels = new SharedChannels(clock, () => {
    const index = isOpen.push(true) - 1;
    const close = (): void => void (isOpen[index] = false);
    return Promise.resolve({ close } as Channel);
  });
  const openAfter = async (ms: number): Promise<boolean[]> => {
    await clock.settle(sleep(clock, ms, 'test'));
    return isOpen;
  };
  return { channels, openAfter };
}

test('a failed transfer leaves the connection to the others, and the next one gets a new connection', async () => {
  const { channels, openAfter } = setUp();
  const [failed, running] = [await channels.borrow(2), await channels.borrow(2)];
  failed.release(true);
  await channels.borrow(2);
  expect(await openAfter(0)).toEqual([true, true]);
  running.release(false);
  expect(await openAfter(0)).toEqual([false, true]);
});

test('a connection closes five seconds after its last transfer', async () => {
  const { channels, openAfter } = setUp();
  (await channels.borrow(2)).release(false);
  expect(await openAfter(4_999)).toEqual([true]);
  const second = await channels.borrow(2);
  expect(await openAfter(10_000)).toEqual([true]);
  second.release(false);
  expect(await openAfter(4_999)).toEqual([true]);
  expect(await openAfter(1)).toEqual([false]);
});
