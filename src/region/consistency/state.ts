/** What a replica knows of how its data compare with the others'. `compare.ts` says how the checks go. */
import type { Fence } from '../../codec/store-record.ts';
import type { FinishedCheck, RunningCheck } from './check.ts';

/** What other subjects may see. */
export interface ConsistencyView {
  /** The latest comparison that this replica led. */
  readonly finished: FinishedCheck | undefined;
  /** Peers whose data differed from the majority's then. */
  readonly divergent: ReadonlySet<number>;
  /** See `fence.ts`. */
  readonly fence: Fence | undefined;
}

export class Consistency implements ConsistencyView {
  /** The comparison that this leader has under way. */
  running: RunningCheck | undefined;
  finished: FinishedCheck | undefined;
  divergent: ReadonlySet<number> = new Set();
  fence: Fence | undefined;
}

/** The state to write to; for this folder alone. */
export const consistencyOf = (replica: { readonly consistency: ConsistencyView }): Consistency =>
  replica.consistency as Consistency;
