/** The comparison of builds runs on real processes. No figure is judged. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';

test('a side with an archive is measured and profiled, and its copy is removed', async ({ signal, skip }) => {
  skip(process.platform !== 'linux', 'CPU times come from /proc');
  ensureBuilt();
  using directory = new TemporaryDirectory();
  const args =
    '.+archive --no-control --loads versioned-put --cache half --keys 1000 --regions 2 --warmup 10ms --duration 200ms';
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['bench/main.ts', 'builds', ...args.split(' '), '--dir', directory.path, '--profiles', directory.path],
    { signal, killSignal: 'SIGINT' },
  );
  expect(stdout).toMatch(/^\.\+archive( +[\d.]+){8}$/m);
  expect(readdirSync(join(directory.path, 'versioned-put-half/side-1')).toSorted()).toEqual(
    ['archiver', 'pd', 'store-1', 'store-2', 'store-3'].map((name) => `${name}.cpuprofile`),
  );
  expect(readdirSync(directory.path).filter((name) => name.startsWith('bench-'))).toEqual([]);
});
