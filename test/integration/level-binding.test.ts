/** How the LevelDB binding that verifies checksums is built and loaded, and what braid does without it. */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/index.ts';
import { ROOT } from '../tidy/source-tree.ts';
import { braid, ensureBuilt, TemporaryDirectory, TestCluster } from './cluster.ts';

vi.setConfig({ testTimeout: 300_000, hookTimeout: 300_000 });

beforeAll(ensureBuilt);

const evaluate = (program: string, env: NodeJS.ProcessEnv = process.env): string =>
  execFileSync(process.execPath, ['--input-type=module', '-e', program], { cwd: ROOT, env, encoding: 'utf8' });

test.each([
  ['before', undefined],
  ['after', undefined],
  ['after', 'node_modules/classic-level'],
])('a program that loads level %s braid keeps its own binding, and its variable %s', (order, variable) => {
  const directory = variable && join(ROOT, variable);
  const program = `
    import { createRequire } from 'node:module';
    const require = createRequire(process.cwd() + '/');
    const { verifyingBinding } = require('./src/engine/level-binding.ts');
    const early = ${order === 'before'} ? require('classic-level') : undefined;
    const { Level, problem } = verifyingBinding();
    const own = require('classic-level');
    console.log(JSON.stringify({
      problem,
      isShared: Level === own.ClassicLevel,
      isReloaded: (early ?? own) !== own,
      usesRebuilt: Object.entries(require.cache).some(([path, { exports }]) => path.includes('/dist/native/') && exports === require('classic-level/binding.js')),
      variable: process.env.CLASSIC_LEVEL_PREBUILD,
    }));`;
  expect(JSON.parse(evaluate(program, { ...process.env, CLASSIC_LEVEL_PREBUILD: directory }))).toEqual({
    problem: '',
    isShared: false,
    isReloaded: false,
    usesRebuilt: false,
    variable: directory,
  });
});

test('without a compiler, the build says what it lacks, unless it has compiled the binding before', () => {
  using root = new TemporaryDirectory();
  symlinkSync(join(ROOT, 'node_modules'), root.join('node_modules'));
  const build = (at: string) => {
    const program = `require('./scripts/level-binding.js').levelBinding(process.argv[1]).then((built) => console.log(built?.path))`;
    return spawnSync(process.execPath, ['-e', program, at], { cwd: ROOT, env: { PATH: root.path }, encoding: 'utf8' });
  };
  expect(build(root.path)).toMatchObject({
    status: 0,
    stdout: 'undefined\n',
    stderr: expect.stringContaining('there is no C++ compiler "c++"'),
  });
  expect(build(ROOT)).toMatchObject({ status: 0, stdout: expect.stringMatching(/\.node\n$/), stderr: '' });
});

test('a store runs without a binding that fits its machine, and "check production" says how to get one', async () => {
  await using cluster = await TestCluster.start({ stores: 1, pdSettings: ['placement.max-replicas=1'] });
  const db = (await cluster.client({ timeoutMs: 60_000 })).withCodec({ value: utf8 });
  await db.put('key', 'value');
  const findings = async (): Promise<unknown[]> => {
    const { stdout } = await braid(['ctl', 'check', 'production', '--pd', cluster.pdAddress, '-o', 'json']);
    return (JSON.parse(stdout) as { items: { code: string }[] }).items.filter(
      ({ code }) => code === 'ReadsNotVerified',
    );
  };
  expect(await findings()).toEqual([]);

  const copy = cluster.directory.join('copy');
  mkdirSync(copy);
  for (const path of ['dist/cli', 'dist/native', 'package.json']) {
    cpSync(join(ROOT, path), join(copy, path), { recursive: true });
  }
  symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'));
  const [binary] = globSync(join(copy, 'dist/native/**/*.node')) as [string];
  const sound = readFileSync(binary);
  const changes: readonly (readonly [() => void, string])[] = [
    [() => writeFileSync(binary, sound.toString('latin1').replaceAll('GLIBC_2.', 'GLIBC_9.'), 'latin1'), 'GLIBC_9'],
    // The header of the file names its processor at this offset.
    [() => writeFileSync(binary, sound.with(18, 0xfe)), 'cannot be loaded'],
    [() => rmSync(binary), 'No native build was found'],
    [() => rmSync(join(copy, 'dist/native'), { recursive: true }), 'the package has no binding'],
  ];
  const store = cluster.store(1);
  for (const [change, problem] of changes) {
    await store.kill();
    change();
    await store.start({ main: join(copy, 'dist/cli/main.js') });
    expect(await db.get('key')).toBe('value');
    expect(await findings()).toMatchObject([
      {
        subject: `store ${store.id}`,
        message: expect.stringContaining(problem),
        hint: expect.stringContaining('npm pack'),
      },
    ]);
  }
});
