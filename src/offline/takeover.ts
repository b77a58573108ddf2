/**
 * Merges that are in a target's log but have not been applied. The source must stay unchanged until the target has applied the
 * merge, because the target completes the source's log and absorbs its data. A source that was recovered on its own would keep the
 * target waiting forever, or serve the same keys on another store.
 */
import { isLive, type RegionFacts } from '../storage/store-content.ts';

/** A CommitMerge after the applied index of a region. */
export interface PendingTakeover {
  readonly sourceId: number;
  /** The log index of the source's PrepareMerge, which identifies the merge attempt. */
  readonly commit: number;
  /** The position of the entry before the CommitMerge. */
  readonly before: { readonly index: number; readonly term: number };
  /** Whether no earlier unapplied entry changes the range of the region. */
  readonly isFirstChange: boolean;
}

/** One surviving replica of a region. */
export interface Surviving {
  readonly storeId: number;
  readonly facts: RegionFacts;
}

/**
 * Whether the source is known to have abandoned this merge attempt. A merge is committed or rolled back, never both, so in that
 * case neither the CommitMerge entry nor any entry after it was committed.
 * @param onStore the store of the target's replica, which keeps a replica of the source until the target has absorbed it
 */
export const isGivenUp = ({ commit }: PendingTakeover, onStore: number, sources: readonly Surviving[]): boolean =>
  !sources.some(({ storeId, facts }) => storeId === onStore && isLive(facts)) ||
  sources.some(
    ({ facts }) =>
      isLive(facts) &&
      (facts.apply?.appliedIndex ?? 0) >= commit &&
      !(facts.state === 'merging' && facts.local.mergeState?.commit === commit),
  );
