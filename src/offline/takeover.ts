/**
 * Merges that a target's log holds and nobody has applied. Until the target has done so, its source must stay as it is:
 * the target completes it and takes its data in. A source that went on alone would keep the target waiting for ever, or
 * serve the same keys on another store.
 */
import { isLive, type RegionFacts } from './store-content.ts';

/** A CommitMerge behind the applied index of a region. */
export interface PendingTakeover {
  readonly sourceId: number;
  /** Log index of the source's PrepareMerge: which attempt it is. */
  readonly commit: number;
  /** The entry in front of it. */
  readonly before: { readonly index: number; readonly term: number };
  /** Nothing in front of it changes the range of the region. */
  readonly isFirstChange: boolean;
}

/** Replicas of one region. */
export interface Surviving {
  readonly storeId: number;
  readonly facts: RegionFacts;
}

/**
 * Whether the source is known to have given this attempt up. A merge is committed or rolled back, never both, so nobody
 * had committed the entry, nor any behind it.
 * @param onStore of the target's replica: its source is there until the target has taken it in
 */
export const isGivenUp = ({ commit }: PendingTakeover, onStore: number, sources: readonly Surviving[]): boolean =>
  !sources.some(({ storeId, facts }) => storeId === onStore && isLive(facts)) ||
  sources.some(
    ({ facts }) =>
      isLive(facts) &&
      (facts.apply?.appliedIndex ?? 0) >= commit &&
      !(facts.state === 'merging' && facts.local.mergeState?.commit === commit),
  );
