/** Reads a data set into the page cache, so that a result does not depend on how long the data set has been unused. */
import { open, readdir, stat } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { MIB } from '../../src/base/units.ts';

/** A data set that is larger than half of the memory is left on the disk. Its system may be running, and deleting files. */
export async function readIntoPageCache(
  directory: string,
  isWanted: (path: string) => boolean = () => true,
): Promise<void> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  const paths = entries
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter(isWanted);
  const sizes = await Promise.all(paths.map(async (path) => (await stat(path).catch(() => undefined))?.size ?? 0));
  if (sizes.reduce((sum, size) => sum + size, 0) > totalmem() / 2) {
    return;
  }
  const buffer = new Uint8Array(4 * MIB);
  for (const [i, path] of paths.entries()) {
    await using file = await open(path).catch(() => undefined);
    for (let position = 0; position < (sizes[i] as number); position += buffer.length) {
      await file?.read({ buffer, position });
    }
  }
}
