/**
 * Bundles the test files of a project, so that Node loads them instead of Vitest. Vitest's loader reaches every imported name
 * through a getter, which slows simulated clusters down considerably. The files share their common modules, so a worker that runs
 * several of them loads and optimizes the product only once.
 */
import { readFileSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join, relative, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build, type Plugin as EsbuildPlugin } from 'esbuild';
import type { Plugin } from 'vitest/config';

const ROOT: string = fileURLToPath(new URL('..', import.meta.url));
/** Vitest leaves files under `node_modules` to Node. */
const CACHE: string = join(ROOT, 'node_modules', '.cache', 'bundled-tests');

/** Vitest loads these modules, because they share state with the setup files or are programs of their own. */
const APART = /[\\/](scripts[\\/][\w-]+\.js|replay\.ts|depth\.ts)$/;

/** Collects such modules in `paths`. The bundle finds them in a global variable. */
const keepApart = (paths: string[]): EsbuildPlugin => ({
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

/** A module that looks for files beside itself must see the location of its source. */
const keepLocations: EsbuildPlugin = {
  name: 'keep-locations',
  setup(context) {
    context.onLoad({ filter: /\.[jt]s$/, namespace: 'file' }, async ({ path }) => ({
      contents: (await readFile(path, 'utf8')).replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href)),
      loader: 'ts',
    }));
  },
};

/** @returns the modules that were kept apart */
async function bundle(files: readonly string[], outdir: string): Promise<string[]> {
  const paths: string[] = [];
  await rm(outdir, { recursive: true, force: true });
  await build({
    absWorkingDir: ROOT,
    entryPoints: [...files],
    outbase: ROOT,
    outdir,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    target: 'node26',
    sourcemap: 'linked',
    sourcesContent: false,
    plugins: [keepApart(paths), keepLocations],
  });
  return paths;
}

/** A test that replaces or resolves modules, or that finds source files in its own stack, needs Vitest's loader. */
const canBundle = (path: string): boolean =>
  !/\bvi\.(mock|doMock|resetModules)\b|import\.meta\.(?!url)|new Error\(\)\s*\.stack/.test(
    readFileSync(resolve(ROOT, path), 'utf8'),
  );

/** @param files the test files of the project, relative to the root */
export function bundledTests(project: string, files: readonly string[]): Plugin {
  const outdir = join(CACHE, project);
  let bundled: Promise<string[]> | undefined;
  return {
    name: 'bundled-tests',
    enforce: 'pre',
    async load(id) {
      if (!id.endsWith('.test.ts') || !canBundle(id)) {
        return undefined;
      }
      bundled ??= bundle(files.filter(canBundle), outdir);
      const imports = (await bundled).map((path) => `await import(${JSON.stringify(path)})`);
      const outfile = join(outdir, relative(ROOT, id).replace(/\.ts$/, '.mjs'));
      return `globalThis.modulesApart = [${imports.join(', ')}];\nawait import(${JSON.stringify(outfile)});`;
    },
  };
}
