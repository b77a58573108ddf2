/** The regions that an import or a restore splits ahead stay, however late their data comes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { MIB } from '../../src/base/units.ts';
import { prefix } from '../../src/index.ts';
import { startCluster } from '../../src/testing/index.ts';
import { numbered } from '../support/stubs.ts';
import { braid, ensureBuilt, Program, TemporaryDirectory, waitFor } from './cluster.ts';

const ROWS = 9_000;
const STEP_MS = 25;

/**
 * Lets the program run while this thread, and thus the cluster, is blocked. The program gets at most one round of answers
 * in each step, so it cannot finish its load between two checks of the test.
 */
function step(program: Program): void {
  program.child.kill('SIGCONT');
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STEP_MS);
  program.child.kill('SIGSTOP');
}

test('a stalled import and restore keep their regions, and release only their own ranges', async () => {
  ensureBuilt();
  using directory = new TemporaryDirectory();
  await using cluster = await startCluster({
    stores: 1,
    replicas: 1,
    placement: { splitMergeIntervalMs: 500, regionMaxSizeBytes: 2 * MIB, mergeSourceSizeMaxBytes: MIB / 4 },
    raftstore: { regionMaxSizeBytes: 2 * MIB, regionSplitSizeBytes: MIB },
  });
  const [admin, db] = [await cluster.admin(), await cluster.connect()];
  const pd = ['--pd', cluster.pd.join()];
  const starts = async (under: string): Promise<string[]> =>
    (await admin.regions()).regions.map(({ range }) => fromUtf8(range.start)).filter((key) => key.startsWith(under));
  const splitAt = async (key: string): Promise<void> => {
    const made = await waitFor('a split', async () =>
      admin.splitRegion((await admin.region({ key })).region.id, [key]),
    );
    await admin.waitOperator(made.type === 'started' ? made.operator.id : expect.unreachable());
  };

  async function stall(args: readonly string[], under: string, reason: string): Promise<void> {
    await admin.setSwitch('merge-checker', true);
    const program = new Program([...args, '--concurrency', '1', ...pd]);
    try {
      await waitFor('the splits', async () => (step(program), (await starts(under)).length > 2), 90_000);
      const planned = await starts(under);
      expect(await admin.keptRanges()).toMatchObject([{ name: 'mine' }, { reason }]);
      // This boundary is younger and not kept. Once it is gone, the checker has had its chance at the others.
      await splitAt('a');
      await waitFor('a merge', async () => (await starts('a')).length === 0);
      expect(await starts(under)).toEqual(expect.arrayContaining(planned));
      const ids = await Promise.all(planned.slice(-2).map(async (key) => (await admin.region({ key })).region.id));
      const explained = await braid(['ctl', 'explain', 'merge', ...ids.map(String), ...pd]);
      expect(explained.stdout).toMatch(new RegExp(`BoundaryKept.* until 2\\S+: ${reason}`));
      // The load ends before the next report of sizes, so PD would merge the regions that the backup must record.
      await admin.setSwitch('merge-checker', false);
      program.child.kill('SIGCONT');
      expect(await program.ended).toMatchObject({ code: 0 });
    } finally {
      await program.kill();
    }
    expect((await db.count(prefix(under))).keys).toBe(ROWS);
    expect(await admin.keptRanges()).toMatchObject([{ name: 'mine' }]);
  }

  const kept = await braid([
    'ctl',
    'region',
    'keep',
    'mine',
    '--start',
    'j',
    '--end',
    'k',
    '--for',
    '1h',
    '-o',
    'json',
    ...pd,
  ]);
  expect(JSON.parse(kept.stdout).items).toMatchObject([{ name: 'mine', startKey: 'j', endKey: 'k' }]);
  await splitAt('j');
  const [file, backup] = [join(directory.path, 'rows.csv'), join(directory.path, 'backup')];
  writeFileSync(file, `key,value\n${numbered(ROWS, (i) => `k/${10_000 + i},${'v'.repeat(1_000)}\n`).join('')}`);
  await stall(['import', file, '--key-column', 'key', '--batch', '20'], 'k/', 'import of a large file');
  expect(await braid(['backup', backup, ...pd])).toMatchObject({ code: 0 });
  await stall(['restore', backup, '--prefix', 'k/', '--to-prefix', 'r/'], 'r/', 'restore of a backup');
  await admin.setSwitch('merge-checker', true);
  expect(await braid(['ctl', 'region', 'release', 'mine', ...pd])).toMatchObject({ code: 0 });
  await waitFor('the merge of the released boundary', async () => (await starts('j')).length === 0);
});
