/** An archive shows a transaction within one region entirely or not at all, although its region stays plain. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { restoreArchive } from '../../src/backup/index.ts';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { TxnCalls } from '../../src/client/txn/calls.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { numbersOf } from '../support/txn-progress.ts';
import { ArchiveSite } from './archive-site.ts';
import type { CalmCluster } from './calm-cluster.ts';

const commit = ({ db }: CalmCluster, keys: readonly string[]) =>
  numbersOf(db).transaction((tx) => keys.forEach((key) => tx.put(key, 2)));

const merge = async (calm: CalmCluster, source: string, target: string) =>
  calm.carryOut(
    calm.admin.mergeRegions({ source: (await calm.region(source)).id, target: (await calm.region(target)).id }),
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
