/** Reads at the nearest replica do not wait for locks. They return the value before a lock if the lock is within their bound. */
import { assert } from '../base/assert.ts';
import type { RegionId } from '../base/ids.ts';
import type { RegionError } from '../codec/region-error.ts';
import type { KeyState } from '../codec/txn-records.ts';
import { LATEST_TS } from '../meta/txn.ts';
import { NotNowError } from './stored-value.ts';
import { mayCommitBy } from './txn/plain-reads.ts';

export interface LockJudge {
  /** Returns the refusal of a read that has met a lock of this transaction, unless the lock is recent enough. */
  staleLockError(region: RegionId, startTs: bigint, maxStaleMs: number): RegionError | undefined;
  hasLeader(region: RegionId): boolean;
}

/** @throws NotNowError if one of the keys has a lock whose transaction may have been acknowledged before the bound */
export function requireRecentLocks(
  judge: Partial<LockJudge>,
  region: RegionId,
  rows: readonly { readonly state: KeyState }[],
  maxStaleMs: number,
): void {
  for (const { state } of rows) {
    const startTs = mayCommitBy(state, LATEST_TS) ? state.lock?.startTs : undefined;
    if (startTs === undefined) {
      continue;
    }
    assert(judge.staleLockError !== undefined, 'a store that serves nearest reads knows the age of locks');
    const error = judge.staleLockError(region, startTs, maxStaleMs);
    if (error !== undefined) {
      throw new NotNowError(error);
    }
  }
}
