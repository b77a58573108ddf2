/** What the loops of locks, elections and leases share: the limits of their calls, and how they retry. */
import { sleep } from '../../env/clock.ts';
import { backoffMs } from '../core/backoff.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { REGION_BACKOFF_CAP_MS, TIMEOUT_MS_DEFAULT } from '../core/defaults.ts';
import { BraidError } from '../core/errors.ts';
import { limitsOf } from '../txn/calls.ts';
import type { Tenure } from './tenure.ts';

/** A short timeout that the application has chosen for its own calls must not make every renewal fail. */
export const backgroundLimits = (core: ClientCore, timeoutMsMax: number): CallLimits => ({
  ...limitsOf(core, Math.min(Math.max(core.options.timeoutMs, TIMEOUT_MS_DEFAULT), timeoutMsMax)),
  isKeepAlive: true,
});

/** Renewals with similar TTLs share a queue, because they arrive in about the order of their deadlines. */
export function queueOf(
  core: ClientCore,
  { ttlMs }: Tenure,
  keys: readonly Uint8Array[],
): { queue: string; timeoutMs: number } {
  const regions = new Set(keys.map((key) => core.router.cache.locate(key)?.region.id));
  return { queue: `${[...regions].join()} ${Math.round(2 * Math.log2(ttlMs))}`, timeoutMs: ttlMs };
}

/** Runs a renewal when its turn comes. It rejects if the tenure ends first. */
export function queueRenewal(
  core: ClientCore,
  tenure: Tenure,
  keys: readonly Uint8Array[],
  renew: () => Promise<void>,
): Promise<void> {
  const { queue, timeoutMs } = queueOf(core, tenure, keys);
  return core.tenureRenewals.run({
    queue,
    timeoutMs,
    dueMs: core.env.clock.monoMs() + tenure.leftMs,
    signal: tenure.signal,
    run: () => (tenure.signal.aborted ? Promise.reject(tenure.signal.reason as Error) : renew()),
  });
}

/** The loops read before they write again, so they may also retry after an unknown outcome. */
export const isTemporary = (error: unknown): boolean =>
  error instanceof BraidError && (error.retryable || error.outcome === 'unknown');

/** It resolves early if the signal aborts. */
export const pauseAfterFailure = ({ env }: ClientCore, failures: number, signal: AbortSignal): Promise<void> =>
  sleep(env.clock, backoffMs(env.rng, failures, REGION_BACKOFF_CAP_MS), 'client-renewal', signal).catch(() => {});
