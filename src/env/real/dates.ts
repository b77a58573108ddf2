/** Creates dates for code that may not use the `Date` constructor, because that can also read the real clock. */

export const dateAt = (unixMs: number): Date => new Date(unixMs);
