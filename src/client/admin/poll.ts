/** The loop that all waits of the admin client share: check, report the progress, sleep, and give up at the deadline. */
import { sleep } from '../../env/clock.ts';
import type { ClientCore } from '../core/client-core.ts';
import { DeadlineExceededError } from '../core/errors.ts';
import { type CallOptions, requireKnownOptions, requireTimeoutMs } from '../core/options.ts';

export interface WaitOptions<State> {
  /** How long to wait, in milliseconds. Each wait states its default. */
  readonly timeoutMs?: number | undefined;
  /** Ends the wait with `AbortError`. The change itself continues. */
  readonly signal?: AbortSignal | undefined;
  /** Called after each check that finds the wait unfinished. `message` says what is missing, and is meant for display only. */
  readonly onProgress?: ((state: State, message: string) => void | Promise<void>) | undefined;
}

/** The outcome of one check. `missing` is undefined when the wait is over. */
export interface Check<State> {
  readonly state: State;
  readonly missing: string | undefined;
}

export interface Poll<State> {
  /** The name of the wait, for errors. */
  readonly name: string;
  readonly intervalMs: number;
  /** Without it, the wait has no deadline unless the caller gives one. */
  readonly defaultTimeoutMs?: number;
  /** Asked shortly before the default timeout, which is postponed for as long as this returns true. */
  readonly isProgressing?: (limits: CallOptions) => Promise<boolean>;
  /** What to do after a timeout. */
  readonly hint: string;
  readonly check: (limits: CallOptions) => Promise<Check<State>>;
}

/** How long one check keeps trying to reach PD. This outlasts an election of PD, as the awaited changes do. */
export const CHECK_TIMEOUT_MS = 60_000;
/** The time that the last check gets beyond the deadline, so that the error can say what is missing. */
const LAST_CHECK_MS = 1_000;
/** A wait that has outlasted its default timeout ends after one to two of these periods without progress. */
const PROGRESS_MS = 60_000;

export async function poll<State>(core: ClientCore, spec: Poll<State>, options: WaitOptions<State>): Promise<State> {
  requireKnownOptions(spec.name, options, ['timeoutMs', 'signal', 'onProgress']);
  const { clock } = core.env;
  const { signal, onProgress } = options;
  let deadlineMs =
    clock.monoMs() + (requireTimeoutMs(options.timeoutMs, 'timeoutMs') ?? spec.defaultTimeoutMs ?? Infinity);
  const checkTimeoutMs = Math.max(CHECK_TIMEOUT_MS, core.options.timeoutMs);
  for (;;) {
    const timeoutMs = Math.ceil(Math.min(checkTimeoutMs, Math.max(0, deadlineMs - clock.monoMs()) + LAST_CHECK_MS));
    const limits = { timeoutMs, signal };
    const { state, missing } = await spec.check(limits);
    if (missing === undefined) {
      return state;
    }
    await onProgress?.(state, missing);
    const isDue = options.timeoutMs === undefined && clock.monoMs() >= deadlineMs - PROGRESS_MS;
    if (isDue && (await spec.isProgressing?.(limits)) === true) {
      deadlineMs += PROGRESS_MS;
    }
    if (clock.monoMs() >= deadlineMs) {
      throw new DeadlineExceededError(missing, { hint: spec.hint });
    }
    await delay(core, spec.name, spec.intervalMs, signal);
  }
}

/** Sleeps, and reports an abort or a closed client with the same errors as a call does. */
export async function delay(
  core: ClientCore,
  name: string,
  delayMs: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  await sleep(core.env.clock, delayMs, 'client-admin-wait', signal).catch(() => undefined);
  core.requireOpen(name, signal);
}
