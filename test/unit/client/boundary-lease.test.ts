/** The kept range of a bulk load: renewed while the load runs, and never a reason for it to fail. */
import { expect, test } from 'vitest';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import type { AdminClient } from '../../../src/client/admin/admin.ts';
import { BoundaryLease } from '../../../src/client/admin/boundary-lease.ts';
import { UnsupportedError } from '../../../src/client/core/errors.ts';
import { sleep } from '../../../src/env/clock.ts';
import { createRng } from '../../../src/env/rng.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const MINUTE_MS = 60_000;

function cluster() {
  const clock = new ManualClock();
  const pd = { isFailing: false, calls: 0, untilMs: new Map<string, number>() };
  const answer = async (change: () => unknown): Promise<unknown> => {
    pd.calls++;
    return pd.isFailing ? Promise.reject(new UnsupportedError('no such call')) : change();
  };
  const admin = {
    core: { env: { clock, rng: createRng(1) } },
    keepRange: (name: string, _: unknown, { forMs }: { forMs: number }) =>
      answer(() => pd.untilMs.set(name, clock.monoMs() + forMs)),
    releaseRange: (name: string) => answer(() => pd.untilMs.delete(name)),
  } as unknown as AdminClient;
  return {
    pd,
    kept: () => [...pd.untilMs.values()].filter((untilMs) => untilMs > clock.monoMs()).length,
    pass: (minutes: number) => clock.settle(sleep(clock, minutes * MINUTE_MS, 'load')),
    async load(): Promise<BoundaryLease> {
      const lease = new BoundaryLease();
      await lease.keep(admin, FULL_RANGE, 'import', {});
      return lease;
    },
  };
}

test('a range is kept for hours and through failed renewals, and each load releases only its own', async () => {
  const { pd, kept, pass, load } = cluster();
  const [first, second] = [await load(), await load()];
  await pass(120);
  pd.isFailing = true;
  await pass(10);
  expect(kept()).toBe(2);
  pd.isFailing = false;
  await first[Symbol.asyncDispose]();
  await pass(60);
  expect(kept()).toBe(1);
  await second[Symbol.asyncDispose]();
  const { calls } = pd;
  await pass(60);
  expect([kept(), pd.calls]).toEqual([0, calls]);
});

test('a load needs neither the keep nor the release to succeed', async () => {
  const { pd, load } = cluster();
  const accepted = await load();
  pd.isFailing = true;
  await (await load())[Symbol.asyncDispose]();
  expect(pd.calls).toBe(2);
  await accepted[Symbol.asyncDispose]();
  expect(pd.calls).toBe(3);
});
