/**
 * Computes the delays between retries: exponential backoff from a base to a cap, with full jitter ("Exponential Backoff And
 * Jitter", AWS architecture blog), so that clients that failed together do not retry together.
 */
import { exponentialMs } from '../../base/backoff.ts';
import type { Rng } from '../../env/rng.ts';
import { BACKOFF_BASE_MS, REGION_BACKOFF_CAP_MS } from './defaults.ts';

/** The longest delay before try number `attempt + 1`, in ms; `attempt` counts failures so far and starts at 0. */
export const backoffCeilingMs = (attempt: number, capMs: number): number =>
  exponentialMs(BACKOFF_BASE_MS, attempt, capMs);

/** A uniformly random delay in [0, ceiling). */
export const backoffMs = (rng: Rng, attempt: number, capMs: number): number =>
  rng.float() * backoffCeilingMs(attempt, capMs);

const CROWD_CALLS_MIN = 512;
const CROWD_RETRIES_PER_MS = 10;

/**
 * The least delay of a retry while `retrying` calls are being retried. If each of many thousands began with the shortest delays,
 * the client would have no time left to notice that the stores are back.
 */
export function crowdDelayMs(rng: Rng, retrying: number, timeoutMs: number): number {
  const ceilingMs = Math.min((retrying - CROWD_CALLS_MIN) / CROWD_RETRIES_PER_MS, REGION_BACKOFF_CAP_MS, timeoutMs);
  return ceilingMs > 0 ? (ceilingMs * (1 + rng.float())) / 2 : 0;
}
