/**
 * How long after the answer to a put those who watch its key see it, in braid and in etcd, and what idle watchers cost writers:
 *
 *   npm run bench -- watch                          1 and 1000 watchers, then 10,000 idle ones
 *   npm run bench -- watch --watchers 10 --puts 500 --idle-watchers 0
 *
 * One client writes, one put after the other. All watchers follow the same prefix in this process: braid's in one client, where
 * they share pages, etcd's on streams of their own over a few connections. A delivery before the answer counts as zero,
 * so the time from the start of the put is printed, too.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import { median } from '../src/cli/bench/report.ts';
import { prefix } from '../src/client/kv/ranges.ts';
import { connect } from '../src/client/real.ts';
import { Histogram } from '../src/cli/bench/histogram.ts';
import { formatUs } from '../src/cli/bench/shapes.ts';
import type { Column } from '../src/cli/output/table.ts';
import { startBraid } from './braid-cluster.ts';
import { findEtcd, startEtcd } from './etcd/etcd-cluster.ts';
import { EtcdTarget } from './etcd/etcd-target.ts';
import { EtcdWatcher } from './etcd/etcd-watcher.ts';
import { note, printTable } from './report.ts';
import { measureWatchCost, type WatchCost } from './watch-cost.ts';

const PREFIX = 'watched/';
const VALUE = Buffer.alloc(256, 'v');
/** Enough for the JavaScript compiler to reach its steady state. */
const WARM_UP_MS = 4_000;
/** The systems take turns after this many puts, because the speed of a machine drifts. */
const PUTS_PER_TURN = 20;
const US_PER_MS = 1000;

interface Flags {
  readonly watchers: string;
  readonly puts: string;
  readonly idleWatchers: string;
  readonly rounds: string;
  readonly repeats: string;
}

interface Peer {
  put(key: string): Promise<void>;
  /** Calls `onKey` for every change; resolves when nothing written from then on is missed. */
  watch(onKey: (key: string) => void): Promise<void>;
  close(): Promise<void>;
}

async function openBraid(directory: string): Promise<Peer> {
  const cluster = await startBraid({ directory });
  const db = await connect({ pd: [cluster.pd], timeoutMs: 60_000 });
  return {
    put: async (key) => {
      await db.put(key, VALUE);
    },
    watch: async (onKey) => {
      const watch = db.watch(prefix(PREFIX));
      void (async () => {
        for await (const change of watch) {
          onKey(Buffer.from(change.key).toString());
        }
      })().catch(() => undefined);
      await watch.ready;
    },
    close: async () => {
      await db.close({ drainMs: 0 });
      await cluster.stop();
    },
  };
}

async function openEtcd(directory: string): Promise<Peer> {
  const cluster = await startEtcd(directory);
  const target = new EtcdTarget(cluster.leaderEndpoint, 1);
  const watcher = new EtcdWatcher(cluster.leaderEndpoint, 4);
  return {
    put: (key) => target.put(Buffer.from(key), VALUE),
    watch: (onKey) => watcher.watch(PREFIX, onKey),
    close: async () => {
      watcher.close();
      await target.close();
      await cluster.stop();
    },
  };
}

/** Delivery times of all watchers, in microseconds. */
interface Latency {
  readonly afterAnswer: Histogram;
  readonly afterStart: Histogram;
}

/** Starts the watchers. Returns a function that makes one put, waits for its deliveries, and records them. */
async function startWatchers(peer: Peer, watchers: number): Promise<(latency?: Latency) => Promise<void>> {
  const seen = new Map<string, { left: number; times: number[]; done: () => void }>();
  const onKey = (key: string): void => {
    const entry = seen.get(key);
    if (entry !== undefined) {
      entry.times.push(performance.now());
      entry.left--;
      if (entry.left === 0) {
        entry.done();
      }
    }
  };
  await Promise.all(Array.from({ length: watchers }, () => peer.watch(onKey)));
  let puts = 0;
  return async (latency) => {
    const key = `${PREFIX}${puts++}`;
    const times: number[] = [];
    const delivered = new Promise<void>((done) => seen.set(key, { left: watchers, times, done }));
    const startedMs = performance.now();
    await peer.put(key);
    const answeredMs = performance.now();
    await delivered;
    seen.delete(key);
    for (const atMs of times) {
      latency?.afterAnswer.record(Math.max(0, Math.round((atMs - answeredMs) * US_PER_MS)));
      latency?.afterStart.record(Math.round((atMs - startedMs) * US_PER_MS));
    }
  };
}

/** Returns the latency of each peer. */
async function measure(peers: readonly Peer[], watchers: number, puts: number): Promise<Latency[]> {
  const runs: { put: (latency: Latency) => Promise<void>; latency: Latency }[] = [];
  for (const peer of peers) {
    const put = await startWatchers(peer, watchers);
    for (const endMs = performance.now() + WARM_UP_MS; performance.now() < endMs;) {
      await put();
    }
    runs.push({ put, latency: { afterAnswer: new Histogram(), afterStart: new Histogram() } });
  }
  for (let done = 0; done < puts; done += PUTS_PER_TURN) {
    for (const { put, latency } of runs) {
      for (let i = 0; i < PUTS_PER_TURN; i++) {
        await put(latency);
      }
    }
  }
  return runs.map(({ latency }) => latency);
}

async function inDirectory<T>(work: (directory: string) => Promise<T>): Promise<T> {
  const directory = mkdtempSync(join(tmpdir(), 'braid-watch-'));
  try {
    return await work(directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

async function run(flags: Flags): Promise<void> {
  const hasEtcd = findEtcd() !== undefined;
  if (!hasEtcd) {
    note('etcd is not installed: braid alone');
  }
  const rows: { peer: string; watchers: number; latency: Latency; etcd?: Latency | undefined }[] = [];
  for (const watchers of flags.watchers.split(',').map(Number)) {
    const [latency, etcd] = (await inDirectory(async (directory) => {
      const peers = [await openBraid(join(directory, 'braid'))];
      try {
        peers.push(...(hasEtcd ? [await openEtcd(join(directory, 'etcd'))] : []));
        return await measure(peers, watchers, Number(flags.puts));
      } finally {
        await Promise.all(peers.map((peer) => peer.close()));
      }
    })) as [Latency, Latency?];
    rows.push({ peer: 'braid', watchers, latency, etcd }, ...(etcd ? [{ peer: 'etcd', watchers, latency: etcd }] : []));
  }
  type Row = (typeof rows)[number];
  const quantile = (head: string, of: keyof Latency, share: number): Column<Row> => ({
    head,
    cell: ({ latency }) => formatUs(latency[of].quantile(share)),
    align: 'right',
  });
  const ratio = (head: string, of: keyof Latency): Column<Row> => ({
    head,
    cell: ({ latency, etcd }) =>
      etcd === undefined ? '' : (latency[of].quantile(0.5) / Math.max(1, etcd[of].quantile(0.5))).toFixed(2),
    align: 'right',
  });
  printTable<Row>(
    [
      { head: 'peer', cell: ({ peer }) => peer },
      { head: 'watchers', cell: ({ watchers }) => watchers, align: 'right' },
      quantile('p50', 'afterAnswer', 0.5),
      quantile('p99', 'afterAnswer', 0.99),
      ratio('p50 to etcd', 'afterAnswer'),
      quantile('p50 from start', 'afterStart', 0.5),
      ratio('to etcd', 'afterStart'),
    ],
    rows,
  );

  if (Number(flags.idleWatchers) > 0) {
    const costs = await inDirectory((directory) =>
      measureWatchCost(directory, Number(flags.idleWatchers), Number(flags.rounds), Number(flags.repeats)),
    );
    printTable<WatchCost>(
      [
        { head: 'writing clients', cell: ({ clients }) => clients, align: 'right' },
        { head: 'idle watchers', cell: ({ watchers }) => watchers, align: 'right' },
        { head: 'puts/s', cell: ({ putsPerSecond }) => Math.round(putsPerSecond), align: 'right' },
        { head: 'to no watcher', cell: ({ ratios }) => median(ratios).toFixed(2), align: 'right' },
        { head: 'runs', cell: ({ ratios }) => ratios.map((ratio) => ratio.toFixed(2)).join(' ') },
      ],
      costs,
    );
  }
}

export function define(command: Command): void {
  command
    .option('--watchers <counts>', 'how many watch at a time, separated by commas', '1,1000')
    .option('--puts <count>', 'puts that are measured', '300')
    .option(
      '--idle-watchers <count>',
      'watchers of disjoint prefixes whose cost to puts is measured; 0 skips this',
      '10000',
    )
    .option('--rounds <count>', 'rounds of puts beside the idle watchers', '30')
    .option('--repeats <count>', 'runs of those rounds, each with new clusters', '3')
    .action(run);
}
