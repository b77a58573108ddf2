/**
 * Checkers and schedulers as documents: whether they are enabled, and their parameters. Anything that the spec omits has its
 * default. The document includes neither a temporary pause nor whether a scheduler has been added.
 */
import { type ParameterSpec, type ParameterUnit, parametersOf } from '../schedule/parameters.ts';
import { type SwitchName, type SwitchSetting, isSwitchName } from '../schedule/switches.ts';
import type { SchedulerRecord } from '../schedule/scheduler-settings.ts';
import { type Result, refuse } from '../schedule/verdict.ts';
import { formatValue, parseNumber } from '../settings.ts';
import {
  DocumentError,
  fail,
  fieldsOf,
  isAbsent,
  isFields,
  join,
  type ParsedHead,
  partsOf,
  reading,
  textOf,
} from './fields.ts';

export interface ParsedScheduler extends ParsedHead {
  readonly name: SwitchName;
  /** Undefined if the document leaves it at the default of the cluster. */
  readonly enabled: boolean | undefined;
  readonly parameters: readonly { readonly name: string; readonly value: number }[];
}

export const parseSchedulerDocument = (document: unknown): Result<ParsedScheduler> => reading(() => parse(document));

function schedulerNameOf(written: unknown): SwitchName {
  const name = textOf(written, 'metadata.name');
  if (!isSwitchName(name)) {
    const path = 'metadata.name';
    const message = `${path} ${JSON.stringify(name.slice(0, 80))} is not a checker or scheduler`;
    throw new DocumentError(refuse('UnknownSwitch', message, 'list them: braid ctl get scheduler', { path }));
  }
  return name;
}

function parse(document: unknown): ParsedScheduler {
  const { spec, ...head } = partsOf(document, 'Scheduler', schedulerNameOf);
  const { enabled, parameters } = fieldsOf(spec, 'spec', ['enabled', 'parameters']);
  if (!isAbsent(enabled) && typeof enabled !== 'boolean') {
    fail('spec.enabled', 'must be true or false', 'write true or false without quotes');
  }
  return { ...head, enabled: enabled ?? undefined, parameters: parametersIn(head.name, parameters) };
}

function parametersIn(name: SwitchName, written: unknown): ParsedScheduler['parameters'] {
  if (isAbsent(written)) {
    return [];
  }
  const path = 'spec.parameters';
  if (!isFields(written)) {
    fail(path, 'must be an object', 'write parameter: value below it');
  }
  const specs = parametersOf(name);
  return Object.entries(written).map(([parameter, value]) => {
    const spec = specs.find((one) => one.name === parameter);
    if (spec === undefined) {
      const known = specs.map((one) => one.name).join(', ');
      const hint = known === '' ? `${name} has no parameters` : `parameters of ${name} are ${known}`;
      fail(join(path, parameter), 'is not a known parameter', hint, 'UnknownField');
    }
    // The range of the value is checked when the change is planned.
    return { name: parameter, value: parseNumber(KIND_OF[spec.unit], value, join(path, parameter)) };
  });
}

const KIND_OF: Readonly<Record<ParameterUnit, Parameters<typeof formatValue>[0]['kind']>> = {
  count: 'integer',
  ratio: 'ratio',
  bytes: 'size',
  'bytes-per-second': 'size',
  milliseconds: 'duration',
};

export const parameterShown = ({ unit }: ParameterSpec, value: number): unknown =>
  formatValue({ kind: KIND_OF[unit] }, value);

/** The configuration of one checker or scheduler. */
export interface SchedulerDocument {
  readonly kind: 'Scheduler';
  readonly record: SchedulerRecord;
  readonly name: SwitchName;
  /** A version that increases with every change of the switch or of the record. */
  readonly version: number;
  /** Whether it is enabled, ignoring a pause that expires automatically. */
  readonly enabled: boolean;
  readonly enabledByDefault: boolean;
}

/** Whether a checker or scheduler is enabled, or only disabled temporarily. */
export const isLastingOn = (setting: SwitchSetting): boolean => setting.enabled || setting.untilWallMs !== undefined;

/** Whether the document has only default values. */
export const isUnchanged = ({ record, enabled, enabledByDefault }: SchedulerDocument): boolean =>
  record.parameters.length === 0 && enabled === enabledByDefault;

export function schedulerSpecShown({ name, record, enabled }: SchedulerDocument): Readonly<Record<string, unknown>> {
  const values = new Map(record.parameters);
  const set = parametersOf(name).flatMap((spec) => {
    const value = values.get(spec.name);
    return value === undefined ? [] : [[spec.name, parameterShown(spec, value)] as const];
  });
  return { enabled, ...(set.length === 0 ? {} : { parameters: Object.fromEntries(set) }) };
}
