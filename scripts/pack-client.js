#!/usr/bin/env node
/**
 * Packs `braidkv-client`: the files of the last build that the SDK and the adapters reach, with their types and sources,
 * and only the packages that these import. No server, no command, no storage engine.
 *
 *   node scripts/pack-client.js [DIRECTORY]
 */
import { execSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { reach } from './reach.js';

const ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));

const whole = readJson(join(ROOT, 'package.json'));
const { './testing': _testing, ...exports } = whole.exports;
const { testing: _testingTypes, ...typePaths } = whole.typesVersions['*'];
// The servers need these two packages, but here only one export needs each of them.
const { 'abstract-level': levelVersion, msgpackr, ...dependencies } = whole.dependencies;
const { files, packages } = reach(
  Object.values(exports)
    .flatMap((targets) => (typeof targets === 'string' ? [] : Object.values(targets)))
    .map((path) => join(ROOT, path)),
);
const { version, license, type, engines, main, types } = whole;
const manifest = {
  name: `${whole.name}-client`,
  description: `The SDK of ${whole.name} without its servers`,
  version,
  license,
  type,
  engines,
  main,
  types,
  exports,
  typesVersions: { '*': typePaths },
  dependencies: Object.fromEntries(Object.entries(dependencies).filter(([name]) => packages.has(name))),
  peerDependencies: { ...whole.peerDependencies, 'abstract-level': `^${levelVersion}`, msgpackr: `^${msgpackr}` },
  peerDependenciesMeta: {
    ...whole.peerDependenciesMeta,
    'abstract-level': { optional: true },
    msgpackr: { optional: true },
  },
};
const maps = [...files].map((file) => `${file}.map`).filter((map) => existsSync(map));
const sources = maps.flatMap((map) => readJson(map).sources.map((source) => join(dirname(map), source)));
const reached = [...files, ...maps, ...sources].map((file) => relative(ROOT, file));

const folder = mkdtempSync(join(tmpdir(), 'braid-client-'));
try {
  for (const file of [...reached, 'dist/package.json', 'dist/api.md', 'LICENSE']) {
    cpSync(join(ROOT, file), join(folder, file));
  }
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
  writeFileSync(
    join(folder, 'README.md'),
    `# ${manifest.name}\n\n${manifest.description}. Import from \`${manifest.name}\` where the [reference](dist/api.md) says \`${whole.name}\`.\n`,
  );
  const env = { ...process.env, npm_config_pack_destination: resolve(process.argv[2] ?? '.') };
  execSync('npm pack --loglevel=error', { cwd: folder, env, stdio: 'inherit' });
} finally {
  rmSync(folder, { recursive: true, force: true });
}
