/** Simulated stores that execute automatic merges, and count the bytes that they copy. */
import type { PlacementConfig } from '../../../src/pd/defaults.ts';
import type { Operator } from '../../../src/pd/schedule/operator/operator.ts';
import { SMALL_REGIONS, World } from './world.ts';

export const keyAt = (position: number): string => (position === 0 ? '' : String(position).padStart(6, '0'));

export type Shape = readonly [sizeBytes: number, stores: readonly number[]];

export class MergingWorld extends World {
  copiedBytes = 0;

  /** Creates consecutive regions with the ids 1, 2 and so on. */
  constructor(shapes: readonly Shape[], config: Partial<PlacementConfig> = {}) {
    super({ ...SMALL_REGIONS, warmupMaxMs: 0, splitMergeIntervalMs: 0, ...config }, [
      ...new Set([1, 2, 3, 4, 5, 6, ...shapes.flatMap(([, stores]) => stores)]),
    ]);
    this.placement.switches.set('merge-checker', true);
    for (const [i, [sizeBytes, stores]] of shapes.entries()) {
      this.region({
        id: i + 1,
        start: keyAt(i),
        end: keyAt((i + 1) % shapes.length),
        on: stores.map(String),
        sizeBytes,
      });
    }
  }

  /** Runs one round of the patrol, and returns the source operators of all running merges. */
  patrol(): Operator[] {
    this.placement.tickPatrol();
    return this.placement.controller.running().filter(({ isMergeSource }) => isMergeSource);
  }

  /** Lets time pass, and completes the operators of one round. */
  step(ms: number): void {
    this.advance(ms);
    this.beatAll();
    this.placement.tickPatrol();
    for (const { steps, regionId } of this.placement.controller.running()) {
      this.copiedBytes += this.truth(regionId).sizeBytes * steps.filter(({ type }) => type === 'add-learner').length;
    }
    this.settle();
    for (const { mergeTarget, region, sizeBytes } of this.regions.values()) {
      if (mergeTarget !== undefined) {
        this.commitMerge(region.id, mergeTarget.id);
        this.truth(mergeTarget.id).sizeBytes += sizeBytes;
        // A store reports the merge before it has measured the result.
        this.placement.onRegionHeartbeat({ ...this.heartbeatOf(mergeTarget.id), approximateSizeBytes: 0 });
      }
    }
  }
}
