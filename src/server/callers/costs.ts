/**
 * Estimates the microseconds of the event loop that work takes. Costs are counted and not measured, because most work is done in
 * batches for many callers together. They only have to be right within a small factor.
 */
import { KIB } from '../../base/units.ts';
import type { Target } from '../access/rights.ts';

interface Prices {
  readonly call: number;
  readonly key: number;
  readonly range: number;
  readonly kib: number;
}

/** The pages of a range are charged when they are read. */
const READ: Prices = { call: 2, key: 3, range: 40, kib: 1 };
/** A written byte is copied into the log, to the followers and into the database. */
const WRITE: Prices = { call: 3, key: 5, range: 2_000, kib: 4 };
/** A call in a versioned region also passes the region's queue and the key states, and never takes the fast path. */
export const VERSIONED_CALL_US = 30;
const PAGE_US = 50;
const RECORD_US = 5;

const isRange = (target: Target): boolean =>
  !(target instanceof Uint8Array) && (target === 'region' || 'end' in target);

export function requestCostUs(isWrite: boolean, targets: readonly Target[], bytes: number): number {
  const { call, key, range, kib } = isWrite ? WRITE : READ;
  const first = targets[0];
  const perTarget = first !== undefined && isRange(first) ? range : key;
  return Math.ceil(call + perTarget * targets.length + (kib * bytes) / KIB);
}

/** Returns the cost of stored values that a call reads. A write may also write them again. */
export const valuesCostUs = (isWrite: boolean, bytes: number): number =>
  Math.floor(((isWrite ? WRITE : READ).kib * bytes) / KIB);

/** Many small keys take much longer than this, and a large value takes no time. */
export const decodingCostUs = (bytes: number): number => Math.min(2_000, Math.ceil((4 * bytes) / KIB));

export const pageCostUs = (records: number, bytes: number): number =>
  PAGE_US + RECORD_US * records + valuesCostUs(false, bytes);
