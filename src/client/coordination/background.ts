/** What the loops of locks, elections and leases share: the limits of their calls, and how they retry. */
import { sleep } from '../../env/clock.ts';
import { backoffMs } from '../core/backoff.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { REGION_BACKOFF_CAP_MS, TIMEOUT_MS_DEFAULT } from '../core/defaults.ts';
import { BraidError } from '../core/errors.ts';
import { limitsOf } from '../txn/calls.ts';

/** A short timeout that the application has chosen for its own calls must not make every renewal fail. */
export const backgroundLimits = (core: ClientCore, timeoutMsMax: number): CallLimits => ({
  ...limitsOf(core, Math.min(Math.max(core.options.timeoutMs, TIMEOUT_MS_DEFAULT), timeoutMsMax)),
  isKeepAlive: true,
});

/** The loops read before they write again, so they may also retry after an unknown outcome. */
export const isTemporary = (error: unknown): boolean =>
  error instanceof BraidError && (error.retryable || error.outcome === 'unknown');

/** It resolves early if the signal aborts. */
export const pauseAfterFailure = ({ env }: ClientCore, failures: number, signal: AbortSignal): Promise<void> =>
  sleep(env.clock, backoffMs(env.rng, failures, REGION_BACKOFF_CAP_MS), 'client-renewal', signal).catch(() => {});
