/**
 * TiKV's UnsafeDestroyRange. Its client sends it to every store, and each destroys the ranges of its own replicas. That repeats some
 * work, but misses no region whose leader moves meanwhile. Unlike in TiKV, the deletion is replicated and watchers see it.
 */
import type { KeyRange } from '../../base/key-range.ts';
import type { CallLimits } from '../../client/core/call.ts';
import type { ClientCore } from '../../client/core/client-core.ts';
import { deleteRange } from '../../client/kv/delete-range.ts';
import { limitsOf, TxnCalls } from '../../client/txn/calls.ts';
import { LATEST_TS } from '../../meta/txn.ts';
import { byTransaction } from '../../region/txn/lock-waits.ts';
import type { LockResolver } from '../../region/txn/services.ts';

const RANGES_AT_A_TIME = 16;
const STEP_TIMEOUT_MS = 10_000;

export async function destroyRanges(
  core: ClientCore,
  resolver: LockResolver,
  ranges: readonly KeyRange[],
  signal: AbortSignal,
): Promise<void> {
  const calls = new TxnCalls(core);
  const limits = (): CallLimits => limitsOf(core, STEP_TIMEOUT_MS, signal);
  // A transaction with a lock in the range is decided first, so that its other keys all get the same outcome.
  const unlock = async (range: KeyRange): Promise<KeyRange> => {
    const { response, region } = await calls.sendToRegion(
      { type: 'scan-locks', range, maxTs: LATEST_TS, limit: 0 },
      limits(),
    );
    for (const locks of byTransaction(response.type === 'locks' ? response.locks : [])) {
      await resolver.resolve(locks, true);
    }
    return region;
  };
  const remaining = ranges.values();
  const destroyRemaining = async (): Promise<void> => {
    for (const range of remaining) {
      await calls.overRange(range, unlock, limits);
      await deleteRange({ core, range, limits, onProgress: undefined });
    }
  };
  // Nothing may be deleted after the answer, even if that is a failure.
  const results = await Promise.allSettled(Array.from({ length: RANGES_AT_A_TIME }, destroyRemaining));
  for (const result of results) {
    if (result.status === 'rejected') {
      throw result.reason as Error;
    }
  }
}
