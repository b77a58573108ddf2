/** Passwords, tokens and keys that a setting names by their file. */
import { readFile } from 'node:fs/promises';
import { AppError } from '../../base/app-error.ts';
import { secretPathText } from '../../base/credentials.ts';

/** The text of the file without the byte order mark and the line end that editors add. */
export async function readSecretFile(path: string): Promise<string> {
  try {
    return (await readFile(path, 'utf8')).replaceAll(/^\uFEFF|[\r\n]+$/g, '');
  } catch (cause) {
    throw new AppError(
      'InputFile',
      `${secretPathText(path)} cannot be read (${(cause as NodeJS.ErrnoException).code})`,
      {
        hint: 'check the path and the permissions of the file',
      },
    );
  }
}
