/**
 * A cluster of the last release is upgraded while its archiver runs, and while its SDK and this one run transactions. The test is
 * skipped with a notice without that package.
 */
import { createRequire } from 'node:module';
import { expect, test } from 'vitest';
import * as current from '../../src/index.ts';
import { numbered } from '../support/stubs.ts';
import { expectExactRestore, nextPoint, startArchiver } from './archiving.ts';
import { TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';
import { unpackLastRelease } from './last-release.ts';

const LIMIT_MS = 90_000;

test('no transaction of either SDK fails, is lost or is applied twice', { timeout: 600_000 }, async ({ skip }) => {
  using unpacked = new TemporaryDirectory();
  const main = unpackLastRelease(unpacked, skip);
  await using cluster = await TestCluster.start({ main });
  await cluster.waitReplicated(3);
  const open = async ({ connect, json, utf8 }: typeof current) =>
    (await connect({ pd: cluster.pdAddress, timeoutMs: LIMIT_MS })).withCodec({ key: utf8, value: json<number>() });
  await using old = await open(createRequire(main)('../index.js') as typeof current);
  await using db = await open(current);
  await ctl(cluster, 'region', 'split', String((await db.regions(current.all()))[0]!.id), '--key', 'm', '--wait');
  const [archive, raw] = [unpacked.join('archive'), await cluster.client({ timeoutMs: LIMIT_MS })];
  const oldArchiver = startArchiver(cluster, archive);
  await nextPoint(raw, archive);

  // The first body commits its primary last. The second one commits a scan in one phase.
  const bodies = [
    async (tx: current.Transaction<string, number>) => {
      const [left = 0, right = 0] = await tx.getMany(['a', 'x']);
      tx.put('a', left + 1);
      tx.put('x', right + 1);
    },
    async (tx: current.Transaction<string, number>, worker: number) => {
      const { keys } = await tx.count(current.prefix('log/'));
      tx.put(`log/${worker}/${keys}`, keys);
    },
  ] as const;
  const commits = [0, 0, 0, 0];
  const stop = new AbortController();
  const workers = Promise.all(
    numbered(4, async (worker) => {
      while (!stop.signal.aborted && commits[worker]! < 100_000) {
        await (worker < 2 ? old : db).transaction((tx) => bodies[worker % 2]!(tx, worker));
        commits[worker]!++;
        // Without a pause, the inserts of one worker would keep the other from ever committing.
        await new Promise((done) => setTimeout(done, 50));
      }
    }),
  );
  const progress = (before = [...commits]) =>
    Promise.race([
      workers,
      waitFor('more commits', () => commits.every((count, i) => count >= before[i]! + 5), LIMIT_MS),
    ]);
  try {
    await progress();
    cluster.main = undefined;
    await cluster.pdMember(1).kill('SIGTERM');
    await cluster.startPdMember(1);
    for (const number of [1, 2, 3]) {
      await progress();
      await cluster.store(number).stop();
      await cluster.store(number).start();
    }
    await progress();
    await nextPoint(raw, archive);
    expect(await oldArchiver.kill('SIGTERM')).toMatchObject({ code: 0 });
    startArchiver(cluster, archive);
    await progress();
  } finally {
    stop.abort();
    await workers;
  }
  expect(await db.getMany(['a', 'x'])).toEqual(numbered(2, () => commits[0]! + commits[2]!));
  const log = await db.scan(current.prefix('log/')).toArray();
  expect(log.map(({ value }) => value).sort((a, b) => a - b)).toEqual(numbered(commits[1]! + commits[3]!, (i) => i));

  await expectExactRestore(raw, archive);
});
