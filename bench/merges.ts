/**
 * Measures automatic merges on real processes, under a steady load of puts. The settings are the defaults, except for a short
 * `split-merge-interval`. The merge checker is paused until the regions are prepared.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Argument, type Command } from 'commander';
import { rangeContains } from '../src/base/key-range.ts';
import { formatBytes, KIB } from '../src/base/units.ts';
import { BraidTarget } from '../src/cli/bench/braid-target.ts';
import { Histogram } from '../src/cli/bench/histogram.ts';
import { DataSet } from '../src/cli/bench/workload.ts';
import { count, duration } from '../src/cli/common-options.ts';
import type { AdminClient } from '../src/client/admin/admin.ts';
import { connect, connectAdmin } from '../src/client/real.ts';
import { createRng } from '../src/env/rng.ts';
import { PROGRAM, startBraid } from './braid-cluster.ts';
import { waitFor } from './child-process.ts';
import { cutIntoRegions } from './regions.ts';
import { note, print } from './report.ts';
import { interruption, scratchDirectory } from './scratch.ts';
import { SteadyLoad, type Window } from './table/steady-load.ts';

interface Flags {
  readonly rows: number;
  readonly regions: number;
  readonly rate: number;
  readonly settle: number;
  readonly baseline?: string;
}

const PARTS = ['thinned', 'scattered'] as const;
type Part = (typeof PARTS)[number];
type Regions = Awaited<ReturnType<AdminClient['regions']>>['regions'];

const ROWS_PER_REGION = 16;
const BATCH_ROWS = 1_000;
const PARALLEL_MOVES = 24;
const LIMIT_MS = 600_000;

async function inBatches(
  rows: readonly number[],
  write: (batch: readonly number[]) => Promise<unknown>,
): Promise<void> {
  for (let at = 0; at < rows.length; at += BATCH_ROWS) {
    await write(rows.slice(at, at + BATCH_ROWS));
  }
}

/** Moves each region to three random stores. */
async function scatter(admin: AdminClient, signal: AbortSignal): Promise<void> {
  const rng = createRng(1);
  const stores = (await admin.stores()).map(({ id }) => id);
  const queue = (await admin.regions()).regions.values();
  const work = async (): Promise<void> => {
    for (const { id } of queue) {
      signal.throwIfAborted();
      const deck = [...stores];
      const wanted = [0, 1, 2].flatMap(() => deck.splice(rng.below(deck.length), 1));
      await waitFor(`the moves of region ${id}`, LIMIT_MS, async () => {
        const present = (await admin.region(id)).region.peers.map(({ storeId }) => storeId);
        const fromStore = present.find((store) => !wanted.includes(store));
        const toStore = wanted.find((store) => !present.includes(store));
        if (fromStore === undefined || toStore === undefined) {
          return true;
        }
        const submission = await admin.moveRegion(id, { fromStore, toStore });
        if (submission.type === 'started') {
          await admin.waitOperator(submission.operator.id);
        }
        return undefined;
      });
    }
  };
  await admin.setSwitch('balance-region', false);
  await Promise.all(Array.from({ length: PARALLEL_MOVES }, work));
  await admin.setSwitch('balance-region', true);
}

/** Counts the rows of all snapshots that the stores have installed, whether for merges or for balance. */
function copiedRows(directory: string, names: readonly string[]): number {
  return names
    .flatMap((name) => readFileSync(join(directory, `${name}.log`), 'utf8').split('\n'))
    .filter((line) => line.includes('snapshot installed'))
    .reduce((sum, line) => sum + Number(/keys\W+(\d+)/.exec(line)?.[1]), 0);
}

/** Counts the rows that must be copied if each goes directly to its final stores. */
function neededRows(keys: readonly Uint8Array[], before: Regions, after: Regions): number {
  const storesOf = (regions: Regions, key: Uint8Array): number[] =>
    regions.find(({ range }) => rangeContains(range, key))?.peers.map(({ storeId }) => storeId) ?? [];
  return keys.reduce((sum, key) => {
    const first = storesOf(before, key);
    return sum + storesOf(after, key).filter((store) => !first.includes(store)).length;
  }, 0);
}

/** Measures the puts until the last merge, after which the number of regions stays the same for `settleMs`. */
async function duringMerges(
  admin: AdminClient,
  load: SteadyLoad,
  settleMs: number,
  signal: AbortSignal,
): Promise<Window> {
  let regions = (await admin.status()).regions.total;
  await admin.setSwitch('merge-checker', true);
  const windows: Promise<Window>[] = [];
  let merging = 1;
  for (let changedMs = performance.now(); performance.now() - changedMs < settleMs;) {
    const counted = sleep(1_000, undefined, { signal }).then(() =>
      Promise.all([admin.status(), admin.operators({ kind: 'merge' })]),
    );
    // The next window starts without waiting for the last puts of this one, so that every put is counted.
    const window = load.during(() => counted);
    windows.push(window);
    // A failure is thrown by the next line.
    window.catch(() => undefined);
    const [status, running] = await counted;
    if (status.regions.total !== regions || running.length > 0) {
      [regions, changedMs, merging] = [status.regions.total, performance.now(), windows.length];
      note(`${regions} regions, ${running.length} operators are running`);
    }
  }
  const all = await Promise.all(windows);
  const sum = {
    latency: new Histogram(),
    errors: all.reduce((errors, window) => errors + window.errors, 0),
    seconds: 0,
  };
  for (const { latency, seconds } of all.slice(0, merging)) {
    sum.latency.add(latency);
    sum.seconds += seconds;
  }
  return sum;
}

async function measure(part: Part, program: string, flags: Flags, signal: AbortSignal): Promise<string> {
  using scratch = scratchDirectory();
  await using cluster = await startBraid({
    directory: scratch.path,
    program,
    stores: part === 'thinned' ? 3 : 6,
    pdSettings: ['placement.split-merge-interval=5s'],
  });
  await using admin = await connectAdmin({ pd: cluster.pd, timeoutMs: LIMIT_MS });
  await using db = await connect({ pd: cluster.pd });
  await admin.setSwitch('merge-checker', false);

  const keys = part === 'thinned' ? flags.rows : ROWS_PER_REGION * flags.regions;
  const data = new DataSet({ keys, valueBytes: KIB, scanLimit: 1, keyPrefix: 'k', seed: 1 });
  const rng = createRng(2);
  const limits = { timeoutMs: LIMIT_MS, signal };
  let rows = Array.from({ length: keys }, (_, row) => row);
  note(`${part}: loading ${keys} rows`);
  await inBatches(rows, (batch) =>
    db.writeMany(
      batch.map((row) => ({ type: 'put', key: data.key(row), value: data.value(row, rng.below(2 ** 20) / 2 ** 20) })),
      limits,
    ),
  );
  if (part === 'thinned') {
    const deleted = new Set(rows.filter(() => rng.chance(0.9)));
    await inBatches([...deleted], (batch) =>
      db.writeMany(
        batch.map((row) => ({ type: 'delete', key: data.key(row) })),
        limits,
      ),
    );
    rows = rows.filter((row) => !deleted.has(row));
  } else {
    await cutIntoRegions(cluster.pd, data, flags.regions);
    note('scattering');
    await scatter(admin, signal);
  }

  const target = new BraidTarget(db);
  const operation = (random: () => number): Promise<void> => {
    const row = rows[Math.floor(random() * rows.length)] as number;
    return target.put(data.key(row), data.value(row, random()));
  };
  const names = cluster.children.map(({ name }) => name);
  await using load = new SteadyLoad({ target, data, operation }, flags.rate);
  await sleep(flags.settle, undefined, { signal });
  const calm = await load.during(() => sleep(flags.settle, undefined, { signal }));
  const before = (await admin.regions()).regions;
  const copiedBefore = copiedRows(scratch.path, names);
  const merging = await duringMerges(admin, load, flags.settle, signal);
  const after = (await admin.regions()).regions;
  const copied = copiedRows(scratch.path, names) - copiedBefore;
  const needed = neededRows(
    rows.map((row) => data.key(row)),
    before,
    after,
  );
  const p99 = ({ latency }: Window): string => `${(latency.quantile(0.99) / 1000).toFixed(0)} ms`;
  return [
    `${before.length} regions became ${after.length} in ${merging.seconds.toFixed(0)} s`,
    `${formatBytes(copied * KIB)} copied, where one direct copy takes ${formatBytes(needed * KIB)}`,
    `p99 of puts ${p99(merging)}, and ${p99(calm)} before`,
    `${merging.errors} failed calls`,
  ].join('; ');
}

export function define(command: Command): void {
  command
    .addArgument(new Argument('[parts...]', 'default: all').choices(PARTS))
    .option('--rows <count>', 'of 1 KiB in the table that is thinned to a tenth', count(1_000, 100_000_000), 600_000)
    .option('--regions <count>', 'of 16 KiB that are scattered over six stores', count(2, 100_000), 2_000)
    .option('--rate <count>', 'puts per second', count(1, 100_000), 100)
    .option('--settle <time>', 'without a merge, after which the measurement ends', duration, 15_000)
    .option('--baseline <file>', 'the dist/cli/main.js of another build, which is measured too')
    .action(async (parts: readonly Part[], flags: Flags) => {
      const signal = interruption();
      for (const part of parts.length > 0 ? parts : PARTS) {
        print(`${part}: ${await measure(part, PROGRAM, flags, signal)}.`);
        if (flags.baseline !== undefined) {
          print(`${part}, baseline: ${await measure(part, flags.baseline, flags, signal)}.`);
        }
      }
    });
}
