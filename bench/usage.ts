/** CPU time and memory of every process of a cluster. Linux only: the figures come from /proc. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import type { BraidCluster } from './braid-cluster.ts';
import { residentMib } from './child-process.ts';
import { print, printTable } from './report.ts';

interface Usage {
  readonly name: string;
  readonly loopUs: number;
  /** Thread pool, compaction, compiler and garbage collector. */
  readonly othersUs: number;
  readonly residentMib: number;
}

function numberIn(path: string, pattern: RegExp): number | undefined {
  const digits = existsSync(path) ? pattern.exec(readFileSync(path, 'latin1'))?.[1] : undefined;
  return digits === undefined ? undefined : Number(digits);
}

/** The bytes that a process has written to disks since it started. It is undefined on other systems. */
export const writtenBytes = (pid: number | undefined): number | undefined =>
  numberIn(`/proc/${pid}/io`, /^write_bytes: (\d+)/m);

/** The bytes that a process has read from disks, and not from the page cache. It is undefined on other systems. */
export const readBytes = (pid: number | undefined): number | undefined =>
  numberIn(`/proc/${pid}/io`, /^read_bytes: (\d+)/m);

/** The CPU time of a process, including threads that have exited. Linux reports it in steps of 10 ms. */
export function cpuUs(pid: number | undefined): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
  const [user, system] = stat.slice(stat.lastIndexOf(')')).split(' ').slice(12);
  return (Number(user) + Number(system)) * 10_000;
}

/** The resident memory of a process without mapped files. It is undefined on other systems. */
export function anonymousBytes(pid: number | undefined): number | undefined {
  const kib = numberIn(`/proc/${pid}/status`, /^RssAnon:\s*(\d+)/m);
  return kib === undefined ? undefined : 1024 * kib;
}

export function usageOf(name: string, pid: number | undefined): Usage {
  const us = (thread: string): number =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1'), 10) / 1000;
  const others = readdirSync(`/proc/${pid}/task`).filter((thread) => thread !== String(pid));
  return {
    name,
    loopUs: us(String(pid)),
    othersUs: others.reduce((sum, thread) => sum + us(thread), 0),
    residentMib: residentMib(pid),
  };
}

/** Prints the CPU time that `work` took, divided by what it returns. */
export async function printCost(cluster: BraidCluster, unit: string, work: () => Promise<number>): Promise<void> {
  const look = (): Usage[] => [
    usageOf('client', process.pid),
    ...cluster.children.map((child) => usageOf(child.name, child.process.pid)),
  ];
  const before = look();
  const divisor = await work();
  const rows = look().map((after, i) => ({
    ...after,
    loopUs: (after.loopUs - (before[i] as Usage).loopUs) / divisor,
    othersUs: (after.othersUs - (before[i] as Usage).othersUs) / divisor,
  }));
  printTable<Usage>(
    [
      { head: 'process', cell: (row) => row.name },
      { head: 'event-loop', cell: (row) => row.loopUs.toFixed(1), align: 'right' },
      { head: 'other-threads', cell: (row) => row.othersUs.toFixed(1), align: 'right' },
      { head: 'resident-MiB', cell: (row) => row.residentMib.toFixed(0), align: 'right' },
    ],
    rows,
  );
  const total = rows.reduce((sum, row) => sum + row.loopUs + row.othersUs, 0);
  print(`together ${total.toFixed(1)} ${unit}`);
}
