/**
 * How long after the answer to a put those who watch its key see it, in braid and in etcd, one after the other:
 *
 *   npm run bench:watch                          1, 100 and 1000 watchers
 *   npm run bench:watch -- --watchers 10 --puts 500
 *
 * One client writes, one put after the other. All watchers follow the same prefix in this process: braid's in one client, where
 * they share pages, etcd's on streams of their own over a few connections. A delivery before the answer counts as zero.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { prefix } from '../src/client/kv/ranges.ts';
import { connect } from '../src/client/real.ts';
import { Histogram } from '../src/cli/bench/histogram.ts';
import { formatUs } from '../src/cli/bench/shapes.ts';
import { formatTable } from '../src/cli/output/table.ts';
import { startBraid } from './braid-cluster.ts';
import { findEtcd, startEtcd } from './etcd/etcd-cluster.ts';
import { EtcdTarget } from './etcd/etcd-target.ts';
import { EtcdWatcher } from './etcd/etcd-watcher.ts';

const PREFIX = 'watched/';
const VALUE = Buffer.alloc(256, 'v');
const WARM_UP_PUTS = 50;
const US_PER_MS = 1000;

interface Flags {
  readonly watchers: string;
  readonly puts: string;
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

/** Delivery times of all watchers, in microseconds behind the answer. */
async function measure(peer: Peer, watchers: number, puts: number): Promise<Histogram> {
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
  const histogram = new Histogram();
  for (let i = -WARM_UP_PUTS; i < puts; i++) {
    const key = `${PREFIX}${i}`;
    const times: number[] = [];
    const delivered = new Promise<void>((done) => seen.set(key, { left: watchers, times, done }));
    await peer.put(key);
    const answeredMs = performance.now();
    await delivered;
    seen.delete(key);
    if (i >= 0) {
      for (const atMs of times) {
        histogram.record(Math.max(0, Math.round((atMs - answeredMs) * US_PER_MS)));
      }
    }
  }
  return histogram;
}

const flags = new Command()
  .option('--watchers <counts>', 'how many watch at a time, separated by commas', '1,100,1000')
  .option('--puts <count>', 'puts that are measured', '300')
  .parse()
  .opts<Flags>();

const rows: { peer: string; watchers: number; p50: number; p99: number }[] = [];
for (const watchers of flags.watchers.split(',').map(Number)) {
  for (const [name, open] of [
    ['braid', openBraid],
    ['etcd', openEtcd],
  ] as const) {
    if (name === 'etcd' && findEtcd() === undefined) {
      process.stderr.write('etcd is not installed: braid alone\n');
      continue;
    }
    const directory = mkdtempSync(join(tmpdir(), 'braid-watch-'));
    const peer = await open(directory);
    try {
      const histogram = await measure(peer, watchers, Number(flags.puts));
      rows.push({ peer: name, watchers, p50: histogram.quantile(0.5), p99: histogram.quantile(0.99) });
    } finally {
      await peer.close();
      rmSync(directory, { recursive: true, force: true });
    }
  }
}
process.stdout.write(
  formatTable(
    [
      { head: 'peer', cell: ({ peer }: (typeof rows)[number]) => peer },
      { head: 'watchers', cell: ({ watchers }) => watchers, align: 'right' },
      { head: 'p50', cell: ({ p50 }) => formatUs(p50), align: 'right' },
      { head: 'p99', cell: ({ p99 }) => formatUs(p99), align: 'right' },
    ],
    rows,
    true,
  ),
);
