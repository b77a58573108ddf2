/**
 * Regions that have drained and are to become part of a neighbour. The wish stands in their descriptors, so whoever leads
 * the service learns it from reports. People asked for these merges: no switch of a checker or scheduler stops them.
 */
import type { RegionId } from '../../base/ids.ts';
import { isPlain, maintenanceOf } from '../../meta/maintenance.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { isolationOf } from './filter/relocation.ts';

const isToBeMerged = ({ isDrained, region }: RegionInfo): boolean =>
  isDrained && maintenanceOf(region).afterDrain === 'merge';

export class DrainedRegions {
  readonly #ids: Set<RegionId> = new Set();

  note(info: RegionInfo): void {
    if (isToBeMerged(info)) {
      this.#ids.add(info.region.id);
    }
  }

  /** Offers each to its available neighbours, the better isolated one first; a run of them goes from its ends. @param merge true if it has begun */
  offer(cluster: Cluster, merge: (source: RegionInfo, target: RegionInfo) => boolean): void {
    const { tree } = cluster;
    for (const id of this.#ids) {
      const source = tree.get(id);
      if (source === undefined || !isToBeMerged(source)) {
        this.#ids.delete(id);
        continue;
      }
      const { previous, next } = tree.neighbours(source);
      const targets = [next, previous].filter((info) => info !== undefined);
      for (const target of targets.sort((a, b) => isolationOf(cluster, b) - isolationOf(cluster, a))) {
        if (isPlain(maintenanceOf(target.region)) && merge(source, target)) {
          break;
        }
      }
    }
  }
}
