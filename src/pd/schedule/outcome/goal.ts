/** What an operator is meant to achieve, and whether the regions show it. */
import { EMPTY_BYTES, equalBytes, fromHex, toHex } from '../../../base/bytes.ts';
import type { RegionId, StoreId } from '../../../base/ids.ts';
import { isLeftNeighbour, rangeCovers, rangesEqual } from '../../../base/key-range.ts';
import { isInJointState } from '../../../meta/region.ts';
import { peerOn, type RegionInfo } from '../../cluster/region-info.ts';
import type { RegionTree } from '../../cluster/region-tree.ts';
import type { WantedRole } from '../operator/builder.ts';
import type { Step } from '../operator/step.ts';

export type RoleChange = readonly [store: StoreId, role: WantedRole | 'none'];

/** The audit log stores a goal as JSON, so its keys are hexadecimal. */
export type Goal =
  | {
      readonly type: 'merge';
      readonly targetId: RegionId;
      readonly boundary: string;
      readonly changes: readonly RoleChange[];
    }
  /** A split is atomic, so its first key stands for all of them. */
  | { readonly type: 'split-at'; readonly key: string }
  | { readonly type: 'split'; readonly start: string; readonly end: string }
  | { readonly type: 'leader'; readonly storeId: StoreId }
  | { readonly type: 'peers'; readonly changes: readonly RoleChange[] };

/** `undecided`: a merge is prepared, or the region has not reported. `unknown`: the region no longer exists. */
export type GoalState = 'reached' | 'missed' | 'undecided' | 'unknown';

/** Returns undefined for a change of maintenance, which has its own record in the region, and for the target of a merge. */
export function goalOf(steps: readonly Step[]): Goal | undefined {
  const last = steps.at(-1);
  const changes = [...new Map(steps.flatMap(roleChangesOf))];
  if (last?.type === 'merge-region') {
    const { source, target } = last;
    const right = isLeftNeighbour(source.range, target.range) ? target : source;
    return { type: 'merge', targetId: target.id, boundary: toHex(right.range.start), changes };
  }
  if (last?.type === 'split-region') {
    const [key] = last.keys;
    return key === undefined
      ? { type: 'split', start: toHex(last.range.start), end: toHex(last.range.end) }
      : { type: 'split-at', key: toHex(key) };
  }
  if (changes.length > 0) {
    return { type: 'peers', changes };
  }
  return last?.type === 'transfer-leader' ? { type: 'leader', storeId: last.toStore } : undefined;
}

const ROLE_AFTER = { 'add-learner': 'learner', 'promote-learner': 'voter', 'remove-peer': 'none' } as const;

function roleChangesOf(step: Step): RoleChange[] {
  if ('promotes' in step) {
    return [
      ...step.promotes.map(({ storeId }): RoleChange => [storeId, 'voter']),
      ...step.demotes.map(({ storeId }): RoleChange => [storeId, 'learner']),
    ];
  }
  return 'storeId' in step ? [[step.storeId, ROLE_AFTER[step.type]]] : [];
}

const keyOf = (hex: string): Uint8Array => fromHex(hex) ?? EMPTY_BYTES;

/** Returns undefined while no known region holds the key. */
function isBoundary(tree: RegionTree, key: Uint8Array): boolean | undefined {
  const info = tree.find(key);
  return info && equalBytes(info.region.range.start, key);
}

export function judgeGoal(tree: RegionTree, regionId: RegionId, goal: Goal): GoalState {
  const info = tree.get(regionId);
  if (info === undefined) {
    const isMerged = goal.type === 'merge' && isBoundary(tree, keyOf(goal.boundary)) === false;
    const isSplit = goal.type === 'split-at' && isBoundary(tree, keyOf(goal.key)) === true;
    return isMerged || isSplit ? 'reached' : 'unknown';
  }
  const isReached = info.reportedAtMs === undefined ? undefined : showsGoal(tree, info, goal);
  if (isReached === undefined) {
    return 'undecided';
  }
  return isReached ? 'reached' : 'missed';
}

/** Whether one of the new voters of a move or an alignment already votes. */
export function hasMoved(info: RegionInfo | undefined, goal: Goal): boolean {
  const changes = 'changes' in goal ? goal.changes : [];
  return info !== undefined && changes.some(([store, role]) => role === 'voter' && peerOn(info, store)?.role === role);
}

/** Returns undefined if the answer is about to change. */
function showsGoal(tree: RegionTree, info: RegionInfo, goal: Goal): boolean | undefined {
  switch (goal.type) {
    case 'merge':
      return info.merging ? undefined : false;
    case 'split-at':
      return isBoundary(tree, keyOf(goal.key));
    case 'split': {
      const before = { start: keyOf(goal.start), end: keyOf(goal.end) };
      return rangeCovers(before, info.region.range) && !rangesEqual(before, info.region.range);
    }
    case 'leader':
      return info.leader?.storeId === goal.storeId;
    case 'peers':
      return isInJointState(info.region)
        ? undefined
        : goal.changes.every(([store, role]) => (peerOn(info, store)?.role ?? 'none') === role);
  }
}
