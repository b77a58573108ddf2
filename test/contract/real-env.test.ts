/** How a process stops, seen from outside: exit codes, flushed log lines, and deaths without any cleaning up. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { bundled } from '../../scripts/bundled-program.ts';
import { EXIT_CODE_BUG, EXIT_CODE_STORAGE } from '../../src/base/assert.ts';

const CHILD = await bundled('test/support/env-child.ts');
const AS_PROCESS_ONE = ['--user', '--map-root-user', '--pid', '--fork', '--kill-child', '--mount-proc'];
const hasNamespaces = spawnSync('unshare', [...AS_PROCESS_ONE, 'true']).status === 0;

describe('realEnv', () => {
  let root: string;

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'braid-env-'));
  });

  afterEach(() => rm(root, { recursive: true, force: true }));

  async function run(way: string) {
    const logFile = join(root, 'logs', 'env.log');
    const child = spawn(process.execPath, [CHILD, way, logFile], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    const end = await new Promise<{ code: number | null; signal: string | null }>((resolve) => {
      child.on('close', (code, signal) => resolve({ code, signal }));
    });
    const lines = (await readFile(logFile, 'utf8')).trim().split('\n');
    return { ...end, output, log: lines.map((line) => JSON.parse(line) as Record<string, unknown>) };
  }

  test('stops with the code for bugs and has written down why', async () => {
    const { code, log } = await run('bug');
    expect(code).toBe(EXIT_CODE_BUG);
    expect(log[0]).toMatchObject({ level: 'info', store: 1, message: 'started', nested: { list: [1] } });
    expect(log.at(-1)).toMatchObject({ level: 'error', kind: 'bug', reason: 'two leaders' });
    expect(log.at(-1)?.['cause']).toMatchObject({ type: 'Error', message: 'the cause' });
  });

  test('stops with the code for storage faults', async () => {
    const { code, log } = await run('storage');
    expect(code).toBe(EXIT_CODE_STORAGE);
    expect(log.at(-1)).toMatchObject({ kind: 'storage', reason: 'disk' });
  });

  test.each([
    ['uncaught', 'nobody catches this'],
    ['unhandled', 'nobody handles this'],
  ])('counts an %s failure as a bug', async (way, message) => {
    const { code, log } = await run(way);
    expect(code).toBe(EXIT_CODE_BUG);
    expect(log.at(-1)?.['cause']).toMatchObject({ message });
  });

  test('ends although a thread hangs on a disk, and tells its parent the code', async () => {
    const pipe = join(root, 'pipe');
    expect(spawnSync('mkfifo', [pipe]).status).toBe(0);
    const child = spawn(process.execPath, [CHILD, 'stuck', join(root, 'env.log'), pipe], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    const told: unknown[] = [];
    child.on('message', (message) => told.push(message));
    const signal = await new Promise((resolve) => {
      child.on('exit', (_, name) => resolve(name));
    });
    expect(signal).toBe('SIGKILL');
    expect(told).toEqual([{ type: 'ending', code: EXIT_CODE_STORAGE }]);
  });

  // Not every system lets a user create namespaces.
  test.runIf(hasNamespaces)(
    'ends with its code also as process 1, which cannot be killed from inside',
    async () => {
      const pipe = join(root, 'pipe');
      expect(spawnSync('mkfifo', [pipe]).status).toBe(0);
      const command = [process.execPath, CHILD, 'stuck', join(root, 'env.log'), pipe];
      const options = { stdio: 'ignore', timeout: 25_000, killSignal: 'SIGKILL' } as const;
      const [code] = await once(spawn('unshare', [...AS_PROCESS_ONE, ...command], options), 'exit');
      expect(code).toBe(EXIT_CODE_STORAGE);
    },
    30_000,
  );

  test('is not kept alive by timers once its clock was stopped', async () => {
    const { code } = await run('timer');
    expect(code).toBe(0);
  });

  test('dies at a crash point without running exit handlers, but with its log', async () => {
    const { signal, output, log } = await run('failpoint');
    expect(signal).toBe('SIGKILL');
    expect(output).toBe('');
    expect(log.at(-1)).toMatchObject({ message: 'started' });
  });
});
