/**
 * What people do with a region while the rest of the cluster goes on: the modes it can be in, and which change leads from one
 * to another. Placement service and stores judge a change by the same rules, so both give the same reason for a refusal.
 */
import type { StepRefusalCode } from './step-refusal.ts';

/**
 * What clients may do in a region. `available` allows everything, and `draining` only reads and deletes. `paused` allows nothing.
 * `unavailable` also keeps everything but a reload away from the data.
 */
export type MaintenanceMode = 'available' | 'draining' | 'paused' | 'unavailable';

export const MAINTENANCE_MODES: readonly MaintenanceMode[] = ['available', 'draining', 'paused', 'unavailable'];

/** What happens when a draining region has no key left: it is resumed, paused, or merged into a neighbor. */
export type AfterDrain = 'resume' | 'pause' | 'merge';

export const AFTER_DRAIN: readonly AfterDrain[] = ['resume', 'pause', 'merge'];

/** The reason of what follows. */
export const DRAINED = 'no key was left';

/** The pause of a store always ends, so that a store that does not come back is eventually replaced. */
export const STORE_PAUSE_DEFAULT_MS: number = 30 * 60_000;

/** As a field; any other word leaves the region to people. */
export function afterDrainOf(word: unknown): { readonly afterDrain?: AfterDrain } {
  const afterDrain = AFTER_DRAIN.find((one) => one === word);
  return afterDrain === undefined ? {} : { afterDrain };
}

/** Somebody has the region for himself: it is neither moved, split nor merged, and only he changes its mode. */
export interface MaintenanceLock {
  /** The change that took it. */
  readonly holder: string;
  /** `reload`: the leader compares the replicas, then gives the region back by itself. */
  readonly kind: 'reload' | 'operator';
  /** What the region becomes then: paused again, or whatever it serves as. */
  readonly returnsTo: 'paused' | 'resume';
  /** Of a reload: the store whose data are right, whatever the others hold; 0 if the majority decides. */
  readonly storeId: number;
}

/** Part of a region's descriptor, so it goes wherever that goes: to disk, to all replicas, to the parts of a split. */
export interface Maintenance {
  readonly mode: MaintenanceMode;
  /** Grows with every change. */
  readonly version: number;
  /** The latest change. */
  readonly changeId: string;
  readonly reason: string;
  readonly by: string;
  /** Cluster time of the change. */
  readonly sinceMs: number;
  /** Cluster time from which on the leader resumes the region; 0 for never. */
  readonly resumeAtMs: number;
  /** The region drains whenever it serves, also after a pause. */
  readonly isDraining: boolean;
  /** Keys there were when it began to drain, as far as they were counted. */
  readonly keysAtStart: number;
  readonly afterDrain?: AfterDrain;
  readonly lock: MaintenanceLock | undefined;
}

export interface MaintenanceChange {
  /** Unique; a repetition changes nothing. */
  readonly changeId: string;
  /** The change is meant for the region as it was at this version. */
  readonly expectVersion: number | undefined;
  /** `resume`: serve again, and go on draining if that was interrupted. */
  readonly to: MaintenanceMode | 'resume';
  readonly reason: string;
  readonly by: string;
  readonly resumeAtMs: number;
  /** Absent: what was planned stays, as long as the region drains. */
  readonly afterDrain?: AfterDrain | 'none';
  /** Whose lock the change is made under; empty without one. */
  readonly holder: string;
  /** A lock to take; undefined gives back the one it is made under. */
  readonly lock: MaintenanceLock | undefined;
}

/** Of a region that nobody has ever changed. */
export const NO_MAINTENANCE: Maintenance = Object.freeze({
  mode: 'available',
  version: 0,
  changeId: '',
  reason: '',
  by: '',
  sinceMs: 0,
  resumeAtMs: 0,
  isDraining: false,
  keysAtStart: 0,
  lock: undefined,
});

export const maintenanceOf = (region: { readonly maintenance?: Maintenance | undefined }): Maintenance =>
  region.maintenance ?? NO_MAINTENANCE;

/** Whether a region shows that a change was made, also if its leader has gone on from there by itself. */
export const isMade = ({ changeId }: Maintenance, change: Pick<MaintenanceChange, 'changeId'>): boolean =>
  changeId === change.changeId || changeId.startsWith(`${change.changeId}/`);

/** Whether the leader made the latest change by itself: a pause or a drain was over, a reload had ended. */
export const isByItself = ({ changeId }: Maintenance): boolean => changeId.includes('/');

/** How a leader ends a reload: the region is given back, or stays away because no majority of its replicas agrees. */
export type ReloadEnd = 'done' | 'unclear';

/** Returns the id of the change that ends a reload. It lists the stores whose replicas did not take part. */
export const reloadEndId = (holder: string, how: ReloadEnd, uncompared: readonly number[]): string =>
  [holder, ...uncompared.map((storeId) => `without-${storeId}`), how].join('/');

export const wasCompared = ({ changeId }: Maintenance, storeId: number): boolean =>
  !changeId.split('/').includes(`without-${storeId}`);

/** Whether a reload has left the region for people to decide on. */
export const isUndecided = ({ changeId }: Maintenance): boolean => changeId.endsWith('/unclear');

/** Nobody has to know of the region: it serves, and nobody has it for himself. */
export const isPlain = ({ mode, lock }: Maintenance): boolean => mode === 'available' && lock === undefined;

/** What speaks against a change, or against a merge. */
export type MaintenanceRefusalCode = Extract<
  StepRefusalCode,
  'MaintenanceConflict' | 'MaintenanceLocked' | 'MaintenanceDiffers' | 'InvalidTransition'
>;

export type ChangeResult =
  | { readonly type: 'changed'; readonly maintenance: Maintenance }
  /** It is so already, or the change was made before. */
  | { readonly type: 'same' }
  | { readonly type: 'refused'; readonly code: MaintenanceRefusalCode; readonly message: string };

const refused = (code: MaintenanceRefusalCode, message: string): ChangeResult => ({ type: 'refused', code, message });

/** What a change makes of a region. */
export function changeMaintenance(
  regionId: number,
  current: Maintenance,
  change: MaintenanceChange,
  now: { readonly ms: number; readonly keys: number },
): ChangeResult {
  if (change.changeId === current.changeId) {
    return { type: 'same' };
  }
  if (change.expectVersion !== undefined && change.expectVersion !== current.version) {
    return refused(
      'MaintenanceConflict',
      `region ${regionId} is ${current.mode} at version ${current.version} now, not at ${change.expectVersion}`,
    );
  }
  if (current.lock !== undefined && current.lock.holder !== change.holder) {
    return refused('MaintenanceLocked', `region ${regionId} is locked by ${describeLock(current)}`);
  }
  const serving: MaintenanceMode = current.isDraining ? 'draining' : 'available';
  const mode = change.to === 'resume' ? serving : change.to;
  const releases = current.lock !== undefined && change.lock === undefined;
  if (
    current.mode === 'unavailable' &&
    (mode === 'draining' || mode === 'paused') &&
    change.to !== 'resume' &&
    !releases
  ) {
    return refused('InvalidTransition', `region ${regionId} is unavailable; resume it before you set it to ${mode}`);
  }
  const isDraining = mode === 'draining' || (mode !== 'available' && current.isDraining);
  const plan = afterDrainOf(isDraining ? (change.afterDrain ?? current.afterDrain) : 'none');
  const isSame =
    plan.afterDrain === current.afterDrain &&
    mode === current.mode &&
    change.lock === undefined &&
    !releases &&
    change.resumeAtMs === current.resumeAtMs;
  if (isSame) {
    return { type: 'same' };
  }
  return {
    type: 'changed',
    maintenance: {
      mode,
      version: current.version + 1,
      changeId: change.changeId,
      reason: change.reason,
      by: change.by,
      // A lock, or a later end, gives scans no new time of grace.
      sinceMs: mode === 'paused' && current.mode === 'paused' ? current.sinceMs : now.ms,
      resumeAtMs: mode === 'available' || mode === 'draining' ? 0 : change.resumeAtMs,
      isDraining,
      keysAtStart: current.isDraining ? current.keysAtStart : isDraining ? now.keys : 0,
      ...plan,
      lock: change.lock,
    },
  };
}

export const describeLock = ({ lock, by, reason }: Maintenance): string =>
  `${lock?.kind === 'reload' ? 'a reload' : 'a lock'}${by === '' ? '' : ` of ${by}`}${reason === '' ? '' : `: ${reason}`}`;

/** Why two regions of these modes cannot become one; undefined if they can. */
export function unequalModes(
  source: { readonly id: number; readonly maintenance?: Maintenance | undefined },
  target: { readonly id: number; readonly maintenance?: Maintenance | undefined },
  isSourceEmpty: boolean,
): { readonly code: MaintenanceRefusalCode; readonly message: string } | undefined {
  const [from, to] = [maintenanceOf(source), maintenanceOf(target)];
  for (const [{ id }, each] of [
    [source, from],
    [target, to],
  ] as const) {
    if (each.lock !== undefined) {
      return { code: 'MaintenanceLocked', message: `region ${id} is locked by ${describeLock(each)}` };
    }
  }
  // A range that was drained is retired by giving it to a neighbour that serves.
  const isRetired = from.mode === 'draining' && isSourceEmpty && to.mode === 'available';
  return (from.mode === to.mode && from.mode !== 'unavailable') || isRetired
    ? undefined
    : {
        code: 'MaintenanceDiffers',
        message: `region ${source.id} is ${from.mode}, region ${target.id} is ${to.mode}`,
      };
}
