/** The built program: it is built once, and it survives corrupt bytecode. */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { unexportedTypes } from '../../scripts/api-reference.js';
import { braid, ensureBuilt, freePort, TemporaryDirectory } from './cluster.ts';

test('a current build is left as it is', () => {
  ensureBuilt();
  const before = statSync('dist/cli/main.js');
  execFileSync(process.execPath, ['scripts/build.js']);
  expect(statSync('dist/cli/main.js')).toMatchObject({ ino: before.ino, mtimeMs: before.mtimeMs });
});

test('an old Node.js gets one sentence before it parses a bundle', () => {
  ensureBuilt();
  const old = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '20.20.2' })`;
  const run = (...args: string[]) => spawnSync(process.execPath, ['--import', old, ...args], { encoding: 'utf8' });
  const sentence = `braid needs Node.js 26 or newer, but this is ${process.version}.`;
  expect(run('dist/cli/main.js', 'version')).toMatchObject({ status: 1, stdout: '', stderr: `${sentence}\n` });
  for (const entry of ['index.js', 'backup/index.js']) {
    expect(run(`dist/${entry}`).stderr).toContain(`Error: ${sentence}`);
    expect(readFileSync(`dist/${entry}`, 'utf8').split('\n').length).toBeLessThan(5);
  }
});

test('every type that a public signature names is exported', () => {
  ensureBuilt();
  const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as { exports: Record<string, { types?: string }> };
  expect(
    unexportedTypes(Object.values(manifest.exports).flatMap(({ types }) => (types ? resolve(types) : []))),
  ).toEqual([]);
});

test('a program emits the declarations of its generic helpers', () => {
  ensureBuilt();
  using project = new TemporaryDirectory();
  cpSync('dist', project.join('node_modules/braidkv/dist'), { recursive: true });
  cpSync('package.json', project.join('node_modules/braidkv/package.json'));
  writeFileSync(
    project.join('helpers.mts'),
    `import { arrayKey, type Braid, json, type Schema } from 'braidkv';
    import { msgpack } from 'braidkv/msgpack';
    export const table = <T,>(db: Braid, schema: Schema<T>) => db.withCodec({ value: json({ schema }) });
    export const packed = <T, I>(schema: Schema<T, I>, encode: (output: T) => I) => msgpack({ schema, encode });
    export const tenant = (db: Braid) => db.withCodec({ key: arrayKey('string', 'date') }).sub(['acme']);
    export const regionOf = async (db: Braid) => ({ ...(await db.locate('k')) });`,
  );
  const flags = '--strict --declaration --skipLibCheck --module nodenext --lib esnext helpers.mts'.split(' ');
  const compiler = resolve('node_modules/typescript/bin/tsc');
  const result = spawnSync(process.execPath, [compiler, ...flags], { cwd: project.join('.'), encoding: 'utf8' });
  expect(result).toMatchObject({ stdout: '', status: 0 });
});

test.each([
  ['get', 'short-commands'],
  ['server', 'server'],
])('%s works when its bytecode is corrupt, truncated or empty', async (command, script) => {
  ensureBuilt();
  using copy = new TemporaryDirectory();
  mkdirSync(copy.join('dist'));
  cpSync('dist/cli', copy.join('dist', 'cli'), { recursive: true });
  cpSync('package.json', copy.join('package.json'));
  symlinkSync(resolve('node_modules'), copy.join('node_modules'), 'junction');
  const path = copy.join(
    'dist',
    'cli',
    readdirSync('dist/cli').find((name) => name.startsWith(script) && name.endsWith('.bytecode')) as string,
  );
  const sound = readFileSync(path);
  for (const bytes of [Buffer.from(sound).fill(0xff, 4096, sound.length >> 1), sound.subarray(0, 100_000), '']) {
    writeFileSync(path, bytes);
    expect(await braid([command, '--help'], { main: copy.join('dist', 'cli', 'main.js') })).toMatchObject({
      code: 0,
      stderr: '',
    });
  }
});

test('a precompiled store names the source line of an uncaught error', async () => {
  ensureBuilt();
  using directory = new TemporaryDirectory();
  const preload = directory.join('fail.cjs');
  // The error gets its stack while the store installs its handlers.
  writeFileSync(
    preload,
    `process.on('newListener', (event) => {
      if (event === 'unhandledRejection') {
        const error = new Error(new Error().stack.includes('server.cjs') ? 'in the script' : 'in the modules');
        setImmediate(() => { throw error; });
      }
    });`,
  );
  const { stdout, stderr } = await braid(
    ['server', '--pd', `127.0.0.1:${await freePort()}`, '--data-dir', directory.join('store')],
    { env: { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` } },
  );
  const source = resolve('src/env/real/real-env.ts');
  const line =
    1 +
    readFileSync(source, 'utf8')
      .split('\n')
      .findIndex((text) => text.includes("on('unhandledRejection'"));
  expect(stdout + stderr).toContain('in the script');
  expect(stdout + stderr).toContain(`${source}:${line}:`);
});
