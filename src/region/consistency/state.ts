/** What a replica knows of how its data compare with the others'. `compare.ts` says how the checks go. */
import type { Fence } from '../../codec/store-record.ts';
import type { FinishedCheck, RunningCheck } from './check.ts';
import type { PeerMessage } from '../../codec/peer-message.ts';

type HashReport = Extract<PeerMessage['body'], { type: 'hash-report' }>;

/** What other subjects may see. */
export interface ConsistencyView {
  readonly running: Readonly<RunningCheck> | undefined;
  /** The latest comparison that this replica led. */
  readonly finished: FinishedCheck | undefined;
  /** Peers whose data differed from the majority's then. */
  readonly divergent: ReadonlySet<number>;
  /** A hash that was computed while no leader was known, as after a restart. */
  readonly unsent: HashReport | undefined;
  /** See `fence.ts`. */
  readonly fence: Fence | undefined;
}

export class Consistency implements ConsistencyView {
  /** The comparison that this leader has under way. */
  running: RunningCheck | undefined;
  finished: FinishedCheck | undefined;
  divergent: ReadonlySet<number> = new Set();
  unsent: HashReport | undefined;
  fence: Fence | undefined;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_CHECKS: ConsistencyView = Object.freeze(new Consistency());

/** The state to write to; for this folder alone. */
export function consistencyOf(replica: { consistency: ConsistencyView }): Consistency {
  if (replica.consistency === NO_CHECKS) {
    replica.consistency = new Consistency();
  }
  return replica.consistency;
}
