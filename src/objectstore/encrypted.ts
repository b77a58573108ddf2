/**
 * Encrypts every object of another store as an age file, which the `age` command can decrypt. Names are not encrypted. A store is
 * either encrypted or plain: reading an object of the other kind is an error.
 */
import { AppError } from '../base/app-error.ts';
import { brandClasses } from '../base/brand.ts';
import { equalBytes, utf8 } from '../base/bytes.ts';
import { KIB } from '../base/units.ts';
import { AgeKeys } from './age-keys.ts';
import { decryptPayload, encryptPayload, plainBytesOf } from './age-payload.ts';
import { ByteReader } from './byte-reader.ts';
import {
  CorruptObjectError,
  hasObject,
  type ObjectContent,
  type ObjectInfo,
  type ObjectStore,
} from './object-store.ts';

const FIRST_LINE: Uint8Array = utf8('age-encryption.org/v1\n');
const HEADER_BYTES_MAX: number = 64 * KIB;

/** The key does not belong to an object: it is another key, it is missing, or the object is not encrypted. */
export class WrongKeyError extends AppError {
  constructor(message: string, hint: string) {
    super('WrongKey', message, { hint });
  }
}

brandClasses({ WrongKeyError });

/** @param keyFile has one age secret key on each line. All of them decrypt, and the last one encrypts. */
export async function encryptedStore(store: ObjectStore, keyFile: string): Promise<ObjectStore> {
  let keys = await AgeKeys.fromFile(keyFile);
  let isKnownAsEncrypted = false;

  async function* encrypt(content: ObjectContent): AsyncGenerator<Uint8Array, void, undefined> {
    await using plain = new ByteReader(content);
    const { header, fileKey } = await keys.newHeader();
    yield header;
    yield* encryptPayload(fileKey, plain);
  }

  async function* read(name: string): AsyncGenerator<Uint8Array, void, undefined> {
    const path = store.describe(name);
    const corrupt = (): Error => new CorruptObjectError(path);
    await using sealed = new ByteReader(store.read(name));
    const start = await sealed.peek(HEADER_BYTES_MAX);
    const firstBytes = start.subarray(0, FIRST_LINE.length);
    if (!equalBytes(firstBytes, FIRST_LINE.subarray(0, firstBytes.length))) {
      // Among encrypted objects, a plain one was corrupted or replaced, and no other key would help.
      throw isKnownAsEncrypted
        ? corrupt()
        : new WrongKeyError(
            `${path} is not encrypted, but a key was given`,
            'omit the option keyFile, or use a new location for encrypted data',
          );
    }
    const fileKey = await keys.fileKeyOf((await sealed.take(headerLength(start))).bytes);
    if (fileKey === 'corrupt') {
      throw corrupt();
    }
    if (fileKey === 'no-key-fits') {
      throw new WrongKeyError(
        `no key in ${keyFile} decrypts ${path}`,
        'use the key file that it was written with; after a rotation, the file must also keep the older keys',
      );
    }
    isKnownAsEncrypted = true;
    yield* decryptPayload(fileKey, sealed, corrupt);
  }

  return {
    ...delegateTo(store),
    read,
    create: (name, content) => store.create(name, encrypt(content)),
    async reloadKeys(): Promise<string> {
      keys = await keys.reloaded(keyFile);
      return keys.recipient;
    },
    async *list(prefix, after): AsyncGenerator<ObjectInfo, void, undefined> {
      for await (const { name, sizeBytes } of store.list(prefix, after)) {
        const sizeBytesMax = sizeBytes === undefined ? undefined : plainBytesOf(sizeBytes - keys.headerBytesMin);
        yield { name, sizeBytes: undefined, sizeBytesMax };
      }
    },
  };
}

/** Returns a store that refuses to read encrypted objects, which their reader would report as corrupt. */
export function plainStore(store: ObjectStore): ObjectStore {
  return {
    ...delegateTo(store),
    async *read(name): AsyncGenerator<Uint8Array, void, undefined> {
      await using content = new ByteReader(store.read(name));
      if (equalBytes(await content.peek(FIRST_LINE.length), FIRST_LINE)) {
        throw new WrongKeyError(
          `${store.describe(name)} is encrypted, but no key was given`,
          'give its key with the option keyFile',
        );
      }
      yield* content.rest();
    },
  };
}

/** The header ends with the line of its MAC, which begins with `---`. Returns 0 if there is no such line. */
function headerLength(start: Uint8Array): number {
  const bytes = Buffer.from(start.buffer, start.byteOffset, start.length);
  const macLine = bytes.indexOf('\n---');
  return macLine < 0 ? 0 : bytes.indexOf('\n', macLine + 1) + 1;
}

const delegateTo = (store: ObjectStore): Omit<ObjectStore, 'read'> => ({
  objectBytesTarget: store.objectBytesTarget,
  mayListPartly: store.mayListPartly,
  describe: (name) => store.describe(name),
  create: (name, content) => store.create(name, content),
  list: (prefix, after) => store.list(prefix, after),
  has: (name) => hasObject(store, name),
  remove: (name) => store.remove(name),
  ...(store.lock === undefined ? {} : { lock: store.lock.bind(store) }),
});
