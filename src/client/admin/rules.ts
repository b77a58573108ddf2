/** Lists, sets and deletes the placement rules of a cluster. PD validates each change and reports its effect. */
import { encodeRawKey, type RawKey } from '../kv/array-key.ts';
import type { ReplyOf } from '../../rpc/method.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import type { AdminCalls } from './calls.ts';
import { ServerRefusedError } from '../core/errors.ts';
import { type CallOptions, requireKnownOptions } from '../core/options.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';

type WireRule = ReplyOf<(typeof adminMethods)['listRules']>['rules'][number];
type WireChange = ReplyOf<(typeof adminMethods)['setRule']>;

/** A condition on the labels of a store. */
export interface RuleConstraint {
  readonly key: string;
  readonly op: 'in' | 'not-in' | 'exists' | 'not-exists';
  /** Only for `in` and `not-in`. */
  readonly values?: readonly string[];
}

export interface RuleSettings<Key = Uint8Array> {
  readonly group: string;
  readonly id: string;
  /** Rules apply in the order of index, group, id. Default 0. */
  readonly index?: number | undefined;
  /** Whether this rule disables earlier rules within its range. Default: false. */
  readonly override?: boolean | undefined;
  /** The first key of the range. Default: the start of the key space. */
  readonly start?: Key | undefined;
  /** The exclusive end of the range. Default: no upper bound. */
  readonly end?: Key | undefined;
  readonly role: 'leader' | 'voter' | 'follower' | 'learner';
  readonly count: number;
  /** The constraints that a store must all meet. */
  readonly constraints?: readonly RuleConstraint[] | undefined;
  /** Default: the cluster's location labels. */
  readonly locationLabels?: readonly string[] | undefined;
  /** One of the location labels. Two replicas of this rule never have the same value for it. */
  readonly isolationLevel?: string | undefined;
}

export type CompleteRule = { readonly [Name in keyof RuleSettings]-?: Exclude<RuleSettings[Name], undefined> };

/** A rule as PD stores it, with a value for every field of {@link RuleSettings}. */
export interface RuleInfo extends CompleteRule {
  /** A number that increases with every change to any rule. It is 0 for the default rule that every cluster starts with. */
  readonly version: number;
}

export interface RuleChange {
  readonly outcome: 'created' | 'changed' | 'unchanged' | 'deleted';
  /** The rule after the change. For a deletion, it is the deleted rule. */
  readonly rule: RuleInfo;
  /** The number of regions that will be split at a rule boundary. */
  readonly regionsToSplit: number;
  /** The number of regions in the rule's range whose replicas will have to change. */
  readonly regionsToChange: number;
}

export interface RuleChangeOptions extends CallOptions {
  readonly dryRun?: boolean | undefined;
  /** The request is refused unless the rule has this version. 0 means that the rule must not exist. */
  readonly expectVersion?: number | undefined;
  /** The reason, which is recorded with the event. */
  readonly reason?: string | undefined;
}

const SETTINGS: readonly (keyof RuleSettings)[] = [
  'group',
  'id',
  'index',
  'override',
  'start',
  'end',
  'role',
  'count',
  'constraints',
  'locationLabels',
  'isolationLevel',
];
const CHANGE_OPTIONS = ['dryRun', 'expectVersion', 'reason'] as const;

export class Rules {
  readonly #calls: AdminCalls;

  constructor(calls: AdminCalls) {
    this.#calls = calls;
  }

  /**
   * Returns rules in the order in which they apply: all rules, those of a group, a single rule, or those in effect at a key. An unknown
   * name is refused.
   */
  async list(
    options: CallOptions & {
      readonly group?: string | undefined;
      readonly id?: string | undefined;
      readonly key?: RawKey | undefined;
    } = {},
  ): Promise<readonly RuleInfo[]> {
    const request = {
      group: options.group ?? '',
      id: options.id ?? '',
      key: options.key === undefined ? undefined : encodeRawKey(options.key),
    };
    const { rules } = await this.#calls.read(adminMethods.listRules, request, options, ['group', 'id', 'key']);
    return rules.map(ruleFromWire);
  }

  /** Creates a rule, or replaces the rule that has the same group and id. */
  async set(rule: RuleSettings<RawKey>, options: RuleChangeOptions = {}): Promise<RuleChange> {
    requireKnownOptions('set', rule, SETTINGS);
    for (const constraint of rule.constraints ?? []) {
      refuseStrayFields('a constraint', constraint, { fields: ['key', 'op', 'values'] });
    }
    const request = {
      ...changeToWire(options),
      rule: {
        group: rule.group,
        id: rule.id,
        index: rule.index ?? 0,
        override: rule.override ?? false,
        start: encodeRawKey(rule.start ?? ''),
        end: encodeRawKey(rule.end ?? ''),
        role: rule.role,
        count: rule.count,
        constraints: (rule.constraints ?? []).map(({ key, op, values }) => ({ key, op, values: [...(values ?? [])] })),
        locationLabels: [...(rule.locationLabels ?? [])],
        isolationLevel: rule.isolationLevel ?? '',
        version: 0,
      },
    };
    return changeFromWire(await this.#calls.change(adminMethods.setRule, request, options, CHANGE_OPTIONS));
  }

  async delete(group: string, id: string, options: RuleChangeOptions = {}): Promise<RuleChange> {
    const request = { ...changeToWire(options), group, id };
    return changeFromWire(await this.#calls.change(adminMethods.deleteRule, request, options, CHANGE_OPTIONS));
  }
}

const changeToWire = ({ dryRun, expectVersion, reason }: RuleChangeOptions) => ({
  dryRun: dryRun ?? false,
  reason: reason ?? '',
  expectVersion,
});

const ruleFromWire = (rule: WireRule): RuleInfo => ({
  ...rule,
  start: new Uint8Array(rule.start),
  end: new Uint8Array(rule.end),
  role: rule.role as RuleInfo['role'],
  constraints: rule.constraints as RuleConstraint[],
});

function changeFromWire(reply: WireChange): RuleChange {
  if (reply.rule === undefined) {
    throw new ServerRefusedError('PD answered without the rule');
  }
  return {
    outcome: reply.outcome as RuleChange['outcome'],
    rule: ruleFromWire(reply.rule),
    regionsToSplit: reply.regionsToSplit,
    regionsToChange: reply.regionsToChange,
  };
}
