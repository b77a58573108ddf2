/**
 * Waits for the outcome of an operator. That can come after its end, because the stores finish what they have begun. If PD's leader
 * changes, the wait resumes an operator that this connection has started.
 */
import { sleep } from '../../env/clock.ts';
import type { ClientCore } from '../core/client-core.ts';
import { OPERATOR_WAIT_MS_MAX } from '../core/defaults.ts';
import { DeadlineExceededError, OperatorFailedError, RefusedError } from '../core/errors.ts';
import { type CallOptions, requireKnownOptions, requireTimeoutMs } from '../core/options.ts';
import { isEnded, type OperatorInfo } from './admin-wire.ts';
import { CHECK_TIMEOUT_MS } from './poll.ts';

export interface WaitOperatorOptions {
  /** How long to wait, in milliseconds. Default: the operator's own timeout plus a small margin. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called with the first state and after every change of a step or phase. */
  readonly onProgress?: ((operator: OperatorInfo) => void) | undefined;
}

export interface OperatorRead {
  /** PD holds its response for up to this time while the operator runs. */
  readonly waitMs: number;
  /** Whether PD asks the stores of a merge for their progress. */
  readonly asksStores: boolean;
}

/** Repeats the request of an operator, under the same id. */
type Resume = (limits: CallOptions) => Promise<unknown>;

/** How long the client waits for an operator beyond the operator's own timeout. */
const OPERATOR_MARGIN_MS = 10_000;
/** The delay between two polls when the client does not ask PD to hold the response for at least this long. */
const OPERATOR_POLL_MS = 50;
/** A merge that takes longer than this after its alignment is slow. Its stores are then asked for `onProgress`, at this interval. */
const SLOW_MERGE_MS = 500;
const RESUME_RETRY_MS = 250;
const REMEMBERED_MAX = 4_096;

/** These refusals end by themselves: a new leader still lacks reports, and cleans up what the operator has left behind. */
export const TEMPORARY_REFUSALS: ReadonlySet<string> = new Set([
  'NoLeader',
  'PendingPeer',
  'JointState',
  'OperatorExists',
  'MergeInProgress',
  'StoreDisconnected',
  'StoreBusy',
  'IdsExhausted',
  'TooManyOperators',
]);

const OUTCOME_TEXTS: Readonly<Record<string, string>> = {
  pending: '; the stores may still complete the change',
  unknown: '; the change may or may not take effect',
  partial: '; the replicas that it had already moved stay where they are',
};

export function rememberRequest(core: ClientCore, id: number, resume: Resume): void {
  const remembered = core.operatorRequests.set(id, resume);
  if (remembered.size > REMEMBERED_MAX) {
    const [oldest = id] = remembered.keys();
    remembered.delete(oldest);
  }
}

/** Returns a string that changes only when the operator makes progress that `onProgress` should report. */
const progressKey = (operator: OperatorInfo): string =>
  JSON.stringify([
    operator.status,
    operator.steps.map((step) => [step.state, step.current, step.detail]),
    operator.phases.map((phase) => [phase.state, phase.detail]),
    operator.merge?.summary,
  ]);

export function failureOf(operator: OperatorInfo, notResumed?: RefusedError): OperatorFailedError {
  const { id, brief, regionId, status, reasonCode, outcome } = operator;
  const why = operator.reason || reasonCode;
  const effect = OUTCOME_TEXTS[outcome ?? ''];
  const rest = notResumed === undefined ? effect : `; it could not be resumed: ${notResumed.message}`;
  const hint = notResumed?.hint ?? (operator.hint || 'repeat the request if you still need the change');
  return new OperatorFailedError(`operator ${id} (${brief}) ended as ${status}${why && `: ${why}`}${rest ?? ''}`, {
    hint,
    outcome: effect === undefined ? 'not-applied' : 'unknown',
    details: { operatorId: id, regionId, status, reasonCode, ...(outcome !== undefined && { outcome }) },
  });
}

async function refusalOf(request: Promise<unknown>): Promise<RefusedError | undefined> {
  try {
    await request;
    return undefined;
  } catch (error) {
    if (error instanceof RefusedError) {
      return error;
    }
    throw error;
  }
}

export async function waitForOperator(
  core: ClientCore,
  read: (how: OperatorRead, limits: CallOptions) => Promise<OperatorInfo>,
  options: WaitOperatorOptions,
): Promise<OperatorInfo> {
  requireKnownOptions('waitOperator', options, ['timeoutMs', 'signal', 'onProgress']);
  requireTimeoutMs(options.timeoutMs, 'timeoutMs');
  const { clock } = core.env;
  const { signal, onProgress } = options;
  const startMs = clock.monoMs();
  let resumedMs = startMs;
  let operatorMs = 0;
  let leftMs = options.timeoutMs ?? Infinity;
  let holdMs = 0;
  let seen = '';
  let mergingSinceMs = Infinity;
  for (;;) {
    const timeoutMs = Math.ceil(Math.max(core.options.timeoutMs, Math.min(leftMs, CHECK_TIMEOUT_MS)));
    const asksStores = onProgress !== undefined && clock.monoMs() - mergingSinceMs >= SLOW_MERGE_MS;
    const latest = await read({ waitMs: holdMs, asksStores }, { timeoutMs, signal });
    const { id, brief, status, outcome } = latest;
    const isLost = latest.reasonCode === 'PdLeaderChanged' && outcome !== 'unknown';
    const resume = isLost ? core.operatorRequests.get(id) : undefined;
    // PD extends the timeout of an operator while it copies data.
    operatorMs = Math.max(operatorMs, latest.timeoutMs + OPERATOR_MARGIN_MS);
    leftMs = (options.timeoutMs === undefined ? resumedMs + operatorMs : startMs + options.timeoutMs) - clock.monoMs();
    const refusal = resume && (await refusalOf(resume({ timeoutMs, signal })));
    if (resume !== undefined && (refusal === undefined || (TEMPORARY_REFUSALS.has(refusal.reason) && leftMs > 0))) {
      resumedMs = refusal === undefined ? clock.monoMs() : resumedMs;
      holdMs = 0;
      await sleep(clock, RESUME_RETRY_MS, 'client-operator-poll', signal);
      continue;
    }
    if (latest.isMergeSource && latest.steps.at(-1)?.state === 'running') {
      mergingSinceMs = Math.min(mergingSinceMs, clock.monoMs());
    }
    if (progressKey(latest) !== seen) {
      seen = progressKey(latest);
      onProgress?.(latest);
    }
    if (isEnded(status) && (outcome !== 'pending' || leftMs <= 0)) {
      core.operatorRequests.delete(id);
      if (status !== 'success') {
        throw failureOf(latest, refusal);
      }
      return latest;
    }
    if (leftMs <= 0) {
      throw new DeadlineExceededError(
        `operator ${id} (${brief}) is still running after ${Math.round(clock.monoMs() - startMs)} ms`,
        { hint: `it continues in the cluster; check it later by its id ${id}`, details: { operatorId: id, status } },
      );
    }
    // With `onProgress`, poll often enough to report the steps. PD can hold its response only for an operator that it is running.
    const canHold = onProgress === undefined && !isEnded(status) && latest.steps.length > 0;
    holdMs = canHold ? Math.floor(Math.min(leftMs, OPERATOR_WAIT_MS_MAX)) : 0;
    if (holdMs < OPERATOR_POLL_MS) {
      await sleep(
        clock,
        Math.min(leftMs, asksStores ? SLOW_MERGE_MS : OPERATOR_POLL_MS),
        'client-operator-poll',
        signal,
      );
    }
  }
}
