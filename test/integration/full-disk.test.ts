/** Three stores on real file systems of 128 MiB, which clients fill. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, readFileSync, statfsSync, statSync } from 'node:fs';
import { expect, test } from 'vitest';
import { KIB, MIB } from '../../src/base/units.ts';
import { all, type Braid, type BraidError, prefix } from '../../src/index.ts';
import { firstInCi, soakTest } from '../support/depth.ts';
import { TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';

const DISK_BYTES = 128 * MIB;
const WRITERS = 16;
const MISSED_DEADLINES_MAX = 6;

/** Undefined where this user may not mount file systems. */
function mountSmallDisk(path: string, bytes = DISK_BYTES): Disposable | undefined {
  mkdirSync(path, { recursive: true });
  const { status } = spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${bytes}`, 'tmpfs', path]);
  return status === 0 ? { [Symbol.dispose]: () => void spawnSync('umount', ['--lazy', path]) } : undefined;
}

function mayMount(): boolean {
  using directory = new TemporaryDirectory();
  using disk = mountSmallDisk(directory.path);
  return disk !== undefined;
}

/** Writes random values under random keys until every writer is refused. @returns the keys, and the codes of the refusals */
async function fill(client: Braid, valueBytes: number, diskBytes = DISK_BYTES) {
  const keys: string[] = [];
  const perCall = Math.ceil((64 * KIB) / valueBytes);
  const writer = async (): Promise<string> => {
    let missed = 0;
    while (keys.length * valueBytes < 2 * diskBytes) {
      const some = Array.from({ length: perCall }, () => randomBytes(8).toString('hex'));
      const puts = some.map((key) =>
        client.put(key, randomBytes(valueBytes), { timeoutMs: 5_000 }).then(() => keys.push(key)),
      );
      const refused = (await Promise.allSettled(puts)).find((outcome) => outcome.status === 'rejected');
      const error = refused?.reason as BraidError | undefined;
      // A put may also miss its deadline because the machine is busy.
      if (error !== undefined && (error.code !== 'DeadlineExceeded' || ++missed > MISSED_DEADLINES_MAX)) {
        return error.code;
      }
    }
    return 'never refused';
  };
  return { keys, codes: new Set(await Promise.all(Array.from({ length: WRITERS }, writer))) };
}

test.for(
  firstInCi(1, [
    ['level', 64 * KIB],
    ['level', 3 * KIB],
    ['lmdb', 64 * KIB],
  ] as const),
)(
  'on %s, disks full of values of %i bytes refuse puts, serve reads and deletes, restart, and take puts again',
  async ([engine, valueBytes], { skip }) => {
    skip(!mayMount(), 'this user may not mount a small file system');
    await using cluster = await TestCluster.start({ stores: 0, storeSettings: [`storage.engine=${engine}`] });
    using _first = mountSmallDisk(cluster.directory.join('store-1'));
    using _second = mountSmallDisk(cluster.directory.join('store-2'));
    using _third = mountSmallDisk(cluster.directory.join('store-3'));
    await Promise.all([cluster.addStore(), cluster.addStore(), cluster.addStore()]);
    await cluster.waitReplicated(3);
    const client = await cluster.client({ timeoutMs: 60_000 });

    const { keys, codes } = await fill(client, valueBytes);
    expect([...codes]).toEqual(['DiskFull']);
    expect(keys.length * valueBytes).toBeGreaterThan(DISK_BYTES / 4);
    await cluster.killAll();
    await cluster.startAll();
    expect(await client.get(keys[0] as string)).toHaveLength(valueBytes);
    keys.push(...(await fill(client, valueBytes)).keys);

    const doomed = keys.filter((_, i) => i % 5 < 2);
    for (let at = 0; at < doomed.length; at += 500) {
      await Promise.all(doomed.slice(at, at + 500).map((key) => client.delete(key)));
    }
    let writtenAgain = 0;
    await waitFor('a quarter of the deleted bytes to be written again', async () => {
      writtenAgain += (await fill(client, valueBytes)).keys.length;
      return writtenAgain > doomed.length / 4;
    });
    expect(await client.get(keys[2] as string)).toHaveLength(valueBytes);
    for (const store of cluster.stores) {
      expect(readFileSync(store.logFile, 'utf8')).not.toMatch(/storage failed|ENOSPC|No space left/);
    }
  },
);

soakTest(
  'three full disks take puts again after a fourth store joins, and all end within ten points of each other',
  { timeout: 600_000 },
  async ({ skip }) => {
    skip(!mayMount(), 'this user may not mount a small file system');
    // On a smaller disk, the tables and the ballast of an old store alone take more than ten points.
    const diskBytes = 512 * MIB;
    await using cluster = await TestCluster.start({ stores: 0, pdSettings: ['placement.merge-source-size-max=1MiB'] });
    const directories = [1, 2, 3, 4].map((n) => cluster.directory.join(`store-${n}`));
    const disks = directories.map((directory) => mountSmallDisk(directory, diskBytes));
    using _ = { [Symbol.dispose]: () => disks.forEach((disk) => disk?.[Symbol.dispose]()) };
    await Promise.all([cluster.addStore(), cluster.addStore(), cluster.addStore()]);
    await cluster.waitReplicated(3);
    const client = await cluster.client({ timeoutMs: 60_000 });
    const admin = client.admin();
    const boundaries = Array.from({ length: 63 }, (__, i) => (4 * (i + 1)).toString(16).padStart(2, '0'));
    await admin.splitRegion((await admin.region({ key: '' })).region.id, boundaries);
    await waitFor('all regions', async () => (await admin.status()).regions.total > boundaries.length);

    const { keys, codes } = await fill(client, 64 * KIB, diskBytes);
    expect([...codes]).toEqual(['DiskFull']);
    await cluster.addStore();
    const usedPoints = () =>
      directories.map((directory) => statfsSync(directory)).map(({ bavail, blocks }) => 100 - (100 * bavail) / blocks);
    await waitFor('even disks', () => Math.max(...usedPoints()) - Math.min(...usedPoints()) < 10, 300_000);
    expect(Math.max(...usedPoints())).toBeLessThan(80);
    await Promise.all(boundaries.map((key) => client.put(key, randomBytes(64 * KIB))));
    expect((await client.count(all())).keys).toBeGreaterThanOrEqual(keys.length + boundaries.length);
  },
);

/** Takes every free byte, as another program would. */
function fillCompletely(directory: string): void {
  expect(() => appendFileSync(`${directory}/other`, new Uint8Array(DISK_BYTES))).toThrow('ENOSPC');
  expect(statfsSync(directory).bavail).toBe(0);
}

test.for(['level', 'lmdb'])(
  'on %s, a deletion that cannot fit is refused, and a store starts without a free byte',
  async (engine, { skip }) => {
    skip(!mayMount(), 'this user may not mount a small file system');
    const storeSettings = [`storage.engine=${engine}`, 'storage.ballast-max=0', 'raftstore.log-gc-size-limit=2MiB'];
    await using cluster = await TestCluster.start({ stores: 0, storeSettings });
    const directory = cluster.directory.join('store-1');
    using _disk = mountSmallDisk(directory);
    const store = await cluster.addStore();
    const client = await cluster.client({ timeoutMs: 120_000 });
    const value = randomBytes(256 * KIB);
    for (let i = 0; i < 240; i++) {
      await client.put(`k${i}`, value);
    }

    // On a busy machine, a short attempt may end before the store has answered. None may succeed.
    let outcome = '';
    await waitFor('an answer to the deletion', async () => {
      // With `details`, the region becomes versioned, and must keep the deleted values.
      const deletion = client.transaction((tx) => tx.deleteRange(prefix('k')), { timeoutMs: 2_000, details: true });
      outcome = await deletion.then(
        () => 'committed',
        ({ code }: BraidError) => code,
      );
      return outcome !== 'DeadlineExceeded';
    });
    expect(outcome).toBe('DiskFull');
    await client.transaction((tx) => tx.deleteRange(prefix('k20')));
    expect(readFileSync(store.logFile, 'utf8')).not.toMatch(/ENOSPC|No space left/);

    await waitFor('the ballast', () => statSync(`${directory}/BALLAST`).size >= 8 * MIB);
    for (const key of ['k1', 'k2']) {
      await store.kill();
      fillCompletely(directory);
      await store.start();
      expect(await client.get(key)).toHaveLength(value.length);
      await client.delete(key);
      expect(await client.get(key)).toBeUndefined();
    }
  },
);

test.for(
  firstInCi(1, [
    { diskMib: 64, dataMib: 22 },
    { diskMib: 256, dataMib: 150 },
  ]),
)(
  'a store with $dataMib MiB of small values on $diskMib MiB returns after the logs are gone, and catches up',
  { timeout: 400_000 },
  async ({ diskMib, dataMib }, { skip }) => {
    skip(!mayMount(), 'this user may not mount a small file system');
    const storeSettings = ['storage.ballast-max=0', 'raftstore.log-gc-threshold=8', 'raftstore.log-gc-count-limit=40'];
    await using cluster = await TestCluster.start({
      stores: 0,
      storeSettings,
      pdSettings: ['placement.merge-schedule-limit=0'],
    });
    const directory = cluster.directory.join('store-3');
    using _disk = mountSmallDisk(directory, diskMib * MIB);
    const [first, , small] = await Promise.all([cluster.addStore(), cluster.addStore(), cluster.addStore()]);
    await cluster.waitReplicated(3);
    const client = await cluster.client({ timeoutMs: 60_000 });
    const admin = client.admin();
    const digits = Array.from({ length: 16 }, (_, i) => i.toString(16));
    await admin.splitRegion((await admin.region({ key: '' })).region.id, digits.slice(1));
    const caughtUp = async (): Promise<number> => {
      const wanted = new Map((await first.regions()).map(({ id, appliedIndex }) => [id, appliedIndex]));
      const regions = await small.regions();
      return regions.filter(
        ({ id, state, appliedIndex }) => state === 'normal' && appliedIndex >= (wanted.get(id) ?? Infinity),
      ).length;
    };
    let keys = 0;
    for (let mib = 0; mib < dataMib; mib++) {
      const rows = Array.from({ length: MIB / 512 }, () => randomBytes(16).toString('hex'));
      const results = await client.writeMany(rows.map((key) => ({ type: 'put', key, value: randomBytes(480) })));
      keys += results.filter(({ type }) => type === 'written').length;
    }
    expect(keys).toBe((dataMib * MIB) / 512);
    await waitFor('the first copy', async () => (await caughtUp()) === digits.length, 120_000);

    await small.stop();
    const applied = new Map((await first.regions()).map(({ id, appliedIndex }) => [id, appliedIndex]));
    await waitFor(
      'the truncation of every log',
      async () => {
        await Promise.all(digits.map((key) => client.put(key, 'newer')));
        const regions = await first.page<{ id: number; firstIndex: number }[]>('/regions');
        return regions.every(({ id, firstIndex }) => firstIndex > (applied.get(id) as number) + 8);
      },
      60_000,
    );
    await small.start();
    await waitFor('all regions to catch up', async () => (await caughtUp()) === digits.length, 120_000);
    expect(readFileSync(small.logFile, 'utf8')).not.toMatch(/storage failed|ENOSPC|No space left/);
    expect((await client.count(all())).keys).toBe(keys + digits.length);
  },
);
