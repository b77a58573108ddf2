/** Reads a range file and checks it on the way. An error names the file and the offset of the corruption. */
import { compareBytes, fromUtf8 } from '../../base/bytes.ts';
import { isBeforeEnd } from '../../base/key-range.ts';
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

/** Cuts a stream of bytes into pieces of the requested lengths. */
class ByteReader {
  readonly #parts: AsyncIterator<Uint8Array>;
  readonly #onBytes: (bytes: Uint8Array) => void;
  #left: Uint8Array = new Uint8Array(0);
  at = 0;

  constructor(source: AsyncIterable<Uint8Array>, onBytes: (bytes: Uint8Array) => void) {
    this.#parts = source[Symbol.asyncIterator]();
    this.#onBytes = onBytes;
  }

  /** Returns fewer than `length` bytes only at the end of the stream. */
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
  /** The offset of the frame in its file. */
  readonly at: number;
  readonly content: Promise<Uint8Array | undefined>;
}

/** `head` is known after {@link RangeReader.open}, and `end` after the last block. */
export class RangeReader implements AsyncDisposable {
  readonly #name: string;
  readonly #bytes: ByteReader;
  readonly #hash = newSha256();
  #checksum = 0;
  #head: RangeHead | undefined;
  #end: (RangeEnd & RangeSummary) | undefined;

  private constructor(source: AsyncIterable<Uint8Array>, name: string) {
    this.#name = name;
    this.#bytes = new ByteReader(source, (bytes) => this.#hash.update(bytes));
  }

  /** @param name what errors call the file */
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
    await this.#bytes.close();
  }

  async #readHead(): Promise<void> {
    const first = await this.#bytes.take(PREAMBLE_BYTES);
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
    const fileBytes = this.#bytes.at;
    if ((await this.#bytes.take(1)).length > 0) {
      throw this.#corruption(fileBytes, 'there is data after the trailer');
    }
    this.#end = { ...end, fileBytes, sha256: this.#hash.digest('hex') };
  }

  async #nextFrame(): Promise<Frame> {
    const { at } = this.#bytes;
    const bytes = await this.#bytes.take(FRAME_HEAD_BYTES);
    if (bytes.length < FRAME_HEAD_BYTES) {
      throw this.#corruption(this.#bytes.at, 'the file is truncated');
    }
    const head = readFrameHead(bytes);
    if (head === undefined) {
      throw this.#corruption(at, 'no block begins there');
    }
    const stored = await this.#bytes.take(head.storedBytes);
    if (stored.length < head.storedBytes) {
      throw this.#corruption(this.#bytes.at, 'the file is truncated');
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
