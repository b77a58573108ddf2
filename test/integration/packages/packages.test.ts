/** braid installed into empty directories in each way that there is, and used as a newcomer would. Needs what `npm ci` needs. */
import { exec, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import * as backup from '../../../src/backup/index.ts';
import * as sdk from '../../../src/index.ts';
import * as tables from '../../../src/table/index.ts';
import { startCluster } from '../../../src/testing/index.ts';
import { skippedLines, stepsOf } from '../../support/manual-page.ts';
import { ROOT, readText } from '../../tidy/source-tree.ts';
import { ensureBuilt, freePortBase, Program, TemporaryDirectory } from '../cluster.ts';
import { PageRunner } from '../page-runner.ts';
import { bySoak, soakTest } from '../../support/depth.ts';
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
/** The compiler of this repository no longer has the module resolution that `module: commonjs` implies in version 5. */
const TYPESCRIPT_5 = 'typescript@5.9.3';
let fromTarball: string;
let unpackedBytes: number;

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

async function startDev(cwd: string, main: string, variables: Record<string, string> = {}): Promise<string> {
  const base = await freePortBase(64);
  const dev = new Program(['dev', '--stores', '1', '--port-base', String(base)], { cwd, main, env: variables });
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

/** The snapshot must survive a backup that fails, which leaves its claim on the history with PD, and one that succeeds. */
const backupProgram = (pd: string): string => `
  import { createRequire } from 'node:module';
  import { connect, prefix, utf8 } from 'braidkv-client';
  const loadsYaml = Object.keys(createRequire(import.meta.url).cache).some((path) => /node_modules.yaml/.test(path));
  const { createBackup, restoreBackup, verifyBackup } = await import('braidkv-client/backup');
  await using client = await connect({ pd: '${pd}', timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const db = client.withCodec({ value: utf8 });
  await db.admin().streams.create('saved', { range: prefix('saved/') });
  await Promise.all([db.put('saved/a', 'text'), db.put('saved/b', 'text')]);
  await using snapshot = await db.snapshot({ range: prefix('typed') });
  await db.put('typed', 'changed');
  const onEvent = ({ type }: { type: string }) => { if (type === 'progress') throw new Error('stop'); };
  await createBackup(db, 'monday', { prefixes: ['saved/'], onEvent }).catch(() => {});
  await createBackup(db, 'monday', { prefixes: ['saved/'] });
  const { problems } = await verifyBackup('monday');
  await db.deleteRange(prefix('saved/'));
  const { written } = await restoreBackup(db, 'monday');
  console.log(loadsYaml, problems.length, written, await db.get('saved/a'), await snapshot.get('typed'));`;

const MAIN_JOB = `
  import { arrayKey, connect, json, prefix } from 'braidkv';
  import { msgpack } from 'braidkv/msgpack';
  const db = await connect({ timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  const orders = db.withCodec({ key: arrayKey('string', 'date'), value: msgpack() });
  const watch = orders.watch(prefix(['ann']));
  await watch.ready;
  await orders.put(['ann', new Date(1)], new Set(['tea']));
  await orders.transaction(async (tx) => tx.put(['ann', new Date(2)], (await tx.get(['ann', new Date(1)])).add('cake')));
  const { value: count } = await db.withCodec({ value: json() }).update('count', (n = 1) => n + 1);
  const first = await orders.page(prefix(['ann']), { limit: 1 });
  const second = await orders.page(prefix(['ann']), { limit: 1, cursor: first.cursor });
  const scanned = await orders.scan(prefix(['ann'])).toArray();
  let last;
  for await (const change of watch) if ((last = [...change.value].at(-1)) === 'cake') break;
  const refusal = await db.put('', '').catch((error) => error.code);
  console.log([[...first.entries[0].value], count, [...second.entries[0].value], scanned.length, last, refusal].join(' '));
  await db.close();`;

const localCommand = (cwd: string): string => join(cwd, 'node_modules/.bin/braid');

async function firstSteps(cwd: string, command: string): Promise<void> {
  const pd = await startDev(cwd, command);
  expect(
    run(
      `export BRAID_PD=${pd} BRAID_TIMEOUT=60s; "${command}" put hello world >&2; "${command}" get hello`,
      cwd,
    ).trim(),
  ).toBe('world');
  const findings = run(`"${command}" ctl check production --pd ${pd} || true`, cwd);
  expect(findings).toContain('NoTls');
  expect(findings).not.toContain('ReadsNotVerified');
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

/** Adds the libraries of the adapters, which npm must not have installed with braid. */
function linkHosts(cwd: string, ...more: string[]): void {
  mkdirSync(join(cwd, 'node_modules/@types'), { recursive: true });
  for (const name of ['keyv', 'unstorage', 'express-session', '@types/express-session', ...more]) {
    symlinkSync(join(ROOT, 'node_modules', name), join(cwd, 'node_modules', name), 'junction');
  }
}

const filesOf = (page: string) => stepsOf(readText(page), true).filter((step) => step.type === 'file');

beforeAll(() => {
  ensureBuilt();
  const packed = run('npm pack --json --ignore-scripts --loglevel=error --pack-destination "$PACKED"', ROOT);
  unpackedBytes = Number(/"unpackedSize": (\d+)/.exec(packed)?.[1]);
  fromTarball = project('tarball', `npm install ${TARBALL} ${TYPESCRIPT_5}`);
  linkHosts(fromTarball);
});
afterAll(() => directory[Symbol.dispose]());

test('from a tarball', async () => {
  await firstSteps(fromTarball, localCommand(fromTarball));
});

test('on a machine without a compiler, the package brings the binding that verifies checksums', async () => {
  const bin = directory.join('no-compiler');
  mkdirSync(bin);
  for (const name of ['node', 'npm', 'sh']) {
    symlinkSync(run(`command -v ${name}`, ROOT).trim(), join(bin, name));
  }
  const cwd = project('bare', `PATH="${bin}" npm install ${TARBALL}`);
  const pd = await startDev(cwd, localCommand(cwd), { PATH: bin });
  const findings = run(`"${localCommand(cwd)}" ctl check production --pd ${pd} || true`, cwd);
  expect(findings).toContain('NoTls');
  expect(findings).not.toContain('ReadsNotVerified');
});

test('the tutorial works in a project that has installed the package', async () => {
  const page = readText('docs/getting-started/tutorial.md');
  const cwd = project('tutorial', [`npm install ${TARBALL}`, ...skippedLines(page)].join(' && '));
  const shopPort = await freePortBase(1);
  await using runner = await PageRunner.open(cwd, { ...env, PORT: String(shopPort) });
  runner.standIn('127.0.0.1:8080', shopPort);
  await runner.startServer('npx braid dev');
  await runner.run(stepsOf(page, false));
});

test('the package installs and runs the tour of the README', async () => {
  const cwd = project('tour', 'true');
  outputOf(`npm install --engine-strict ${TARBALL}`, cwd, env);
  await using runner = await PageRunner.open(cwd, env);
  await runner.run(stepsOf(readText('README.md').replace('npm ci && npm start', 'npx braid dev'), false));
});

test.for([
  { runtime: 'bun', version: '1.5.0', command: 'bun --no-install' },
  { runtime: 'deno', version: '2.9.6', command: 'deno run --allow-all' },
])('the client does its main job under $runtime', async ({ runtime, version, command }, { skip }) => {
  const home = project(runtime, 'true');
  const install = `npm install ${runtime}@${version} && node_modules/.bin/${runtime} --version`;
  const quiet = { ...env, DENO_DIR: home, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1', NO_COLOR: '1' };
  if (spawnSync('bash', ['-ec', install], { cwd: home, env: quiet, timeout: 180_000 }).status !== 0) {
    process.stderr.write(`${runtime} is not tested, because npm could not install it\n`);
    skip();
  }
  await using cluster = await startCluster({ stores: 1 });
  writeFileSync(join(fromTarball, 'main-job.mjs'), MAIN_JOB);
  const line = `"${home}"/node_modules/.bin/${command} main-job.mjs`;
  // The cluster runs in this process, so the call must not block it.
  const options = { cwd: fromTarball, env: { ...quiet, BRAID_PD: cluster.pd.join() }, timeout: 300_000 };
  expect((await promisify(exec)(line, options)).stdout).toBe('tea 2 tea,cake 2 cake InvalidArgument\n');
});

test('an uncaught error shows a readable line of the library', () => {
  const program = "require('braidkv').prefix(1)";
  const { stderr } = spawnSync(process.execPath, ['-e', program], { cwd: fromTarball, encoding: 'utf8' });
  expect(stderr.split('\n')[1]).toMatch(/^ +throw new \S*InvalidArgumentError\(`prefix takes [^;]*;$/);
});

test('the lock file is complete, and no package asks for another Node', () => {
  run('node scripts/complete-lock.js --check', ROOT);
  const cwd = project('locked', 'cp "$SOURCES"/package*.json .');
  expect(run('npm ci --dry-run --ignore-scripts 2>&1', cwd)).not.toContain('EBADENGINE');
});

test('the package unpacks to at most 17 MB', () => {
  expect(unpackedBytes).toBeLessThanOrEqual(17_000_000);
});

test('require and import give the same exports, under their own names', () => {
  const program = `
    const assert = require('node:assert');
    for (const path of Object.keys(require('braidkv/package.json').exports).filter((path) => !path.endsWith('.json'))) {
      const name = 'braidkv' + path.slice(1);
      import(name).then((imported) => {
        for (const [key, value] of Object.entries(require(name))) {
          assert.strictEqual(imported[key], value, key);
          console.log(typeof value === 'function' && key !== 'default' ? value.name : key);
        }
      });
    }`;
  writeFileSync(join(fromTarball, 'both.cjs'), program);
  const others = [
    'msgpack',
    'startCluster',
    'TestCluster',
    'BraidLevel',
    'KeyvBraid',
    'braidDriver',
    'default',
    'BraidStore',
  ];
  expect(run('node both.cjs', fromTarball).trim().split('\n').toSorted()).toEqual(
    [...Object.keys(sdk), ...Object.keys(backup), ...Object.keys(tables), ...others].toSorted(),
  );
});

test('Jest without configuration runs the test of the manual, and code that is loaded on demand', () => {
  const [example, rights] = ['cluster.test.js', 'rights.test.js'].map((file) =>
    filesOf('docs/developing/sdk.md').find(({ name }) => name === file),
  );
  const onDemand = `
    test('task groups and adapters', async () => {
      const db = await cluster.connect({ timeoutMs: 60_000 });
      await expect(db.admin().groups.describe('none')).rejects.toThrow(require('braidkv').RefusedError);
      const level = new (require('braidkv/level').BraidLevel)(db);
      await level.put('a', Buffer.from('b'), { valueEncoding: 'buffer' });
      expect(await level.iterator().all()).toEqual([['a', 'b']]);
      await level.close();
    });`;
  writeFileSync(join(fromTarball, 'cluster.test.js'), `${example?.text}${onDemand}`);
  writeFileSync(join(fromTarball, 'rights.test.js'), `${rights?.text}`);
  const report = run('"$SOURCES/node_modules/.bin/jest" --json --cacheDirectory "$PACKED/jest"', fromTarball);
  expect(JSON.parse(report)).toMatchObject({ numPassedTests: 3, success: true });
});

test('the installed example provokes a rollback and a catch-up', () => {
  const lines = run('node node_modules/braidkv/examples/merge-paths.js', fromTarball).trim().split('\n');
  expect(lines).toHaveLength(6);
  expect(lines.slice(0, 3).toSorted()).toEqual(['store 1: rollback', 'store 2: rollback', 'store 3: rollback']);
  expect(lines).toContainEqual(expect.stringMatching(/^store \d: immediate$/));
  expect(lines).toContainEqual(
    expect.stringMatching(/^store \d: catch-up, entries: [1-9]\d*, from CommitMerge: [1-9]/),
  );
});

// The declarations are checked too. That excludes unstorage, whose own declarations compile only with skipLibCheck.
test.each(bySoak(['commonjs'], ['commonjs', 'node16']))(
  'TypeScript 5 with module %s compiles a CommonJS program',
  (module) => {
    const program = `
    import { type Braid, connect } from 'braidkv';
    import { startCluster } from 'braidkv/testing';
    import { createBackup } from 'braidkv/backup';
    import { BraidLevel } from 'braidkv/level';
    import { KeyvBraid } from 'braidkv/keyv';
    import { BraidStore } from 'braidkv/express-session';
    // @ts-expect-error: were the types lost, this would pass
    const wrong = (db: Braid): Promise<number> => new BraidLevel(db).get('a');
    console.log([connect, startCluster, createBackup, BraidLevel, KeyvBraid, BraidStore].every(Boolean));`;
    writeFileSync(join(fromTarball, 'required.ts'), program);
    const flags = `--strict --skipDefaultLibCheck --module ${module} --target es2022 --lib es2022 --types node --typeRoots "$SOURCES/node_modules/@types"`;
    const line = `node_modules/.bin/tsc ${flags} required.ts && node --no-experimental-require-module required.js`;
    expect(run(line, fromTarball)).toBe('true\n');
  },
);

test('the command of the manual installs a Kafka client that the package accepts', () => {
  const cwd = project('kafka', `npm install ${TARBALL}`);
  run(skippedLines(readText('docs/developing/sinks.md')).join(' && '), cwd);
  // It fails for a version outside the range of the peer dependency.
  run('npm ls @platformatic/kafka', cwd);
  const load = `node -e "import('@platformatic/kafka').then(({ Producer }) => console.log(typeof Producer))"`;
  expect(run(load, join(cwd, 'node_modules/braidkv'))).toBe('function\n');
});

test('Keyv 5 and Keyv 6 work on the same entries', () => {
  const cwd = project('keyv', 'npm install keyv5@npm:keyv@5.6.0 keyv6@npm:keyv@6.2.0');
  symlinkSync(join(fromTarball, 'node_modules/braidkv'), join(cwd, 'node_modules/braidkv'), 'junction');
  writeFileSync(join(cwd, 'both.mjs'), readText('test/integration/packages/both-keyvs.mjs.txt'));
  expect(run('node both.mjs', cwd)).toBe('5 configurations agree\n');
});

soakTest('from a git URL', async () => {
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

soakTest('globally', async () => {
  const cwd = project('linked', `npm install --global ${TARBALL} && npm link braidkv`);
  await firstSteps(cwd, directory.join('global/bin/braid'));
});

test('the client alone brings neither servers nor storage engines, and runs the examples of the adapters', async () => {
  const cwd = project('client', 'node "$SOURCES/scripts/pack-client.js" && npm install ./braidkv-client-*.tgz');
  const files = readdirSync(join(cwd, 'node_modules'), { recursive: true, encoding: 'utf8' });
  expect(
    files.filter((path) =>
      /^(level|lmdb|@platformatic)$|\.node$|^braidkv-client\/(dist|src)\/(server|store|engine|pd|cli)$/.test(path),
    ),
  ).toEqual([]);
  expect(lostSources(join(cwd, 'node_modules/braidkv-client'))).toEqual([]);
  const pd = await startDev(cwd, localCommand(fromTarball));
  expect(runTyped(typedRead('braidkv-client', pd), cwd)).toBe('text\n');
  expect(runTyped(backupProgram(pd), cwd)).toBe('false 0 2 text text\n');
  const copies = `"${fromTarball}/node_modules/braidkv" "${cwd}/node_modules/braidkv-client"`;
  expect(run(`node "$SOURCES/test/integration/two-copies.js" ${pd} ${copies}`, cwd)).toBe('ok\n');

  linkHosts(cwd, 'abstract-level');
  const examples = filesOf('docs/developing/adapters.md');
  expect(examples).toHaveLength(4);
  for (const { name, text } of examples) {
    const options = `'${pd}', timeoutMs: 60_000, connectTimeoutMs: 60_000`;
    writeFileSync(
      join(cwd, name),
      text.replaceAll("'braidkv", "'braidkv-client").replace("['127.0.0.1:2379']", options),
    );
    expect(run(`SESSION_SECRET=test node ${name}`, cwd).trim()).toBe(/(?<=\/\/ → ).*/.exec(text)?.[0] ?? '');
  }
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
