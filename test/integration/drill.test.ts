/** The short form of the drill. It is also the test of `docs/operating/production.md`, whose commands it runs. */
import { execFile } from 'node:child_process';
import { expect } from 'vitest';
import { soakTest } from '../support/depth.ts';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';

soakTest(
  'the shop survives a year of operations on the cluster of the production page',
  { timeout: 900_000 },
  async ({ signal }) => {
    ensureBuilt();
    using directory = new TemporaryDirectory();
    // With the long timeout, a busy machine delays a request instead of failing it.
    const flags = ['--dir', directory.path, '--duration', '0s', '--rate', '4', '--replace', '1', '--timeout', '2m'];
    const { error, output } = await new Promise<{ error: unknown; output: string }>((resolve) => {
      const args = ['jepsen-lite/main.ts', 'drill', ...flags];
      execFile(process.execPath, args, { signal }, (cause, stdout, stderr) =>
        resolve({ error: cause, output: stderr + stdout }),
      );
    });
    expect(error, output).toBeNull();
    expect(output).toMatch(/ final audit .* [1-9]\d* orders audited.*\n[^]*\nverdict: pass\n$/);
  },
);
