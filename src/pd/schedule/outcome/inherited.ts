/**
 * The operators that administrators started under earlier PD leaders. Operators live in the leader's memory, but the audit log has
 * their goals. A new leader does not continue them by itself. It reports what the regions show, and a waiting client resumes its own.
 */
import { type RegionId, regionId } from '../../../base/ids.ts';
import type { RegionTree } from '../../cluster/region-tree.ts';
import type { AuditEntry } from '../../state/audit-log.ts';
import { type Goal, type GoalState, hasMoved, judgeGoal } from './goal.ts';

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

export class InheritedOperators {
  readonly #tree: RegionTree;
  readonly #byId = new Map<number, InheritedOperator>();

  constructor(tree: RegionTree) {
    this.#tree = tree;
  }

  /** Keeps the last operator of each region, because any earlier one had ended before it. */
  load(entries: readonly AuditEntry[], endedWallMs: number): void {
    const last = new Map<number, InheritedOperator>();
    for (const entry of entries.filter(({ wallMs }) => endedWallMs - wallMs < AGE_MAX_MS)) {
      const running = last.get(entry.regionId);
      if (entry.type === 'operator-canceled' && running !== undefined) {
        running.canceledBy = entry.actor;
      } else if (entry.type === 'operator-ended' && running?.id === entry.operatorId) {
        this.#noteEnd(running, entry);
      } else if (entry.goal !== undefined) {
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
          this.#byId.delete(last.get(region)?.id ?? 0);
          last.set(region, operator);
        }
        this.#byId.set(operator.id, operator);
      }
    }
  }

  /** An operator that had failed by itself was not ended by this leader, and must not be resumed. */
  #noteEnd(operator: InheritedOperator, { message, wallMs }: AuditEntry): void {
    operator.endedWallMs = wallMs;
    if (message.endsWith('ended with success')) {
      operator.state = 'reached';
    } else if (operator.canceledBy === undefined) {
      this.forget(operator.id);
    }
  }

  /** A goal that was reached stays reached, whatever happens to the regions afterwards. */
  find(id: number): InheritedOperator | undefined {
    const operator = this.#byId.get(id);
    if (operator !== undefined && operator.state !== 'reached') {
      operator.state = judgeGoal(this.#tree, operator.regionId, operator.goal);
      operator.hasMoved = hasMoved(this.#tree.get(operator.regionId), operator.goal);
    }
    return operator;
  }

  /** Returns the request for this merge, if there was one. */
  findMerge(source: RegionId, target: RegionId): InheritedOperator | undefined {
    return [...this.#byId.values()].find(
      ({ regionId: id, goal }) => id === source && goal.type === 'merge' && goal.targetId === target,
    );
  }

  /** Returns those whose change is missing, latest first. Leaders move all the time, so transfers are left out. */
  unfinished(): InheritedOperator[] {
    return [...this.#byId.values()]
      .filter(({ id, goal }) => goal.type !== 'leader' && this.find(id)?.state === 'missed')
      .reverse();
  }

  /** Call when the operator runs again. */
  forget(id: number): void {
    this.#byId.delete(id);
  }
}
