/** Passwords, tokens and keys that a setting names by their file. */
import { readFile } from 'node:fs/promises';
import { AppError } from '../../base/app-error.ts';
import { secretPathText } from '../../base/credentials.ts';
import { decodeTextFile, TextEncodingError } from '../../base/text-file.ts';

/** The text of the file without the byte order mark and the line end that editors add. */
export async function readSecretFile(path: string): Promise<string> {
  try {
    return decodeTextFile(await readFile(path)).replace(/[\r\n]+$/, '');
  } catch (cause) {
    if (cause instanceof TextEncodingError) {
      throw new AppError('InputFile', `${secretPathText(path)}: ${cause.message}`, { hint: cause.hint });
    }
    throw new AppError(
      'InputFile',
      `${secretPathText(path)} cannot be read (${(cause as NodeJS.ErrnoException).code})`,
      {
        hint: 'check the path and the permissions of the file',
      },
    );
  }
}
