import { expect, test, vi } from 'vitest';
import type { HistoryAccess } from '../../../src/changestream/history.ts';
import { ResolvedTs } from '../../../src/changestream/resolved.ts';
import { keepResolving } from '../../../src/changestream/resolving.ts';
import type { RawWatch } from '../../../src/changestream/watch.ts';
import { realClock } from '../../../src/env/real/index.ts';

test('a timestamp is resolved only after a slow reader has passed its mark', async () => {
  const resolved = new ResolvedTs();
  const end = new AbortController();
  const seenWhileReading: (bigint | undefined)[] = [];
  const reportProgress = vi.fn<() => void>(() => end.abort(new Error('the watch has ended')));
  const watch = { ended: end.signal, hasPassed: () => seenWhileReading.push(resolved.value) === 3, reportProgress };
  const access = { clock: realClock() } as unknown as HistoryAccess;
  const mark = { askedTs: 7n, ts: 7n, ranges: [], isVersioned: true };

  await Promise.allSettled([keepResolving(watch as unknown as RawWatch, access, async () => mark, resolved)]);

  expect(seenWhileReading).toEqual([undefined, undefined, undefined]);
  expect(resolved.value).toBe(7n);
  expect(reportProgress).toHaveBeenCalledOnce();
});
