#!/usr/bin/env node
/**
 * Compiles `src/` into `dist/`: the library as CommonJS with its declarations, and the command as ES modules. Both are bundled, so
 * that a start does not spend its time on finding hundreds of files. What a command does not need stays in files that it does not load.
 * On Linux, the output also has the LevelDB binding of `level-binding.js`, if the machine can compile it.
 * With `--if-possible`, as npm calls it after an installation, missing compilers are a remark and no failure, except
 * where that would make a package without the program.
 * The build is skipped when `dist/` was made from the same inputs and has not changed since; `--force` builds anyway.
 * The output is replaced as a whole only after the compiler succeeded, so a failed build leaves the last good one.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { basename, dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
const SHEBANG = '#!/usr/bin/env node\n';
const EXECUTABLE = 0o755;

const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
const fresh = join(ROOT, '.tmp', `dist-${process.pid}`);
const dist = join(ROOT, 'dist');

/** The compiler's command-line program, wherever npm put it. */
function compilerPath() {
  const require = createRequire(join(ROOT, 'package.json'));
  const packagePath = require.resolve('typescript/package.json');
  const { bin } = JSON.parse(readFileSync(packagePath, 'utf8'));
  return join(dirname(packagePath), typeof bin === 'string' ? bin : bin.tsc);
}

/** Installed without the packages for development there is nothing to build with, which is no reason not to install. */
function canBuild() {
  const require = createRequire(join(ROOT, 'package.json'));
  try {
    return ['typescript', 'esbuild'].every((name) => require.resolve(`${name}/package.json`) !== '');
  } catch {
    return false;
  }
}

/** The terms of a package, which its copies must carry: its file, or what stands at the head of its sources. */
function licenseOf(name, inputs) {
  const folder = join('node_modules', name);
  const file = readdirSync(join(ROOT, folder)).find((entry) => /^licen[cs]e/i.test(entry));
  if (file !== undefined) {
    return readFileSync(join(ROOT, folder, file), 'utf8');
  }
  const heads = inputs
    .filter((path) => path.startsWith(`${folder}/`))
    .map((path) => /^(?:\/\/.*\n)+/.exec(readFileSync(join(ROOT, path), 'utf8'))?.[0] ?? '');
  return [...new Set(heads)].join('\n');
}

/** Packages that most calls need: to find and read their many files takes longer than to run them. */
const BUNDLED = [
  '@bufbuild/protobuf',
  '@grpc/grpc-js',
  'commander',
  'fast-string-width',
  'fastest-levenshtein',
  'sorted-btree',
];
/** What those load only for uses that the command does not make of them. */
const NEVER_LOADED = ['@grpc/proto-loader'];
const PACKAGES = Object.keys({
  ...manifest.dependencies,
  ...manifest.optionalDependencies,
  ...manifest.peerDependencies,
});
const EXTERNAL = [...NEVER_LOADED, ...PACKAGES.filter((name) => !BUNDLED.includes(name))];

const EXPORTS = Object.entries(manifest.exports).filter(([, { types }]) => types !== undefined);
const withinDist = (path) => path.replace('./dist/', '');

/** The package gets only the declarations that its exports need. The comparison with earlier releases also reads the others. */
async function ignoreInternalDeclarations() {
  const { reach } = await import('./reach.js');
  const { files } = reach(EXPORTS.map(([, { types }]) => join(fresh, withinDist(types))));
  // Only the compiler reads these, and the package also has the .proto files with their comments.
  for (const file of files.values().filter((one) => one.startsWith(join(fresh, 'gen')))) {
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/^ *\/\*\*[^]*?\*\/\n|^ +/gm, ''));
  }
  const kept = [...files].map((file) => `!/${relative(fresh, file).replaceAll('\\', '/')}\n`);
  // The bytecode is large, and fits only the Node version and platform that built it. The server's script gains little without it.
  writeFileSync(join(fresh, '.npmignore'), `*.bytecode\n/cli/server.cjs*\n*.d.ts\n${kept.join('')}`);
}

/** Node, Jest and TypeScript take the module format of a file from the nearest package.json. */
function declareFormats() {
  writeFileSync(join(fresh, 'package.json'), '{ "type": "commonjs" }\n');
  writeFileSync(join(fresh, 'cli', 'package.json'), '{ "type": "module" }\n');
}

async function writeReference() {
  const { apiReference } = await import('./api-reference.js');
  const entries = EXPORTS.map(([name, { types }]) => [manifest.name + name.slice(1), join(fresh, withinDist(types))]);
  writeFileSync(join(fresh, 'api.md'), apiReference(Object.fromEntries(entries)));
}

/** The other packages stay where npm installs them. Traces name the sources through the maps. */
async function bundleCommand() {
  const { build: bundle } = await import('esbuild');
  const { COMPACT } = await import('./bundle-library.js');
  const { lineMap } = await import('./line-map.js');
  const { nodeCheck } = await import('./node-check.js');
  const check = nodeCheck((message) => `console.error(${message}); process.exit(1);`);
  const directory = join(fresh, 'cli');
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory);
  const { outputFiles, metafile } = await bundle({
    entryPoints: [join(ROOT, 'src/cli/main.ts')],
    absWorkingDir: ROOT,
    // Maps lead from where the files will be to the sources.
    outdir: join(dist, 'cli'),
    write: false,
    metafile: true,
    bundle: true,
    splitting: true,
    external: EXTERNAL,
    // What was written for CommonJS asks for parts of Node by it.
    banner: {
      js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
    },
    platform: 'node',
    format: 'esm',
    target: 'node26',
    chunkNames: '[name]-[hash]',
    sourcemap: 'linked',
    sourcesContent: false,
    ...COMPACT,
    logLevel: 'warning',
  });
  for (const { path, text } of outputFiles) {
    // The check shares the line of the banner, so that the source map still fits.
    const code = basename(path) === 'main.js' ? text.replace('\nimport ', `\n${check} import `) : text;
    writeFileSync(join(directory, basename(path)), path.endsWith('.map') ? lineMap(text) : code);
  }
  writeLicenses(directory, Object.keys(metafile.inputs));
}

/** @param {string[]} inputs the paths of the files that were bundled into the directory */
function writeLicenses(directory, inputs) {
  const packages = new Set(inputs.flatMap((path) => /^node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(path)?.[1] ?? []));
  const licenses = [...packages].toSorted().map((name) => `${name}\n\n${licenseOf(name, inputs)}`);
  writeFileSync(join(directory, 'LICENSES.txt'), licenses.join('\n\n---\n\n'));
}

/** The dashboard's page becomes one script that holds its libraries, so that users install none of them. */
async function bundlePage() {
  const { build: bundle } = await import('esbuild');
  const directory = join(fresh, 'dashboard', 'page');
  await bundle({
    entryPoints: ['main.tsx', 'style.css', 'index.html', 'icon.svg'],
    absWorkingDir: join(ROOT, 'src/dashboard/page'),
    outdir: directory,
    loader: { '.html': 'copy', '.svg': 'copy' },
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2025',
    banner: { js: `/*! Contains Preact.\n${licenseOf('preact', [])}*/` },
    logLevel: 'warning',
  });
}

function addBinding({ file, path, licenses }) {
  cpSync(file, join(fresh, path));
  writeFileSync(join(fresh, 'native', 'LICENSES.txt'), licenses);
}

/** Tools without a terminal start the command by its first line. */
function makeExecutable(file) {
  const text = readFileSync(file, 'utf8');
  if (!text.startsWith('#!')) {
    writeFileSync(file, SHEBANG + text);
  }
  chmodSync(file, EXECUTABLE);
}

/** Everything that the output depends on. The bytecode also depends on the runtime and on the path of the checkout. */
const INPUTS = [
  'src',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'tsconfig.build.json',
  ...['api-reference', 'build', 'bundle-library', 'line-map', 'node-check', 'outlines', 'precompile', 'reach'].map(
    (name) => `scripts/${name}.js`,
  ),
];
const STAMP = '.build-stamp';

function filesUnder(path) {
  if (!existsSync(path)) {
    return [];
  }
  return statSync(path).isDirectory()
    ? readdirSync(path)
        .toSorted()
        .flatMap((name) => filesUnder(join(path, name)))
    : [path];
}

/** Hashes contents, because a checkout or a copy changes the times of files that are otherwise the same. */
function hashInputs(binding) {
  const hash = createHash('sha256').update(`${process.version} ${process.platform} ${process.arch} ${ROOT}`);
  // The name of the binding's file is a hash of its own inputs.
  hash.update(binding?.file ?? '');
  for (const path of INPUTS.flatMap((input) => filesUnder(join(ROOT, input)))) {
    hash.update(`\0${relative(ROOT, path)}\0`).update(readFileSync(path));
  }
  return hash.digest('hex');
}

/** The stamp includes the names and sizes of the output, so that a partly deleted build is not taken as current. */
function stampOf(inputs, directory) {
  const outputs = filesUnder(directory)
    .filter((path) => basename(path) !== STAMP)
    .map((path) => `${relative(directory, path)} ${statSync(path).size}`);
  return `${inputs} ${createHash('sha256').update(outputs.join('\n')).digest('hex')}\n`;
}

function isCurrent(inputs) {
  return existsSync(join(dist, STAMP)) && readFileSync(join(dist, STAMP), 'utf8') === stampOf(inputs, dist);
}

async function build() {
  const binding = await (await import('./level-binding.js')).levelBinding(ROOT);
  const inputs = hashInputs(binding);
  if (!process.argv.includes('--force') && isCurrent(inputs)) {
    return 0;
  }
  process.stderr.write('Building braid. This takes a few seconds, and is repeated only when the sources change.\n');
  rmSync(fresh, { recursive: true, force: true });
  mkdirSync(fresh, { recursive: true });
  const compiled = spawnSync(process.execPath, [compilerPath(), '-p', 'tsconfig.build.json', '--outDir', fresh], {
    cwd: ROOT,
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (compiled.error !== undefined) {
    throw compiled.error;
  }
  if (compiled.status !== 0) {
    return compiled.status ?? 1;
  }
  await ignoreInternalDeclarations();
  await writeReference();
  const entries = EXPORTS.map(([, targets]) => withinDist(targets.default));
  const bundled = await (await import('./bundle-library.js')).bundleLibrary(ROOT, fresh, entries, PACKAGES);
  writeLicenses(join(fresh, 'lib'), bundled);
  await bundleCommand();
  declareFormats();
  await (await import('./precompile.js')).precompile(ROOT, join(fresh, 'cli'), EXTERNAL);
  await (await import('./outlines.js')).writeOutlines(ROOT, join(fresh, 'cli'));
  await bundlePage();
  if (binding !== undefined) {
    addBinding(binding);
  }
  for (const target of Object.values(manifest.bin)) {
    const file = join(fresh, target.replace(/^(\.\/)?dist\//, ''));
    if (!existsSync(file)) {
      process.stderr.write(`build: ${target} is named in package.json but was not compiled\n`);
      return 1;
    }
    makeExecutable(file);
  }
  writeFileSync(join(fresh, STAMP), stampOf(inputs, fresh));
  rmSync(dist, { recursive: true, force: true });
  renameSync(fresh, dist);
  return 0;
}

if (!existsSync(join(ROOT, 'tsconfig.build.json')) && existsSync(dist)) {
  // An installed package, which npm prepares once more when a project links to it.
  process.exitCode = 0;
} else if (process.argv.includes('--if-possible') && !canBuild()) {
  const isBuilt = existsSync(dist);
  const there = isBuilt ? 'the last build stays' : 'run "npm ci --include=dev", which builds it';
  process.stderr.write(`braid is not built, because packages for development are missing: ${there}\n`);
  process.exitCode = !isBuilt && ['pack', 'publish'].includes(process.env.npm_command ?? '') ? 1 : 0;
} else {
  try {
    process.exitCode = await build();
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}
