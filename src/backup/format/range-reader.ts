/** Reads a range file and checks it on the way. An error names the file and the offset of the corruption. */
import { compareBytes, fromUtf8 } from '../../base/bytes.ts';
import { isBeforeEnd } from '../../base/key-range.ts';
import { ByteReader } from '../../objectstore/byte-reader.ts';
import { BackupError, CorruptBackupError } from '../errors.ts';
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
import type { RangeSummary } from './range-writer.ts';
import { newSha256 } from './sha256.ts';

interface Frame {
  readonly head: FrameHead;
  /** The offset of the frame in its file. */
  readonly at: number;
  readonly content: Promise<Uint8Array | undefined>;
}

/** `head` is known after {@link RangeReader.open}, and `end` after the last block. */
export class RangeReader implements AsyncDisposable {
  readonly #name: string;
  readonly #bytes: ByteReader;
  readonly #hash = newSha256();
  /** The offset of the next byte in the file. */
  #at = 0;
  #checksum = 0;
  #head: RangeHead | undefined;
  #end: (RangeEnd & RangeSummary) | undefined;

  private constructor(source: AsyncIterable<Uint8Array>, name: string) {
    this.#name = name;
    this.#bytes = new ByteReader(source);
  }

  /** @param name what errors call the file */
  static async open(source: AsyncIterable<Uint8Array>, name: string): Promise<RangeReader> {
    const reader = new RangeReader(source, name);
    try {
      await reader.#readHead();
    } catch (error) {
      await reader[Symbol.asyncDispose]();
      throw error;
    }
    return reader;
  }

  get head(): RangeHead {
    return this.#head as RangeHead;
  }

  get end(): (RangeEnd & RangeSummary) | undefined {
    return this.#end;
  }

  /** Yields the entries in key order. @throws CorruptBackupError */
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
        throw this.#corruption(frame.at, 'the data there is not a block of entries');
      }
      for (const { key, value } of block) {
        if (previous === undefined ? compareBytes(key, start) < 0 : compareBytes(key, previous) <= 0) {
          throw this.#corruption(frame.at, 'keys are out of order');
        }
        previous = key;
        bytes += key.length + value.length;
      }
      entries += block.length;
      yield block;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#bytes[Symbol.asyncDispose]();
  }

  /** Returns fewer than `length` bytes only at the end of the file. */
  async #take(length: number): Promise<Uint8Array> {
    const { bytes } = await this.#bytes.take(length);
    this.#hash.update(bytes);
    this.#at += bytes.length;
    return bytes;
  }

  async #readHead(): Promise<void> {
    const first = await this.#take(PREAMBLE_BYTES);
    const version = versionIn(first);
    if (version === undefined) {
      throw new BackupError('not-a-backup', `${this.#name} is not a file of a backup`);
    }
    requireKnownVersion(this.#name, version);
    this.#checksum = preambleChecksum(first);
    const frame = await this.#nextFrame();
    const content = frame.head.type === 'head' ? await frame.content : undefined;
    this.#head = content === undefined ? undefined : parseHead(fromUtf8(content));
    if (this.#head === undefined) {
      throw this.#corruption(frame.at, 'the header cannot be read');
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
      throw this.#corruption(frame.at, 'the entries do not match the counts in the trailer of the file');
    }
    const fileBytes = this.#at;
    if ((await this.#take(1)).length > 0) {
      throw this.#corruption(fileBytes, 'there is data after the trailer');
    }
    this.#end = { ...end, fileBytes, sha256: this.#hash.digest('hex') };
  }

  async #nextFrame(): Promise<Frame> {
    const at = this.#at;
    const bytes = await this.#take(FRAME_HEAD_BYTES);
    if (bytes.length < FRAME_HEAD_BYTES) {
      throw this.#corruption(this.#at, 'the file is truncated');
    }
    const head = readFrameHead(bytes);
    if (head === undefined) {
      throw this.#corruption(at, 'no block begins there');
    }
    const stored = await this.#take(head.storedBytes);
    if (stored.length < head.storedBytes) {
      throw this.#corruption(this.#at, 'the file is truncated');
    }
    if (checksumOf(bytes, stored, this.#checksum) !== head.checksum) {
      throw this.#corruption(at, 'the checksum of the block that begins there is wrong');
    }
    this.#checksum = head.checksum;
    return { head, at, content: unpackContent(head, stored) };
  }

  #corruption(at: number, what: string): CorruptBackupError {
    return new CorruptBackupError(this.#name, `byte ${at}: ${what}`);
  }
}

export function requireKnownVersion(name: string, version: number): void {
  if (version !== FORMAT_VERSION) {
    throw new BackupError(
      'unknown-format',
      `${name} has format version ${version}, but this version of braid reads format version ${FORMAT_VERSION}`,
    );
  }
}
