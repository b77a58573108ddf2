/** The harness for real processes: a run with faults of every kind, and that nothing stays behind however a run ends. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { hasLedger } from '../../jepsen-lite/cluster/disk.ts';
import { readRecord } from '../../jepsen-lite/run/record.ts';
import { firstInCi } from '../support/depth.ts';
import { ensureBuilt, TemporaryDirectory, waitFor } from './cluster.ts';

/** A run goes on until each fault has had its effect, which takes long on a busy machine. */
const RUN_LIMIT_MS = 900_000;
const LIGHT = ['--rate', '100', '--clients', '6', '--regions-max', '4', '--first-success', '2m'];
const hasProc = existsSync('/proc/self/cmdline');

let parent: TemporaryDirectory;
let child: ChildProcess;
let ended: Promise<unknown>;
let output: string;

beforeEach(() => {
  ensureBuilt();
  parent = new TemporaryDirectory();
});

afterEach(async () => {
  child.kill('SIGTERM');
  await ended;
  parent[Symbol.dispose]();
});

/** Resolves with its exit code, once the conductor has ended, too. */
function jepsen(...args: readonly string[]): Promise<unknown> {
  output = '';
  child = spawn(process.execPath, ['jepsen-lite/main.ts', '--dir', parent.path, ...args]);
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on('data', (text) => {
      output += String(text);
    });
  }
  ended = once(child, 'close').then(() => child.exitCode);
  return ended;
}

const runDirectory = (): string => parent.join(readdirSync(parent.path)[0] ?? '');

/** Processes that have the directory of this test and the word among their arguments. */
const processes = (word = ''): number[] =>
  (hasProc ? readdirSync('/proc') : []).map(Number).filter((pid) => {
    try {
      const line = readFileSync(`/proc/${pid}/cmdline`, 'utf8');
      return line.includes(parent.path) && line.includes(word);
    } catch {
      return false;
    }
  });

async function expectNothingLeft(): Promise<void> {
  await waitFor('all processes to be gone', () => processes().length === 0);
  expect(readdirSync(runDirectory())).not.toContain('data');
}

test('every workload gets right answers under faults of processes, links, disks, clocks and people', {
  timeout: RUN_LIMIT_MS,
}, async () => {
  const faults = [
    'kill',
    'pause-leader',
    'cut',
    'reset-clients',
    'clock-jump',
    'kill-pd',
    'maintenance',
    'restart',
    'kill-consumer',
    'kill-client',
  ];
  if (hasLedger()) {
    faults.push('power-all', 'sync-fails');
  } else {
    process.stderr.write('skipped: faults of disks need Linux and a C compiler\n');
  }
  const code = await jepsen(
    ...LIGHT,
    '--duration',
    '80s',
    '--every',
    '60s',
    '--workload',
    'all',
    '--fault',
    faults.join(),
  );
  expect(code, output).toBe(0);
  await expectNothingLeft();

  // One more answer, which nobody can have been given.
  const directory = runDirectory();
  const { i, t } = readRecord(directory).events.at(-1) as { i: number; t: number };
  for (const event of [
    { i: i + 1, type: 'invoke', request: { f: 'get', key: 'register/0000/k9' } },
    { i: i + 2, type: 'ok', response: { f: 'get', value: 'never written' } },
  ]) {
    appendFileSync(join(directory, 'history.jsonl'), `${JSON.stringify({ ...event, t, process: 1_000_000 })}\n`);
  }
  expect(await jepsen('--recheck', directory), output).toBe(1);
  expect(readFileSync(join(directory, 'report.html'), 'utf8')).toContain('Operations on register/0000/k9');
});

// Only Linux shows the processes in /proc.
test.runIf(hasProc).each(
  firstInCi<[string, string, number | null]>(1, [
    ['SIGINT', 'main.ts', 130],
    ['SIGKILL', 'main.ts', null],
    ['SIGKILL', 'conductor.ts', 5],
    ['SIGKILL', 'main.ts and conductor.ts', null],
  ]),
)('%s of %s leaves nothing behind, not even a store that stands still', async (signal, victim, code) => {
  const run = jepsen(...LIGHT, '--stores', '3', '--kill-every', '0s');
  const store = await waitFor('the last store', () => processes('store-3')[0], 120_000);
  process.kill(store, 'SIGSTOP');
  const pids = victim.split(' and ').map((name) => (name === 'main.ts' ? child.pid : processes(name)[0]) as number);
  if (pids.length > 1) {
    // Neither gets the time to clean up after the other.
    process.kill(pids[0] as number, 'SIGSTOP');
  }
  pids.toReversed().forEach((pid) => process.kill(pid, signal));
  expect(await run, output).toBe(code);
  await expectNothingLeft();
});
