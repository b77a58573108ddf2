/**
 * Bundles a program of this repository with a small wrong change of the product's source in it. The source itself knows
 * nothing of planted defects: a defect is a list of texts to replace, each of which must occur exactly once in its file,
 * so that one that no longer fits is noticed.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

/** @throws Error if a text does not occur exactly once. */
function plant(defect, file, source) {
  let planted = source;
  for (const { find, replace } of defect.edits.filter((edit) => edit.file === file)) {
    const parts = planted.split(find);
    if (parts.length !== 2) {
      throw new Error(`defect ${defect.name}: its text occurs ${parts.length - 1} times in ${file}`);
    }
    planted = parts.join(replace);
  }
  return planted;
}

/** Why a defect does not fit the source as it is now; undefined if it does. */
export function misfit(defect) {
  try {
    const changed = [...new Set(defect.edits.map(({ file }) => file))].filter((file) => {
      const source = readFileSync(join(ROOT, file), 'utf8');
      return plant(defect, file, source) !== source;
    });
    return changed.length === 0 ? `defect ${defect.name} changes nothing` : undefined;
  } catch (error) {
    return error.message;
  }
}

/** The changed source of a file, given by its absolute path; undefined for all that the defect leaves alone. */
export function plantedSource(defect, path) {
  const found = defect.edits.find(({ file }) => join(ROOT, file) === path);
  return found === undefined ? undefined : plant(defect, found.file, readFileSync(path, 'utf8'));
}

export const planting = (defect) => ({
  name: 'planted-defect',
  setup(context) {
    context.onLoad({ filter: /\.ts$/ }, ({ path }) => {
      const contents = plantedSource(defect, path);
      return contents === undefined ? undefined : { contents, loader: 'ts' };
    });
  },
});

async function bundleTo(output, entry, defect) {
  await build({
    entryPoints: [join(ROOT, entry)],
    ...output,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    packages: 'external',
    logLevel: 'error',
    plugins: defect === undefined ? [] : [planting(defect)],
  });
}

/** Writes `entry` and all it imports to one file, which is ready to be run or imported. */
export const bundle = (entry, outfile, defect) =>
  bundleTo({ outfile, sourcemap: 'inline', sourcesContent: false }, entry, defect);

/** The same for a program that is started often: what it loads on demand gets files of its own. */
export const bundleInParts = (entry, outdir, defect) => bundleTo({ outdir, splitting: true }, entry, defect);
