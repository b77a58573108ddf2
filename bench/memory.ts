/**
 * The peak anonymous resident memory of real stores in each phase of a mixed workload. It needs Linux.
 *
 *   npm run bench -- memory                                   1,000,000 rows of 1 KiB, default settings
 *   npm run bench -- memory --rows 100000 --budget 384MiB
 *
 * Mapped files are not counted, because the kernel drops their pages when memory is short.
 */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import { utf8 } from '../src/base/bytes.ts';
import { KIB, MIB } from '../src/base/units.ts';
import { positive } from '../src/cli/common-options.ts';
import { UndeterminedResultError } from '../src/client/core/errors.ts';
import { prefix } from '../src/client/kv/ranges.ts';
import { connect, connectAdmin } from '../src/client/real.ts';
import { startBraid } from './braid-cluster.ts';
import { type BenchChild, waitFor } from './child-process.ts';
import { print } from './report.ts';

const CLIENTS = 256;
const BATCH_ROWS = 16;
const SAMPLE_MS = 50;
const LIMIT_MS = 300_000;
const WATCHERS = 3;
/** A prime that shares no factor with the number of rows, so that its multiples visit them all out of order. */
const STRIDE = 15_485_863;

interface Flags {
  readonly rows: number;
  readonly large: number;
  readonly budget: string;
}

const noise = randomBytes(2 * MIB);
const valueOf = (i: number, bytes: number): Uint8Array => noise.subarray((i * 997) % MIB).subarray(0, bytes);

const anonymousMib = ({ process: { pid } }: BenchChild): number =>
  Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / KIB;

async function inParallel(count: number, clients: number, work: (i: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const run = async (): Promise<void> => {
    while (next < count) {
      await work(next++);
    }
  };
  await Promise.all(Array.from({ length: clients }, run));
}

async function measure(directory: string, { rows, large: largeValues, budget }: Flags): Promise<void> {
  const keyOf = (i: number): string => `row/${String((i * STRIDE) % rows).padStart(9, '0')}`;
  await using cluster = await startBraid({ directory, storeSettings: [`server.memory-budget=${budget}`] });
  const options = { pd: [cluster.pd], timeoutMs: LIMIT_MS };
  await using db = await connect(options);
  await using admin = await connectAdmin(options);
  const stores = cluster.children.slice(1);

  const phase = async (name: string, work: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    let peaks = stores.map(anonymousMib);
    const sample = (): void => {
      peaks = stores.map((store, i) => Math.max(peaks[i] ?? 0, anonymousMib(store)));
    };
    const timer = setInterval(sample, SAMPLE_MS);
    await work().finally(() => clearInterval(timer));
    const seconds = Math.round((performance.now() - startMs) / 1_000);
    print(`${name.padEnd(40)} ${peaks.map(Math.round).join(', ')} MiB in ${seconds} s`);
  };
  const putLarge = (name: string): Promise<void> =>
    inParallel(largeValues, 16, (i) =>
      db.put(`${name}/${i}`, valueOf(i, MIB)).catch((error: unknown) => {
        // A put that was sent to the hanging store gets no answer.
        if (name !== 'missed' || !(error instanceof UndeterminedResultError)) {
          throw error;
        }
      }),
    );

  await phase('load', () =>
    inParallel(rows / BATCH_ROWS, CLIENTS / 4, (batch) =>
      db.writeMany(
        Array.from({ length: BATCH_ROWS }, (_, i) => batch * BATCH_ROWS + i).map((i) => ({
          type: 'put',
          key: keyOf(i),
          value: valueOf(i, KIB),
        })),
      ),
    ),
  );
  await phase('gets', () => inParallel(rows / 4, CLIENTS, (i) => db.get(keyOf(3 * i))));
  await phase('scans of 100 rows', () =>
    inParallel(rows / 100, CLIENTS / 4, (i) =>
      db.scan({ start: utf8(keyOf(i)), end: utf8('row0') }, { limit: 100 }).toArray(),
    ),
  );
  await phase(`values of 1 MiB and ${WATCHERS} watchers`, async () => {
    const clients = await Promise.all(Array.from({ length: WATCHERS }, () => connect(options)));
    const watches = clients.map((client) => client.watch(prefix('watched/')));
    await Promise.all(watches.map(({ ready }) => ready));
    const read = async (watch: AsyncIterable<unknown>): Promise<void> => {
      let seen = 0;
      for await (const _ of watch) {
        if (++seen === largeValues) {
          break;
        }
      }
    };
    await Promise.all([putLarge('watched'), ...watches.map(read)]);
    await Promise.all(clients.map((client) => client.close()));
  });
  await phase('a store hangs and catches up', async () => {
    const hung = (stores.at(-1) as BenchChild).process;
    hung.kill('SIGSTOP');
    await putLarge('missed').finally(() => hung.kill('SIGCONT'));
    await waitFor('all replicas to catch up', LIMIT_MS, async () =>
      (await admin.regions({ limit: 1_000 })).regions.every(({ pendingPeers }) => pendingPeers.length === 0)
        ? true
        : undefined,
    );
  });
}

async function run(flags: Flags): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'braid-memory-'));
  await measure(directory, flags).finally(() => rmSync(directory, { recursive: true, force: true }));
}

export function define(command: Command): void {
  command
    .option('--rows <count>', 'rows of 1 KiB', positive, 1_000_000)
    .option('--budget <size>', 'the setting server.memory-budget', '0')
    .option('--large <count>', 'values of 1 MiB in each of the last two phases', positive, 256)
    .action(run);
}
