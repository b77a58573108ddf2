/** Splits and scatters regions before a bulk load, so that the load is spread from the start and no store has to find the boundaries. */
import { compareBytes } from '../../base/bytes.ts';
import { type KeyRange, rangeContains } from '../../base/key-range.ts';
import { REGION_MAX, SPLIT_SIZE_SHARE } from '../../meta/region-size.ts';
import type { AdminClient } from './admin.ts';
import type { BoundaryLease } from './boundary-lease.ts';
import { OperatorFailedError, PermissionDeniedError, RefusedError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import { notSpreadText, scatterRegions } from './scatter.ts';

/** The size and the number of keys above which stores split a region. */
export interface RegionLimits {
  readonly bytes: number;
  readonly keys: number;
}

/** Regions are planned this full, like the parts of a split by size, so that an uneven load causes no second split. */
export const PLANNED_FILL: number = SPLIT_SIZE_SHARE;
/** Boundaries that one operator creates. */
const KEYS_MAX = 64;

export interface SplitPlan {
  /** No boundary is before this key. */
  readonly start: Uint8Array;
  /** Returns the keys at which a region is split, in ascending order. Keys outside the region are ignored. */
  readonly bordersFor: (range: KeyRange) => readonly Uint8Array[];
  readonly reason: string;
  /** Keeps the range of the regions that hold a boundary of the plan. The caller releases it after the load. */
  readonly lease: BoundaryLease;
  /** Gets a warning if new regions stay on the stores of the old one. */
  readonly onNotSpread?: ((warning: string) => void | Promise<void>) | undefined;
}

/** Returns how many splits were made. A region that cannot be split now is split later, by its size. */
export async function splitRegions(admin: AdminClient, plan: SplitPlan, limits: CallOptions): Promise<number> {
  let splits = 0;
  const starts: Uint8Array[][] = [];
  const { regions } = await admin.regions({ ...limits, start: plan.start });
  // PD would obey a request to split a pinned region or a Partition, but their boundaries are the administrator's choice.
  const planned = regions
    .filter(({ pinned, partition }) => !pinned && partition === undefined)
    .map(({ id, range }) => ({ id, range, keys: plan.bordersFor(range).filter((key) => rangeContains(range, key)) }))
    .filter(({ keys }) => keys.length > 0);
  const [first, last] = [planned[0], planned.at(-1)];
  if (first !== undefined && last !== undefined) {
    await plan.lease.keep(admin, { start: first.range.start, end: last.range.end }, plan.reason, limits);
  }
  for (const { id, range, keys } of planned) {
    const inside = keys.filter((key) => compareBytes(range.start, key) < 0);
    starts.push([range.start], inside);
    for (let end = inside.length; end > 0; end -= KEYS_MAX) {
      if (await split(admin, id, inside.slice(Math.max(0, end - KEYS_MAX), end), plan.reason, limits)) {
        splits++;
      }
    }
  }
  const report = await scatterRegions(admin, starts.flat(), { signal: limits.signal, reason: plan.reason });
  if (splits > 0 && report.failures.length > 0) {
    await plan.onNotSpread?.(`${notSpreadText(report)}; braid ctl region scatter --prefix spreads them later`);
  }
  return splits;
}

/** Asks the store with the smallest disk, because it has the lowest default. */
export async function regionLimitsOf(admin: AdminClient, limits: CallOptions): Promise<RegionLimits> {
  const store = (await admin.stores(limits))
    .toSorted((a, b) => a.capacityBytes - b.capacityBytes)
    .find(({ state }) => state === 'up');
  // If the store does not answer, the boundaries are only a little worse.
  const known = store === undefined ? undefined : await admin.settings(store.address, limits).catch(() => undefined);
  const setting = (name: string): number | undefined => {
    const value = known?.settings.get(`raftstore.${name}`)?.value;
    return typeof value === 'number' && value > 0 ? value : undefined;
  };
  return {
    bytes: setting('region-max-size') ?? REGION_MAX.bytes,
    keys: setting('region-max-keys') ?? REGION_MAX.keys,
  };
}

async function split(
  admin: AdminClient,
  regionId: number,
  borders: readonly Uint8Array[],
  reason: string,
  limits: CallOptions,
): Promise<boolean> {
  try {
    const submission = await admin.splitRegion(regionId, borders, { ...limits, reason });
    if (submission.type === 'started') {
      await admin.waitOperator(submission.operator.id, { signal: limits.signal });
    }
    return submission.type === 'started';
  } catch (error) {
    if (
      error instanceof RefusedError ||
      error instanceof PermissionDeniedError ||
      error instanceof OperatorFailedError
    ) {
      return false;
    }
    throw error;
  }
}
