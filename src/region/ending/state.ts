/** Where a replica is in its life, and what it remembers while it wonders whether it is still wanted. */

/** Only an active replica takes Raft readies and messages. */
export type ReplicaLife =
  | { readonly type: 'active' }
  /** Its region merges and the target takes over: the applier is stopping, the data stay. */
  | { readonly type: 'merging-away' }
  /** On the way to a tombstone; `applyStopped` and a drained write queue are both needed before it is written. */
  | { readonly type: 'removing'; readonly keepData: boolean; readonly applyStopped: boolean }
  /** The tombstone batch is in flight. */
  | { readonly type: 'destroying'; readonly keepData: boolean }
  | { readonly type: 'dead' };

/** What other subjects may see. */
export interface EndingView {
  readonly life: ReplicaLife;
}

const ACTIVE: ReplicaLife = { type: 'active' };

export class Ending implements EndingView {
  life: ReplicaLife = ACTIVE;
  /** It was to end while it took a snapshot in; that has to be finished first. */
  isDueAfterInstall = false;
  leaderMissingSinceMs: number | undefined;
  lastStaleCheckMs = 0;
  /** The placement service did not know the region when it was last asked, and others owned its range. */
  wasForgotten = false;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_ENDING: EndingView = Object.freeze(new Ending());

/** The state to write to; for this folder alone. */
export function endingOf(replica: { ending: EndingView }): Ending {
  if (replica.ending === NO_ENDING) {
    replica.ending = new Ending();
  }
  return replica.ending as Ending;
}

/** It has a leader, or other worries than that. */
export function forgetDoubts(replica: { ending: EndingView }): void {
  if (replica.ending === NO_ENDING) {
    return;
  }
  const ending = endingOf(replica);
  ending.leaderMissingSinceMs = undefined;
  ending.wasForgotten = false;
  if (ending.life.type === 'active' && !ending.isDueAfterInstall) {
    replica.ending = NO_ENDING;
  }
}
