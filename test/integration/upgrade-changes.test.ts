/** A cluster of the last release is upgraded while an archiver and a watch follow its changes. */
import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { FEATURE_LEVEL } from '../../src/meta/feature-level.ts';
import { expectExactRestore, nextPoint, startArchiver } from './archiving.ts';
import { TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';
import { unpackLastRelease } from './last-release.ts';
import { COLD_DISK, SMALL_CACHE, WatchedLoad } from './watched-load.ts';

test('the data, the watches and the archive survive a rollback and an upgrade', { timeout: 600_000 }, async ({
  skip,
}) => {
  using unpacked = new TemporaryDirectory();
  const main = unpackLastRelease(unpacked, skip);
  await using cluster = await TestCluster.start({ main, storeSettings: [SMALL_CACHE, 'raftstore.store-heartbeat=1s'] });
  const db = await cluster.client({ timeoutMs: 90_000 });
  const level = async (): Promise<number | undefined> => (await db.admin().status()).processes?.featureLevel;
  await using load = await WatchedLoad.start(cluster, db);
  const archive = unpacked.join('archive');
  const oldArchiver = startArchiver(cluster, archive);
  await nextPoint(db, archive);
  const oldLevel = await level();
  for (const { dataDir } of cluster.stores) {
    expect(readdirSync(`${dataDir}/db`).filter((name) => name.endsWith('.values'))).not.toEqual([]);
  }

  const restart = async (number: number, options: { main?: string; env?: typeof COLD_DISK } = {}): Promise<void> => {
    const store = cluster.store(number);
    expect(await store.stop()).toMatchObject({ code: 0 });
    await store.start(options);
    await load.leadFrom(store.id);
    await load.nextStage();
  };
  cluster.main = undefined;
  await cluster.pd.kill('SIGTERM');
  await cluster.startPd();
  await restart(1);
  await restart(2, { env: COLD_DISK });
  // The old version must read what the new one has stored, also while it is the last to hold the level back.
  await restart(1, { main });
  await restart(3);
  expect(await level()).toBe(oldLevel);
  await restart(1, { env: COLD_DISK });
  await waitFor('the new feature level', async () => (await level()) === FEATURE_LEVEL);
  await load.nextStage();
  await nextPoint(db, archive);
  expect(await oldArchiver.kill('SIGTERM')).toMatchObject({ code: 0 });
  startArchiver(cluster, archive);
  // This store now opens a database with the records of both versions.
  await restart(3);

  await load.stopAndCheck();
  await expectExactRestore(db, archive);
  expect(cluster.store(1).program.stderr).toContain('read ahead');
});
