/** Modules of this repository with a planted defect of the consensus core in what they import. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { bundle } from '../../scripts/planting.js';
import { findDefect } from '../defects/sim-defects.js';

/** Inside the repository, so that the bundle finds installed packages. */
const CACHE = fileURLToPath(new URL('../../node_modules/.cache/planted', import.meta.url));

/** Imports `entry`, a path from the root of the repository; what it needs of the product has the defect. */
export async function importPlanted<Module>(entry: string, defect: string): Promise<Module> {
  const found = findDefect(defect);
  if (found === undefined) {
    throw new Error(`there is no defect ${defect}`);
  }
  mkdirSync(CACHE, { recursive: true });
  const folder = mkdtempSync(join(CACHE, `${defect}-`));
  try {
    const outfile = join(folder, 'planted.mjs');
    await bundle(entry, outfile, found);
    return (await import(pathToFileURL(outfile).href)) as Module;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
