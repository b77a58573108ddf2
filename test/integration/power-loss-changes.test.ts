/** Stores lose their power, and with it what they have not synced, while an archiver and a watch follow their changes. */
import { expect, test } from 'vitest';
import { Disk, hasLedger } from '../../jepsen-lite/cluster/disk.ts';
import { createRng } from '../../src/env/rng.ts';
import { buildLedger } from '../support/sync-ledger.ts';
import { expectExactRestore, nextPoint, startArchiver } from './archiving.ts';
import { TestCluster, TestStore } from './cluster.ts';
import { COLD_DISK, SMALL_CACHE, WatchedLoad } from './watched-load.ts';

// The faults of the disk need Linux and a C compiler.
test.runIf(hasLedger())(
  'the data, the watches and the archive survive power losses',
  { timeout: 600_000 },
  async () => {
    await using cluster = await TestCluster.start({ stores: 0, storeSettings: [SMALL_CACHE] });
    cluster.stores.push(...[1, 2, 3].map((number) => new TestStore(cluster, number)));
    const library = buildLedger(cluster.directory.path);
    const diskOf = (store: TestStore): Disk => new Disk(store.dataDir, library);
    const start = (store: TestStore): Promise<void> =>
      store.start({ env: { ...diskOf(store).env, ...(store.number < 3 && COLD_DISK) } });
    await Promise.all(cluster.stores.map(start));
    await cluster.waitReplicated(3);
    const db = await cluster.client({ timeoutMs: 90_000 });
    await using load = await WatchedLoad.start(cluster, db);
    const archive = cluster.directory.join('archive');
    const archiver = startArchiver(cluster, archive);
    await nextPoint(db, archive);

    const rng = createRng(1);
    let lostBytes = 0;
    const losePower = async (...numbers: number[]): Promise<void> => {
      const victims = numbers.map((number) => cluster.store(number));
      await load.leadFrom(victims[0]!.id);
      await load.nextStage();
      // A quick disk is hardly ever caught between a write and its sync.
      const dead = db.put('marker', 'x').then(() => Promise.all(victims.map((store) => store.kill())));
      await Promise.all(victims.map((store) => diskOf(store).troubleWhile('slow', () => dead)));
      lostBytes += victims.reduce((sum, store) => sum + diskOf(store).losePower(rng), 0);
      await Promise.all(victims.map(start));
    };
    await losePower(1);
    await losePower(2, 3);
    await losePower(3, 1, 2);
    await nextPoint(db, archive);
    // The next archiver gets the changes of this stage only from what the stores recover.
    await archiver.kill();
    await losePower(1, 2, 3);
    startArchiver(cluster, archive);
    await load.nextStage();

    await load.stopAndCheck();
    await expectExactRestore(db, archive);
    expect(cluster.store(1).program.stderr).toContain('read ahead');
    expect(lostBytes).toBeGreaterThan(0);
    for (const store of cluster.stores) {
      expect(
        diskOf(store)
          .files()
          .filter(({ path }) => path.endsWith('.values')),
      ).not.toEqual([]);
    }
  },
);
