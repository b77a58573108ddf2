/** The id of one attempt of a write. It is a positive safe integer, and its lowest bit asks the stores to remember the replaced value. */

/** Makes the base of the ids on one connection from two random 32-bit numbers. It leaves space for any number of requests. */
export const writeIdBase = (high: number, low: number): number => (high >>> 13) * 2 ** 32 + low;

export const writeIdOf = (base: number, requestId: number, needsPrevious: boolean): number =>
  2 * (base + requestId) + (needsPrevious ? 1 : 0);

export const keepsPrevious = (id: number): boolean => id % 2 === 1;
