/** The rate limit for the bulk readers of one service, which leaves the disk time for other requests. */
import { RateLimiter } from '../../base/rate-limiter.ts';
import { MIB } from '../../base/units.ts';

export const BULK_BYTES_PER_SECOND: number = 128 * MIB;
const BURST_MS = 1000;

export const newBulkLimiter = (): RateLimiter => new RateLimiter(BULK_BYTES_PER_SECOND, BURST_MS);
