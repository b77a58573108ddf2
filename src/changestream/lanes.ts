/** The regions of a range are asked one after the other. Where they turn out to be many, the rest is divided into lanes. */
import { compareEnds, type KeyRange } from '../base/key-range.ts';
import type { HistoryAccess } from './history.ts';

/** Questions that are under way at once; so many regions are asked alone first. */
export const LANES = 64;

export interface Walk {
  readonly access: HistoryAccess;
  readonly range: KeyRange;
  readonly signal: AbortSignal | undefined;
}

/** Asks about the region of a key. @returns where that ends */
type Visit = (key: Uint8Array) => Promise<Uint8Array>;

/** @returns what is left of the range */
async function visitSome(
  { start, end }: KeyRange,
  visit: Visit,
  most: number = Infinity,
): Promise<KeyRange | undefined> {
  let key = start;
  for (let count = 0; count < most; count++) {
    key = await visit(key);
    if (compareEnds(key, end) >= 0) {
      return undefined;
    }
  }
  return { start: key, end };
}

/** A key of each region of the range, or of the first so many. */
export async function regionKeys({ access, range, signal }: Walk, most?: number): Promise<readonly Uint8Array[]> {
  const keys: Uint8Array[] = [];
  const visit: Visit = (key) => {
    keys.push(key);
    return access.regionEnd(key, signal);
  };
  await visitSome(range, visit, most);
  return keys;
}

/** They cover the range, in its order. Their borders are those of regions unless these have changed. */
export async function lanesOf(walk: Walk): Promise<readonly KeyRange[]> {
  const keys = await regionKeys(walk);
  const starts = keys.filter((_, i) => i % Math.ceil(keys.length / LANES) === 0);
  return starts.map((start, i) => ({ start, end: starts[i + 1] ?? walk.range.end }));
}

/** Leaves no key of the range out; a region that merges meanwhile may be visited twice. */
export async function visitAll(walk: Walk, visit: Visit): Promise<void> {
  const range = await visitSome(walk.range, visit, LANES);
  if (range !== undefined) {
    await Promise.all((await lanesOf({ ...walk, range })).map((lane) => visitSome(lane, visit)));
  }
}
