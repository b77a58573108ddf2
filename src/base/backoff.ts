/** Exponential backoff. Callers add the jitter that suits them. */

/** Returns the delay after the given number of earlier failures: `baseMs` at first, then twice as long each time, up to `capMs`. */
export const exponentialMs = (baseMs: number, failures: number, capMs: number): number =>
  Math.min(capMs, baseMs * 2 ** failures);
