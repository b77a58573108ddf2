import { fileURLToPath } from 'node:url';
import { bundle } from './planting.js';

/** A program of this repository as one file, which runs as fast as the built command. @returns its path */
export async function bundled(entry: string): Promise<string> {
  // Two levels below package.json, where the command looks for it.
  const path = fileURLToPath(new URL(`../.tmp/programs/${entry.replaceAll('/', '-')}.mjs`, import.meta.url));
  await bundle(entry, path, undefined);
  return path;
}
