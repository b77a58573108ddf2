/** Reads from the audit log which operators administrators have started under earlier PD leaders. `outcomes.ts` judges them. */
import { type RegionId, regionId } from '../../../base/ids.ts';
import type { AuditEntry } from '../../state/audit-log.ts';
import type { Goal, GoalState } from './goal.ts';

export interface InheritedOperator {
  readonly id: number;
  readonly regionId: RegionId;
  readonly brief: string;
  readonly goal: Goal;
  readonly started: AuditEntry;
  /** When it succeeded, or else when this leader took over. */
  endedWallMs: number;
  canceledBy: string | undefined;
  state: GoalState;
  hasMoved?: boolean;
}

/** An older operator is unlikely to have been running, and the regions have changed too much to tell. */
const AGE_MAX_MS = 3_600_000;

/** Returns the last operator of each region, because any earlier one had ended before it. */
export function earlierRequests(entries: readonly AuditEntry[], endedWallMs: number): Map<number, InheritedOperator> {
  const byId = new Map<number, InheritedOperator>();
  const last = new Map<number, InheritedOperator>();
  for (const entry of entries.filter(({ wallMs }) => endedWallMs - wallMs < AGE_MAX_MS)) {
    const running = last.get(entry.regionId);
    if (entry.type === 'operator-canceled' && running !== undefined) {
      running.canceledBy = entry.actor;
    } else if (entry.type === 'operator-ended' && running?.id === entry.operatorId) {
      running.endedWallMs = entry.wallMs;
      if (entry.subtype === 'success') {
        running.state = 'reached';
      } else if (running.canceledBy === undefined) {
        // It had failed before this leader took over, and must not be resumed.
        byId.delete(running.id);
      }
    } else if (entry.type === 'operator-started' && entry.goal !== undefined) {
      const goal = JSON.parse(entry.goal) as Goal;
      const operator: InheritedOperator = {
        id: entry.operatorId,
        regionId: regionId(entry.regionId),
        brief: entry.message.replace(`operator ${entry.operatorId}: `, ''),
        goal,
        started: entry,
        endedWallMs,
        canceledBy: undefined,
        state: 'undecided',
      };
      for (const region of goal.type === 'merge' ? [entry.regionId, goal.targetId] : [entry.regionId]) {
        byId.delete(last.get(region)?.id ?? 0);
        last.set(region, operator);
      }
      byId.set(operator.id, operator);
    }
  }
  return byId;
}
