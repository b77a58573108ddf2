/**
 * What a backup costs in time and memory:
 *
 *   npm run bench -- backup                         1 GiB through a cluster: backup, verify, restore into another one
 *   npm run bench -- backup --format 10GiB       writer and reader of the format alone, without a cluster
 *
 * Values of 1 KiB, half of them random bytes and half text. Files are made under `--dir` and removed.
 */
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Command, Option } from 'commander';
import { utf8 } from '../src/base/bytes.ts';
import { FULL_RANGE } from '../src/base/key-range.ts';
import { GIB, KIB, MIB, formatBytes } from '../src/base/units.ts';
import { connect } from '../src/client/real.ts';
import { Repository } from '../src/backup/repository.ts';
import { type BackupOrigin, inKeyOrder } from '../src/backup/format/manifest.ts';
import { Throttle } from '../src/backup/create/throttle.ts';
import { RetryBudget } from '../src/backup/retry-budget.ts';
import type { ClusterReader } from '../src/backup/cluster.ts';
import type { RegionId } from '../src/base/ids.ts';
import type { StoredEntry } from '../src/client/kv/records.ts';
import { realClock } from '../src/env/real/real-clock.ts';
import { DirectoryStore } from '../src/objectstore/index.ts';
import { verifyBackup } from '../src/backup/verify.ts';
import { RangeCopier } from '../src/backup/create/range-copier.ts';
import { seededRandom } from '../src/cli/bench/workload.ts';
import { count, sizeBytes } from '../src/cli/common-options.ts';
import { startBraid } from './braid-cluster.ts';
import { note, printTable } from './report.ts';

const root: string = fileURLToPath(new URL('..', import.meta.url));
const PROGRAM: string = join(root, 'dist/cli/main.js');
const VALUE_BYTES: number = 1 * KIB;
const REGION_BYTES: number = 256 * MIB;
const PAGE_ENTRIES = 512;
const WRITERS = 8;
const COMPARED_ROUNDS = 5;

export interface Step {
  readonly name: string;
  readonly seconds: number;
  readonly bytes: number;
  readonly peakBytes: number;
}

/** Values that share the memory of one pool, so that making them costs nothing. */
export function valuePool(): (i: number) => Uint8Array {
  const pool = new Uint8Array(64 * MIB);
  const random = seededRandom(1);
  const text = utf8('{"state":"delivered","country":"Norway","items":[{"amount":1,"unit":"piece"}]}');
  for (let at = 0; at < pool.length; at += 64) {
    if ((at / 64) % 2 === 0) {
      for (let i = 0; i < 64; i++) {
        pool[at + i] = Math.floor(random() * 256);
      }
    } else {
      pool.set(text.subarray(0, 64), at);
    }
  }
  return (i) => {
    const at = (i * 7_919 * 64) % (pool.length - VALUE_BYTES);
    return pool.subarray(at, at + VALUE_BYTES);
  };
}

const keyOf = (i: number): Uint8Array => utf8(`order:${String(i).padStart(12, '0')}`);

// ------------------------------------------------------------------------------------------------------ format alone

/** Regions of the usual size that exist only while they are read. */
function madeUpCluster(entries: number): ClusterReader {
  const valueOf = valuePool();
  const perRegion = Math.floor(REGION_BYTES / VALUE_BYTES);
  return {
    read: ({ start }) => {
      const first = start.length === 0 ? 0 : Number(Buffer.from(start).toString('latin1').slice('order:'.length));
      const end = Math.min(entries, first + perRegion);
      const pages = async function* (): AsyncGenerator<StoredEntry[], void, undefined> {
        for (let at = first; at < end; at += PAGE_ENTRIES) {
          yield Array.from({ length: Math.min(PAGE_ENTRIES, end - at) }, (_, i) => ({
            key: keyOf(at + i),
            value: valueOf(at + i),
            expireAtMs: undefined,
            revision: BigInt(at + i),
          }));
        }
      };
      return Promise.resolve({
        regionId: (1 + Math.floor(first / perRegion)) as RegionId,
        range: { start, end: end === entries ? FULL_RANGE.end : keyOf(end) },
        nowMs: Date.now(),
        revision: undefined,
        close: () => {},
        [Symbol.asyncIterator]: pages,
      });
    },
  };
}

async function measured(name: string, bytes: number, work: () => Promise<void>): Promise<Step> {
  const startMs = performance.now();
  await work();
  const seconds = (performance.now() - startMs) / 1000;
  return { name, seconds, bytes, peakBytes: process.resourceUsage().maxRSS * KIB };
}

async function formatAlone(bytes: number, dir: string): Promise<Step[]> {
  const path = join(dir, 'backup');
  const signal = new AbortController().signal;
  const origin: BackupOrigin = {
    clusterId: '1',
    braidVersion: 'bench',
    featureLevel: 0,
    startedAtMs: Date.now(),
    ranges: [FULL_RANGE],
  };
  const write = await measured('write', bytes, async () => {
    const clock = realClock();
    await using output = await Repository.open(new DirectoryStore(path), origin, clock);
    await output.restart(origin);
    const copier = new RangeCopier([FULL_RANGE], {
      cluster: madeUpCluster(Math.ceil(bytes / VALUE_BYTES)),
      clusterId: '1',
      output,
      concurrency: 4,
      throttle: new Throttle(clock, Number.POSITIVE_INFINITY),
      retryBudget: new RetryBudget(clock, 1000, signal),
      signal,
      onProgress: () => Promise.resolve(),
    });
    const files = inKeyOrder(await copier.run());
    await output.finish({ ...origin, finishedAtMs: Date.now(), files, documents: undefined });
  });
  const read = await measured('read and check', bytes, async () => {
    const { problems } = await verifyBackup(path);
    if (problems.length > 0) {
      throw new Error(problems.join('; '));
    }
  });
  return [write, read];
}

// -------------------------------------------------------------------------------------------------- through a cluster

/** Runs the program and learns the most memory it had. */
export async function program(
  name: string,
  args: readonly string[],
  bytes: number,
  main: string = PROGRAM,
): Promise<Step> {
  const report = 'data:text/javascript,process.on("exit",()=>process.send(process.resourceUsage().maxRSS))';
  const startMs = performance.now();
  const child = spawn(process.execPath, ['--import', report, main, ...args], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  let peakBytes = 0;
  child.on('message', (kib) => {
    peakBytes = Number(kib) * KIB;
  });
  const code = await new Promise((done) => {
    child.once('close', done);
  });
  if (code !== 0) {
    throw new Error(`braid ${args.join(' ')} ended with ${String(code)}`);
  }
  return { name, seconds: (performance.now() - startMs) / 1000, bytes, peakBytes };
}

async function load(pd: string, bytes: number): Promise<void> {
  await using db = await connect({ pd, timeoutMs: 60_000 });
  const valueOf = valuePool();
  const total = Math.ceil(bytes / VALUE_BYTES);
  let next = 0;
  await Promise.all(
    Array.from({ length: WRITERS }, async () => {
      while (next < total) {
        const at = next;
        next += PAGE_ENTRIES;
        const ops = Array.from({ length: Math.min(PAGE_ENTRIES, total - at) }, (_, i) => ({
          type: 'put' as const,
          key: keyOf(at + i),
          value: valueOf(at + i),
        }));
        await db.writeMany(ops);
      }
    }),
  );
}

async function throughCluster({ cluster: bytes, stores, against }: Flags, dir: string): Promise<Step[]> {
  const path = join(dir, 'backup');
  const steps: Step[] = [];
  const startIn = (name: string): ReturnType<typeof startBraid> => {
    mkdirSync(join(dir, name));
    return startBraid({ directory: join(dir, name), stores });
  };
  const from = await startIn('from');
  try {
    await load(from.pd, bytes);
    note('the data set is written');
    // The two programs alternate on one cluster, so that compaction and caches affect both alike.
    for (let round = 0; against !== undefined && round < COMPARED_ROUNDS; round++) {
      for (const [name, main] of [
        ['backup, other program', resolve(against)],
        ['backup', PROGRAM],
      ] as const) {
        steps.push(await program(name, ['backup', path, '--pd', from.pd], bytes, main));
        rmSync(path, { recursive: true });
      }
    }
    steps.push(await program('backup', ['backup', path, '--pd', from.pd], bytes));
  } finally {
    await from.stop();
  }
  steps.push(await program('backup verify', ['backup', 'verify', path], bytes));
  const to = await startIn('to');
  try {
    steps.push(await program('restore', ['restore', path, '--pd', to.pd], bytes));
    steps.push(await program('restore again', ['restore', path, '--pd', to.pd], bytes));
  } finally {
    await to.stop();
  }
  return steps;
}

interface Flags {
  readonly format?: number;
  readonly cluster: number;
  readonly stores: number;
  readonly dir: string;
  readonly against?: string;
}

async function run(flags: Flags): Promise<void> {
  const parent = resolve(flags.dir);
  mkdirSync(parent, { recursive: true });
  const scratch = mkdtempSync(join(parent, 'bench-backup-'));
  try {
    const needed = flags.format ?? flags.cluster * 16;
    const { bavail, bsize } = statfsSync(scratch);
    if (bavail * bsize < needed) {
      throw new Error(`${parent} has ${formatBytes(bavail * bsize)} left, ${formatBytes(needed)} may be needed`);
    }
    const steps =
      flags.format === undefined ? await throughCluster(flags, scratch) : await formatAlone(flags.format, scratch);
    printTable<Step>(
      [
        { head: 'step', cell: ({ name }) => name },
        { head: 'data', cell: ({ bytes }) => formatBytes(bytes), align: 'right' },
        { head: 'time', cell: ({ seconds }) => `${seconds.toFixed(1)} s`, align: 'right' },
        { head: 'rate', cell: ({ seconds, bytes }) => `${formatBytes(bytes / seconds)}/s`, align: 'right' },
        { head: 'memory', cell: ({ peakBytes }) => formatBytes(peakBytes), align: 'right' },
      ],
      steps,
    );
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

export function define(command: Command): void {
  command
    .addOption(new Option('--format <size>', 'writer and reader alone, with so much data').argParser(sizeBytes))
    .addOption(new Option('--cluster <size>', 'data in the cluster').argParser(sizeBytes).default(GIB, '1GiB'))
    .addOption(new Option('--stores <n>', 'of each cluster').argParser(count(1, 16)).default(3))
    .addOption(new Option('--against <main.js>', 'also time the backups of this program, such as an earlier release'))
    .addOption(new Option('--dir <directory>', 'where files are made').default(join(root, '.tmp')))
    .action(run);
}
