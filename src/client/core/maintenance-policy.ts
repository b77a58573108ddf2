/** What a call does when its region is under maintenance, and how the application hears of that. */
import type { MaintenanceCode, RegionError } from '../../codec/region-error.ts';
import type { Env } from '../../env/env.ts';
import { briefOf, InvalidArgumentError, type RefusingMode, REFUSING_MODES } from './errors.ts';

export interface MaintenancePolicy {
  /** In a region that is paused or unavailable: `wait` (default) until the deadline, or `fail` with a `MaintenanceError`. */
  readonly onPaused?: 'wait' | 'fail';
  /** True tries a put into a draining region again until the deadline. By default it fails at once. */
  readonly retryOnDraining?: boolean;
}

export const POLICY_OPTIONS = ['onPaused', 'retryOnDraining'] as const;

/** @param base holds where the options say nothing */
export function requirePolicy(options: MaintenancePolicy, base: MaintenancePolicy = {}): MaintenancePolicy {
  const { onPaused = base.onPaused ?? 'wait', retryOnDraining = base.retryOnDraining ?? false } = options;
  if (onPaused !== 'wait' && onPaused !== 'fail') {
    throw new InvalidArgumentError(`onPaused must be 'wait' or 'fail', got ${String(onPaused)}`);
  }
  if (typeof retryOnDraining !== 'boolean') {
    throw new InvalidArgumentError(`retryOnDraining must be true or false, got ${String(retryOnDraining)}`);
  }
  return { onPaused, retryOnDraining };
}

/** Whether the refusal ends the call. Draining may take days; for a store in error other replicas serve. */
export const givesUp = (policy: MaintenancePolicy | undefined, code: MaintenanceCode): boolean =>
  code === 'MaintenanceDraining'
    ? policy?.retryOnDraining !== true
    : code !== 'StorageError' && policy?.onPaused === 'fail';

/** A region has refused a call because of its state. */
export interface MaintenanceEvent {
  readonly regionId: number;
  readonly mode: RefusingMode;
  readonly by: string;
  readonly reason: string;
  /** When it serves again by itself; undefined = when somebody says so. */
  readonly untilUnixMs: number | undefined;
}

/** Called synchronously; what it throws is logged and forgotten. */
export type MaintenanceHook = (event: MaintenanceEvent) => void;

const REPEAT_MS = 1_000;

/** Tells of each region and state once a second, however many calls are refused. */
export class MaintenanceNotices {
  readonly #env: Pick<Env, 'clock' | 'log'>;
  readonly #hook: MaintenanceHook;
  readonly #told: Set<string> = new Set();
  #sinceMs = Number.NEGATIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'log'>, hook: MaintenanceHook) {
    this.#env = env;
    this.#hook = hook;
  }

  tell({ regionId, code, by, reason, resumeAtMs }: Extract<RegionError, { type: 'maintenance' }>): void {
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
