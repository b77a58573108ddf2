/** A watch retries what can pass, says so, and fails immediately for the rest. */
import { expect, test, vi } from 'vitest';
import { EMPTY_BYTES } from '../../../src/base/bytes.ts';
import { FULL_RANGE } from '../../../src/base/key-range.ts';
import { RawWatch } from '../../../src/changestream/watch.ts';
import type { CallKind } from '../../../src/client/core/call-kind.ts';
import type { ClientCore } from '../../../src/client/core/client-core.ts';
import {
  DeadlineExceededError,
  InvalidArgumentError,
  PermissionDeniedError,
  RefusedError,
  UnavailableError,
} from '../../../src/client/core/errors.ts';
import { RegionQueues } from '../../../src/client/core/region-queues.ts';
import { historyAccess } from '../../../src/client/watch/access.ts';
import { CAPTURE } from '../../../src/client/watch/history-calls.ts';
import { SharedPages } from '../../../src/client/watch/shared-pages.ts';
import { SharedRenewals } from '../../../src/client/watch/shared-renewals.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const PART = { ...FULL_RANGE, openTs: 1n, regionId: 1 };
const HEARTBEAT = { type: 'changes', changes: [], throughTs: 5n, watermarkTs: 6n };

/** A client whose reads of changes wait until the test answers them. */
function client(read: 'leader' | 'follower' = 'leader') {
  const clock = new ManualClock();
  const reads: { waitMs: number; resolve: (page: unknown) => void; reject: (cause: unknown) => void }[] = [];
  const run = vi.fn((kind: CallKind, { waitMs }: { waitMs: number }) =>
    kind === CAPTURE
      ? Promise.resolve({ part: PART, ts: 5n })
      : new Promise((resolve, reject) => reads.push({ waitMs, resolve, reject })),
  );
  const core = {
    env: { clock, rng: { float: () => 0.5, below: () => 1 } },
    pages: new SharedPages(clock),
    renewals: new SharedRenewals(),
    watchStarts: new RegionQueues(clock, 64),
    router: { cache: { locate: () => undefined } },
    locate: async () => ({ region: { range: FULL_RANGE } }),
    run,
  };
  const access = historyAccess(core as unknown as ClientCore, 1_000, read);
  const states: unknown[] = [];
  const watch = async (pauseMs = 0): Promise<RawWatch> => {
    const onState = (state: string, cause: unknown): number => states.push([state, cause]);
    const options = { access, range: FULL_RANGE, keepsPrevious: false, signal: undefined, onState, pauseMs };
    const started = new RawWatch({ ...options, start: { type: 'now' } });
    await started.ready;
    states.length = 0;
    return started;
  };
  return { clock, reads, run, access, states, watch };
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test.each([new UnavailableError('down'), new DeadlineExceededError('slow')])(
  '%s is retried and reported',
  async (cause) => {
    const { clock, reads, states, watch } = client();
    await watch();
    reads[0]?.reject(cause);
    await settled();
    for (let steps = 0; steps < 5 && reads.length < 2; steps++) {
      await clock.step();
    }
    expect([states, reads[1]?.waitMs]).toEqual([[], 0]);
    await clock.step();
    reads[1]?.resolve(HEARTBEAT);
    await settled();
    expect(states).toEqual([
      ['reconnecting', cause],
      ['connected', undefined],
    ]);
  },
);

test.each([new PermissionDeniedError('no role'), new InvalidArgumentError('wrong'), new RefusedError('Why', 'no')])(
  '%s ends the watch',
  async (cause) => {
    const { reads, states, watch } = client();
    const failed = await watch();
    reads[0]?.reject(cause);
    await settled();
    expect(states).toEqual([['closed', cause]]);
    expect(() => failed.poll(false)).toThrow(cause);
  },
);

test.each(['leader', 'follower'] as const)('a watch with read: %s asks that replica for its changes', async (read) => {
  const { reads, run, watch } = client(read);
  await watch();
  expect(reads).toHaveLength(1);
  expect((run.mock.lastCall as unknown[])[2]).toMatchObject({ read });
});

test('the position follows the last change of a page that claims to end before it', async () => {
  const { clock, reads, run, watch } = client();
  const started = await watch();
  const change = { type: 'put', key: Uint8Array.of(1), value: EMPTY_BYTES, ts: 9n, number: 0 };
  reads[0]?.resolve({ ...HEARTBEAT, changes: [change] });
  await settled();
  expect(started.poll(false)).toMatchObject({ change: { ts: 9n } });
  for (let steps = 0; steps < 5 && reads.length < 2; steps++) {
    await clock.step();
  }
  expect([reads.length, run.mock.lastCall?.[1]]).toMatchObject([2, { after: { ts: 9n, number: 0 } }]);
});

test('many watches of one range share their reads and renewals, and all hear of progress', async () => {
  const { clock, reads, run, access, watch } = client();
  const watches = await Promise.all(Array.from({ length: 40 }, watch));
  expect(reads).toHaveLength(1);
  reads[0]?.resolve(HEARTBEAT);
  await settled();
  // The later groups of watches are told in turns of their own.
  await clock.step();
  await clock.step();
  await settled();
  expect(new Set(watches.map(({ revision }) => revision))).toEqual(new Set([6n]));
  run.mockClear();
  await Promise.all(watches.map(() => access.renew(EMPTY_BYTES, { keepsPrevious: false, retentionMs: 1, forMs: 1 })));
  expect(run.mock.calls.filter(([kind]) => kind === CAPTURE)).toHaveLength(1);
});

test('a watch with a pause reads a busy part rarely, but not a quiet or lagging one, nor when a mark waits', async () => {
  const { clock, reads, watch } = client();
  const watching = await watch(500);
  let ts = 10n;
  /** Answers the open read, and returns the time until the next one. */
  const answer = async (count: number, then?: 'more' | 'mark'): Promise<number> => {
    const changes = Array.from({ length: count }, () => ({ type: 'put', key: Uint8Array.of(1), ts: ++ts, number: 0 }));
    reads.pop()?.resolve({ type: 'changes', changes, throughTs: then === 'more' ? undefined : ts });
    await settled();
    changes.forEach((change) => expect(watching.poll(false)).toMatchObject({ change }));
    const startMs = clock.monoMs();
    for (let checks = then === 'mark' ? 2 : 0; checks > 0; checks--) {
      watching.hasPassed({ askedTs: 1n, ts: 1n, isVersioned: false, ranges: [{ ...FULL_RANGE, revision: ts + 1n }] });
    }
    for (let steps = 0; steps < 5 && reads.length === 0; steps++) {
      await clock.step();
    }
    expect(reads).toHaveLength(1);
    return clock.monoMs() - startMs;
  };
  expect([await answer(1), await answer(1), await answer(9), await answer(8)]).toEqual([0, 500, 500, 0]);
  expect([await answer(20, 'more'), await answer(20, 'mark'), await answer(20)]).toEqual([0, 0, 500]);
});
