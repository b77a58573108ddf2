/** What people should do about the clocks and programs of the cluster's processes. */
import { formatDurationMs } from '../../base/units.ts';
import { versionOfLevel } from '../../meta/feature-level.ts';
import type { Problem } from '../cluster/statistics.ts';
import type { ProcessSight } from './process-sight.ts';

/** Any process of the cluster, for people. */
export interface ProcessStatus {
  readonly role: 'store' | 'pd';
  readonly id: number;
  /** `store 3` or `placement member pd1`. */
  readonly name: string;
  /** Undefined until it has reported to this leader. */
  readonly sight: ProcessSight | undefined;
  /** Its clock minus cluster time; undefined while either is not known. */
  readonly differenceMs: number | undefined;
}

export interface ProcessesStatus {
  /** Undefined while too few clocks are known. */
  readonly timeMs: number | undefined;
  readonly featureLevel: number;
  readonly processes: readonly ProcessStatus[];
  /** How long this member leads: processes need a moment to report to a new leader. */
  readonly ledMs: number;
}

/** Larger differences are no matter of messages on their way or of busy processes. */
const DIFFERENCE_MAX_MS = 2_000;
/** A process that is up has reported to a new leader by then. */
const REPORTED_BY_MS = 30_000;
const PROBLEMS_MAX = 16;

const storeOf = ({ role, id }: ProcessStatus): { readonly storeId?: number } =>
  role === 'store' ? { storeId: id } : {};

const list = (processes: readonly ProcessStatus[]): string =>
  processes
    .slice(0, PROBLEMS_MAX)
    .map(({ name }) => name)
    .join(', ');

export function processProblems(status: ProcessesStatus): Problem[] {
  const { processes, timeMs, featureLevel, ledMs } = status;
  const problems: Problem[] = [];
  for (const process of processes) {
    const { name, role, sight, differenceMs = 0 } = process;
    if (role === 'store' && sight !== undefined && sight.featureLevel < featureLevel) {
      problems.push({
        code: 'ProgramTooOld',
        message: `${name} supports only feature level ${sight.featureLevel}, but the cluster uses level ${featureLevel}`,
        hint: `install braidkv ${versionOfLevel(featureLevel)} or newer for it, and restart it`,
        ...storeOf(process),
      });
    }
    if (Math.abs(differenceMs) > DIFFERENCE_MAX_MS && problems.length < PROBLEMS_MAX) {
      problems.push({
        code: 'ClockDiffers',
        message: `the clock of ${name} is ${formatDurationMs(Math.abs(differenceMs))} ${differenceMs > 0 ? 'ahead of' : 'behind'} cluster time`,
        hint: 'correct the clock and synchronize it with a time service such as chrony; entries expire by cluster time and are not affected',
        ...storeOf(process),
      });
    }
  }
  const isSettled = ledMs >= REPORTED_BY_MS;
  if (timeMs === undefined && isSettled) {
    problems.push({
      code: 'ClusterTimeUnknown',
      message: `no entries expire, because too few processes have reported their clocks; missing: ${list(processes.filter(({ sight }) => sight?.offsetMs === undefined))}`,
      hint: 'start or upgrade them, or remove stores that are permanently lost: braid ctl store remove',
    });
  }
  return [...problems, ...levelProblems(processes, featureLevel, isSettled)];
}

/** An upgrade that is not finished: some understand more than may be written. */
function levelProblems(processes: readonly ProcessStatus[], featureLevel: number, isSettled: boolean): Problem[] {
  const best = Math.max(...processes.map(({ sight }) => sight?.featureLevel ?? 0));
  if (best <= featureLevel) {
    return [];
  }
  const older = processes.filter(({ sight }) => sight !== undefined && sight.featureLevel < best);
  const silent = isSettled ? processes.filter(({ sight }) => sight === undefined) : [];
  const found: Problem[] = [];
  if (older.length > 0) {
    found.push({
      code: 'UpgradeUnfinished',
      message: `the cluster stays at feature level ${featureLevel}, although other processes support ${best}: ${list(older)} ${older.length === 1 ? 'runs' : 'run'} an older version`,
      hint: `install braidkv ${versionOfLevel(best)} or newer on them, one at a time`,
    });
  }
  if (silent.length > 0) {
    found.push({
      code: 'UpgradeUnfinished',
      message: `the cluster stays at feature level ${featureLevel} until ${list(silent)} ${silent.length === 1 ? 'has' : 'have'} reported`,
      hint: 'start them, or remove those that are permanently lost',
    });
  }
  return found;
}
