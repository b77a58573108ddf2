/** The waits of the admin client, on virtual time: when they end, what they report, and how they fail. */
import { expect, test } from 'vitest';
import { createRng } from '../../../src/env/rng.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { AdminClient } from '../../../src/client/admin/admin.ts';
import type { StoreInfo } from '../../../src/client/admin/admin-wire.ts';
import { connectCore } from '../../../src/client/connect.ts';
import {
  AbortError,
  ClientClosedError,
  DeadlineExceededError,
  InvalidArgumentError,
} from '../../../src/client/core/errors.ts';
import { FakeAdmin, region } from '../cli/fake-admin.ts';
import { VirtualClock } from './virtual-clock.ts';

const PAUSE = { sinceUnixMs: 0, untilUnixMs: 60_000, actor: 'ada', reason: '' };

async function setUp(): Promise<{ pd: FakeAdmin; admin: AdminClient; clock: VirtualClock }> {
  const clock = new VirtualClock();
  const pd = new FakeAdmin(clock);
  const env = { clock, rng: createRng(1), net: pd.net, log: SILENT_LOGGER };
  const core = await clock.drive(connectCore(env, { pd: ['adm:1'] }));
  return { pd, admin: new AdminClient(core, { owns: true }), clock };
}

test('a pause is repeated within retryMs, and only while its refusal is temporary', async () => {
  const { pd, admin, clock } = await setUp();
  const pause = (retryMs: number): Promise<StoreInfo> =>
    clock.drive(admin.maintenance.setStore(3, 'paused', { retryMs }));
  pd.storeMaintenance.temporaryRefusals = 10;
  await expect(pause(0)).rejects.toMatchObject({ reason: 'WouldLoseQuorum' });
  expect(pd.storeChanges).toHaveLength(1);
  await expect(pause(1_000)).rejects.toMatchObject({ reason: 'WouldLoseQuorum' });
  expect((await pause(20_000)).pause).toBeDefined();
  pd.refuse = 'WouldLoseQuorum';
  await expect(pause(20_000)).rejects.toMatchObject({ reason: 'WouldLoseQuorum' });
  expect(pd.storeChanges).toHaveLength(12);
});

test('storePaused reports the leaders that are left, and gives clients time to follow the last one', async () => {
  const { pd, admin, clock } = await setUp();
  pd.storeMaintenance.looks.set(
    3,
    [2, 2, 1, 0].map((leadersLeft) => ({ pause: { ...PAUSE, leadersLeft } })),
  );
  const paused = await clock.drive(admin.maintenance.setStore(3, 'paused'));
  const left: (number | undefined)[] = [];
  let lastProgressMs = 0;
  const onProgress = ({ pause }: StoreInfo): void => {
    left.push(pause?.leadersLeft);
    lastProgressMs = clock.monoMs();
  };
  expect((await clock.drive(admin.wait.storePaused(paused, { onProgress }))).pause?.leadersLeft).toBe(0);
  expect(left).toEqual([2, 1]);
  expect(clock.monoMs() - lastProgressMs).toBeGreaterThan(1_000);
});

test('storePaused waits until an unavailable store has closed its database', async () => {
  const { pd, admin, clock } = await setUp();
  const pause = { ...PAUSE, leadersLeft: 0, unavailable: true };
  pd.storeMaintenance.looks.set(
    3,
    [false, false, false, true].map((isClosed) => ({ pause, isClosed, lastHeartbeatAgeMs: 0 })),
  );
  const paused = await clock.drive(admin.maintenance.setStore(3, 'unavailable'));
  expect((await clock.drive(admin.wait.storePaused(paused))).isClosed).toBe(true);
});

test('storeResumed accepts neither an old heartbeat, nor one of the stopping process, nor lagging replicas', async () => {
  const { pd, admin, clock } = await setUp();
  pd.storeMaintenance.looks.set(3, [
    { lastHeartbeatAgeMs: 100 },
    { lastHeartbeatAgeMs: 350 },
    { lastHeartbeatAgeMs: 0, isStopping: true },
    { lastHeartbeatAgeMs: 0, pendingPeerCount: 2 },
    { lastHeartbeatAgeMs: 0 },
  ]);
  const messages: string[] = [];
  await clock.drive(admin.wait.storeResumed({ id: 3 }, { onProgress: (_, message) => void messages.push(message) }));
  expect(messages).toEqual([
    ...Array<string>(3).fill('waiting for the next report of store 3'),
    'store 3 is back; 2 of its replicas are catching up',
  ]);
});

test.each([
  ['that progresses for 20 minutes', {}, undefined, 21],
  ['that progresses, with a given timeout', {}, 300_000, 5],
  ['that stands still', { bytesPerSecond: 0 }, undefined, 10],
  ['that falls behind', { isFallingBehind: true }, undefined, 10],
  ['to another store', { storeId: 2 }, undefined, 10],
])('the timeout of storeResumed during a copy %s', async (_, change, timeoutMs, minutes) => {
  const { pd, admin, clock } = await setUp();
  const startMs = clock.monoMs();
  const rates = { bytesPerSecond: 1, logBytesPerSecond: 0, isFallingBehind: false };
  const copies = [{ storeId: 3, phase: 'receiving', doneBytes: 1, totalBytes: 2, ...rates, ...change }];
  pd.storeMaintenance.looks.set(3, [{ lastHeartbeatAgeMs: 0, pendingPeerCount: 1 }]);
  pd.filtered = () => (clock.monoMs() - startMs < 19.5 * 60_000 ? [{ ...region(2, '', ''), copies }] : []);
  await expect(clock.drive(admin.wait.storeResumed({ id: 3 }, { timeoutMs }))).rejects.toThrow('catching up');
  expect(Math.round((clock.monoMs() - startMs) / 60_000)).toBe(minutes);
});

test('a wait gives up at its timeout and says what is missing', async () => {
  const { admin, clock } = await setUp();
  const startMs = clock.monoMs();
  const failure = await clock.drive(
    admin.wait.storeRemoved({ id: 3 }, { timeoutMs: 5_000 }).catch((error: unknown) => error),
  );
  expect(failure).toBeInstanceOf(DeadlineExceededError);
  expect(failure).toMatchObject({ message: expect.stringContaining('store 3 still holds') });
  expect(clock.monoMs() - startMs).toBeGreaterThanOrEqual(5_000);
  expect(clock.monoMs() - startMs).toBeLessThan(6_000);
});

test('a wait without a timeout ends when its signal aborts or its client closes', async () => {
  const { admin, clock } = await setUp();
  const controller = new AbortController();
  const aborted = admin.wait.storeRemoved(
    { id: 3 },
    { signal: controller.signal, onProgress: () => controller.abort() },
  );
  await expect(clock.drive(aborted)).rejects.toThrow(AbortError);
  const closed = admin.wait.storeRemoved({ id: 3 }, { onProgress: () => admin.close() });
  await expect(clock.drive(closed)).rejects.toThrow(ClientClosedError);
});

test('a plain id, an empty list of regions and an unknown option are refused', async () => {
  const { admin } = await setUp();
  await expect(admin.wait.storeResumed(3 as never)).rejects.toThrow(InvalidArgumentError);
  await expect(admin.wait.regionsDrained([])).rejects.toThrow(InvalidArgumentError);
  await expect(admin.wait.storeRemoved({ id: 3 }, { timeout: 5 } as never)).rejects.toThrow(InvalidArgumentError);
});
