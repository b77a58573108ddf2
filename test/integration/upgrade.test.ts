/**
 * The two ways to upgrade, with released packages and under a checked load: one process at a time from the last release, and a full stop
 * from an older one. The tests are skipped with a notice without the packages.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { describe, expect, test, type TestContext } from 'vitest';
import * as current from '../../src/index.ts';
import { FEATURE_LEVEL, FLOOR_LEVEL, versionOfLevel } from '../../src/meta/feature-level.ts';
import { bySoak } from '../support/depth.ts';
import { CLEAN } from '../support/tables.ts';
import { nextPoint, startArchiver } from './archiving.ts';
import { braid, TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';
import { REFUSED_PACKAGE, unpackLastRelease } from './last-release.ts';
import { Load, oldRowsIn, plainKeys, records, rowsIn, STEP_LIMIT_MS } from './upgrade-load.ts';

const TIMING = ['raftstore.store-heartbeat=1s', 'raftstore.pd-heartbeat=1s'];

/** Everything is as it should be but for what is still to be upgraded. */
async function untilWell(of: current.AdminClient): Promise<void> {
  await waitFor(
    'a healthy cluster',
    async () => {
      const { problems, stores, members } = await of.status();
      const isWell = problems.every(({ code }) => code === 'UpgradeUnfinished' || code === 'ClusterTimeUnknown');
      return isWell && stores.up === 3 && members.every(({ isAnswering }) => isAnswering);
    },
    STEP_LIMIT_MS,
  );
}

const levelOf = async (of: current.AdminClient): Promise<number | undefined> =>
  (await of.status()).processes?.featureLevel;

function startCluster(main: string, pdMembers: number): Promise<TestCluster> {
  // Version 0.1.0 places no replica on a disk that is four fifths full, however much space is left.
  const pdSettings = ['placement.low-space-ratio=1'];
  return TestCluster.start({ main, pdMembers, storeSettings: TIMING, pdSettings });
}

const connectOld = (main: string, cluster: TestCluster): Promise<current.Braid> =>
  (createRequire(main)('../index.js') as typeof current).connect({ pd: cluster.pdAddress.split(',') });

/** Starts a store and a PD member with empty directories, and returns how each has exited. */
const joinLate = (cluster: TestCluster, main: string | undefined) =>
  Promise.all(
    [
      ['server', '--status-addr', '', '--pd', cluster.pdAddress],
      ['pd', '--name', 'late', '--join', cluster.pdAddress],
    ].map((args, i) =>
      braid([...args, '--addr', '127.0.0.1:0', '--data-dir', cluster.directory.join(`late-${i}`)], { main }),
    ),
  );

const exitWith = (text: RegExp) => ({ code: 1, stderr: expect.stringMatching(text) });

test('a rolling upgrade from the last release can be rolled back until its end', { timeout: 600_000 }, async ({
  skip,
}) => {
  using unpacked = new TemporaryDirectory();
  const main = unpackLastRelease(unpacked, skip);
  await using cluster = await startCluster(main, 3);
  await using old = await connectOld(main, cluster);
  const db = await cluster.client();
  // The records of the table "a" are in another region than their index.
  for (const key of ['\\["b"]', '\\["a","records"]']) {
    await ctl(cluster, 'region', 'split', String((await db.regions(current.all()))[0]!.id), '--key', key, '--wait');
  }
  const loadOld = createRequire(main);
  await using load = new Load(
    plainKeys(db),
    records(rowsIn(db, 'a')),
    records(rowsIn(db, 'b')),
    records(oldRowsIn(loadOld, old, 'c'), loadOld('../index.js') as typeof current),
  );
  await using admin = await current.connectAdmin({ pd: cluster.pdAddress.split(',') });
  await load.progress();

  const restartMember = async (number: number, version: string | undefined): Promise<void> => {
    cluster.main = version;
    await cluster.pdMember(number).kill('SIGTERM');
    await cluster.startPdMember(number);
    await untilWell(admin);
    await load.progress();
  };
  const restartStore = async (number: number, version: string | undefined): Promise<void> => {
    expect(await levelOf(admin)).toBe(FLOOR_LEVEL);
    const failedBefore = load.failures.length;
    const store = cluster.store(number);
    cluster.main = version;
    await ctl(cluster, 'maintenance', 'pause', '--store', String(store.id));
    await store.stop();
    await load.progress();
    await store.start();
    await ctl(cluster, 'maintenance', 'resume', '--store', String(store.id));
    await load.progress();
    expect(load.failures.slice(failedBefore)).toEqual([]);
  };
  const restartAll = async (restart: typeof restartStore, numbers: number[], version?: string): Promise<void> => {
    for (const number of numbers) {
      await restart(number, version);
    }
  };
  // Every process but one store is upgraded, and all of them go back.
  await restartAll(restartMember, [1, 2, 3]);
  await restartAll(restartStore, [1, 2]);
  await restartAll(restartStore, [2, 1], main);
  await restartAll(restartMember, [3, 2, 1], main);
  await restartAll(restartMember, [1, 2, 3]);
  await restartAll(restartStore, [1, 2, 3]);
  await waitFor('the new feature level', async () => (await levelOf(admin)) === FEATURE_LEVEL, STEP_LIMIT_MS);
  await load.progress();
  expect((await admin.status()).problems).toEqual([]);

  const refusal = new RegExp(
    `feature level ${FLOOR_LEVEL}.*feature level ${FEATURE_LEVEL}.*install braidkv ${versionOfLevel(FEATURE_LEVEL)} or newer`,
    's',
  );
  await cluster.store(3).stop();
  // Without a new level, the last release can still rejoin.
  if (FEATURE_LEVEL > FLOOR_LEVEL) {
    expect(await joinLate(cluster, main)).toMatchObject([exitWith(refusal), exitWith(refusal)]);
    await expect(cluster.store(3).start({ main })).rejects.toThrow(refusal);
  }
  await cluster.store(3).start(FEATURE_LEVEL > FLOOR_LEVEL ? {} : { main });
  await untilWell(admin);
  await load.progress();
  expect(load.wrong).toEqual([]);
  expect(load.undetermined).toBeLessThan(load.reads / 10);

  await load[Symbol.asyncDispose]();
  for (const rows of ['a', 'b', 'c'].map((name) => rowsIn(db, name))) {
    await rows.migrate();
    expect([await rows.index('version').check(), await rows.index('version').count(current.all())]).toEqual([CLEAN, 1]);
  }
});

test('this version refuses to start beside 0.14.0, which keeps serving', { timeout: 300_000 }, async ({ skip }) => {
  using unpacked = new TemporaryDirectory();
  const main = unpackLastRelease(unpacked, skip, REFUSED_PACKAGE);
  await using cluster = await startCluster(main, 1);
  await using db = await connectOld(main, cluster);
  await using load = new Load(plainKeys(db));
  await load.progress();
  const refusalOf = (who: string): RegExp =>
    new RegExp(
      `${who} at \\S+ runs braid 0\\.14\\.0.*nothing was changed.*to 0\\.15\\.0 first.*or stop all of them`,
      's',
    );

  await cluster.pd.kill('SIGTERM');
  cluster.main = undefined;
  await expect(cluster.startPd()).rejects.toThrow(refusalOf(`store ${cluster.store(1).id}`));
  expect(cluster.pd.child.exitCode).toBe(1);
  await load.progress();
  cluster.main = main;
  await cluster.startPd();

  const store = cluster.store(1);
  const files = (): unknown[] =>
    readdirSync(store.dataDir, { recursive: true, encoding: 'utf8' }).map((name) => [
      name,
      statSync(join(store.dataDir, name)).mtimeMs,
    ]);
  await store.stop();
  const before = files();
  cluster.main = undefined;
  await expect(store.start()).rejects.toThrow(refusalOf('the PD member'));
  expect([store.program.child.exitCode, files()]).toEqual([1, before]);
  const refused = exitWith(refusalOf('the PD member'));
  expect(await joinLate(cluster, undefined)).toMatchObject([refused, refused]);
  await load.progress();
  // Without PD, the store asks the stores that it remembers.
  await cluster.pd.kill('SIGTERM');
  await expect(store.start()).rejects.toThrow(refusalOf(`store ${cluster.store(2).id}`));
  expect(files()).toEqual(before);

  cluster.main = main;
  await cluster.startPd();
  await store.start();
  await cluster.waitReplicated(3);
  await load.progress();
  const { processes } = await db.admin().status();
  expect([processes?.featureLevel, processes?.list.length, load.wrong]).toEqual([12, 4, []]);
});

/** Installs a release with its own dependencies, and returns its main file. */
function install(into: TemporaryDirectory, skip: TestContext['skip'], file: string): string {
  skip(!existsSync(file), `there is no released package at ${file}`);
  writeFileSync(into.join('package.json'), '{"private":true}');
  execFileSync('npm', ['install', '--no-audit', '--no-fund', '--prefer-offline', resolve(file)], {
    cwd: into.path,
    stdio: 'pipe',
  });
  return into.join('node_modules', 'braidkv', 'dist', 'cli', 'main.js');
}

const OLDER_RELEASES = [
  '20476a3/braidkv-0.1.0',
  '48afd72c/braidkv-0.14.0',
  'cc06405/braidkv-0.4.4',
  '47e13f53/braidkv-0.10.0',
  '452b5f80/braidkv-0.11.0',
  '933a02f5/braidkv-0.12.0',
  '372353d6/braidkv-0.13.0',
];

describe.each(OLDER_RELEASES.slice(0, bySoak(2, Infinity)))('after a full stop of %s', (release) => {
  test('the data opens, also on a late store, and has every feature', { timeout: 300_000 }, async ({ skip }) => {
    using unpacked = new TemporaryDirectory();
    const main = install(unpacked, skip, `../shared/compat/${release}.tgz`);
    await using cluster = await startCluster(main, 1);
    const oldCtl = async (...args: string[]): Promise<void> =>
      expect(await braid(['ctl', ...args, '--pd', cluster.pdAddress], { main })).toMatchObject({ code: 0 });
    const regions = () => cluster.store(1).regions();
    await cluster.killAll();
    await Promise.all(
      cluster.stores.map((store) => store.start({ env: { BRAID_FAILPOINTS: 'merge::before-commit=pause' } })),
    );
    await cluster.waitReplicated(3);
    await using old = await connectOld(main, cluster);
    await old.put('x', 'in the source');
    await oldCtl('region', 'split', String((await regions())[0]?.id), '--key', 'm', '--wait');
    await waitFor('the split', async () => (await regions()).length === 2);
    await cluster.waitReplicated(3);
    const [target, source] = (await regions()).toSorted((a, b) => a.startKey.length - b.startKey.length);
    await using load = new Load(plainKeys(old));
    await waitFor('a prepared merge', async () => {
      await braid(['ctl', 'region', 'merge', String(source?.id), String(target?.id), '--pd', cluster.pdAddress], {
        main,
      });
      return (await regions()).some(({ state }) => state === 'merging');
    });
    // The late store has to apply entries of the old version that it has never seen. The others die with unapplied ones.
    const late = cluster.store(3);
    await load.progress();
    await late.kill();
    await load.progress();
    await cluster.killAll();
    await cluster.pd.kill();

    cluster.main = undefined;
    await cluster.startPd();
    await Promise.all([cluster.store(1).start(), cluster.store(2).start()]);
    await load.progress();
    const db = (await cluster.client({ timeoutMs: STEP_LIMIT_MS })).withCodec({
      key: current.utf8,
      value: current.utf8,
    });
    const admin = db.admin();
    await waitFor('the merge', async () => (await regions()).length === 1, STEP_LIMIT_MS);
    expect([await levelOf(admin), await db.get('x')]).toEqual([FLOOR_LEVEL, 'in the source']);
    await db.transaction(async (tx) => tx.put('y', `${await tx.get('x')}, copied`));
    expect(await db.increment('count', 2, { ttlMs: 600_000 })).toBe(2);

    await late.start();
    await waitFor('the new feature level', async () => (await levelOf(admin)) === FEATURE_LEVEL, STEP_LIMIT_MS);
    await cluster.waitReplicated(3);
    await load.progress();
    await load[Symbol.asyncDispose]();
    // A reload compares the replicas, and fails if the late store has computed other bytes.
    await ctl(cluster, 'maintenance', 'reload', '--store', String(late.id));
    const archive = unpacked.join('archive');
    startArchiver(cluster, archive);
    await nextPoint(await cluster.client(), archive);
    expect([await db.get('y'), load.wrong]).toEqual(['in the source, copied', []]);
  });
});
