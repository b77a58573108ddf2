/** The option `ifHolding` of a transaction. */
import type { CallLimits } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { Lease } from './lease.ts';
import { Lock } from './lock.ts';

/**
 * Called after a transaction has its start timestamp, and before it locks the keys that it writes. It returns the check for the moment
 * before the commit, which asks the cluster and throws unless the lock or the lease is still held.
 */
export type Guard = (
  written: readonly Uint8Array[],
  limits: CallLimits,
) => Promise<(limits: CallLimits) => Promise<void>>;

export function guardOf(held: unknown): Guard {
  // The object may come from another copy of the package, whose class alone can read its private fields.
  if (held instanceof Lock) {
    const check = (held.constructor as typeof Lock).checkOf(held);
    return () => Promise.resolve(check);
  }
  if (held instanceof Lease) {
    return (held.constructor as typeof Lease).guardOf(held as Lease<unknown, unknown>);
  }
  // An undefined lock must not turn into "no condition".
  throw new InvalidArgumentError('ifHolding must come from db.lock, db.tryLock, election.campaign or db.lease', {
    hint: 'await that call first, and check that tryLock has not returned undefined',
  });
}
