/** What a reload does next, judged by the regions as they were reported. Only plans: nothing takes effect here. */
import { rangesEqual } from '../../base/key-range.ts';
import { isMade, isUndecided, maintenanceOf, wasCompared } from '../../meta/maintenance.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import type { RegionTree } from '../cluster/region-tree.ts';
import { changeIdOf, passed, type ReloadJob, type ReloadOrder, type ReloadTurn, withResult } from './job.ts';

export type ReloadStep =
  | { readonly type: 'write'; readonly job: ReloadJob }
  /** The region is to be taken away. */
  | { readonly type: 'lock'; readonly turn: ReloadTurn; readonly info: RegionInfo }
  | { readonly type: 'comparing'; readonly turn: ReloadTurn; readonly info: RegionInfo }
  /** No leader has reported the next keys yet. */
  | { readonly type: 'unknown' };

export const isMeant = ({ storeId }: ReloadOrder, { region }: RegionInfo): boolean =>
  storeId === 0 || region.peers.some((peer) => peer.storeId === storeId);

export function nextStep(job: ReloadJob, tree: RegionTree): ReloadStep {
  const { turn } = job;
  const info = turn === undefined ? undefined : tree.get(turn.regionId);
  if (turn === undefined || info === undefined) {
    return nextTurn(job, tree);
  }
  const state = maintenanceOf(info.region);
  const ended = (code: string, message: string): ReloadStep => ({
    type: 'write',
    job: withResult(job, { ...turn, code, message }),
  });
  if (isMade(state, { changeId: changeIdOf(job) })) {
    if (state.lock?.kind === 'reload') {
      return { type: 'comparing', turn, info };
    }
    if (isUndecided(state)) {
      return ended('ReplicaDamaged', `region ${turn.regionId} stays unavailable: ${state.reason}`);
    }
    // A majority can finish a reload. That is not what was asked for if the files of the named store were never read.
    return wasCompared(state, job.storeId)
      ? ended('', state.reason)
      : ended('StoreNotCompared', `store ${job.storeId} did not answer, so only the other replicas were compared`);
  }
  if (state.version > turn.version + 1) {
    // One of the changes may have been the lock, and somebody has broken it: it is not taken again against their will.
    return ended(
      'MaintenanceConflict',
      `region ${turn.regionId} was set to ${state.mode} by ${state.by} in the meantime`,
    );
  }
  const isSame = state.version === turn.version && rangesEqual(info.region.range, turn.range) && isMeant(job, info);
  return isSame ? { type: 'lock', turn, info } : nextTurn(job, tree);
}

function nextTurn(from: ReloadJob, tree: RegionTree): ReloadStep {
  let job = from;
  for (let [range] = job.left; range !== undefined; [range] = job.left) {
    const info = tree.find(range.start);
    if (info === undefined) {
      return { type: 'unknown' };
    }
    const { region } = info;
    if (isMeant(job, info)) {
      const { mode, version } = maintenanceOf(region);
      return { type: 'write', job: { ...job, turn: { regionId: region.id, range: region.range, mode, version } } };
    }
    job = passed(job, region.range.end);
  }
  return { type: 'write', job };
}
