/** Runs every benchmark that `docs/reference/benchmarks.md` cites, one after the other. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { print } from './report.ts';

const MAIN: string = fileURLToPath(new URL('main.ts', import.meta.url));

const MANUAL_COMMANDS: readonly string[] = [
  'table cache --peers etcd --duration 3s --warmup 3s --settle 9s',
  'table production --only-puts --warmup 18s --duration 5s --settle 9s',
  'table one-region --warmup 5s --duration 3s --settle 9s',
  'table affinity --warmup 4s --duration 4s --settle 9s',
  'table steady --warmup 3s --duration 3s --settle 9s',
  'table tracker --warmup 7s --duration 5s --settle 9s',
  'table tracker-table --warmup 7s --duration 5s --settle 9s',
  'builds . .+archive --loads get,put,versioned-put --no-control --warmup 10s --duration 10s',
  'builds . .+archive --loads transaction --no-control --warmup 30s --duration 15s',
  'builds . .+archive --loads transaction --no-control --warmup 10s --duration 10s --regions 1',
  'table hot-table --only-puts',
  'merges --rows 1000000 --regions 300 --settle 10s',
  'moves --settle 9s',
  'moves --settle 9s --repair',
  'failover killed frozen --rounds 3 --short --victims store',
  'failover killed frozen --rounds 3 --short --victims pd',
  'regions idle restart --warmup 60s --duration 20s',
  'timestamps',
  'placement --regions 20000 --stores 20 --minutes 1',
  'archive loss --disasters 3',
];

export function define(command: Command): void {
  command.action(() => {
    for (const line of MANUAL_COMMANDS) {
      print(`\n== ${line}`);
      const { status, signal } = spawnSync(process.execPath, [MAIN, ...line.split(' ')], { stdio: 'inherit' });
      if (status !== 0) {
        print(`== failed with ${signal ?? `exit code ${status}`}`);
        process.exitCode = 2;
      }
    }
  });
}
