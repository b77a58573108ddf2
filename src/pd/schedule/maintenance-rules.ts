/**
 * What the states of regions let the placement service do. The stores refuse the same things; these rules keep plans from
 * being made that could not succeed, and say why.
 *
 * | region | lead moves, replicas go | replicas come | split, merged on request | by itself |
 * |---|---|---|---|---|
 * | available | yes | yes | yes | yes |
 * | draining | yes | yes | yes | no |
 * | paused | yes | yes | yes; a split has to be forced | no |
 * | unavailable | yes | no: nobody reads its data | no | no |
 * | locked | no | no | no | no |
 */
import { describeLock, type MaintenanceRefusalCode, maintenanceOf, unequalModes } from '../../meta/maintenance.ts';
import type { Region } from '../../meta/region.ts';
import { STEP_REFUSALS } from '../../meta/step-refusal.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { RegionInfo } from '../cluster/region-info.ts';
import { storageFault } from '../cluster/statistics.ts';
import type { Step } from './operator/step.ts';
import { type Refusal, refuse } from './verdict.ts';

/** A refusal in the words that stores have for the same. */
export const maintenanceRefusal = (
  code: MaintenanceRefusalCode | 'MaintenanceUnavailable',
  message: string,
  region?: Region,
): Refusal => refuse(code, message, STEP_REFUSALS[code].hint, region === undefined ? {} : { region_id: region.id });

/** Why nothing at all may be done with the region: somebody has it for himself. */
export function lockedByPeople({ region }: RegionInfo): Refusal | undefined {
  const maintenance = maintenanceOf(region);
  return maintenance.lock === undefined
    ? undefined
    : maintenanceRefusal('MaintenanceLocked', `region ${region.id} is locked by ${describeLock(maintenance)}`, region);
}

/** A region in error commits nothing: an operator would only run into its time limit. */
export function refusedInError(info: RegionInfo, cluster: Cluster): Refusal | undefined {
  const fault = storageFault(info, cluster);
  const { id } = info.region;
  return fault === undefined
    ? undefined
    : refuse(
        'StorageError',
        `region ${id} has no majority: ${fault}`,
        'repair the disks; their stores recover automatically',
        { region_id: id },
      );
}

const READS_DATA: ReadonlySet<Step['type']> = new Set([
  'add-learner',
  'split-region',
  'merge-region',
  'merge-region-passive',
]);

/** Why these steps may not be planned. */
export const refusedSteps = ({ region }: RegionInfo, steps: readonly Step[]): Refusal | undefined =>
  maintenanceOf(region).mode === 'unavailable' && steps.some(({ type }) => READS_DATA.has(type))
    ? maintenanceRefusal(
        'MaintenanceUnavailable',
        `region ${region.id} is unavailable: its data cannot be read`,
        region,
      )
    : undefined;

/** Why the region is not split or merged unless somebody asks for it. */
export function leftAsItIs({ region }: RegionInfo): Refusal | undefined {
  const { mode } = maintenanceOf(region);
  return mode === 'available'
    ? undefined
    : refuse(
        mode === 'unavailable' ? 'MaintenanceUnavailable' : 'MaintenanceDiffers',
        `region ${region.id} is ${mode}: it is split and merged on request only`,
        'see who set this state and until when: braid ctl maintenance status',
        { region_id: region.id },
      );
}

/** Whoever paused a region may resume it by its id, and would leave the other parts of a split paused. */
export const refusedSplit = ({ region }: RegionInfo): Refusal | undefined =>
  maintenanceOf(region).mode === 'paused'
    ? refuse(
        'MaintenancePaused',
        `region ${region.id} is paused, and each of its parts would have to be resumed`,
        `resume it first, or: braid ctl region split ${region.id} --force`,
        { region_id: region.id },
      )
    : undefined;

/** Why two regions cannot become one as they are. */
export function refusedMerge(source: RegionInfo, target: RegionInfo): Refusal | undefined {
  const unequal = unequalModes(source.region, target.region, source.isDrained);
  return unequal === undefined
    ? undefined
    : refuse(unequal.code, unequal.message, STEP_REFUSALS[unequal.code].hint, {
        source_id: source.region.id,
        target_id: target.region.id,
      });
}
