/**
 * Bundles the exports of the package as CommonJS. Jest can load only that format by default, and `import` loads the same files, so
 * a process has one copy of each class and `instanceof` works between the two module systems.
 * esbuild shares code between entries only for ES modules, so it writes those first and then converts each of them.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { build, transform } from 'esbuild';
import { lineMap } from './line-map.js';
import { nodeCheck } from './node-check.js';

/**
 * For the command. Names stay, for stack traces and profiles. Lines are short because Node prints the line of an uncaught error.
 * The library is not minified, because its users step through it in a debugger.
 */
export const COMPACT = { minifyWhitespace: true, minifySyntax: true, lineLimit: 500 };

const WIRE_OR_FOREIGN = /^(src\/(gen|codec)|node_modules)\//;
const COMPACT_FROM_SHARE = 0.8;

/** Users step neither through the server in the test cluster, nor through a chunk that is mostly wire formats or other packages. */
function layoutOf(path, inputs) {
  const bytesOf = (files) => files.reduce((sum, file) => sum + inputs[file].bytesInOutput, 0);
  const files = Object.keys(inputs);
  const share = bytesOf(files.filter((file) => WIRE_OR_FOREIGN.test(file))) / bytesOf(files);
  return basename(dirname(path)) === 'testing' || share >= COMPACT_FROM_SHARE ? COMPACT : {};
}

/** The bundler renames some classes, for example `Braid` to `_Braid`. Its option `keepNames` would slow down every closure. */
const ENTRY_FOOTER = `for (const [name, value] of Object.entries(module.exports))
  if (typeof value === 'function' && name !== 'default') Object.defineProperty(value, 'name', { value: name });`;
/** In Node, a default import of a CommonJS file is its `module.exports`. So that becomes the default export, with the others as properties. */
const DEFAULT_FOOTER =
  'if (module.exports.default) module.exports = Object.assign(module.exports.default, module.exports);';
/** The converted exports are getters, which would slow down every call between chunks. No exported variable is ever reassigned. */
const CHUNK_FOOTER = 'module.exports = { ...module.exports };';

/** Jest refuses `import()` by default. It stays for other packages, which may be ES modules. */
const requireOwnChunks = (code) =>
  code.replaceAll(/\bimport\(("\.[^"]+")\)/g, 'Promise.resolve().then(() => require($1))');

/** The command loads `yaml` through `createRequire`, which CommonJS has no URL for, and which `reach.js` and users' bundlers cannot see. */
const PLAIN_YAML_IMPORT = {
  name: 'plain-yaml-import',
  setup: (bundler) =>
    bundler.onLoad({ filter: /yaml-library\.ts$/ }, () => ({
      contents: "import yaml from 'yaml'; export const yamlLibrary = () => yaml;",
    })),
};

/** The test cluster runs inside an application, so it leaves the loading of `level` to that application's module system. */
const NO_LEVEL_BINDING = {
  name: 'no-level-binding',
  setup: (bundler) =>
    bundler.onLoad({ filter: /level-binding\.ts$/ }, () => ({
      contents: "export const verifyingBinding = () => ({ problem: 'a test cluster does not load the binding' });",
    })),
};

/** The test cluster issues certificates with these packages. They are ES modules, which Jest cannot load, so they are bundled. */
const isBundled = (name) => name.startsWith('@peculiar/');

/**
 * Returns the paths of the bundled files.
 * @param entries the paths of the exports within `dist/`, which mirror those within `src/`
 * @param packages the names of the packages that the sources import
 */
export async function bundleLibrary(root, directory, entries, packages) {
  // Maps lead from where the files will be to the sources.
  const outdir = join(root, 'dist');
  const common = { platform: 'node', target: 'node26', sourcesContent: false, logLevel: 'warning' };
  const { outputFiles, metafile } = await build({
    ...common,
    entryPoints: entries.map((entry) => join(root, 'src', entry.replace(/\.js$/, '.ts'))),
    absWorkingDir: root,
    outbase: 'src',
    outdir,
    write: false,
    bundle: true,
    splitting: true,
    metafile: true,
    external: packages.filter((name) => !isBundled(name)),
    plugins: [PLAIN_YAML_IMPORT, NO_LEVEL_BINDING],
    format: 'esm',
    chunkNames: 'lib/[name]-[hash]',
    sourcemap: 'inline',
  });
  for (const { path, text } of outputFiles) {
    const isEntry = entries.some((entry) => join(outdir, entry) === path);
    const { code, map } = await transform(requireOwnChunks(text), {
      ...common,
      ...layoutOf(path, metafile.outputs[relative(root, path).replaceAll('\\', '/')].inputs),
      format: 'cjs',
      // With this extension, a default import has the meaning that it has in Node.
      sourcefile: 'chunk.mjs',
      banner: "'use strict';",
      footer: isEntry ? `${ENTRY_FOOTER}\n${DEFAULT_FOOTER}` : CHUNK_FOOTER,
      sourcemap: 'external',
    });
    const own = join(directory, relative(outdir, path));
    const file = isEntry ? own.replace(/\.js$/, '.bundle.js') : own;
    mkdirSync(dirname(file), { recursive: true });
    if (isEntry) {
      // Node parses a whole file before it runs any of it, so the check needs a file of its own.
      const check = nodeCheck((message) => `throw new Error(${message});`);
      writeFileSync(own, `'use strict';\n${check}\nmodule.exports = require("./${basename(file)}");\n`);
    }
    // A file that only re-exports has no sources of its own.
    if (JSON.parse(map).sources.includes('chunk.mjs')) {
      writeFileSync(file, code);
    } else {
      writeFileSync(file, `${code}//# sourceMappingURL=${basename(file)}.map\n`);
      writeFileSync(`${file}.map`, lineMap(map));
    }
  }
  return Object.keys(metafile.inputs);
}
