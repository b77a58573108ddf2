import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { EXIT_CODE_STORAGE } from '../../../src/base/assert.ts';
import type { App } from '../../../src/cli/command.ts';
import { assignments, runReported } from '../../../src/cli/run/frame.ts';
import { CorruptionError, EngineOpenError } from '../../../src/env/engine.ts';
import { MemberRemovedError } from '../../../src/pd/pd-member.ts';
import { DirectoryClusterMismatchError, IDENT_FILE, readIdentFile } from '../../../src/server/data-dir.ts';
import { StoreRemovedError } from '../../../src/server/pd-client.ts';

function fakeApp(): { readonly app: App; readonly stderr: string[] } {
  const stderr: string[] = [];
  const sink = (lines: string[]) => ({
    write: (data: string | Uint8Array) => {
      lines.push(String(data));
      return Promise.resolve();
    },
    isTerminal: false,
    columns: 0,
  });
  const io = { stderr: sink(stderr), stdout: sink([]), signal: new AbortController().signal, env: {} };
  return { app: { io, exitCode: 0 } as unknown as App, stderr };
}

/** Returns the exit codes without and with `--supervised`. */
const codesOf = (run: () => Promise<unknown>): Promise<number[]> =>
  Promise.all(
    [false, true].map((isSupervised) => runReported(fakeApp().app, 'run', () => run().then(() => 0), isSupervised)),
  );

describe('server commands', () => {
  test('an error is three lines and exit code 1', async () => {
    const { app, stderr } = fakeApp();
    const code = await runReported(app, 'run the store', () =>
      Promise.reject(new EngineOpenError('it is locked', 'stop the other')),
    );
    expect(code).toBe(1);
    expect(stderr.join('')).toBe(
      'error: cannot run the store\nwhy:   it is locked (EngineOpen)\nnext:  stop the other\n',
    );
  });

  test('damage found at the start has the exit code of damage found later', async () => {
    const { app } = fakeApp();
    expect(await runReported(app, 'run the store', () => Promise.reject(new CorruptionError('bad bits', {})))).toBe(
      EXIT_CODE_STORAGE,
    );
  });

  test.each([
    ['a removed store', 78, new StoreRemovedError(1)],
    ['a removed PD member', 78, new MemberRemovedError('pd1')],
    ['a corrupt database', 74, new EngineOpenError('it is corrupt', 'replace it', new CorruptionError('bad bits', {}))],
    ['a failed read', 1, new EngineOpenError('it failed', 'retry', new CorruptionError('EIO', {}, 'backoff'))],
    ['a locked database', 1, new EngineOpenError('it is locked', 'stop the other', undefined, 'backoff')],
    ['the PD of another cluster', 1, new DirectoryClusterMismatchError('data', 1n, 2n)],
  ])('%s gives the exit code %i with --supervised, and 1 without it', async (_, code, error) => {
    expect(await codesOf(() => Promise.reject(error))).toEqual([1, code]);
  });

  test.each(['{"form', '{"format":1}', '{"gormat":1}', 'null'])(
    'a supervisor gives up on the corrupt IDENT file %s',
    async (text) => {
      const dataDir = mkdtempSync(join(tmpdir(), 'braid-ident-'));
      onTestFinished(() => rmSync(dataDir, { recursive: true }));
      writeFileSync(join(dataDir, IDENT_FILE), text);
      expect(await codesOf(() => readIdentFile(dataDir))).toEqual([1, EXIT_CODE_STORAGE]);
    },
  );

  test('an assignment may have equals signs in its value', () => {
    expect(assignments(['server.labels=zone=a', 'log.level='])).toEqual({ 'server.labels': 'zone=a', 'log.level': '' });
  });
});
