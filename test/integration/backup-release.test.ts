/** Backups pass between the last release and this version in both directions. Skipped with a notice without that package. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { createBackup } from '../../src/backup/index.ts';
import { all } from '../../src/index.ts';
import { numbered } from '../support/stubs.ts';
import { braid, Program, TemporaryDirectory, TestCluster, waitFor } from './cluster.ts';
import { ctl } from './ctl.ts';

const PACKAGE = process.env['BRAID_TEST_LAST_RELEASE'] ?? '../shared/compat/f8006f4a/braidkv-0.15.0.tgz';

test('the last release reads new backups with the same output, and its interrupted backup is resumed', {
  timeout: 300_000,
}, async ({ skip }) => {
  skip(!existsSync(PACKAGE), 'there is no released package; name one with BRAID_TEST_LAST_RELEASE');
  using unpacked = new TemporaryDirectory();
  execFileSync('tar', ['-xzf', PACKAGE, '-C', unpacked.path, '--strip-components=1']);
  symlinkSync(resolve('node_modules'), unpacked.join('node_modules'));
  const main = unpacked.join('dist', 'cli', 'main.js');
  await using cluster = await TestCluster.start({ stores: 1 });
  const db = await cluster.client({ timeoutMs: 60_000 });
  const flags = ['--pd', cluster.pdAddress, '--timeout', '1m'];
  const run = async (version: 'old' | 'new', ...args: string[]) => {
    const { code, stdout, stderr } = await braid([...args, ...flags, '-o', 'json'], version === 'old' ? { main } : {});
    return { code, stderr, document: { ...(JSON.parse(stdout) as object), elapsedMs: 0 } };
  };
  const content = async () =>
    (await db.scan(all()).toArray()).map(({ key, value }) =>
      [key, value].map((bytes) => Buffer.from(bytes).toString()),
    );
  await db.put('a', 'first');
  await db.writeMany(numbered(50, (i) => ({ type: 'put' as const, key: `n${i}`, value: `${i}`.repeat(20_000) })));
  await ctl(cluster, 'region', 'split', String((await db.regions(all()))[0]!.id), '--key', 'm', '--wait');
  const saved = await content();

  // The rate keeps the old program in the second region for half a minute.
  const dir = unpacked.join('backup');
  const interrupted = new Program(['backup', dir, '--concurrency', '1', '--rate', '64KiB', ...flags], { main });
  try {
    await waitFor('the first file', () => existsSync(unpacked.join('backup', 'unfinished-000001.jsonl')), 60_000);
  } finally {
    await interrupted.kill('SIGKILL');
  }
  await db.put('n0', 'after the timestamp');
  expect(await run('new', 'backup', dir)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('resuming the backup') as string,
  });

  for (const args of [
    ['backup', 'verify', dir],
    ['restore', dir, '--dry-run'],
    ['restore', dir, '--dry-run', '--on-conflict', 'replace', '--prefix', 'n', '--to-prefix', 'x'],
  ]) {
    expect(await run('new', ...args)).toEqual(await run('old', ...args));
  }
  await db.deleteRange(all());
  expect(await run('old', 'restore', dir)).toMatchObject({ code: 0 });
  expect(await content()).toEqual(saved);

  const parts: Uint8Array[] = [];
  await createBackup(db, { tar: async (bytes) => void parts.push(bytes) });
  const archive = unpacked.join('monday.tar');
  writeFileSync(archive, Buffer.concat(parts));
  await db.deleteRange(all());
  execFileSync(process.execPath, [main, 'restore', '-', ...flags], { input: readFileSync(archive) });
  expect(await content()).toEqual(saved);
  expect(await run('new', 'restore', archive)).toMatchObject({ code: 0, document: { same: saved.length } });
});
