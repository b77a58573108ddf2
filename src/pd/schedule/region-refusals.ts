/** The refusals about the state of a region that planners, checks and admission have in common. */
import type { Region } from '../../meta/region.ts';
import type { Operator } from './operator/operator.ts';
import { type Refusal, refuse } from './verdict.ts';

export const noLeader = ({ id }: Region): Refusal =>
  refuse('NoLeader', `region ${id} has no known leader`, 'wait until its leader has reported', { region_id: id });

export function jointState({ id }: Region): Refusal {
  const message = `region ${id} is in the middle of a membership change`;
  return refuse('JointState', message, 'wait until it has left the joint state', { region_id: id });
}

export function noCandidate({ id }: Region): Refusal {
  const message = `no store could hold the leader of region ${id} afterwards`;
  return refuse('NoLeaderCandidate', message, 'check that the stores are up', { region_id: id });
}

export function operatorExists({ id, regionId, brief }: Operator): Refusal {
  const message = `region ${regionId} already has operator ${id} (${brief})`;
  const details = { region_id: regionId, operator_id: id };
  return refuse('OperatorExists', message, 'wait until it has finished, or cancel it', details);
}

export const noIds = (): Refusal => refuse('IdsExhausted', 'no ids are currently reserved', 'try again in a moment');
