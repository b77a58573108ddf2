/**
 * A backup of a cluster that is not left alone: writers are busy, regions split and merge, a store is killed. What was
 * stored before comes back equal in another cluster, and the values of the writers were all current at one moment of
 * each region.
 */
import { existsSync, readdirSync } from 'node:fs';
import { afterEach, expect } from 'vitest';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { BackupReader } from '../../src/backup/reader.ts';
import { all, type Braid } from '../../src/index.ts';
import { Program, TestCluster, braid, waitFor } from './cluster.ts';

const SMALL_REGIONS = [
  'raftstore.region-max-size=1MiB',
  'raftstore.region-split-size=512KiB',
  'raftstore.split-check=500ms',
];
const BUSY = 'busy/';
const BUSY_KEYS = 40;

export const clusters: TestCluster[] = [];

afterEach(async (context) => {
  for (const cluster of clusters.splice(0)) {
    if (context.task.result?.state === 'fail') {
      process.stderr.write(`${cluster.logs()}\n`);
    }
    await cluster[Symbol.asyncDispose]();
  }
});

export async function start(stores: number): Promise<TestCluster> {
  const cluster = await TestCluster.start({ stores, storeSettings: SMALL_REGIONS });
  clusters.push(cluster);
  return cluster;
}

interface Write {
  readonly startMs: number;
  /** Infinity if nobody knows whether and when it took effect. */
  endMs: number;
}

/** One writer per key; values count up, and the time of every write is kept. */
class BusyWriters {
  readonly writes: ReadonlyMap<string, Write[]>;
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(client: Braid) {
    const keys = Array.from({ length: BUSY_KEYS }, (_, i) => `${BUSY}${String(i).padStart(3, '0')}`);
    this.writes = new Map(keys.map((key) => [key, []]));
    this.#loops = keys.map((key) => this.#run(client, key));
  }

  async #run(client: Braid, key: string): Promise<void> {
    const writes = this.writes.get(key) as Write[];
    while (!this.#isStopped) {
      const write: Write = { startMs: performance.now(), endMs: Infinity };
      const value = String(writes.push(write) - 1);
      try {
        await client.put(key, value);
        write.endMs = performance.now();
      } catch {
        // It may still take effect at any time; a later write of this key would not be known to win.
        return;
      }
    }
  }

  /** While this value was surely not yet written, or surely replaced, nobody can have read it. */
  currentDuring(key: string, value: number): readonly [fromMs: number, toMs: number] {
    const writes = this.writes.get(key) as Write[];
    return [(writes[value] as Write).startMs, writes[value + 1]?.endMs ?? Infinity];
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** Splits and merges regions all the time; what the cluster refuses is tried elsewhere. */
class Restless {
  changes = 0;
  readonly #loop: Promise<void>;
  #isStopped = false;

  constructor(client: Braid, keys: readonly string[]) {
    this.#loop = this.#run(client, keys);
  }

  async #run(client: Braid, keys: readonly string[]): Promise<void> {
    const admin = client.admin();
    for (let i = 1; !this.#isStopped; i++) {
      try {
        const regions = await client.regions(all());
        const key = keys[(i * 7919) % keys.length] as string;
        const at = regions.findLastIndex((region) => Buffer.compare(region.range.start, Buffer.from(key)) <= 0);
        const [here, next] = [regions[at], regions[at + 1]];
        const submission =
          i % 2 === 0 && here !== undefined && next !== undefined
            ? await admin.mergeRegions({ source: here.id, target: next.id })
            : await admin.splitRegion(here?.id as number, [utf8(key)]);
        if (submission.type === 'started') {
          await admin.waitOperator(submission.operator.id, { timeoutMs: 10_000 });
          this.changes++;
        }
      } catch {
        // Refused, or the store was killed meanwhile.
      }
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#loop;
  }

  /** Before its client is closed: a closed one refuses at once, and the loop would leave nobody else a turn. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** Every value of the writers belongs to one moment of the region that it was read from. */
async function expectOneMomentPerRegion(dir: string, writers: BusyWriters): Promise<number> {
  await using backup = await BackupReader.open(dir);
  let values = 0;
  for (const file of backup.manifest.files) {
    let [fromMs, toMs] = [0, Infinity];
    for await (const block of backup.blocks(file)) {
      for (const { key, value } of block.filter((entry) => fromUtf8(entry.key).startsWith(BUSY))) {
        const during = writers.currentDuring(fromUtf8(key), Number(fromUtf8(value)));
        fromMs = Math.max(fromMs, during[0]);
        toMs = Math.min(toMs, during[1]);
        values++;
      }
    }
    expect(fromMs, `${file.file} shows several moments`).toBeLessThanOrEqual(toMs);
  }
  return values;
}

/** Backs up while everything goes on, restores elsewhere, and compares. */
export async function backUpAndRestore(
  from: TestCluster,
  rows: ReadonlyMap<string, string>,
  rate: string,
): Promise<void> {
  const client = await from.client({ timeoutMs: 20_000 });
  await using writers = new BusyWriters(client);
  await waitFor('busy writers', () => [...writers.writes.values()].every((writes) => writes.length > 3));
  const names = [...rows.keys()];
  await using restless = new Restless(client, [...names, `${BUSY}010`, `${BUSY}025`]);
  const dir = from.directory.join('backup');
  const backup = new Program(['backup', dir, '--pd', from.pdAddress, '--rate', rate, '-o', 'json']);
  // Files have their names when they are whole, the last ones at the end of the backup.
  await waitFor(
    'a file that is being written',
    () => existsSync(dir) && readdirSync(dir).some((name) => name.startsWith('range-')),
  );
  const victim = await from.leaderOf(client, names.at(-1) as string);
  await victim.kill();
  const changesBefore = restless.changes;
  expect(backup.isRunning, backup.stderr).toBe(true);
  await victim.start();
  await waitFor('changes of regions', () => restless.changes > changesBefore + 2 || !backup.isRunning);
  const ended = await backup.ended;
  expect(ended.code, ended.stderr).toBe(0);
  await restless.stop();
  await writers.stop();
  expect(restless.changes).toBeGreaterThan(2);
  expect(await expectOneMomentPerRegion(dir, writers)).toBe(BUSY_KEYS);

  expect((await braid(['backup', 'verify', dir])).code).toBe(0);
  const to = await start(1);
  const restored = await braid(['restore', dir, '--pd', to.pdAddress], { limitMs: 300_000 });
  expect(restored.code, restored.stderr).toBe(0);
  const elsewhere = await to.client({ timeoutMs: 20_000 });
  const found = new Map<string, string>();
  for await (const { key, value } of elsewhere.scan(all(), { pageSize: 1000 })) {
    found.set(fromUtf8(key), fromUtf8(value));
  }
  expect(found.size).toBe(rows.size + BUSY_KEYS);
  const different = names.filter((name) => found.get(name) !== rows.get(name));
  expect(different).toEqual([]);
}
