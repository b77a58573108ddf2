/**
 * What idle watchers cost the writers of their region. Three clusters run side by side: without a watcher, with one, and with
 * many watchers of disjoint prefixes. They take the same puts in short alternating rounds, because the speed of a machine drifts.
 * Two equal clusters differ by several per cent, so the whole run is repeated with new ones.
 */
import { join } from 'node:path';
import { median } from '../src/cli/bench/report.ts';
import type { Braid } from '../src/client/kv/kv.ts';
import { prefix } from '../src/client/kv/ranges.ts';
import { connect } from '../src/client/real.ts';
import { startBraid } from './braid-cluster.ts';

const VALUE = Buffer.alloc(256, 'v');
const KEYS = 10_000;
const ROUND_MS = 250;
const WARM_UP_ROUNDS = 6;
/** One client mostly waits for the disk, whose speed changes within a round. So its rounds consist of many short turns. */
const SINGLE_CLIENT_TURNS = 5;
const STARTED_TOGETHER = 200;

export interface WatchCost {
  readonly clients: number;
  readonly watchers: number;
  readonly putsPerSecond: number;
  /** For each run: the median over its rounds of the rate divided by the rate without a watcher. */
  readonly ratios: readonly number[];
}

async function startWatchers(db: Braid, count: number): Promise<void> {
  for (let first = 0; first < count; first += STARTED_TOGETHER) {
    const watches = Array.from({ length: Math.min(STARTED_TOGETHER, count - first) }, (_, i) =>
      db.watch(prefix(`tenant/${first + i}/config/`)),
    );
    await Promise.all(watches.map(({ ready }) => ready));
  }
}

/** The keys lie between the watched prefixes. */
async function putsPerSecond(db: Braid, clients: number, forMs: number): Promise<number> {
  const startMs = performance.now();
  let puts = 0;
  const write = async (): Promise<void> => {
    for (; performance.now() - startMs < forMs; puts++) {
      await db.put(`tenant/${Math.floor(Math.random() * KEYS)}/data`, VALUE);
    }
  };
  await Promise.all(Array.from({ length: clients }, write));
  return (1_000 * puts) / (performance.now() - startMs);
}

async function runOnce(directory: string, counts: readonly number[], rounds: number): Promise<WatchCost[]> {
  const stops: (() => Promise<void>)[] = [];
  try {
    const setups: { watchers: number; writer: Braid }[] = [];
    for (const watchers of counts) {
      const cluster = await startBraid({ directory: join(directory, String(setups.length)) });
      stops.push(() => cluster.stop());
      const open = async (): Promise<Braid> => {
        const db = await connect({ pd: [cluster.pd], timeoutMs: 60_000 });
        stops.push(() => db.close({ drainMs: 0 }));
        return db;
      };
      await startWatchers(await open(), watchers);
      setups.push({ watchers, writer: await open() });
    }
    const costs: WatchCost[] = [];
    for (const clients of [64, 1]) {
      const rates: number[][] = [];
      for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
        const row = setups.map(() => 0);
        const turns = clients === 1 ? SINGLE_CLIENT_TURNS : 1;
        for (let turn = 0; turn < turns * setups.length; turn++) {
          const at = (turn + round + WARM_UP_ROUNDS) % setups.length;
          const rate = await putsPerSecond(setups[at]?.writer as Braid, clients, ROUND_MS / turns);
          row[at] = Number(row[at]) + rate / turns;
        }
        rates.push(row);
      }
      const measured = rates.slice(WARM_UP_ROUNDS);
      for (const [at, { watchers }] of setups.entries()) {
        const ratio = median(measured.map((row) => Number(row[at]) / Number(row[counts.indexOf(0)])));
        const rate = median(measured.map((row) => Number(row[at])));
        costs.push({ clients, watchers, putsPerSecond: rate, ratios: [ratio] });
      }
    }
    return costs;
  } finally {
    for (const stop of stops.toReversed()) {
      await stop();
    }
  }
}

export async function measureWatchCost(
  directory: string,
  many: number,
  rounds: number,
  repeats: number,
): Promise<WatchCost[]> {
  const counts = [0, 1, many];
  const runs: WatchCost[][] = [];
  for (let run = 0; run < repeats; run++) {
    // The clusters start in another order each time.
    const order = counts.map((_, i) => counts[(i + run) % counts.length] as number);
    runs.push(await runOnce(join(directory, String(run)), order, rounds));
  }
  return (runs[0] ?? []).map(({ clients, watchers }) => {
    const same = runs.flat().filter((cost) => cost.clients === clients && cost.watchers === watchers);
    const putsPerSecond = median(same.map((cost) => cost.putsPerSecond));
    return { clients, watchers, putsPerSecond, ratios: same.flatMap(({ ratios }) => ratios) };
  });
}
