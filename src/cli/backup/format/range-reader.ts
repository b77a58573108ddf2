/**
 * Reads a range file and checks everything in it on the way. Whatever is not as it was written is refused with the name
 * of the file and the place in it.
 */
import { createHash } from 'node:crypto';
import { compareBytes, fromUtf8 } from '../../../base/bytes.ts';
import { isBeforeEnd } from '../../../base/key-range.ts';
import { InputFileError } from '../../failure.ts';
import { type BackupEntry, decodeBlock } from './entry-block.ts';
import {
  FORMAT_VERSION,
  FRAME_HEAD_BYTES,
  type FrameHead,
  PREAMBLE_BYTES,
  checksumOf,
  preambleChecksum,
  readFrameHead,
  unpackContent,
  versionIn,
} from './frame.ts';
import { type RangeEnd, type RangeHead, parseEnd, parseHead } from './range-text.ts';
import type { RangeSum } from './range-writer.ts';

/** A file of a backup does not hold what was written. */
export class DamagedBackupError extends InputFileError {
  constructor(file: string, what: string) {
    super(
      `${file} is corrupt: ${what}`,
      'copy the backup again from its source, or use another one; "braid backup verify" lists every corrupt file',
    );
  }
}

/** Collects bytes of a stream into pieces of wanted lengths. */
class ByteReader {
  readonly #parts: AsyncIterator<Uint8Array>;
  readonly #onBytes: (bytes: Uint8Array) => void;
  #left: Uint8Array = new Uint8Array(0);
  at = 0;

  constructor(source: AsyncIterable<Uint8Array>, onBytes: (bytes: Uint8Array) => void) {
    this.#parts = source[Symbol.asyncIterator]();
    this.#onBytes = onBytes;
  }

  /** So many bytes, fewer only at the end. */
  async take(length: number): Promise<Uint8Array> {
    const taken: Uint8Array[] = [];
    let missing = length;
    while (missing > 0) {
      if (this.#left.length === 0) {
        const next = await this.#parts.next();
        if (next.done === true) {
          break;
        }
        this.#onBytes(next.value);
        this.#left = next.value;
      }
      const part = this.#left.subarray(0, missing);
      this.#left = this.#left.subarray(part.length);
      missing -= part.length;
      taken.push(part);
    }
    this.at += length - missing;
    return taken.length === 1 ? (taken[0] as Uint8Array) : Buffer.concat(taken);
  }

  async close(): Promise<void> {
    await this.#parts.return?.();
  }
}

interface Frame {
  readonly head: FrameHead;
  /** Where the frame begins. */
  readonly at: number;
  readonly content: Promise<Uint8Array | undefined>;
}

/** One file while it is read: first its head, then its entries, then what they were in all. */
export class RangeReader implements AsyncDisposable {
  readonly #name: string;
  readonly #bytes: ByteReader;
  readonly #hash = createHash('sha256');
  #checksum = 0;
  #head: RangeHead | undefined;
  #end: (RangeEnd & RangeSum) | undefined;

  /** @param name what the file is called in errors */
  private constructor(source: AsyncIterable<Uint8Array>, name: string) {
    this.#name = name;
    this.#bytes = new ByteReader(source, (bytes) => this.#hash.update(bytes));
  }

  /** @throws InputFileError, {@link DamagedBackupError} */
  static async open(source: AsyncIterable<Uint8Array>, name: string): Promise<RangeReader> {
    const reader = new RangeReader(source, name);
    try {
      await reader.#readHead();
    } catch (error) {
      await reader.#bytes.close();
      throw error;
    }
    return reader;
  }

  get head(): RangeHead {
    return this.#head as RangeHead;
  }

  /** Known when the last entry was read. */
  get end(): (RangeEnd & RangeSum) | undefined {
    return this.#end;
  }

  /** The entries, a block at a time. @throws DamagedBackupError */
  async *blocks(): AsyncGenerator<readonly BackupEntry[], void, undefined> {
    const { start } = this.head;
    let previous: Uint8Array | undefined;
    let entries = 0;
    let bytes = 0;
    let next = this.#nextFrame();
    for (;;) {
      const frame = await next;
      if (frame.head.type === 'end') {
        await this.#readEnd(frame, { entries, bytes, last: previous });
        return;
      }
      // The next block is read and unpacked while this one is used.
      next = this.#nextFrame();
      next.catch(() => {});
      const content = await frame.content;
      const block = content === undefined ? undefined : decodeBlock(content);
      if (frame.head.type !== 'entries' || block === undefined) {
        throw this.#damage(frame.at, 'the data there is not a block of entries');
      }
      for (const { key, value } of block) {
        if (previous === undefined ? compareBytes(key, start) < 0 : compareBytes(key, previous) <= 0) {
          throw this.#damage(frame.at, 'keys are out of order');
        }
        previous = key;
        bytes += key.length + value.length;
      }
      entries += block.length;
      yield block;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#bytes.close();
  }

  async #readHead(): Promise<void> {
    const first = await this.#bytes.take(PREAMBLE_BYTES);
    const version = versionIn(first);
    if (version === undefined) {
      throw new InputFileError(
        `${this.#name} is not a file of a backup`,
        'name a directory or a stream that "braid backup" wrote',
      );
    }
    requireKnownVersion(this.#name, version);
    this.#checksum = preambleChecksum(first);
    const frame = await this.#nextFrame();
    const content = frame.head.type === 'head' ? await frame.content : undefined;
    this.#head = content === undefined ? undefined : parseHead(fromUtf8(content));
    if (this.#head === undefined) {
      throw this.#damage(frame.at, 'the header cannot be read');
    }
  }

  async #readEnd(
    frame: Frame,
    read: { readonly entries: number; readonly bytes: number; readonly last: Uint8Array | undefined },
  ): Promise<void> {
    const content = await frame.content;
    const end = content === undefined ? undefined : parseEnd(fromUtf8(content));
    if (
      end === undefined ||
      end.entries !== read.entries ||
      end.bytes !== read.bytes ||
      (read.last !== undefined && !isBeforeEnd(read.last, end.end))
    ) {
      throw this.#damage(frame.at, 'the entries do not match the counts in the trailer of the file');
    }
    const fileBytes = this.#bytes.at;
    if ((await this.#bytes.take(1)).length > 0) {
      throw this.#damage(fileBytes, 'there is data after the trailer');
    }
    this.#end = { ...end, fileBytes, sha256: this.#hash.digest('hex') };
  }

  async #nextFrame(): Promise<Frame> {
    const { at } = this.#bytes;
    const bytes = await this.#bytes.take(FRAME_HEAD_BYTES);
    if (bytes.length < FRAME_HEAD_BYTES) {
      throw this.#damage(this.#bytes.at, 'the file is truncated');
    }
    const head = readFrameHead(bytes);
    if (head === undefined) {
      throw this.#damage(at, 'no block begins there');
    }
    const stored = await this.#bytes.take(head.storedBytes);
    if (stored.length < head.storedBytes) {
      throw this.#damage(this.#bytes.at, 'the file is truncated');
    }
    if (checksumOf(bytes, stored, this.#checksum) !== head.checksum) {
      throw this.#damage(at, 'the checksum of the block that begins there is wrong');
    }
    this.#checksum = head.checksum;
    return { head, at, content: unpackContent(head, stored) };
  }

  #damage(at: number, what: string): DamagedBackupError {
    return new DamagedBackupError(this.#name, `byte ${at}: ${what}`);
  }
}

/** @throws InputFileError for a version that this program does not know */
export function requireKnownVersion(name: string, version: number): void {
  if (version !== FORMAT_VERSION) {
    throw new InputFileError(
      `${name} has format version ${version}, but this version of braid reads format version ${FORMAT_VERSION}`,
      'use a newer version of braid; "braid version" prints the one you have',
    );
  }
}
