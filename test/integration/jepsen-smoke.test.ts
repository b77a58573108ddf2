/** Ten seconds of jepsen-lite with a killed store. `jepsen.test.ts` runs all workloads and faults in the long suite. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';

test('clients get right answers while a store is killed and restarted', { timeout: 300_000 }, async ({ signal }) => {
  ensureBuilt();
  using directory = new TemporaryDirectory();
  const load = ['--stores', '3', '--rate', '100', '--clients', '6', '--regions-max', '4', '--first-success', '2m'];
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['jepsen-lite/main.ts', '--dir', directory.path, ...load, '--duration', '10s', '--kill-every', '4s'],
    { signal },
  );
  expect(stdout).toMatch(/pass/i);
});
