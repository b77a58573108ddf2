/**
 * A merge does not wait for a quiet moment. If the gap is in its way and the replicas advance, the leader keeps the request and
 * makes such a moment: it stops truncating the log, and holds writes while the gap has more bytes than CommitMerge can carry.
 */
import type { StepRefusalCode } from '../../meta/step-refusal.ts';
import { awaitLag } from '../log/await-lag.ts';
import type { AdminRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { minProgress } from './min-progress.ts';
import { mergeOf, type MergeView } from './state.ts';
import type { Clock } from '../../env/clock.ts';

/** These are in election timeouts. The log is kept until PD has repeated a refused request. */
const FIRST_PROGRESS_TIMEOUTS = 0.5;
const WAIT_TIMEOUTS = 3;
const KEEP_LOG_TIMEOUTS = 10;

const GAP_CODES: ReadonlySet<StepRefusalCode> = new Set([
  'LogGapTooLarge',
  'EntriesTooLarge',
  'AdminInLogGap',
  'PeerBehindSnapshot',
  'PeerUnknown',
  'TargetBehind',
]);

/** Returns whether writes must wait, because the region is frozen or is about to be. */
export const holdsWrites = ({ pending, holdsWritesUntilMs }: MergeView, clock: Pick<Clock, 'monoMs'>): boolean =>
  pending !== undefined || (holdsWritesUntilMs !== 0 && clock.monoMs() < holdsWritesUntilMs);

/** Returns true if the request will be checked again, and false if it must be refused. */
export function closeGap(replica: Replica, request: AdminRequest, code: StepRefusalCode): boolean {
  const { clock, config } = replica.ctx;
  const { lag } = request;
  const { matched, committed } = minProgress(replica);
  const timeoutMs = config.electionTicks * config.tickMs;
  const isAdvancing = lag !== undefined && (matched > lag.matched || committed > lag.committed);
  const waitMs = timeoutMs * (isAdvancing ? WAIT_TIMEOUTS : FIRST_PROGRESS_TIMEOUTS);
  if (!GAP_CODES.has(code) || !awaitLag(replica, request, waitMs)) {
    return false;
  }
  if (isAdvancing) {
    const merge = mergeOf(replica);
    merge.keepsLogUntilMs = clock.monoMs() + timeoutMs * KEEP_LOG_TIMEOUTS;
    // A replica that has worked off one gap within this wait needs no longer for the next. A larger backlog does not stop clients.
    if (code === 'EntriesTooLarge' && matched >= lag.lastIndex) {
      merge.holdsWritesUntilMs = clock.monoMs() + 2 * config.tickMs;
    }
  }
  return true;
}
