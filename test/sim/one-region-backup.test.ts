/** Backups and archives show a transaction within one region entirely or not at all, although its region stays plain. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { createBackup, restoreArchive, restoreBackup } from '../../src/backup/index.ts';
import { fromUtf8, utf8 } from '../../src/base/bytes.ts';
import { ServerRefusedError } from '../../src/client/core/errors.ts';
import { RegionData } from '../../src/client/kv/region-data.ts';
import { TxnCalls } from '../../src/client/txn/calls.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { fill, numbersOf } from '../support/txn-progress.ts';
import { ArchiveSite } from './archive-site.ts';
import { CalmCluster } from './calm-cluster.ts';

const KEYS = ['g/a/1', 'g/z/1'];
/** A backup reads each prefix separately, even if one region holds both. */
const OPTIONS = { prefixes: ['g/a/', 'g/z/'], documents: false, concurrency: 1 };

const commit = ({ db }: CalmCluster, keys: readonly string[]) =>
  numbersOf(db).transaction((tx) => keys.forEach((key) => tx.put(key, 2)));

const split = async (calm: CalmCluster, key: string) =>
  calm.carryOut(calm.admin.splitRegion((await calm.region(key)).id, [utf8(key)]));

const merge = async (calm: CalmCluster, source: string, target: string) =>
  calm.carryOut(
    calm.admin.mergeRegions({ source: (await calm.region(source)).id, target: (await calm.region(target)).id }),
  );

/** Runs a step once, when a backup has read the first prefix and not yet the second. */
function betweenReads(step: () => Promise<unknown>): void {
  // oxlint-disable-next-line typescript/unbound-method
  const { read } = RegionData.prototype;
  const spy = vi.spyOn(RegionData.prototype, 'read').mockImplementation(async function (this: RegionData, ...args) {
    if (fromUtf8(args[0].start) === 'g/z/') {
      spy.mockRestore();
      await step();
    }
    return read.apply(this, args);
  });
  onTestFinished(() => spy.mockRestore());
}

/** Returns whether the backup is as of one timestamp, and the values that it restores. */
async function backUp({ db }: CalmCluster, store = new MemoryObjectStore()): Promise<unknown[]> {
  const { consistentAt } = await createBackup(db, store, OPTIONS);
  await restoreBackup(db, store, { toPrefix: '~', documents: false });
  return [consistentAt !== undefined, ...(await numbersOf(db).getMany(KEYS.map((key) => `~${key}`)))];
}

/** Both keys have the value 1, and are in the region that begins at c. */
const scenario = (script: (calm: CalmCluster) => Promise<void>) =>
  CalmCluster.run(
    ['c', 'x'],
    async (calm) => {
      await fill(numbersOf(calm.db), KEYS);
      await script(calm);
    },
    { redirectsSdk: false },
    { limitMs: 600_000 },
  );

test.each<[string, (calm: CalmCluster) => Promise<unknown>]>([
  ['the backup takes two more minutes', (calm) => calm.sleep(120_000)],
  ['its region splits before the first prefix', (calm) => split(calm, 'g/')],
])('a backup starts again after a transaction, also if %s', (_, afterwards) =>
  scenario(async (calm) => {
    betweenReads(async () => {
      await commit(calm, KEYS);
      await afterwards(calm);
    });
    expect(await backUp(calm)).toEqual([true, 2, 2]);
  }),
);

test('a backup starts again after a transaction between a merge and a split that restores the boundary', () =>
  scenario(async (calm) => {
    betweenReads(async () => {
      await merge(calm, 'a', 'c');
      await commit(calm, KEYS);
      await split(calm, 'c');
    });
    expect(await backUp(calm)).toEqual([true, 2, 2]);
  }));

test('a backup is not resumed after a transaction and a split', () =>
  scenario(async (calm) => {
    const store = new MemoryObjectStore();
    betweenReads(() => Promise.reject(new ServerRefusedError('no')));
    await expect(createBackup(calm.db, store, OPTIONS)).rejects.toThrow('no');
    await commit(calm, KEYS);
    await split(calm, 'g/');
    expect(await backUp(calm, store)).toEqual([true, 2, 2]);
  }));

test.each<[string, (calm: CalmCluster) => Promise<unknown>]>([
  ['a transaction in an earlier region', (calm) => commit(calm, ['a', 'b'])],
  ['a split without transactions', (calm) => split(calm, 'g/')],
])('a backup needs no timestamp after %s', (_, step) =>
  scenario(async (calm) => {
    betweenReads(() => step(calm));
    expect(await backUp(calm)).toEqual([false, 1, 1]);
  }),
);

test('an archive makes no restore point of a mark that divides a transaction', () =>
  ArchiveSite.run(async (site) => {
    const { calm } = site;
    const keys = ['k/1', 'k/5'];
    const points: number[] = [];
    site.start({ keepMs: 60_000, onEvent: (event) => void (event.type === 'point' && points.push(event.untilMs)) });
    await site.expectCaughtUp();
    let committedMs = Infinity;
    // The first region has answered for the mark, and the second answers after they have merged and committed.
    // oxlint-disable-next-line typescript/unbound-method
    const { sendToRegion } = TxnCalls.prototype;
    const spy = vi.spyOn(TxnCalls.prototype, 'sendToRegion');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(async function (this: TxnCalls, ...args) {
      const [request] = args;
      if (request.type === 'resolved-ts' && fromUtf8(request.range.start) === 'k/3') {
        spy.mockRestore();
        await merge(calm, 'k/1', 'k/5');
        await commit(calm, keys);
        committedMs = site.nowMs;
      }
      return sendToRegion.apply(this, args);
    });
    await calm.until(async () => points.some((ms) => ms > committedMs - 20));
    const workspace = { store: new MemoryObjectStore(), memoryBytes: Infinity };
    const to = points.find((ms) => ms > committedMs - 20)!;
    await restoreArchive(calm.db, site.open(), { to, toPrefix: '~', exact: true }, workspace);
    expect(await numbersOf(calm.db).getMany(keys.map((key) => `~${key}`))).toEqual([2, 2]);
  }));
