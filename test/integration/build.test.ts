/** The built program: it is built once, and it survives corrupt bytecode. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { braid, ensureBuilt, TemporaryDirectory } from './cluster.ts';

test('a current build is left as it is', () => {
  ensureBuilt();
  const before = statSync('dist/cli/main.js');
  execFileSync(process.execPath, ['scripts/build.js']);
  expect(statSync('dist/cli/main.js')).toMatchObject({ ino: before.ino, mtimeMs: before.mtimeMs });
});

test('short commands work when their bytecode is corrupt, truncated or empty', async () => {
  ensureBuilt();
  using copy = new TemporaryDirectory();
  mkdirSync(copy.join('dist'));
  cpSync('dist/cli', copy.join('dist', 'cli'), { recursive: true });
  cpSync('package.json', copy.join('package.json'));
  symlinkSync(resolve('node_modules'), copy.join('node_modules'), 'junction');
  const path = copy.join('dist', 'cli', readdirSync('dist/cli').find((name) => name.endsWith('.bytecode')) as string);
  const sound = readFileSync(path);
  for (const bytes of [Buffer.from(sound).fill(0xff, 4096, sound.length >> 1), sound.subarray(0, 100_000), '']) {
    writeFileSync(path, bytes);
    expect(await braid(['get', '--help'], { main: copy.join('dist', 'cli', 'main.js') })).toMatchObject({
      code: 0,
      stderr: '',
    });
  }
});
