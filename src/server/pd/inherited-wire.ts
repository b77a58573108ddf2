/** Shows an operator of an earlier PD leader in the form of any other operator. Its steps are not known. */
import { type Operator, OperatorPriority, OperatorStatus } from '../../gen/braid/admin/v1/admin.ts';
import type { PlacementConfig } from '../../pd/defaults.ts';
import type { EndReason } from '../../pd/schedule/operator/status.ts';
import type { InheritedOperator } from '../../pd/schedule/outcome/earlier-requests.ts';

const KINDS = { merge: 'merge', split: 'split', 'split-at': 'split', leader: 'leader', peers: 'region' } as const;

const STATES = {
  undecided: { status: OperatorStatus.OPERATOR_STATUS_RUNNING, finishedUnixMs: 0 },
  reached: { status: OperatorStatus.OPERATOR_STATUS_SUCCESS },
  missed: { status: OperatorStatus.OPERATOR_STATUS_CANCELED, outcome: 'not-applied' },
  unknown: { status: OperatorStatus.OPERATOR_STATUS_CANCELED, outcome: 'unknown' },
} as const;

function reasonOf({ state, canceledBy, regionId }: InheritedOperator): EndReason | undefined {
  if (state === 'undecided' || state === 'reached') {
    return undefined;
  }
  const found = state === 'missed' ? 'does not show the change' : 'no longer exists';
  return canceledBy === undefined
    ? {
        code: 'PdLeaderChanged',
        text: `PD restarted or changed its leader, which ends all operators, and region ${regionId} ${found}`,
        hint: 'check the regions, and repeat the request if you still need the change',
      }
    : { code: 'AdminStop', text: `stopped by ${canceledBy}`, hint: '' };
}

export function inheritedToWire(operator: InheritedOperator, config: PlacementConfig): Operator {
  const { id, regionId, goal, started } = operator;
  const reason = reasonOf(operator);
  return {
    id,
    regionId,
    relatedRegionId: goal.type === 'merge' ? goal.targetId : 0,
    relatedOperatorId: 0,
    desc: 'admin',
    brief: operator.brief,
    kinds: ['admin', KINDS[goal.type]],
    priority: OperatorPriority.OPERATOR_PRIORITY_URGENT,
    reasonCode: reason?.code ?? '',
    reason: reason?.text ?? '',
    hint: reason?.hint ?? '',
    createdUnixMs: started.wallMs,
    startedUnixMs: started.wallMs,
    finishedUnixMs: Math.floor(operator.endedWallMs),
    timeoutMs: config.slowStepMs,
    epoch: undefined,
    steps: [],
    phases: [],
    cancelable: false,
    isMergeSource: goal.type === 'merge',
    isMergeTarget: false,
    note: started.reason,
    lastRefusal: undefined,
    ...STATES[operator.state],
    ...(operator.state === 'missed' && operator.hasMoved === true && { outcome: 'partial' }),
  };
}
