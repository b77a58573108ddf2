/** What the placement service says about a region: its descriptor, or who owns its range if it does not know it. */
import { equalBytes } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { isBeforeEnd, type KeyRange } from '../../base/key-range.ts';
import type { Region } from '../../meta/region.ts';
import type { PdClient } from '../context.ts';
import type { StoreMeta } from '../region-map.ts';

/** Regions asked for at once, and at most. */
const PAGE = 256;
const OWNERS_MAX = 16_384;

/** Who owns a range now, in key order. */
export async function ownersOf(pd: Pick<PdClient, 'scanRegions'>, range: KeyRange): Promise<readonly Region[]> {
  const owners: Region[] = [];
  for (let { start } = range; owners.length < OWNERS_MAX;) {
    const page = await pd.scanRegions({ start, end: range.end }, PAGE);
    owners.push(...page);
    const last = page.at(-1);
    if (last === undefined || last.range.end.length === 0 || !isBeforeEnd(last.range.end, range.end)) {
      break;
    }
    start = last.range.end;
  }
  return owners;
}

/** Regions on one side of a range that are looked at. */
const NEIGHBOURS_MAX = 16;

/** The replicas here that lie next to a range, without a gap, on either side. */
function neighboursOf(meta: StoreMeta, { start, end }: KeyRange): readonly (readonly Region[])[] {
  const left: Region[] = [];
  for (let at = start; at.length > 0 && left.length < NEIGHBOURS_MAX; at = (left.at(-1) as Region).range.start) {
    const next = meta.regionEndingAt(at);
    if (next === undefined) {
      break;
    }
    left.push(next);
  }
  const right: Region[] = [];
  for (let at = end; at.length > 0 && right.length < NEIGHBOURS_MAX; at = (right.at(-1) as Region).range.end) {
    const next = meta.regionOfKey(at);
    if (next === undefined || !equalBytes(next.range.start, at)) {
      break;
    }
    right.push(next);
  }
  return [left, right];
}

/**
 * Whether a replica beside the range has changes of its region still before it. One of them may be the merge that takes the
 * range in, which needs the replica that is there.
 */
async function isNeighbourBehind(pd: PdClient, sides: readonly (readonly Region[])[]): Promise<boolean> {
  for (const side of sides) {
    for (const { id, epoch } of side) {
      const known = await pd.getRegionById(id);
      if (known !== undefined) {
        if (known.epoch.version > epoch.version) {
          return true;
        }
        break;
      }
      // Merged away itself: what it merged into is further out.
    }
  }
  return false;
}

/**
 * @param range that the asker knows of the region; undefined if none
 * @returns no owners as long as a replica here may need the asker's
 */
export async function askAboutRegion(
  { pd, meta }: { readonly pd: PdClient; readonly meta: StoreMeta },
  id: RegionId,
  range: KeyRange | undefined,
): Promise<{ readonly region: Region | undefined; readonly owners: readonly Region[] }> {
  const region = await pd.getRegionById(id);
  if (region !== undefined || range === undefined) {
    return { region, owners: [] };
  }
  const sides = neighboursOf(meta, range);
  return { region, owners: (await isNeighbourBehind(pd, sides)) ? [] : await ownersOf(pd, range) };
}
