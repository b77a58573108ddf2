/** Chooses keys with the skew of the Yahoo! Cloud Serving Benchmark (Cooper and others, 2010). */
const SKEW = 0.99;
/** Multiples of it lie far apart, so that popular keys are no neighbours. */
const GOLDEN: number = (Math.sqrt(5) - 1) / 2;

/** A place in the key space, from 0 to 1: Zipf's law by the inverse of its integral. */
export function popularPlace(chance: number, keys: number): number {
  const rank = Math.floor((1 + chance * ((keys + 1) ** (1 - SKEW) - 1)) ** (1 / (1 - SKEW)));
  return (rank * GOLDEN) % 1;
}
