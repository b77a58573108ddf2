/**
 * Named, immutable byte strings: the storage of backups. The interface has only what both a directory and S3 can do, so there is
 * no append, no rename and no overwrite. A name is a relative path with `/` between its parts.
 */
import { AppError } from '../base/app-error.ts';
import { brandClasses } from '../base/brand.ts';
import type { Clock } from '../env/clock.ts';

/** The store may keep the parts that it receives, so the caller must not change them afterwards. */
export type ObjectContent = Uint8Array | AsyncIterable<Uint8Array>;

export interface ObjectInfo {
  readonly name: string;
  /** The number of bytes that `read` yields. Undefined if the store cannot tell without reading, as when it encrypts. */
  readonly sizeBytes: number | undefined;
  /** An upper limit for a size that is not known. It reveals a truncated object. */
  readonly sizeBytesMax?: number | undefined;
}

/** Returns false if the listing shows that the object cannot have this size. */
export const mayHaveSize = ({ sizeBytes, sizeBytesMax = Infinity }: ObjectInfo, bytes: number): boolean =>
  sizeBytes === undefined ? bytes <= sizeBytesMax : bytes === sizeBytes;

export interface ObjectStore {
  /** The size at which a writer should begin another object. A store that holds each upload in memory keeps it small. */
  readonly objectBytesTarget: number;
  /** A listing may end early after about 1,000 removed objects, as on a versioned bucket of SeaweedFS. */
  readonly mayListPartly?: boolean | undefined;
  /** Returns the path or URL of an object, or of the store itself, for messages. It contains no secret. */
  describe(name?: string): string;
  /**
   * Yields the content of an object in parts. Leaving the loop early releases the object.
   * @throws ObjectNotFoundError, ObjectReadError
   */
  read(name: string): AsyncIterable<Uint8Array>;
  /**
   * Creates an object, or returns false if the name exists. The object appears whole or not at all, and is durable when the promise
   * resolves. An error of `content` is passed on unchanged, and creates nothing. After any other error the object may exist.
   * @throws ObjectWriteError
   */
  create(name: string, content: ObjectContent): Promise<boolean>;
  /**
   * Yields the objects whose names start with `prefix`, at any depth, in ascending order of their names.
   * @param after the caller needs only the names after this one, so the store may omit the others
   * @throws ObjectReadError
   */
  list(prefix: string, after?: string): AsyncIterable<ObjectInfo>;
  /** Returns whether an object exists. A store without this method is asked for a listing. @throws ObjectReadError */
  has?(name: string): Promise<boolean>;
  /** If the store encrypts, reads its keys again, and returns the public key that encrypts from now on. */
  reloadKeys?(): Promise<string>;
  /**
   * Removes an object. It is no error if there is none.
   * @throws ObjectWriteError
   */
  remove(name: string): Promise<void>;
  /**
   * Excludes other writers until the result is disposed, or returns undefined if another writer has the lock. Writers to a store
   * without this method notice each other when `create` returns false.
   */
  lock?(clock: Clock): Promise<AsyncDisposable | undefined>;
}

/** An object or a listing could not be read. */
export class ObjectReadError extends AppError {
  constructor(path: string, why: string, cause?: unknown, hint?: string) {
    super('InputFile', `${path} cannot be read: ${why}`, {
      hint: hint ?? 'check the path, and that the backup was copied completely',
      cause,
    });
  }
}

export class ObjectNotFoundError extends ObjectReadError {
  constructor(path: string, cause?: unknown) {
    super(path, 'there is no such file', cause);
  }
}

/** The object exists, but its encrypted content is not what was written. Reading it again does not help. */
export class CorruptObjectError extends ObjectReadError {
  constructor(path: string) {
    super(path, 'its encrypted content is corrupt or incomplete', undefined, 'use another copy of it');
  }
}

/** An object could not be written or removed, for example because of a full disk or missing rights. */
export class ObjectWriteError extends AppError {
  constructor(path: string, why: string, cause?: unknown, hint?: string) {
    super('Output', `${path} could not be written: ${why}`, {
      hint: hint ?? 'free some space or check the permissions, then run the same backup again to resume it',
      cause,
    });
  }
}

brandClasses({ ObjectReadError, ObjectNotFoundError, CorruptObjectError, ObjectWriteError });

/** Returns the content in one piece, or undefined as soon as it exceeds `bytesMax`. */
export async function readWhole(content: ObjectContent, bytesMax: number): Promise<Uint8Array | undefined> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for await (const part of partsOf(content)) {
    length += part.length;
    if (length > bytesMax) {
      return undefined;
    }
    parts.push(part);
  }
  return Buffer.concat(parts, length);
}

export const partsOf = (content: ObjectContent): Iterable<Uint8Array> | AsyncIterable<Uint8Array> =>
  ArrayBuffer.isView(content) ? [content] : content;

/** Returns the whole listing of a prefix. */
export const listAll = (store: ObjectStore, prefix: string, after?: string): Promise<ObjectInfo[]> =>
  Array.fromAsync(store.list(prefix, after));

export const hasObject = async (store: ObjectStore, name: string): Promise<boolean> =>
  store.has?.(name) ?? (await listAll(store, name)).some((object) => object.name === name);

/** Names come from manifests that anybody may have written, so none may lead out of its store. */
export function requireObjectName(name: string): void {
  if (name.split('/').some((part) => part === '' || part === '.' || part === '..' || /[\\\0]/.test(part))) {
    throw new AppError('InvalidArgument', `${JSON.stringify(name)} is not the name of an object`);
  }
}
