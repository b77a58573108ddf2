/** Objects under a path in a bucket of Amazon S3 or a compatible server. */
import { randomUUID } from 'node:crypto';
import type { Readable } from 'node:stream';
import { AppError } from '../base/app-error.ts';
import { utf8 } from '../base/bytes.ts';
import { MIB } from '../base/units.ts';
import {
  type ObjectContent,
  type ObjectInfo,
  ObjectNotFoundError,
  ObjectReadError,
  type ObjectStore,
  ObjectWriteError,
  requireObjectName,
} from './object-store.ts';
import { S3Connection, type S3ConnectionOptions } from './s3-connection.ts';
import { failureOf, S3Failure } from './s3-failure.ts';
import { metadataOf, type S3Address, upload } from './s3-upload.ts';

export interface S3Options extends S3ConnectionOptions {
  /** Accepts a server without conditional writes. The caller must then ensure that only one process writes to the location. */
  readonly singleWriter?: boolean | undefined;
}

/** Objects with this prefix test the server, and are not listed. */
const PROBE_PREFIX = '.braid-probe-';
/** A wrong endpoint is reported after this time, which is shorter than the retry time of later requests. */
const OPEN_RETRY_MS = 2_000;

export class S3Store implements ObjectStore {
  /** An object of about this size needs only one request, and little memory. */
  readonly objectBytesTarget: number = 8 * MIB;
  readonly mayListPartly: boolean = true;
  readonly #connection: S3Connection;
  readonly #bucket: string;
  /** Empty, or a path that ends with `/`. */
  readonly #root: string;
  readonly #isConditional: boolean;
  #probe: Promise<void> | undefined;

  private constructor(connection: S3Connection, bucket: string, root: string, isConditional: boolean) {
    this.#connection = connection;
    this.#bucket = bucket;
    this.#root = root;
    this.#isConditional = isConditional;
  }

  /**
   * Opens `s3://bucket/path`, and checks the bucket and the credentials without writing.
   * @throws ObjectReadError
   */
  static async open(url: string, options: S3Options = {}): Promise<S3Store> {
    const { bucket, root } = parseUrl(url);
    const connection = await S3Connection.open(options);
    const store = new S3Store(connection, bucket, root, options.singleWriter !== true);
    const input = { Bucket: bucket, Prefix: root, MaxKeys: 1 };
    await connection
      .send((s3, sendOptions) => s3.listObjectsV2(input, sendOptions), { retryMs: OPEN_RETRY_MS })
      .catch((error: unknown) => {
        const { message, hint } = failureOf(error);
        throw new ObjectReadError(store.describe(), message, undefined, hint);
      });
    return store;
  }

  describe(name?: string): string {
    return `s3://${this.#bucket}/${this.#root}${name ?? ''}`.replace(/\/$/, '');
  }

  /** A download that breaks continues at its position. Servers also close the connection of a reader that pauses. */
  async *read(name: string): AsyncGenerator<Uint8Array, void, undefined> {
    const address = this.#addressOf(name);
    const connection = this.#connection;
    let backOff = connection.retries();
    let first: { readonly ETag?: string | undefined; readonly ContentLength?: number | undefined } | undefined;
    for (let offset = 0; offset === 0 || offset !== first?.ContentLength;) {
      let body: Readable | undefined;
      try {
        const input = offset === 0 ? address : { ...address, Range: `bytes=${offset}-`, IfMatch: first?.ETag };
        const reply = await connection.sendOnce((s3, options) => s3.getObject(input, options));
        body = reply.Body as Readable;
        if (offset === 0) {
          first = reply;
        } else if (reply.ContentRange?.startsWith(`bytes ${offset}-`) !== true) {
          throw new S3Failure('the download broke, and the server cannot continue it', 'try again');
        }
        const parts = body[Symbol.asyncIterator]() as AsyncIterator<Uint8Array, void>;
        for (;;) {
          const next = await connection.inTime(parts.next());
          if (next.done === true) {
            return;
          }
          offset += next.value.length;
          backOff = connection.retries();
          yield next.value;
        }
      } catch (error) {
        await backOff(failureOf(error)).catch((failure: S3Failure) => {
          throw failure.code === 'NoSuchKey'
            ? new ObjectNotFoundError(this.describe(name))
            : this.#readError(failure, name);
        });
      } finally {
        body?.destroy();
      }
    }
  }

  async create(name: string, content: ObjectContent): Promise<boolean> {
    const address = this.#addressOf(name);
    return this.#writing(name, async () => {
      if (this.#isConditional) {
        // Only writers test the server, so a restore needs no right to write.
        this.#probe ??= this.#requireConditionalWrites().catch((error: unknown) => {
          this.#probe = undefined;
          throw error;
        });
        await this.#probe;
      }
      return upload(this.#connection, address, content, this.#isConditional);
    });
  }

  /** The whole listing is read first, because some servers do not list in the order of the keys. */
  async *list(prefix: string, after?: string): AsyncGenerator<ObjectInfo, void, undefined> {
    const objects: ObjectInfo[] = [];
    let token: string | undefined;
    do {
      const start = token === undefined ? { StartAfter: after && this.#root + after } : { ContinuationToken: token };
      const input = { Bucket: this.#bucket, Prefix: this.#root + prefix, ...start };
      const page = await this.#connection
        .send((s3, options) => s3.listObjectsV2(input, options))
        .catch((failure: S3Failure) => {
          throw this.#readError(failure);
        });
      for (const { Key = '', Size } of page.Contents ?? []) {
        const name = Key.substring(this.#root.length);
        // Consoles create a key that ends with a slash to show a folder.
        if (!Key.endsWith('/') && !name.startsWith(PROBE_PREFIX)) {
          objects.push({ name, sizeBytes: Size });
        }
      }
      token = page.IsTruncated === true ? page.NextContinuationToken : undefined;
    } while (token !== undefined);
    yield* objects.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async has(name: string): Promise<boolean> {
    const address = this.#addressOf(name);
    return metadataOf(this.#connection, address).then(
      (metadata) => metadata !== undefined,
      (failure: S3Failure) => Promise.reject(this.#readError(failure, name)),
    );
  }

  async remove(name: string): Promise<void> {
    const address = this.#addressOf(name);
    await this.#writing(name, async () => {
      await this.#connection
        .send((s3, options) => s3.deleteObject(address, options))
        .catch((failure: S3Failure) => {
          // Amazon S3 reports success for a missing key, but some other servers do not.
          if (failure.code !== 'NoSuchKey') {
            throw failure;
          }
        });
    });
  }

  #readError(failure: S3Failure, name?: string): ObjectReadError {
    return new ObjectReadError(this.describe(name), failure.message, failure, failure.hint);
  }

  #addressOf(name: string): S3Address {
    requireObjectName(name);
    return { Bucket: this.#bucket, Key: this.#root + name };
  }

  async #writing<T>(name: string, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw error instanceof S3Failure
        ? new ObjectWriteError(this.describe(name), error.message, error, error.hint)
        : error;
    }
  }

  /** Creates one object twice. Some servers ignore the condition, and two writers would then overwrite each other unnoticed. */
  async #requireConditionalWrites(): Promise<void> {
    const name = PROBE_PREFIX + randomUUID();
    const create = (): Promise<boolean> => upload(this.#connection, this.#addressOf(name), utf8('probe'), true);
    const unsupported = new S3Failure(
      'the server does not support conditional writes, which keep two writers apart',
      'add the option singleWriter, and make sure that only one process writes to this location',
    );
    await create().catch((error: unknown) => {
      throw error instanceof S3Failure && error.status === 501 ? unsupported : error;
    });
    const isCreatedTwice = await create();
    // A probe that stays is not listed, and takes a few bytes.
    await this.remove(name).catch(() => {});
    if (isCreatedTwice) {
      throw unsupported;
    }
  }
}

/** The message does not quote the URL, which may contain a password. */
function parseUrl(url: string): { readonly bucket: string; readonly root: string } {
  const [, bucket, path = ''] = /^s3:\/\/([\w.-]+)(?:\/([^?]*?)\/*)?$/i.exec(url) ?? [];
  if (bucket === undefined) {
    throw new AppError('InvalidArgument', 'an S3 location has the form s3://BUCKET/PATH', {
      hint: 'give the server with the option endpoint, and the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    });
  }
  if (path !== '') {
    requireObjectName(path);
  }
  return { bucket, root: path === '' ? '' : `${path}/` };
}
