/** Limits the CPU time of child processes with Linux cgroups. It creates them below the benchmark's own, and changes no other. */
import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = '/sys/fs/cgroup';

/** Dispose of it after the processes have exited. */
export interface CpuLimits extends Disposable {
  /** Moves each process into a cgroup of its own. */
  apply(pids: readonly (number | undefined)[]): void;
}

/**
 * Returns undefined if this process may not create cgroups with a CPU limit.
 * @param periodUs a process that has used its share stalls for the rest of this time
 */
export function createCpuLimits(count: number, cores: number, periodUs: number = 100_000): CpuLimits | undefined {
  const groups: string[] = [];
  const remove = (): void => groups.forEach((group) => rmdirSync(group));
  const set = (group: string, name: string, value: number | string | undefined): void =>
    writeFileSync(join(group, name), String(value), { flag: 'r+' });
  try {
    const own = readFileSync('/proc/self/cgroup', 'utf8');
    const inVersion1 = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(own)?.[1];
    const parent =
      inVersion1 === undefined ? join(ROOT, /^0::(.*)$/m.exec(own)?.[1] ?? '') : join(ROOT, 'cpu', inVersion1);
    const quotaUs = Math.round(cores * periodUs);
    while (groups.length < count) {
      const group = join(parent, `braid-bench-${process.pid}-${groups.length}`);
      mkdirSync(group);
      groups.push(group);
      if (inVersion1 === undefined) {
        set(group, 'cpu.max', `${quotaUs} ${periodUs}`);
      } else {
        set(group, 'cpu.cfs_period_us', periodUs);
        set(group, 'cpu.cfs_quota_us', quotaUs);
      }
    }
  } catch {
    remove();
    return undefined;
  }
  return {
    apply: (pids) => pids.forEach((pid, i) => set(groups[i] as string, 'cgroup.procs', pid)),
    [Symbol.dispose]: remove,
  };
}
