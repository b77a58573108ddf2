/** How long a group of three takes to give a fourth task its share, and to replace one that leaves or is killed. */
import { availableParallelism, loadavg } from 'node:os';
import { DEFAULT_GROUP_SETTINGS } from '../../src/taskgroup/settings.ts';
import { type Program, waitFor } from '../../test/integration/cluster.ts';
import { type Tasks, shareOf } from '../../test/integration/group/tasks.ts';
import { print, printTable } from '../report.ts';

interface Row {
  readonly backend: string;
  readonly what: string;
  readonly limitMs: number | undefined;
  readonly ms: number[];
}

const seconds = (ms: number | undefined): string => (ms === undefined ? '' : `${(ms / 1_000).toFixed(2)} s`);

async function measure(tasks: Tasks, partitions: number, rounds: number): Promise<readonly Row[]> {
  const row = (what: string, limitMs?: number): Row => ({ backend: tasks.group, what, limitMs, ms: [] });
  const join = row('join to reading', tasks.group === 'kafka' ? 5_000 : 3_000);
  const start = row('process start to reading');
  const even = row('process start to even shares');
  const leave = row('SIGTERM to all read again');
  const crash = row('kill -9 to all read again', DEFAULT_GROUP_SETTINGS.sessionTimeoutMs + 5_000);
  Array.from({ length: 3 }, () => tasks.start());
  for (let i = 0; i < 2 * rounds; i++) {
    await tasks.untilReading(partitions);
    const startMs = performance.now();
    const task = tasks.start();
    await waitFor('the first remark of the new task', () => task.stderr.includes(' task '));
    const joinMs = performance.now();
    await waitFor('the new task to read', () => (shareOf(task) ?? 0) > 0);
    join.ms.push(performance.now() - joinMs);
    start.ms.push(performance.now() - startMs);
    await tasks.untilReading(partitions);
    even.ms.push(performance.now() - startMs);

    const [end, signal] = i % 2 === 0 ? ([crash, 'SIGKILL'] as const) : ([leave, 'SIGTERM'] as const);
    const endMs = performance.now();
    await (tasks.running[0] as Program).kill(signal);
    await tasks.untilReading(partitions, partitions);
    end.ms.push(performance.now() - endMs);
  }
  await tasks[Symbol.asyncDispose]();
  return [join, start, even, leave, crash];
}

/** @returns whether every time kept to its limit */
export async function measureTimes(groups: readonly Tasks[], partitions: number, rounds: number): Promise<boolean> {
  const rows: Row[] = [];
  for (const tasks of groups) {
    rows.push(...(await measure(tasks, partitions, rounds)));
  }
  printTable<Row>(
    [
      { head: 'backend', cell: ({ backend }) => backend },
      { head: 'what', cell: ({ what }) => what },
      { head: 'times', cell: ({ ms }) => ms.length, align: 'right' },
      { head: 'median', cell: ({ ms }) => seconds(ms.toSorted((a, b) => a - b)[ms.length >> 1]), align: 'right' },
      { head: 'worst', cell: ({ ms }) => seconds(Math.max(...ms)), align: 'right' },
      { head: 'limit', cell: ({ limitMs }) => seconds(limitMs), align: 'right' },
    ],
    rows,
  );
  print(`${partitions} partitions, ${availableParallelism()} cores, load ${loadavg()[1]?.toFixed(1)}`);
  return rows.every(({ ms, limitMs = Infinity }) => Math.max(...ms) <= limitMs);
}
