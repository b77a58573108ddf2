/** braid installed into empty directories in each way that there is, and used as a newcomer would. Needs what `npm ci` needs. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import * as sdk from '../../../src/index.ts';
import { skippedLines } from '../../support/manual-page.ts';
import { ROOT, readText } from '../../tidy/source-tree.ts';
import { ensureBuilt, freePortBase, Program, TemporaryDirectory } from '../cluster.ts';
import { copySources, outputOf, userEnvironment } from './installation.ts';

vi.setConfig({ testTimeout: 600_000, hookTimeout: 600_000 });

const directory = new TemporaryDirectory();
const env = {
  ...userEnvironment(directory.join('global')),
  npm_config_prefer_offline: 'true',
  SOURCES: ROOT,
  PACKED: directory.path,
};
const run = (line: string, cwd: string): string => outputOf(line, cwd, env);
const TARBALL = '"$PACKED"/braidkv-[0-9]*.tgz';
let fromTarball: string;

function project(name: string, install: string): string {
  const path = directory.join(name);
  mkdirSync(path);
  // Without it npm would look for a project in the directories above.
  writeFileSync(join(path, 'package.json'), '{}');
  run(install, path);
  return path;
}

/** Compiles strictly, the package's declarations included, and runs. */
function runTyped(source: string, cwd: string): string {
  writeFileSync(join(cwd, 'program.mts'), source);
  const flags =
    '--strict --module nodenext --target es2022 --types node --typeRoots "$SOURCES/node_modules/@types" --lib es2023,esnext.disposable';
  return run(`"$SOURCES/node_modules/.bin/tsc" ${flags} program.mts && node program.mjs`, cwd);
}

async function startDev(cwd: string, main: string): Promise<string> {
  const base = await freePortBase(64);
  const dev = new Program(['dev', '--stores', '1', '--port-base', String(base)], { cwd, main });
  onTestFinished(async () => void (await dev.kill('SIGINT')));
  await dev.line(/^ready/m, 180_000);
  return `127.0.0.1:${base}`;
}

const typedRead = (name: string, pd: string): string => `
  import { connect, utf8 } from '${name}';
  await using db = await connect({ pd: '${pd}', timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const texts = db.withCodec({ value: utf8 });
  await texts.put('typed', 'text');
  // @ts-expect-error: were the types lost, this would pass
  const wrong: number = await texts.get('typed');
  console.log(wrong);`;

const localCommand = (cwd: string): string => join(cwd, 'node_modules/.bin/braid');

async function firstSteps(cwd: string, command: string): Promise<void> {
  const pd = await startDev(cwd, command);
  expect(
    run(
      `export BRAID_PD=${pd} BRAID_TIMEOUT=60s; "${command}" put hello world >&2; "${command}" get hello`,
      cwd,
    ).trim(),
  ).toBe('world');
  const program = `${typedRead('braidkv', pd)}
    import { startCluster } from 'braidkv/testing';
    await using cluster = await startCluster({ stores: 1 });
    const own = await cluster.connect({ timeoutMs: 60_000 });
    console.log(await texts.get('hello'), (await own.put('hello', '', { ifAbsent: true })).written);`;
  expect(runTyped(program, cwd)).toBe('text\nworld true\n');
}

/** Sources that maps name and that are neither inside them nor in the package. */
function lostSources(root: string): readonly string[] {
  const maps = readdirSync(join(root, 'dist'), { recursive: true, encoding: 'utf8' }).filter((path) =>
    path.endsWith('.map'),
  );
  expect(maps).not.toEqual([]);
  return maps.flatMap((path) => {
    const file = join(root, 'dist', path);
    const { sources, sourcesContent } = JSON.parse(readFileSync(file, 'utf8')) as {
      sources: string[];
      sourcesContent?: (string | null)[];
    };
    return sources.filter(
      (source, i) => typeof sourcesContent?.[i] !== 'string' && !existsSync(join(dirname(file), source)),
    );
  });
}

beforeAll(() => {
  ensureBuilt();
  run('npm pack --ignore-scripts --loglevel=error --pack-destination "$PACKED"', ROOT);
  fromTarball = project('tarball', `npm install ${TARBALL}`);
});
afterAll(() => directory[Symbol.dispose]());

test('from a tarball', async () => {
  expect(lostSources(join(fromTarball, 'node_modules/braidkv'))).toEqual([]);
  await firstSteps(fromTarball, localCommand(fromTarball));
});

test('the command of the manual installs a Kafka client that the package accepts', () => {
  const cwd = project('kafka', `npm install ${TARBALL}`);
  run(skippedLines(readText('docs/developing/sinks.md')).join(' && '), cwd);
  // It fails for a version outside the range of the peer dependency.
  run('npm ls @platformatic/kafka', cwd);
  const load = `node -e "import('@platformatic/kafka').then(({ Producer }) => console.log(typeof Producer))"`;
  expect(run(load, join(cwd, 'node_modules/braidkv'))).toBe('function\n');
});

test('from a git URL', async () => {
  const clone = directory.join('clone');
  copySources(clone);
  run('git init -q && git add -A && git -c user.name=t -c user.email=t@localhost commit -qm t', clone);
  const cwd = project('git', `npm install "git+file://${clone}"`);
  await firstSteps(cwd, localCommand(cwd));
  // Without the packages that build it there is no package rather than one without the program.
  const unbuilt = spawnSync('npm', ['pack', '--dry-run'], { cwd: clone, env, encoding: 'utf8' });
  expect(unbuilt.status).not.toBe(0);
  expect(unbuilt.stderr).toContain('npm ci --include=dev');
});

test('globally', async () => {
  const cwd = project('linked', `npm install --global ${TARBALL} && npm link braidkv`);
  await firstSteps(cwd, directory.join('global/bin/braid'));
});

test('the client alone brings neither servers nor storage engines', async () => {
  const cwd = project('client', 'node "$SOURCES/scripts/pack-client.js" && npm install ./braidkv-client-*.tgz');
  const files = readdirSync(join(cwd, 'node_modules'), { recursive: true, encoding: 'utf8' });
  expect(
    files.filter((path) =>
      /^(level|lmdb|@platformatic)$|\.node$|^braidkv-client\/dist\/(server|store|engine|pd|cli)$/.test(path),
    ),
  ).toEqual([]);
  expect(lostSources(join(cwd, 'node_modules/braidkv-client'))).toEqual([]);
  expect(runTyped(typedRead('braidkv-client', await startDev(cwd, localCommand(fromTarball))), cwd)).toBe('text\n');
});

test('the API reference names every export, and its examples compile and print what they say', () => {
  const reference = readFileSync(join(fromTarball, 'node_modules/braidkv/dist/api.md'), 'utf8');
  expect(Object.keys(sdk).filter((name) => !reference.includes(`</a>${name}\n`))).toEqual([]);
  const indexed = new Set(reference.match(/^\*\*[\w ]+:\*\* .*/gm)?.flatMap((line) => line.match(/(?<=\[)\w+/g) ?? []));
  expect(reference.match(/(?<=<\/a>)\w+/g)?.filter((name) => !indexed.has(name))).toEqual([]);
  const examples = reference.match(/(?<=^```ts example\n)[\s\S]*?(?=^```)/gm) ?? [];
  expect(examples.length).toBeGreaterThan(15);
  const program = `
    import { ${Object.keys(sdk).join(', ')} } from 'braidkv';
    import { startCluster } from 'braidkv/testing';
    await using cluster = await startCluster({ stores: 1 });
    const { pd } = cluster;
    const db = await cluster.connect({ timeoutMs: 60_000 });
    ${examples.map((code) => `await db.deleteRange(all());\n{\n${code}}`).join('\n')}`;
  expect(runTyped(program, fromTarball).trimEnd().split('\n')).toEqual(examples.join('').match(/(?<=\/\/ → ).*/g));
});
