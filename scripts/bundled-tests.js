/**
 * Has Node load a test file as one bundle. Vitest's own loader reaches every imported name through a getter, which costs
 * simulated clusters a good part of their time, and it takes more than a second to transform a bundle.
 */
import { join, relative, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
/** Vitest leaves files under `node_modules` to Node. */
const CACHE = join(ROOT, 'node_modules', '.cache', 'bundled-tests');

/** These modules look for files beside themselves or share state with the setup files, so Vitest loads them. */
const APART = /[\\/](scripts[\\/][\w-]+\.js|replay\.ts|depth\.ts|front-end\.ts|planted\.ts)$/;

/** Collects such modules in `paths`. The bundle finds them in a global variable. */
const keepApart = (paths) => ({
  name: 'keep-apart',
  setup(context) {
    context.onResolve({ filter: APART }, ({ path, resolveDir }) => ({
      path: resolve(resolveDir, path),
      namespace: 'apart',
    }));
    context.onLoad({ filter: /./, namespace: 'apart' }, ({ path }) => ({
      contents: `module.exports = globalThis.modulesApart[${paths.push(path) - 1}];`,
    }));
  },
});

export const bundledTests = {
  name: 'bundled-tests',
  enforce: 'pre',
  async load(id) {
    if (!id.endsWith('.test.ts')) {
      return undefined;
    }
    const paths = [];
    const outfile = join(CACHE, `${relative(ROOT, id)}.mjs`);
    await build({
      entryPoints: [id],
      outfile,
      bundle: true,
      packages: 'external',
      platform: 'node',
      format: 'esm',
      target: 'node20',
      sourcemap: 'linked',
      sourcesContent: false,
      define: { 'import.meta.url': JSON.stringify(pathToFileURL(id).href) },
      plugins: [keepApart(paths)],
    });
    const imports = paths.map((path) => `await import(${JSON.stringify(path)})`);
    return `globalThis.modulesApart = [${imports.join(', ')}];\nawait import(${JSON.stringify(outfile)});`;
  },
};
