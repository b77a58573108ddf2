/** The keys of a key file, and the headers of age files, which hold a file's own key in encrypted form. */
import type * as Age from 'age-encryption';
import { AppError } from '../base/app-error.ts';
import { fromUtf8 } from '../base/bytes.ts';
import { MIB } from '../base/units.ts';
import { isSpecialFile, readPath } from './directory.ts';
import { ObjectReadError, readWhole } from './object-store.ts';
import { loadOptional } from './optional-package.ts';

const KEY_FILE_HINT = 'give a file with one age secret key on each line; "age-keygen -o FILE" creates one';
/** An empty file has a nonce and one authentication tag after its header. */
const EMPTY_PAYLOAD_BYTES = 32;
/** The size of a header for one key of each kind. */
const HEADER_BYTES = { x25519: 168, postQuantum: 1627 } as const;

export class AgeKeys {
  /** The public key that encrypts. */
  readonly recipient: string;
  /** No file that one of the keys decrypts has a shorter header. */
  readonly headerBytesMin: number;
  readonly #encrypter: Age.Encrypter;
  readonly #decrypter: Age.Decrypter;

  private constructor(recipient: string, headerBytesMin: number, encrypter: Age.Encrypter, decrypter: Age.Decrypter) {
    this.recipient = recipient;
    this.headerBytesMin = headerBytesMin;
    this.#encrypter = encrypter;
    this.#decrypter = decrypter;
  }

  /** Every key of the file decrypts. The last one encrypts, so appending a key rotates it. */
  static async fromFile(path: string): Promise<AgeKeys> {
    const lines = (await readKeyFile(path)).split('\n').map((line) => line.trim());
    const age = await loadOptional('encryption', 'age-encryption', () => import('age-encryption'));
    const decrypter = new age.Decrypter();
    let recipient: string | undefined;
    for (const [index, line] of lines.entries()) {
      if (line !== '' && !line.startsWith('#')) {
        try {
          decrypter.addIdentity(line);
          recipient = await age.identityToRecipient(line);
        } catch {
          // The library's error may quote the line, so it is not passed on.
          throw keyFileError(`line ${index + 1} of the key file ${path} is not an age secret key`);
        }
      }
    }
    if (recipient === undefined) {
      throw keyFileError(`the key file ${path} contains no key`);
    }
    // The library asks the identities in order, so it reaches this one only if no key fits.
    decrypter.addIdentity({
      unwrapFileKey: () => {
        throw new NoKeyFits();
      },
    });
    const encrypter = new age.Encrypter();
    encrypter.addRecipient(recipient);
    const hasX25519 = lines.some((line) => /^AGE-SECRET-KEY-1/i.test(line));
    return new AgeKeys(recipient, HEADER_BYTES[hasX25519 ? 'x25519' : 'postQuantum'], encrypter, decrypter);
  }

  /** Returns the keys that the file has now. A pipe can be read only once, so its keys stay. */
  async reloaded(path: string): Promise<AgeKeys> {
    return (await isSpecialFile(path)) ? this : AgeKeys.fromFile(path);
  }

  /** Returns a header with a new, random file key. */
  async newHeader(): Promise<{ readonly header: Uint8Array; readonly fileKey: Uint8Array }> {
    const header = (await this.#encrypter.encrypt('')).subarray(0, -EMPTY_PAYLOAD_BYTES);
    return { header, fileKey: await this.#decrypter.decryptHeader(header) };
  }

  /** Authenticates a header and returns its file key. */
  async fileKeyOf(header: Uint8Array): Promise<Uint8Array | 'no-key-fits' | 'corrupt'> {
    try {
      return await this.#decrypter.decryptHeader(header);
    } catch (error) {
      return error instanceof NoKeyFits ? 'no-key-fits' : 'corrupt';
    }
  }
}

class NoKeyFits extends Error {}

const keyFileError = (message: string): AppError => new AppError('InputFile', message, { hint: KEY_FILE_HINT });

async function readKeyFile(path: string): Promise<string> {
  if (/AGE-SECRET-KEY-(PQ-)?1/i.test(path)) {
    throw keyFileError('a key was given in place of the path of a key file');
  }
  const content = await readWhole(readPath(path), MIB).catch((error: unknown) => {
    throw error instanceof ObjectReadError ? keyFileError(`the key file ${error.message}`) : error;
  });
  if (content === undefined) {
    throw keyFileError(`${path} is too large to be a key file`);
  }
  return fromUtf8(content);
}
