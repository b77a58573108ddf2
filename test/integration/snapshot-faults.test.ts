/** A store that has missed a merge receives it as a snapshot, and fails at each step. LevelDB, the files and the processes are real. */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Disk, hasLedger } from '../../jepsen-lite/cluster/disk.ts';
import { createLevelEngineFactory } from '../../src/engine/index.ts';
import { createRng } from '../../src/env/rng.ts';
import { stagingAreas } from '../../src/storage/region-records.ts';
import { firstInCi } from '../support/depth.ts';
import { buildLedger } from '../support/sync-ledger.ts';
import { braid, TestCluster, type TestStore, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';

const MARKER = new URL('../support/mark-at-failpoint.js', import.meta.url).href;
/** The first block is on disk after eight chunks. */
const STEPS = [
  { point: 'install::after-chunk', skip: 0 },
  { point: 'snapshot::after-stage', skip: 9 },
  { point: 'peer::before-snapshot-received', skip: 0 },
  { point: 'install::before-wipe', skip: 0 },
  { point: 'install::after-wipe', skip: 0 },
  { point: 'install::after-state', skip: 0 },
];
const FAULTS = ['a power loss', 'a crash', 'a full disk', 'a flipped bit'] as const;
const CASES = STEPS.flatMap((step, seed) => FAULTS.map((fault) => ({ ...step, fault, seed })));
const SETTINGS = ['log-gc-size-limit=256KiB', 'merge-max-log-gap=100', 'snapshot-chunk=32KiB'];
const ROWS = Array.from({ length: 400 }, (_, i) => ({
  key: `${i < 200 ? 'a' : 'z'}${1000 + i}`,
  value: randomBytes(i % 2 === 0 ? 4_000 : 20),
}));

/** Returns the stopped store. It has two regions with old rows, and the log of the merged region is truncated. */
async function missMerge(cluster: TestCluster): Promise<TestStore> {
  const db = await cluster.client({ timeoutMs: 60_000 });
  const regionOf = async (key: string) => (await ctl(cluster, 'region', 'locate', key, '-o', 'name')).trim();
  const leader = await cluster.leaderOf(db, 'a');
  const victim = cluster.stores.find((store) => store !== leader)!;
  await Promise.all(['a', 'z'].map((key) => db.put(key, 'old')));
  await ctl(cluster, 'region', 'split', await regionOf('a'), '--key', 'm', '--wait');
  await waitFor('the split', async () => (await victim.regions()).length === 2);
  await cluster.waitReplicated(3);
  const regions = [await regionOf('a'), await regionOf('z')];
  await victim.kill();
  await ctl(cluster, 'region', 'merge', ...regions, '--wait');
  await Promise.all(['a', 'z'].map((key) => db.delete(key)));
  const [{ lastIndex }] = await leader.page<[{ lastIndex: number }]>('/regions');
  for (const { key, value } of ROWS) {
    await db.put(key, value);
  }
  await waitFor(
    'the truncation',
    async () => (await leader.page<[{ firstIndex: number }]>('/regions'))[0].firstIndex > lastIndex,
  );
  return victim;
}

function flipBitOfFirstRow(disk: Disk): void {
  const { value } = ROWS[0]!;
  const { path } = disk.files().find((file) => readFileSync(file.path).includes(value))!;
  const bytes = readFileSync(path);
  bytes[bytes.indexOf(value) + 100]! ^= 1;
  writeFileSync(path, bytes);
}

// The faults of the disk need Linux and a C compiler.
test.runIf(hasLedger()).each(firstInCi(1, CASES))('$fault at $point', async ({ point, skip, fault, seed }) => {
  await using cluster = await TestCluster.start({ storeSettings: SETTINGS.map((one) => `raftstore.${one}`) });
  const victim = await missMerge(cluster);
  const disk = new Disk(victim.dataDir, buildLedger(cluster.directory.path));
  const log = () => readFileSync(victim.logFile, 'utf8');

  if (fault === 'a full disk') {
    const mark = `${disk.directory}.flush`;
    const preload = { BRAID_FAILPOINTS: 'parent', NODE_OPTIONS: `--import=${MARKER}`, MARK_AT: point, MARK_FILE: mark };
    await victim.start({ env: { ...disk.env, ...preload } });
    await waitFor('a failed write', async () => (await victim.page<{ storageError: unknown }>('/status')).storageError);
    expect(existsSync(mark)).toBe(true);
    rmSync(mark);
  } else {
    // The store may reach the failpoint, or the corruption, before it reports that it is ready.
    await victim.start({ env: { ...disk.env, BRAID_FAILPOINTS: `${point}=crash@${skip}` } }).catch(() => undefined);
    expect(await victim.program.ended).toMatchObject({ signal: 'SIGKILL' });
    if (fault === 'a power loss') {
      disk.losePower(createRng(seed));
    } else if (fault === 'a flipped bit') {
      flipBitOfFirstRow(disk);
      expect(await braid(['offline', 'verify', victim.dataDir])).toMatchObject({ code: 5 });
    }
    await victim.start().catch(() => undefined);
  }

  // The scrub after the start finds a flipped bit even in a discarded block, unless its file has been collected by then.
  const isFenced = () => log().includes('does not match its checksum');
  const mayInstall = fault !== 'a flipped bit' || !point.startsWith('install::');
  await waitFor('the outcome', async () => isFenced() || (mayInstall && (await victim.regions()).length === 1));
  if (fault === 'a flipped bit' && isFenced()) {
    expect((await victim.program.ended).code).toBeGreaterThan(0);
    expect(Buffer.from((await (await cluster.client()).get(ROWS[0]!.key))!)).toEqual(ROWS[0]!.value);
    return;
  }
  await cluster.waitReplicated(3);
  await victim.stop();
  expect(log()).not.toContain('the sender stopped sending');
  expect(await braid(['offline', 'verify', victim.dataDir])).toMatchObject({ code: 0 });
  const dump = await braid(['offline', 'dump', victim.dataDir]);
  const scan = await braid(['scan', '-o', 'jsonl', '--pd', cluster.pdAddress]);
  expect(dump.stdout.trim().split('\n')).toHaveLength(ROWS.length);
  expect(dump.stdout).toBe(scan.stdout);
  const engine = await createLevelEngineFactory().open({ path: join(victim.dataDir, 'db'), createIfMissing: false });
  const staged = await stagingAreas(engine);
  await engine.close();
  expect(staged).toEqual([]);
});
