/** What a leader has to tell the placement service with its next report. */
import type { StepRefusal } from '../../meta/step-refusal.ts';

/** What other subjects may see. */
export interface ReportView {
  readonly isDue: boolean;
}

export class Report implements ReportView {
  isDue = false;
  /** The last one named pending peers. */
  hadPending = false;
  /** The last one told of traffic, or of peers that lag or are down. */
  hadNews = false;
  /** The last one counted reads. */
  hadReads = false;
  /** Monotonic time of the last one. */
  lastMs = 0;
  /** The last step of an operator that was refused and not reported yet. */
  refusal: StepRefusal | undefined;
  /** The last one reported, not to report the same again and again. */
  reportedRefusal: StepRefusal | undefined;
  /** Counted since the last report. */
  bytesWritten = 0;
  keysWritten = 0;
  bytesRead = 0;
  keysRead = 0;
}

/** Shared by all replicas that have never led. */
export const NO_REPORT: ReportView = Object.freeze(new Report());

/** The state to write to; for this folder alone. */
export function reportOf(replica: { report: ReportView }): Report {
  if (replica.report === NO_REPORT) {
    replica.report = new Report();
  }
  return replica.report as Report;
}
