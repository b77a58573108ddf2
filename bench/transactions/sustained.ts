/** Transfers at a fixed rate for longer than the default history: disk use and latency, and when the regions become plain again. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { formatBytes } from '../../src/base/units.ts';
import { cutIntoRegions } from '../regions.ts';
import { note } from '../report.ts';
import { dataSet, secondsOf } from '../table/context.ts';
import { braidBank, openAccounts, verifyTotal } from './accounts.ts';
import { type Part, startConnected } from './context.ts';
import { transferIn } from './transfers.ts';

const MINUTE_MS = 60_000;
const BEAT_MS = 100;
const TRANSFERS_PER_BEAT = 15;
/** The garbage collection repeats twice in this time. */
const WINDOW_MINUTES = 5;
const PLAIN_AFTER_MINUTES_MAX = 30;
const POLL_MS = 5_000;

interface Minute {
  readonly p50: number;
  readonly p99: number;
  readonly bytes: number;
  readonly errors: number;
}

const bytesIn = (directory: string): number =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' }).reduce(
    (sum, path) => sum + (statSync(join(directory, path), { throwIfNoEntry: false })?.size ?? 0),
    0,
  );

/** Latency counts from the time at which a transfer was due. */
async function runMinute(transfer: () => Promise<unknown>, signal: AbortSignal): Promise<Omit<Minute, 'bytes'>> {
  const startMs = performance.now();
  const running: Promise<number>[] = [];
  for (let dueMs = startMs; dueMs < startMs + MINUTE_MS; dueMs += BEAT_MS) {
    await wait(Math.max(0, dueMs - performance.now()), undefined, { signal });
    const timed = (): Promise<number> =>
      transfer().then(
        () => performance.now() - dueMs,
        () => Infinity,
      );
    running.push(...Array.from({ length: TRANSFERS_PER_BEAT }, timed));
  }
  const sorted = Float64Array.from(await Promise.all(running)).sort();
  const at = (share: number): number => sorted[Math.floor(share * sorted.length)] as number;
  return { p50: at(0.5), p99: at(0.99), errors: sorted.filter((ms) => ms === Infinity).length };
}

export const sustained: Part = async function* (context) {
  const data = dataSet(context.accounts, 0, 'account/');
  await using cluster = await startConnected(context);
  const bank = braidBank(cluster.db);
  await cutIntoRegions(cluster.pd, data, 2);
  await openAccounts(bank, data);
  const transfer = transferIn(bank, data);
  const minutes: Minute[] = [];
  while (minutes.length < context.minutes) {
    const { p50, p99, errors } = await runMinute(() => transfer(Math.random), context.signal);
    const bytes = bytesIn(cluster.directory);
    minutes.push({ p50, p99, errors, bytes });
    note(
      `minute ${minutes.length}: p50 ${p50.toFixed(1)} ms, p99 ${p99.toFixed(1)} ms, ${formatBytes(bytes)} on all disks, ${errors} failed`,
    );
  }
  for (const field of ['bytes', 'p50', 'p99'] as const) {
    const [before, last] = [minutes.slice(-2 * WINDOW_MINUTES, -WINDOW_MINUTES), minutes.slice(-WINDOW_MINUTES)].map(
      (window) => window.reduce((sum, minute) => sum + minute[field], 0) / window.length,
    ) as [number, number];
    yield {
      text: `${field} in the last ${WINDOW_MINUTES} minutes, against the ${WINDOW_MINUTES} before`,
      values: [last / before],
      unit: 'x',
      goal: { atMost: 1.2 },
      detail: `${last.toFixed(1)} against ${before.toFixed(1)}`,
      errors: minutes.reduce((sum, { errors }) => sum + errors, 0),
    };
  }
  const { transactions } = cluster.db.admin();
  const endMs = performance.now() + PLAIN_AFTER_MINUTES_MAX * MINUTE_MS;
  const seconds = await secondsOf(async () => {
    while ((await transactions.status()).versionedRegions > 0 && performance.now() < endMs) {
      await wait(POLL_MS, undefined, { signal: context.signal });
    }
  });
  await verifyTotal(bank, data);
  const values = [performance.now() < endMs ? seconds : Infinity];
  yield {
    text: 'from the end of the load until no region is versioned',
    values,
    unit: 's',
    detail: `${formatBytes(bytesIn(cluster.directory))} on all disks`,
  };
};
