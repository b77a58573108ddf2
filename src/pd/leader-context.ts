/** What the subjects of PD need from the current leadership. `PdNode` implements it. */
import type { Env } from '../env/env.ts';
import type { Auditor } from './auditor.ts';
import type { Placement } from './placement.ts';
import type { RegionLog } from './state/state-log.ts';

export interface LeaderContext {
  readonly env: Env;
  /** Accepts writes only in the term of this leadership. */
  readonly log: RegionLog;
  readonly placement: Placement;
  readonly auditor: Auditor;
  readonly isClosed: boolean;
  /** Whether this member may answer now. Check it after the last wait before an answer. */
  readonly isLeading: boolean;
  /** @throws NotLeaderError */
  requireLead(): void;
  /** Runs a change of the placement logic and executes its effects. */
  act<T>(change: (placement: Placement) => T): T;
  /** Lets a write finish without a caller that waits for it. */
  inBackground(work: Promise<unknown> | undefined): void;
}
