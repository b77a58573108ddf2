/** Explains what holds back the garbage collection, and decides when that or an old lock is a problem. */
import { keyLabel } from '../../base/readable-key.ts';
import { formatAge } from '../../base/units.ts';
import { elapsedMs, type Jump } from '../../meta/timeline.ts';
import { OLD_LOCK_MS, type WalkReport } from '../../meta/txn.ts';
import type { SafePoints } from '../../meta/versioning.ts';
import type { Problem } from '../cluster/statistics.ts';
import type { ServiceSafePoint } from '../state/pd-state.ts';

/** A delay of the collection is a problem when it exceeds the history, which doubles the space of old values, or this if that is more. */
const STUCK_MS_MIN = 60_000;

export interface CollectionStatus extends SafePoints {
  readonly nowTs: bigint;
  readonly jumps: readonly Jump[];
  readonly historyMs: number;
  /** Lowest first. */
  readonly services: readonly ServiceSafePoint[];
  readonly versionedRegions: number;
  readonly lastWalk: (WalkReport & { readonly atTs: bigint }) | undefined;
  /** For how long walks have been ordered without one covering all keys. */
  readonly incompleteMs: number;
}

export interface Blocker {
  readonly cause: 'service' | 'region';
  readonly message: string;
  readonly hint: string;
  /** Whether it has lasted long enough to be a problem. */
  readonly isStuck: boolean;
}

export function blockersOf(status: CollectionStatus): Blocker[] {
  const { nowTs, historyMs, lastWalk, incompleteMs } = status;
  const stuckMs = Math.max(historyMs, STUCK_MS_MIN);
  const blockers: Blocker[] = [];
  const [service] = status.versionedRegions === 0 ? [] : status.services;
  const ageMs = elapsedMs(status.jumps, service?.safePoint ?? nowTs, nowTs);
  if (service !== undefined && ageMs > historyMs) {
    blockers.push({
      cause: 'service',
      message: `the service ${JSON.stringify(service.serviceId)} keeps the old values of the last ${formatAge(ageMs)}, although transactions.history is ${formatAge(historyMs)}`,
      hint: 'end that snapshot, backup or service; if it is gone, run "braid ctl txn release SERVICE"',
      isStuck: ageMs - historyMs > stuckMs,
    });
  }
  const skipped = lastWalk?.skipped;
  if (skipped !== undefined || incompleteMs > stuckMs) {
    const why =
      skipped === undefined
        ? ''
        : `; the last one skipped the region of key "${keyLabel(skipped.key)}": ${skipped.reason}`;
    blockers.push({
      cause: 'region',
      message: `no walk of the garbage collection has covered all keys for ${formatAge(incompleteMs)}${why}`,
      hint: 'make every region available; see "braid ctl check regions" and "braid ctl txn locks"',
      isStuck: incompleteMs > stuckMs,
    });
  }
  return blockers;
}

/** Returns the age that the oldest lock had during the last walk, or 0 if there was none. */
export const oldestLockMs = ({ lastWalk, jumps }: CollectionStatus): number =>
  lastWalk?.oldestLock === undefined ? 0 : elapsedMs(jumps, lastWalk.oldestLock.startTs, lastWalk.atTs);

export function collectionProblems(status: CollectionStatus): Problem[] {
  const problems = blockersOf(status)
    .filter(({ isStuck }) => isStuck)
    .map(({ message, hint }): Problem => ({ code: 'SafePointStuck', message, hint }));
  const lock = status.lastWalk?.oldestLock;
  if (lock !== undefined && oldestLockMs(status) > OLD_LOCK_MS) {
    problems.push({
      code: 'OldLock',
      message: `the last garbage collection found key "${keyLabel(lock.key)}" locked by transaction ${lock.startTs}, which was then ${formatAge(oldestLockMs(status))} old`,
      hint: 'run "braid ctl txn locks" to see whether the lock is still there, and why',
    });
  }
  return problems;
}
