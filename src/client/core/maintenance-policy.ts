/** Defines what a call does when its region is under maintenance, and how the application is notified. */
import type { MaintenanceCode, RegionError } from '../../codec/region-error.ts';
import type { Env } from '../../env/env.ts';
import { argumentText } from './argument-text.ts';
import { briefOf, InvalidArgumentError, type RefusingMode, REFUSING_MODES } from './errors.ts';
import type { Scope } from './trace.ts';

export interface MaintenancePolicy {
  /** What a call does in a paused or unavailable region: `wait` (default) until the deadline, or `fail` with a `MaintenanceError`. */
  readonly onPaused?: 'wait' | 'fail' | undefined;
  /** If true, a put into a draining region is retried until the deadline. By default it fails immediately. */
  readonly retryOnDraining?: boolean | undefined;
}

export const POLICY_OPTIONS = ['onPaused', 'retryOnDraining'] as const;

/** @param base supplies the values that `options` does not set */
export function requirePolicy(options: MaintenancePolicy, base: MaintenancePolicy = {}): MaintenancePolicy {
  const { onPaused = base.onPaused ?? 'wait', retryOnDraining = base.retryOnDraining ?? false } = options;
  if (onPaused !== 'wait' && onPaused !== 'fail') {
    throw new InvalidArgumentError(`onPaused must be 'wait' or 'fail', got ${argumentText(onPaused)}`);
  }
  if (typeof retryOnDraining !== 'boolean') {
    throw new InvalidArgumentError(`retryOnDraining must be true or false, got ${argumentText(retryOnDraining)}`);
  }
  return { onPaused, retryOnDraining };
}

/**
 * Whether the refusal ends the call. By default draining does, because it may take days. A storage error never does, because other
 * replicas can serve the call.
 */
export const givesUp = (policy: MaintenancePolicy | undefined, code: MaintenanceCode): boolean =>
  code === 'MaintenanceDraining'
    ? policy?.retryOnDraining !== true
    : code !== 'StorageError' && policy?.onPaused === 'fail';

/** Reports that a region has refused a call because of its maintenance state. */
export interface MaintenanceEvent {
  readonly regionId: number;
  readonly mode: RefusingMode;
  readonly by: string;
  readonly reason: string;
  /** The Unix time in ms at which the region resumes automatically. Undefined if an administrator has to resume it. */
  readonly untilUnixMs: number | undefined;
}

/** The hook is called synchronously. An exception that it throws is logged and otherwise ignored. */
export type MaintenanceHook = (event: MaintenanceEvent) => void;

const REPEAT_MS = 1_000;

/** Reports each combination of region and state once per second, however many calls are refused. */
export class MaintenanceNotices {
  readonly #env: Pick<Env, 'clock' | 'log'>;
  readonly #hook: MaintenanceHook;
  readonly #told: Set<string> = new Set();
  #sinceMs = Number.NEGATIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'log'>, hook: MaintenanceHook) {
    this.#env = env;
    this.#hook = hook;
  }

  tell(error: Extract<RegionError, { type: 'maintenance' }>, scope?: Scope): void {
    if (scope !== undefined) {
      scope.runInAsyncScope(() => this.tell(error));
      return;
    }
    const { regionId, code, by, reason, resumeAtMs } = error;
    const nowMs = this.#env.clock.monoMs();
    if (nowMs - this.#sinceMs >= REPEAT_MS) {
      this.#sinceMs = nowMs;
      this.#told.clear();
    }
    const name = `${regionId} ${code}`;
    if (this.#told.has(name)) {
      return;
    }
    this.#told.add(name);
    try {
      this.#hook({ regionId, mode: REFUSING_MODES[code], by, reason, untilUnixMs: resumeAtMs || undefined });
    } catch (cause) {
      this.#env.log.warn({ cause: briefOf(cause) }, 'the maintenance hook failed');
    }
  }
}
