/** What a replica knows of the upkeep of its region, beside the descriptor that all replicas share. */

/** What other subjects may see. */
export interface UpkeepView {
  /** Epoch version of the draining region in which no key was left: nothing is stored in it, so that stays so. */
  readonly drainedVersion: number | undefined;
  /** The commit index at which entries of the leader have waited in vain for a majority. */
  readonly stalledAt?: number | undefined;
}

export class Upkeep implements UpkeepView {
  drainedVersion: number | undefined;
  /** Epoch version in which the keys were counted last. */
  countedVersion: number | undefined;
  /** Since when entries wait behind this commit index. */
  waiting: { readonly committed: number; readonly sinceMs: number } | undefined;
  stalledAt: number | undefined;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_UPKEEP: UpkeepView = Object.freeze(new Upkeep());

/** The state to write to; for this folder alone. */
export function upkeepOf(replica: { upkeep: UpkeepView }): Upkeep {
  if (replica.upkeep === NO_UPKEEP) {
    replica.upkeep = new Upkeep();
  }
  return replica.upkeep as Upkeep;
}
