/** What a replica remembers of the upkeep of its region's history. */
import type { ListedPart } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';

/** What other subjects may see. */
export interface HistoryView {
  readonly isLooking: boolean;
}

export class History implements HistoryView {
  isLooking = false;
  lookedAtMs = 0;
  /** The region's newest commit at a look that found nothing kept: until the next one there is nothing to forget. */
  bareTs: bigint | undefined;
  /** What crowded stores demanded at the last look that left nothing to do. */
  crowdedCutMs = 0;
  /** The latest entry of its upkeep. */
  proposed: { readonly term: number; readonly index: number } | undefined;
  /** The parts that it held under a descriptor. */
  listing: { of: Region; parts: readonly ListedPart[] } | undefined;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_HISTORY: HistoryView = Object.freeze(new History());

/** The state to write to; for this folder alone. */
export function historyOf(replica: { history: HistoryView }): History {
  if (replica.history === NO_HISTORY) {
    replica.history = new History();
  }
  return replica.history as History;
}
