/**
 * Mixes of the Yahoo! Cloud Serving Benchmark (Cooper and others, 2010) over a fixed set of keys. So there is no D, whose
 * keys grow, and E replaces entries instead of adding them; its scans have one length.
 */
import { type BenchTarget, type DataSet, type Operation, operationOf } from '../../src/cli/bench/workload.ts';

export const MIXES = ['A', 'B', 'C', 'E', 'F'] as const;
export type Mix = (typeof MIXES)[number];

const WRITE_SHARES: Readonly<Record<Mix, number>> = { A: 0.5, B: 0.05, C: 0, E: 0.05, F: 0.5 };
const SKEW = 0.99;
/** Multiples of it lie far apart, so that popular keys are no neighbours. */
const GOLDEN: number = (Math.sqrt(5) - 1) / 2;

/** A place in the key space, from 0 to 1: Zipf's law by the inverse of its integral. */
export function popularPlace(chance: number, keys: number): number {
  const rank = Math.floor((1 + chance * ((keys + 1) ** (1 - SKEW) - 1)) ** (1 / (1 - SKEW)));
  return (rank * GOLDEN) % 1;
}

export function mixOperation(mix: Mix, target: BenchTarget, data: DataSet): Operation {
  const read = operationOf(mix === 'E' ? 'scan' : 'get', target, data);
  const write = operationOf('put', target, data);
  return async (random) => {
    const place = popularPlace(random(), data.settings.keys);
    const writes = random() < WRITE_SHARES[mix];
    if (!writes || mix === 'F') {
      await read(() => place);
    }
    if (writes) {
      await write(() => place);
    }
  };
}
