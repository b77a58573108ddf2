/** Reads the files of a backup that are needed in one piece: the manifest, the checkpoints, the documents and the task groups. */
import { fromUtf8 } from '../../base/bytes.ts';
import { type ObjectContent, readWhole } from '../../objectstore/object-store.ts';
import { CorruptBackupError } from '../errors.ts';
import { MANIFEST_BYTES_MAX, tooLarge } from './manifest.ts';
import { sha256Of } from './sha256.ts';

/** @param name what errors call the file */
export async function readTextBytes(content: ObjectContent, name: string): Promise<Uint8Array> {
  const bytes = await readWhole(content, MANIFEST_BYTES_MAX);
  if (bytes === undefined) {
    throw tooLarge(name);
  }
  return bytes;
}

export const readText = async (content: ObjectContent, name: string): Promise<string> =>
  fromUtf8(await readTextBytes(content, name));

/** Returns the text of a file whose checksum the manifest lists. */
export function checkedText(bytes: Uint8Array, sha256: string, name: string): string {
  if (sha256Of(bytes) !== sha256) {
    throw new CorruptBackupError(name, 'its checksum is wrong');
  }
  return fromUtf8(bytes);
}
