/** How many requests of a large transaction are in flight. */
import { expect, test } from 'vitest';
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import type { CallLimits } from '../../../src/client/core/call.ts';
import type { ClientCore } from '../../../src/client/core/client-core.ts';
import { TxnCalls } from '../../../src/client/txn/calls.ts';
import { sleep } from '../../../src/env/clock.ts';
import { numbered, stub } from '../../support/stubs.ts';
import { VirtualClock } from './virtual-clock.ts';

async function mostInFlight(tookMs: (inFlight: number) => number): Promise<number> {
  const clock = new VirtualClock();
  const core = stub<ClientCore>({ env: { clock }, router: { cache: { locate: () => ({ contains: () => true }) } } });
  let [inFlight, most] = [0, 0];
  const send = async () => {
    most = Math.max(most, ++inFlight);
    await sleep(clock, tookMs(inFlight), 'test');
    inFlight--;
  };
  await clock.drive(
    new TxnCalls(core).inGroups(
      numbered(60_000, (i) => i),
      { keyOf: () => EMPTY_BYTES, send },
      stub<CallLimits>({}),
    ),
  );
  return most;
}

test('a slow store gets few requests at a time, and a distant one many', async () => {
  expect(await mostInFlight((inFlight) => 150 * inFlight)).toBe(5);
  expect(await mostInFlight(() => 600)).toBeGreaterThan(30);
});
