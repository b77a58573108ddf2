/**
 * What recording changes costs:
 *
 *   npm run bench -- history
 *
 * Three clusters of three stores and two regions get the same puts in short turns, so that all meet the same machine. One
 * records nothing, one has a stream over one region, and one also a watcher of it that never reads. Memory is printed after
 * each round, rates in the end. `--capacity 1GiB` lets the history reach its tenth of the disk.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import { utf8 } from '../src/base/bytes.ts';
import { formatBytes, KIB } from '../src/base/units.ts';
import { positive } from '../src/cli/common-options.ts';
import { type Braid, connect, prefix } from '../src/index.ts';
import { type BraidCluster, startBraid } from './braid-cluster.ts';
import { print } from './report.ts';

const CLIENTS = 64;
const KEYS = 20_000;
const TURNS = 5;
const KINDS = ['control', 'stream', 'watched'] as const;
const VALUE = Buffer.alloc(256, 'v');

interface Flags {
  readonly rounds: number;
  readonly puts: number;
  readonly capacity?: string;
}

/** @returns milliseconds */
async function putMany(db: Braid, start: string, puts: number): Promise<number> {
  let left = puts / TURNS;
  const beganMs = performance.now();
  await Promise.all(
    Array.from({ length: CLIENTS }, async () => {
      while (left-- > 0) {
        await db.put(`${start}${Math.floor(Math.random() * KEYS)}`, VALUE);
      }
    }),
  );
  return performance.now() - beganMs;
}

interface Subject {
  readonly kind: (typeof KINDS)[number];
  readonly cluster: BraidCluster;
  readonly db: Braid;
  /** Milliseconds of each turn. */
  readonly turns: Record<'outside' | 'inside', number[]>;
}

async function prepare({ kind, db }: Subject): Promise<void> {
  const admin = db.admin();
  await admin.setSwitch('merge-checker', false);
  const split = await admin.splitRegion((await db.locate('m')).id, [utf8('m')]);
  if (split.type === 'started') {
    await admin.waitOperator(split.operator.id);
  }
  if (kind !== 'control') {
    await admin.streams.create('bench', { range: prefix('inside/') });
  }
  if (kind === 'watched') {
    await db.watch(prefix('inside/')).ready;
  }
}

/** Resident memory of its largest process, and its history. */
async function memoryOf({ kind, cluster, db }: Subject): Promise<string> {
  const pids = cluster.children.map((child) => child.process.pid).join();
  const rows = execFileSync('ps', ['-o', 'rss=', '-p', pids], { encoding: 'utf8' });
  const kept = kind === 'control' ? '' : ` (keeps ${formatBytes((await db.admin().streams.show('bench')).bytes)})`;
  return `${kind} ${formatBytes(KIB * Math.max(...rows.split('\n').map(Number)))}${kept}`;
}

async function round(subjects: readonly Subject[], puts: number): Promise<string> {
  for (let turn = 0; turn < TURNS; turn++) {
    for (const side of ['outside', 'inside'] as const) {
      for (const { db, turns } of subjects) {
        turns[side].push(await putMany(db, `${side}/`, puts));
      }
    }
  }
  const stores = await Promise.all(subjects.map(memoryOf));
  globalThis.gc?.();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return `largest store: ${stores.join(', ')}; the watcher's process ${formatBytes(heapUsed + arrayBuffers)}`;
}

/** Median and quartiles of the turns. */
function rateOf(turns: readonly number[], puts: number): string {
  const rates = turns.map((ms) => Math.round((1000 * puts) / TURNS / ms)).sort((a, b) => a - b);
  const [low, median, high] = [0.25, 0.5, 0.75].map((share) => rates[Math.floor(share * rates.length)]);
  return `${median} puts/s (${low} to ${high})`;
}

async function run(flags: Flags): Promise<void> {
  const root = mkdtempSync(join(tmpdir(), 'braid-history-'));
  const storeSettings = flags.capacity === undefined ? [] : [`storage.capacity=${flags.capacity}`];
  const clusters: BraidCluster[] = [];
  const subjects: Subject[] = [];
  try {
    for (const kind of KINDS) {
      const directory = join(root, kind);
      mkdirSync(directory);
      const cluster = await startBraid({ directory, storeSettings });
      clusters.push(cluster);
      const db = await connect({ pd: [cluster.pd], timeoutMs: 60_000 });
      subjects.push({ kind, cluster, db, turns: { outside: [], inside: [] } });
    }
    await Promise.all(subjects.map(prepare));
    for (let i = 0; i < flags.rounds; i++) {
      print(await round(subjects, flags.puts));
    }
    for (const { kind, turns } of subjects) {
      print(`${kind}: outside ${rateOf(turns.outside, flags.puts)}, inside ${rateOf(turns.inside, flags.puts)}`);
    }
  } finally {
    await Promise.all(subjects.map(({ db }) => db.close({ drainMs: 0 })));
    await Promise.all(clusters.map((cluster) => cluster.stop()));
    rmSync(root, { recursive: true, force: true });
  }
}

export function define(command: Command): void {
  command
    .option('--rounds <count>', 'rounds', positive, 8)
    .option('--puts <count>', 'puts into each region in a round', positive, 50_000)
    .option('--capacity <size>', 'the disk of each store')
    .action(run);
}
