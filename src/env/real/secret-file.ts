/** Passwords, tokens and keys that a setting names by their file. */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { AppError } from '../../base/app-error.ts';
import { isPemText, secretPathText } from '../../base/credentials.ts';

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

/** Returns the content of a TLS option, which is a path or PEM text. */
export const readPem = (source: string): Buffer => (isPemText(source) ? Buffer.from(source) : readFileSync(source));
