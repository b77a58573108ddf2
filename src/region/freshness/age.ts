/** Compares the age of data with the bound of a read at the nearest replica. */
import type { RegionId } from '../../base/ids.ts';
import type { RegionError } from '../../codec/region-error.ts';
import { ANY_AGE_WITH_LEADER } from '../../meta/staleness.ts';
import type { LeaseClock } from '../../raft/lease.ts';
import { CLOCK_RATIO_MIN } from '../../raft/lease-length.ts';
import { readIndexNotReady } from '../refusal.ts';

/** Returns the highest possible age of data that were fresh at `asOfMs`. This store's clock may be as slow as leases tolerate. */
export const ageMs = (asOfMs: number, clock: LeaseClock): number =>
  Math.ceil(clock.elapsedMs(asOfMs) / CLOCK_RATIO_MIN);

/** Returns the refusal for data that are too old. An unknown age is Infinity. */
export function staleError(region: RegionId, what: string, age: number, maxStaleMs: number): RegionError | undefined {
  if (age <= maxStaleMs || maxStaleMs === ANY_AGE_WITH_LEADER) {
    return undefined;
  }
  const text = age === Infinity ? `the age of ${what} is unknown` : `${what} may be ${age} ms old`;
  return readIndexNotReady(region, `${text}, and maxStaleMs is ${maxStaleMs}`);
}
