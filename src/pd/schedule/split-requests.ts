/** Decides whether a store may split a region, and gives it the ids of the new regions. */
import { peerId, type RegionId, regionId } from '../../base/ids.ts';
import type { SplitIds } from '../../meta/heartbeat.ts';
import { isEpochStale, type Region } from '../../meta/region.ts';
import type { IdService } from '../ids/id-service.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { SplitCause } from './coordinator.ts';
import { ok, type Refusal, refuse, refused, regionNotFound, type Result } from './verdict.ts';
import { AFFINITY_MAKER } from '../affinity/operators.ts';

/** Regions remembered so that their refused splits are noted once. */
const SPLITS_REFUSED_MAX = 4_096;
/** Children of one split at most. */
const SPLIT_COUNT_MAX = 1_024;

export class SplitRequests {
  readonly #ctx: LeaderContext;
  readonly #ids: IdService;
  /** The regions for which a refused split has already been recorded as an event. */
  readonly #splitsRefused = new Set<RegionId>();

  constructor(ctx: LeaderContext, ids: IdService) {
    this.#ctx = ctx;
    this.#ids = ids;
  }

  /** Returns ids for `count` children of a region, whose descriptor must be the current one. Older stores name no keys. */
  async askBatchSplit(
    region: Region,
    count: number,
    asked?: SplitCause,
    keys: readonly Uint8Array[] = [],
  ): Promise<Result<SplitIds[]>> {
    const isChosenHere =
      asked === 'admin' && this.#ctx.placement.controller.runningOn(region.id)?.maker === AFFINITY_MAKER;
    const cause = isChosenHere ? 'affinity' : asked;
    const isAutomatic = cause === 'size' || cause === 'load';
    const checked = this.#checkSplit(region, count) ?? (isAutomatic ? this.#review(region.id, keys, cause) : undefined);
    if (checked !== undefined) {
      return refused(checked);
    }
    const first = await this.#ids.allocate(count * (1 + region.peers.length));
    if (first.type === 'refused') {
      return first;
    }
    let next = first.value;
    const ids = Array.from({ length: count }, () => ({
      newRegionId: regionId(next++),
      newPeerIds: region.peers.map(() => peerId(next++)),
    }));
    this.#ctx.placement.coordinator.noteSplit([region.id, ...ids.map((split) => split.newRegionId)], cause);
    return ok(ids);
  }

  /** A store asks again and again about a region that is too large; once is enough to know. */
  #noteSplitRefused(region: RegionId, refusal: Refusal): void {
    if (!this.#splitsRefused.has(region)) {
      if (this.#splitsRefused.size >= SPLITS_REFUSED_MAX) {
        this.#splitsRefused.clear();
      }
      this.#splitsRefused.add(region);
      this.#ctx.placement.event({ type: 'step-refused', message: `not split: ${refusal.message}`, regionId: region });
    }
  }

  #review(id: RegionId, keys: readonly Uint8Array[], cause: 'size' | 'load'): Refusal | undefined {
    return this.#ctx.act((placement) => {
      const info = placement.cluster.tree.get(id);
      return info && placement.reviewSplit(info, keys, cause);
    });
  }

  #checkSplit(region: Region, count: number): Refusal | undefined {
    if (!Number.isSafeInteger(count) || count < 1 || count > SPLIT_COUNT_MAX) {
      return refuse(
        'InvalidArgument',
        `${count} is not a valid number of new regions`,
        `ask for 1 to ${SPLIT_COUNT_MAX}`,
      );
    }
    const known = this.#ctx.placement.cluster.tree.get(region.id);
    if (known === undefined) {
      return regionNotFound(region.id);
    }
    if (isEpochStale(region.epoch, known.region.epoch)) {
      return refuse(
        'EpochChanged',
        `the split of region ${region.id} was requested with an outdated epoch`,
        'check the region and retry',
        {
          region_id: region.id,
        },
      );
    }
    const running = this.#ctx.placement.controller.runningOn(region.id);
    // Only splits that the administrator requested divide a pinned region; the size of a region is no reason.
    const { resources } = this.#ctx.placement;
    const paused = resources.pausedReason(known);
    if (paused !== undefined) {
      this.#noteSplitRefused(region.id, paused);
      return paused;
    }
    const pinned = resources.pinnedReason(known) ?? resources.lockedReason(known);
    if (pinned !== undefined && running?.steps.some((step) => step.type === 'split-region') !== true) {
      this.#noteSplitRefused(region.id, pinned);
      return pinned;
    }
    if (running !== undefined && (running.isMergeSource || running.isMergeTarget)) {
      return refuse('MergeInProgress', `region ${region.id} is being merged`, 'wait until the merge has finished', {
        region_id: region.id,
        operator_id: running.id,
      });
    }
    return undefined;
  }
}
