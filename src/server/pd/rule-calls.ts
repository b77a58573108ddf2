/** Calls of braid.admin.v1.Admin about placement rules. */
import { copyBytes } from '../../base/bytes.ts';
import type { ServerCall } from '../../env/net.ts';
import type {
  ChangeRuleResponse,
  DeleteRuleRequest,
  SetRuleRequest,
  PlacementRule as WireRule,
} from '../../gen/braid/admin/v1/admin.ts';
import type { Placement } from '../../pd/placement.ts';
import { CONSTRAINT_OPS, type PlacementRule, RULE_ROLES } from '../../pd/schedule/placement/rule.ts';
import { type RulePlan, ruleNotFound } from '../../pd/schedule/placement/rule-plan.ts';
import { noStoreYet, ok, type Refusal, refuse, refused, type Result } from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { authorOf } from './author.ts';
import { refusalToWire } from './admin-wire.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

export function addRuleCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  const { cluster } = node.placement;
  const change = async (
    { header, reason, dryRun }: SetRuleRequest | DeleteRuleRequest,
    call: ServerCall,
    plan: (placement: Placement, version: number) => Result<RulePlan>,
  ): Promise<ChangeRuleResponse> => {
    const author = { ...authorOf(header, call), reason: reason || (header?.reason ?? '') };
    return answer(await node.documents.changeRules(plan, { dryRun, author, requireCaller: context.watchCaller(call) }));
  };
  builder
    .checked(adminMethods.listRules, (request) => {
      const all = request.key === undefined ? cluster.rules.withDefault : cluster.rules.at(request.key).rules;
      const found = all.filter(
        ({ group, id }) =>
          (request.group === '' || group === request.group) && (request.id === '' || id === request.id),
      );
      return request.id !== '' && found.length === 0
        ? { refusal: refusalToWire(ruleNotFound(request.group, request.id)), rules: [] }
        : { refusal: undefined, rules: found.map(ruleToWire) };
    })
    .checked(adminMethods.setRule, (request, call) => {
      const rule = ruleFromWire(request.rule);
      if (rule.type === 'refused') {
        return answer(rule);
      }
      return node.isBootstrapped
        ? change(request, call, (placement, version) =>
            placement.planSetRule(version, rule.value, request.expectVersion),
          )
        : answer(refused(noStoreYet()));
    })
    .checked(adminMethods.deleteRule, (request, call) => {
      const { group, id, expectVersion } = request;
      return change(request, call, (placement, version) => placement.planDeleteRule(version, group, id, expectVersion));
    });
}

function answer(plan: Result<RulePlan>): ChangeRuleResponse {
  if (plan.type === 'refused') {
    const refusal = refusalToWire(plan.refusal);
    return { refusal, outcome: '', rule: undefined, regionsToSplit: 0, regionsToChange: 0 };
  }
  const { outcome, rule, regionsToSplit, regionsToChange } = plan.value;
  return { refusal: undefined, outcome, rule: ruleToWire(rule), regionsToSplit, regionsToChange };
}

const ruleToWire = ({ range, ...rule }: PlacementRule): WireRule => ({
  ...rule,
  ...range,
  constraints: rule.constraints.map(({ key, op, values }) => ({ key, op, values: [...values] })),
  locationLabels: [...rule.locationLabels],
});

const unknownWord = (field: string, word: string, known: readonly string[]): Refusal =>
  refuse('InvalidRule', `${field}: ${JSON.stringify(word)} is not known`, `use ${known.join(', ')}`, { field });

/** The words of a rule; whether they make sense together is checked where rules are planned. */
function ruleFromWire(rule: WireRule | undefined): Result<PlacementRule> {
  if (rule === undefined) {
    return refused(refuse('InvalidRule', 'no rule was given', 'give a rule'));
  }
  const role = RULE_ROLES.find((known) => known === rule.role);
  if (role === undefined) {
    return refused(unknownWord('role', rule.role, RULE_ROLES));
  }
  const constraints: PlacementRule['constraints'][number][] = [];
  for (const { key, op: word, values } of rule.constraints) {
    const op = CONSTRAINT_OPS.find((known) => known === word);
    if (op === undefined) {
      return refused(unknownWord('constraints', word, CONSTRAINT_OPS));
    }
    constraints.push({ key, op, values: [...values] });
  }
  return ok({
    group: rule.group,
    id: rule.id,
    index: rule.index,
    override: rule.override,
    range: { start: copyBytes(rule.start), end: copyBytes(rule.end) },
    role,
    count: rule.count,
    constraints,
    locationLabels: [...rule.locationLabels],
    isolationLevel: rule.isolationLevel,
    version: 0,
  });
}
