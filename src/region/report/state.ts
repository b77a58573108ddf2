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

/** The state to write to; for this folder alone. */
export const reportOf = (replica: { readonly report: ReportView }): Report => replica.report as Report;
