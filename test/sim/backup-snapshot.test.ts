/** A backup is as of one timestamp, releases each region after its copy, and can be resumed while the cluster holds that timestamp. */
import { expect, test } from 'vitest';
import { type BackupEvent, type BackupOptions, createBackup, restoreBackup } from '../../src/backup/index.ts';
import { ServerRefusedError } from '../../src/client/core/errors.ts';
import { longTest } from '../support/depth.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { fill, numbersOf } from '../support/txn-progress.ts';
import { CalmCluster } from './calm-cluster.ts';

/** Each key is in a region of its own, and has the value 1. */
const KEYS = ['k/a', 'k/h', 'k/x'];

class Site {
  readonly calm: CalmCluster;
  readonly store = new MemoryObjectStore();
  readonly events: BackupEvent[] = [];

  constructor(calm: CalmCluster) {
    this.calm = calm;
  }

  /** `step` runs when the first region has been read. */
  backUp(step?: () => Promise<unknown>, options: BackupOptions = {}) {
    let pages = 0;
    return createBackup(this.calm.db, this.store, {
      prefixes: ['k/'],
      concurrency: 1,
      ...options,
      onEvent: async (event) => {
        if (event.type !== 'progress' && event.type !== 'phase-ended') {
          this.events.push(event);
        } else if (event.type === 'progress' && ++pages === 2) {
          await step?.();
        }
      },
    });
  }

  async interrupt(): Promise<void> {
    await expect(this.backUp(() => Promise.reject(new ServerRefusedError('no')))).rejects.toThrow('no');
    expect(this.events.splice(0)).toEqual([{ type: 'unfinished', isResumable: true }]);
  }

  async overwrite(): Promise<void> {
    for (const key of KEYS) {
      await numbersOf(this.calm.db).put(key, 2);
    }
  }

  async restored(): Promise<unknown[]> {
    await restoreBackup(this.calm.db, this.store, { toPrefix: '~', documents: false });
    return numbersOf(this.calm.db).getMany(KEYS.map((key) => `~${key}`));
  }

  async merge(source: string, target: string): Promise<void> {
    const { calm } = this;
    const ids = { source: (await calm.region(source)).id, target: (await calm.region(target)).id };
    await calm.carryOut(calm.admin.mergeRegions(ids));
  }

  /** Waits until the regions are versioned for these reasons, which takes far less time than the garbage collection would. */
  async expectVersioning(expected: string): Promise<void> {
    const reasons = async () =>
      (await this.calm.admin.regions()).regions.map(({ versionedFor }) => versionedFor ?? 'plain').join();
    for (let tries = 0; tries < 20 && (await reasons()) !== expected; tries++) {
      await this.calm.sleep(100);
    }
    expect(await reasons()).toBe(expected);
  }

  async safePoints(): Promise<number> {
    return (await this.calm.admin.transactions.status()).services.length;
  }
}

const scenario = (script: (site: Site) => Promise<void>) =>
  CalmCluster.run(
    ['k/g', 'k/m'],
    async (calm) => {
      await fill(numbersOf(calm.db), KEYS);
      await script(new Site(calm));
    },
    { redirectsSdk: false },
    { limitMs: 1_200_000 },
  );

test('plain writes during a backup are not in it, and each region is released after its copy', () =>
  scenario(async (site) => {
    await site.backUp(async () => {
      await site.overwrite();
      await site.expectVersioning('plain,backup,backup');
    });
    await site.expectVersioning('plain,plain,plain');
    expect([await site.restored(), await site.safePoints()]).toEqual([[1, 1, 1], 0]);
  }));

test('a region is not released while it holds another prefix of the backup', () =>
  scenario(async (site) => {
    await site.merge('k/h', 'k/x');
    const prefixes = ['k/h', 'k/i', 'k/x'];
    await numbersOf(site.calm.db).put('k/i', 1);
    await site.backUp(
      async () => {
        await site.calm.sleep(500);
        await site.overwrite();
      },
      { prefixes },
    );
    expect(await site.restored()).toEqual([undefined, 1, 1]);
  }));

test('a region is not released after it has merged with one that is still needed', () =>
  scenario(async (site) => {
    await site.backUp(async () => {
      await site.merge('k/x', 'k/h');
      await site.overwrite();
      site.store.before = () => site.calm.sleep(500);
    });
    expect(await site.restored()).toEqual([1, 1, 1]);
  }));

const resumeAfter = (pauseMs: number) =>
  scenario(async (site) => {
    await site.interrupt();
    const { revision } = await numbersOf(site.calm.db).put('k/x', 3, { details: true });
    await site.overwrite();
    await site.calm.sleep(pauseMs);
    const { files } = await site.backUp();
    expect(site.events).toMatchObject([{ type: 'resumed', files: 1 }]);
    expect(files.map((file) => file.revision < revision!)).toEqual([true, true, true]);
    await site.expectVersioning('plain,plain,plain');
    expect([await site.restored(), await site.safePoints()]).toEqual([[1, 1, 1], 0]);
  });

test('a backup is resumed at its timestamp, with a position from before that', () => resumeAfter(20_000));

longTest('a backup is still resumed after nine minutes', () => resumeAfter(540_000));

longTest('a backup starts again when its safe point has expired, and the regions have become plain', () =>
  scenario(async (site) => {
    await site.interrupt();
    await site.overwrite();
    await site.calm.sleep(700_000);
    await site.expectVersioning('plain,plain,plain');
    await site.backUp();
    expect([site.events.map(({ type }) => type), await site.restored()]).toEqual([['restarted'], [2, 2, 2]]);
  }),
);

test('a backup starts again if a region that it has released lacks its file', () =>
  scenario(async (site) => {
    await site.interrupt();
    site.store.before = ({ type, name }) =>
      type === 'create' && name === 'manifest.json' ? Promise.reject(new ServerRefusedError('no')) : undefined;
    await expect(site.backUp()).rejects.toThrow('no');
    site.store.before = () => {};
    await site.expectVersioning('plain,plain,plain');
    await site.store.remove('range-000001.braid');
    await site.overwrite();
    site.events.length = 0;
    await site.backUp();
    expect(site.events.map(({ type }) => type)).toEqual(['resumed', 'restarted']);
    expect([await site.restored(), await site.safePoints()]).toEqual([[2, 2, 2], 0]);
  }));

test('a backup starts again if values were replaced after its safe point was released', () =>
  scenario(async (site) => {
    const { admin } = site.calm;
    // A new leader of PD keeps all old values at first.
    await site.calm.sleep(20_000);
    await site.interrupt();
    await site.calm.sleep(8_000);
    const [service] = (await admin.transactions.status()).services;
    await admin.transactions.release(service!.id);
    await site.overwrite();
    await site.backUp();
    expect([site.events.at(-1)?.type, await site.restored()]).toEqual(['restarted', [2, 2, 2]]);
  }));

test('a running backup makes no claim, which would outlast a killed process and the release of its safe point', () =>
  scenario(async ({ calm: { admin }, store }) => {
    const claimed: boolean[] = [];
    store.before = ({ type, name }) => {
      if (type === 'create' && name.startsWith('range-')) {
        claimed.push(admin.core.timestamps.readers.isClaimed);
      }
    };
    await createBackup(admin, store, { prefixes: ['k/'] });
    expect(claimed).toEqual([false, false, false]);
  }));

test('a region whose checkpoint has failed is not released, so the backup can be resumed', () =>
  scenario(async (site) => {
    await site.interrupt();
    site.store.before = ({ type, name }) =>
      type === 'create' && name.startsWith('unfinished-') ? Promise.reject(new ServerRefusedError('no')) : undefined;
    await expect(site.backUp()).rejects.toThrow('no');
    site.store.before = () => {};
    await site.calm.sleep(1_000);
    await site.overwrite();
    await site.backUp();
    expect(await site.restored()).toEqual([1, 1, 1]);
  }));

test('a backup that fails before its first file, or in a tar archive, leaves nothing behind', () =>
  scenario(async (site) => {
    const refuse = () => Promise.reject(new ServerRefusedError('no'));
    site.store.before = ({ name }) => (name.startsWith('range-') ? refuse() : undefined);
    await expect(site.backUp()).rejects.toThrow('no');
    await expect(createBackup(site.calm.db, { tar: refuse })).rejects.toThrow('no');
    await site.expectVersioning('plain,plain,plain');
    expect([site.events, await site.safePoints()]).toEqual([[{ type: 'unfinished', isResumable: false }], 0]);
  }));
