/** Whether every client gets its turn when all of them transfer between ten accounts. */
import { errorCode } from '../../src/cli/bench/driver.ts';
import { median } from '../../src/cli/bench/report.ts';
import { type Operation, seededRandom } from '../../src/cli/bench/workload.ts';
import { cutIntoRegions } from '../regions.ts';
import { dataSet } from '../table/context.ts';
import type { Row } from '../table/rows.ts';
import { braidBank, openAccounts, verifyTotal } from './accounts.ts';
import { type Context, type Part, startConnected } from './context.ts';
import { transferIn } from './transfers.ts';

const ACCOUNTS = 10;
const CLIENTS = [64, 256];

async function contend(text: string, transfer: Operation, clients: number, context: Context): Promise<Row> {
  const durationMs = context.rounds * context.duration;
  const endMs = performance.now() + durationMs;
  const failures: string[] = [];
  let longestMs = 0;
  const client = async (_: unknown, n: number): Promise<number> => {
    const random = seededRandom(n + 1);
    let commits = 0;
    for (let beganMs = performance.now(); beganMs < endMs && !context.signal.aborted; beganMs = performance.now()) {
      try {
        await transfer(random);
        // A client that commits only when the others have stopped has starved.
        commits += Number(performance.now() < endMs);
      } catch (error) {
        failures.push(errorCode(error));
      }
      longestMs = Math.max(longestMs, performance.now() - beganMs);
    }
    return commits;
  };
  const commits = await Promise.all(Array.from({ length: clients }, client));
  context.signal.throwIfAborted();
  const [least, middle] = [Math.min(...commits), median(commits)];
  const perSecond = Math.round((1000 * commits.reduce((sum, count) => sum + count, 0)) / durationMs);
  const failed = failures.length === 0 ? 'no failures' : `failures: ${[...new Set(failures)].join(', ')}`;
  return {
    text: `${text}, ${clients} clients, commits of the slowest client against the median`,
    values: [least / middle],
    unit: 'x',
    goal: { atLeast: 0.1 },
    detail: `${perSecond}/s, least ${least} and median ${middle} commits per client, longest wait ${Math.round(longestMs)} ms, ${failed}`,
    errors: failures.length,
  };
}

export const hot: Part = async function* (context) {
  const data = dataSet(ACCOUNTS, 0, 'account/');
  await using cluster = await startConnected(context);
  const bank = braidBank(cluster.db);
  await openAccounts(bank, data);
  for (const regions of [1, 2]) {
    await cutIntoRegions(cluster.pd, data, regions);
    for (const clients of CLIENTS) {
      const text = `${ACCOUNTS} hot accounts in ${regions === 1 ? 'one region' : 'two regions'}`;
      yield await contend(text, transferIn(bank, data), clients, context);
    }
  }
  await verifyTotal(bank, data);
};
