/** The benchmark table runs on real processes, saves its rows, and reuses its data. No figure is judged. */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';

interface Row {
  readonly text: string;
  readonly errors?: number;
}

test('the table loads its data once, and prints and saves every row of its parts', async ({ signal }) => {
  ensureBuilt();
  using directory = new TemporaryDirectory();
  const flags = '--keys 1000 --peers level --rounds 1 --warmup 10ms --duration 200ms --settle 10ms'.split(' ');
  const table = (...args: string[]): Promise<{ stdout: string; stderr: string }> =>
    promisify(execFile)(process.execPath, ['bench/main.ts', 'table', ...args, ...flags, '--dir', directory.path], {
      signal,
      killSignal: 'SIGINT',
    });
  const { stdout, stderr } = await table('peers', 'tracker');
  expect(stderr).toMatch(/loading .*braid-1000x1024/);
  expect((await table('prepare', 'braid')).stderr).not.toContain('loading');
  const results = join(directory.path, 'results');
  const rows = readdirSync(results).flatMap(
    (name) => (JSON.parse(readFileSync(join(results, name), 'utf8')) as { rows: Row[] }).rows,
  );
  expect(rows.map(({ text }) => text)).toEqual(
    expect.arrayContaining(['tracker, share of plain commits', 'scans, 64 clients, against bare LevelDB']),
  );
  expect(rows.filter(({ text, errors = 0 }) => errors > 0 || !stdout.includes(text))).toEqual([]);
}, 240_000);
