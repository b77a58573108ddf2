/** Lists, adds, removes and configures the checkers and schedulers of a cluster. */
import type { ReplyOf, RequestOf } from '../../rpc/method.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { given } from './admin-wire.ts';
import type { AdminCalls } from './calls.ts';
import { ServerRefusedError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';

type WireScheduler = ReplyOf<(typeof adminMethods)['listSchedulers']>['schedulers'][number];
type WireChange = NonNullable<RequestOf<(typeof adminMethods)['changeScheduler']>['change']>;

export interface SchedulerParameter {
  readonly name: string;
  readonly unit: 'count' | 'ratio' | 'bytes' | 'bytes-per-second' | 'milliseconds';
  readonly description: string;
  readonly value: number;
  readonly default: number;
  /** The minimum and maximum values, both inclusive. */
  readonly min: number;
  readonly max: number;
}

export interface SchedulerInfo {
  readonly name: string;
  /** `all` is the master switch for all automatic scheduling. */
  readonly kind: 'checker' | 'scheduler' | 'all';
  readonly description: string;
  readonly state: 'on' | 'off' | 'removed' | 'not-added';
  /** Why the checker or scheduler is idle although it is on. It is empty if it is working or not on. */
  readonly idleReason: string;
  /** When a checker or scheduler that is off turns on again automatically. If it is undefined, it stays off until it is switched on. */
  readonly offUntilUnixMs: number | undefined;
  /** The stores that the scheduler applies to. */
  readonly storeIds: readonly number[];
  /** A number that increases with each change other than a pause. 0 means never changed. */
  readonly version: number;
  readonly parameters: readonly SchedulerParameter[];
}

export interface SchedulerChangeOptions extends CallOptions {
  readonly dryRun?: boolean | undefined;
  /** The request is refused unless the checker or scheduler has this version. */
  readonly expectVersion?: number | undefined;
}

export interface SchedulerChanged {
  /** Whether anything changed or, in a dry run, would change. */
  readonly changed: boolean;
  /** The state after the change or, in a dry run, the state that would result. */
  readonly scheduler: SchedulerInfo;
}

const CHANGE_OPTIONS = ['dryRun', 'expectVersion'] as const;

export class Schedulers {
  readonly #calls: AdminCalls;

  constructor(calls: AdminCalls) {
    this.#calls = calls;
  }

  /** Returns all checkers and schedulers, including those that were removed or never added. */
  async list(options: CallOptions = {}): Promise<readonly SchedulerInfo[]> {
    const { schedulers } = await this.#calls.read(adminMethods.listSchedulers, {}, options);
    return schedulers.map(schedulerFromWire);
  }

  /**
   * Adds a scheduler.
   * @param options `storeId` is the store that `grant-leader` or `evict-leader` applies to
   */
  add(
    name: string,
    options: SchedulerChangeOptions & { readonly storeId?: number | undefined } = {},
  ): Promise<SchedulerChanged> {
    return this.#change(name, { $case: 'add', value: { storeId: options.storeId ?? 0 } }, options);
  }

  /**
   * Removes a scheduler.
   * @param options `storeId` removes only this store from the scheduler; without it, the whole scheduler is removed
   */
  remove(
    name: string,
    options: SchedulerChangeOptions & { readonly storeId?: number | undefined } = {},
  ): Promise<SchedulerChanged> {
    return this.#change(name, { $case: 'remove', value: { storeId: options.storeId ?? 0 } }, options);
  }

  /** Sets parameters of a checker or scheduler, or resets them to their defaults. Either all changes are applied or none. */
  configure(
    name: string,
    values: Readonly<Record<string, number>>,
    options: SchedulerChangeOptions & { readonly reset?: readonly string[] | 'all' | undefined } = {},
  ): Promise<SchedulerChanged> {
    const reset = options.reset ?? [];
    const value = {
      set: Object.entries(values).map(([parameter, number]) => ({ name: parameter, value: number })),
      reset: reset === 'all' ? [] : [...reset],
      resetAll: reset === 'all',
    };
    return this.#change(name, { $case: 'configure', value }, options);
  }

  async #change(name: string, change: WireChange, options: SchedulerChangeOptions): Promise<SchedulerChanged> {
    const request = { name, change, dryRun: options.dryRun ?? false, expectVersion: options.expectVersion };
    const known = [...CHANGE_OPTIONS, change.$case === 'configure' ? 'reset' : 'storeId'];
    const reply = await this.#calls.change(adminMethods.changeScheduler, request, options, known);
    if (reply.scheduler === undefined) {
      throw new ServerRefusedError('PD answered without the scheduler');
    }
    return { changed: reply.changed, scheduler: schedulerFromWire(reply.scheduler) };
  }
}

const schedulerFromWire = (wire: WireScheduler): SchedulerInfo => ({
  ...wire,
  kind: wire.kind as SchedulerInfo['kind'],
  state: wire.state as SchedulerInfo['state'],
  offUntilUnixMs: given(wire.offUntilUnixMs),
  parameters: wire.parameters.map(({ defaultValue, ...parameter }) => ({
    ...parameter,
    unit: parameter.unit as SchedulerParameter['unit'],
    default: defaultValue,
  })),
});
