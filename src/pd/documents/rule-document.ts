/** Placement rules as documents: `metadata.name` is GROUP/ID, the spec is the rule itself. */
import {
  CONSTRAINT_OPS,
  DEFAULT_RULE_NAME,
  type LabelConstraint,
  type PlacementRule,
  RULE_ROLES,
  problemOfRule,
  ruleName,
} from '../schedule/placement/rule.ts';
import { type Refusal, type Result, refuse } from '../schedule/verdict.ts';
import {
  fail,
  fieldsOf,
  flagOf,
  isAbsent,
  listOf,
  type ParsedHead,
  partsOf,
  reading,
  textOf,
  wordOf,
} from './fields.ts';
import { keysOf, rangeShown } from './range-field.ts';

/** A parsed rule. Whether it is consistent with the other rules is decided later. */
export interface ParsedRule extends ParsedHead {
  readonly rule: PlacementRule;
}

/** Parses `group/id`; a single word names a rule of the group `default`. Returns undefined for anything else. */
export function parseRuleName(text: string): { readonly group: string; readonly id: string } | undefined {
  const [first, second, ...more] = text.split('/');
  if (first === undefined || first === '' || second === '' || more.length > 0) {
    return undefined;
  }
  return second === undefined ? { group: DEFAULT_RULE_NAME.group, id: first } : { group: first, id: second };
}

export const parseRuleDocument = (document: unknown): Result<ParsedRule> => reading(() => parse(document));

function ruleNameOf(value: unknown): Pick<PlacementRule, 'group' | 'id'> {
  const written = textOf(value, 'metadata.name');
  const problem = `is not a valid rule name: ${JSON.stringify(written.slice(0, 80))}`;
  return parseRuleName(written) ?? fail('metadata.name', problem, 'write GROUP/ID, for example default/ssd');
}

function parse(document: unknown): ParsedRule {
  const { name, spec: written, ...head } = partsOf(document, 'PlacementRule', ruleNameOf);
  const spec = fieldsOf(written, 'spec', [
    'index',
    'override',
    'prefix',
    'range',
    'role',
    'count',
    'constraints',
    'locationLabels',
    'isolationLevel',
  ]);
  const rule: PlacementRule = {
    ...name,
    index: isAbsent(spec['index']) ? 0 : integerOf(spec['index'], 'spec.index'),
    override: flagOf(spec['override'], 'spec.override'),
    range: keysOf(spec),
    role: wordOf(spec['role'], 'spec.role', RULE_ROLES),
    count: integerOf(spec['count'], 'spec.count'),
    constraints: isAbsent(spec['constraints'])
      ? []
      : listOf(spec['constraints'], 'spec.constraints').map((item, i) => constraintOf(item, `spec.constraints[${i}]`)),
    locationLabels: textsOf(spec['locationLabels'], 'spec.locationLabels'),
    isolationLevel: isAbsent(spec['isolationLevel']) ? '' : textOf(spec['isolationLevel'], 'spec.isolationLevel'),
    version: 0,
  };
  return { ...head, rule };
}

function constraintOf(value: unknown, path: string): LabelConstraint {
  const written = fieldsOf(value, path, ['key', 'op', 'values']);
  return {
    key: textOf(written['key'], `${path}.key`),
    op: wordOf(written['op'], `${path}.op`, CONSTRAINT_OPS),
    values: textsOf(written['values'], `${path}.values`),
  };
}

const textsOf = (value: unknown, path: string): readonly string[] =>
  isAbsent(value) ? [] : listOf(value, path).map((item, i) => textOf(item, `${path}[${i}]`));

function integerOf(value: unknown, path: string): number {
  if (!Number.isSafeInteger(value)) {
    fail(path, isAbsent(value) ? 'is missing' : 'must be a whole number', 'write a whole number without quotes');
  }
  return value as number;
}

/** Returns the reason why a rule is invalid on its own, with the path of the field in its document. */
export function refusalOfRule(rule: PlacementRule, clusterLabels: readonly string[]): Refusal | undefined {
  const problem = problemOfRule(rule, clusterLabels);
  if (problem === undefined) {
    return undefined;
  }
  const { field, why, hint } = problem;
  const path = field === 'group' || field === 'id' ? 'metadata.name' : `spec.${field}`;
  return refuse('InvalidRule', `${path}: ${why}`, hint, { path, rule: ruleName(rule) });
}

/** Renders the spec as a user would write it. Fields with default values are omitted, except role and count. */
export function ruleSpecShown(rule: PlacementRule): Readonly<Record<string, unknown>> {
  return {
    ...rangeShown(rule.range),
    role: rule.role,
    count: rule.count,
    ...(rule.index === 0 ? {} : { index: rule.index }),
    ...(rule.override ? { override: true } : {}),
    ...(rule.constraints.length === 0
      ? {}
      : {
          constraints: rule.constraints.map(({ key, op, values }) => ({
            key,
            op,
            ...(values.length === 0 ? {} : { values }),
          })),
        }),
    ...(rule.locationLabels.length === 0 ? {} : { locationLabels: rule.locationLabels }),
    ...(rule.isolationLevel === '' ? {} : { isolationLevel: rule.isolationLevel }),
  };
}
