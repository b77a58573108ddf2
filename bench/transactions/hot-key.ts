/** Processes that all read and write one key in transactions, against a single caller. */
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { PROGRAM } from '../braid-cluster.ts';
import { BenchChild, stopAll } from '../child-process.ts';
import { untilPlain } from '../table/versioned.ts';
import { type Part, startConnected } from './context.ts';
import type { Order, Tally } from './hot-key-caller.ts';
import { plainShareRow, readPaths } from './paths.ts';

const KEY = 'hot';
const CALLERS_EACH = 8;
const CALLER = fileURLToPath(new URL('hot-key-caller.ts', import.meta.url));

async function answerOf(child: BenchChild): Promise<unknown> {
  const answer = (await Promise.race([once(child.process, 'message'), child.exited])) as unknown[] | undefined;
  if (answer === undefined) {
    throw new Error(`${child.name} has exited: ${child.output}`);
  }
  return answer[0];
}

export const hotKey: Part = async function* (context) {
  await using cluster = await startConnected(context, true);
  const admin = cluster.db.admin();
  const args = [...process.execArgv, CALLER, PROGRAM, cluster.pd, KEY, String(CALLERS_EACH)];
  const stored = async (): Promise<number> => Number(fromUtf8((await cluster.db.get(KEY)) ?? new Uint8Array(0)));

  const run = async (
    some: readonly BenchChild[],
    order: Order,
  ): Promise<{ rate: number; calls: number; failures: string[] }> => {
    context.signal.throwIfAborted();
    const before = await stored();
    some.forEach((child) => child.process.send(order));
    const tallies = (await Promise.all(some.map(answerOf))) as Tally[];
    const sum = (field: 'inTime' | 'late'): number => tallies.reduce((total, tally) => total + tally[field], 0);
    const [commits, failures] = [sum('inTime') + sum('late'), tallies.flatMap((tally) => tally.failures)];
    const added = (await stored()) - before;
    // A call that failed may have committed.
    if (added < commits || added > commits + failures.length) {
      throw new Error(`the key grew by ${added} in ${commits} commits and ${failures.length} failed calls`);
    }
    return { rate: (1000 * sum('inTime')) / order.durationMs, calls: commits + failures.length, failures };
  };

  const children: BenchChild[] = [];
  try {
    // Processes that start together would exceed their time limit for connecting on a small machine.
    while (children.length < context.processes) {
      const child = new BenchChild(`caller ${children.length + 1}`, process.execPath, args, { ipc: true });
      children.push(child);
      await answerOf(child);
    }
    const durationMs = context.rounds * context.duration;
    await run(children.slice(0, 1), { callers: 1, durationMs: context.warmup });
    const alone = await run(children.slice(0, 1), { callers: 1, durationMs });
    for (const callers of [1, CALLERS_EACH]) {
      await untilPlain({ admin });
      const before = await readPaths(admin);
      await run(children, { callers, durationMs: context.warmup });
      const { rate, calls, failures } = await run(children, { callers, durationMs });
      const text = `one key, ${callers * children.length} callers in ${children.length} processes`;
      yield {
        text: `${text}, against one caller`,
        values: [rate / alone.rate],
        unit: 'x',
        goal: { atLeast: 0.5 },
        detail:
          `${Math.round(rate)}/s against ${Math.round(alone.rate)}/s, ${failures.length} of ${calls} calls failed ${[...new Set(failures)].join(', ')}`.trim(),
        errors: failures.length,
      };
      yield plainShareRow(text, before, await readPaths(admin));
    }
  } finally {
    await stopAll(children);
  }
};
