/**
 * Computes the delays between retries: exponential backoff from a base to a cap, with full jitter ("Exponential Backoff And
 * Jitter", AWS architecture blog), so that clients that failed together do not retry together.
 */
import { exponentialMs } from '../../base/backoff.ts';
import type { Rng } from '../../env/rng.ts';
import { BACKOFF_BASE_MS } from './defaults.ts';

/** The longest delay before try number `attempt + 1`, in ms; `attempt` counts failures so far and starts at 0. */
export const backoffCeilingMs = (attempt: number, capMs: number): number =>
  exponentialMs(BACKOFF_BASE_MS, attempt, capMs);

/** A uniformly random delay in [0, ceiling). */
export const backoffMs = (rng: Rng, attempt: number, capMs: number): number =>
  rng.float() * backoffCeilingMs(attempt, capMs);
