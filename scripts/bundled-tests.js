/**
 * Has Vitest load a test file as one bundle. Left to itself it reaches every imported name through a getter, which costs
 * simulated clusters a good part of their time.
 */
import { dirname, resolve } from 'node:path';
import { build } from 'esbuild';

/** What looks for files beside itself, or shares its state with the setup files. */
const APART = /[\\/](scripts[\\/][\w-]+\.js|replay\.ts|depth\.ts|front-end\.ts|planted\.ts)$/;

const keepApart = {
  name: 'keep-apart',
  setup(context) {
    context.onResolve({ filter: APART }, ({ path, resolveDir }) => ({
      path: resolve(resolveDir, path),
      external: true,
    }));
  },
};

export const bundledTests = {
  name: 'bundled-tests',
  enforce: 'pre',
  async load(id) {
    if (!id.endsWith('.test.ts')) {
      return undefined;
    }
    const { outputFiles } = await build({
      entryPoints: [id],
      outdir: dirname(id),
      write: false,
      bundle: true,
      packages: 'external',
      platform: 'node',
      format: 'esm',
      target: 'node20',
      sourcemap: 'external',
      plugins: [keepApart],
    });
    const [map, code] = outputFiles.map(({ text }) => text);
    return { code, map };
  },
};
