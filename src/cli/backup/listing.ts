/** Reads the files of a backup that are needed in one piece: its manifest, its unfinished manifest, its documents and its groups. */
import { readFile, stat } from 'node:fs/promises';
import { MANIFEST_BYTES_MAX, tooLarge } from './format/manifest.ts';

/** @throws InputFileError before it reads one that is too large; otherwise what the system reports */
export async function readListing(path: string): Promise<Buffer> {
  if ((await stat(path)).size > MANIFEST_BYTES_MAX) {
    throw tooLarge(path);
  }
  return readFile(path);
}
