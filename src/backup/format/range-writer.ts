/** Encodes a range file in constant memory. The next block is filled while earlier ones are compressed. */
import { utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { type BackupEntry, encodeBlock, storedBytes } from './entry-block.ts';
import { type FrameType, type PackedFrame, packFrame, preamble, preambleChecksum, seal } from './frame.ts';
import { type RangeEnd, type RangeHead, endText, headText } from './range-text.ts';
import { newSha256 } from './sha256.ts';

/** A block is closed once it has this size. */
const BLOCK_BYTES: number = 1 * MIB;
/** The number of blocks of one file that are compressed concurrently. */
const PACKING_MAX = 2;

/** Receives the bytes of a file in order, and resolves when it can take more. */
export type WriteBytes = (bytes: Uint8Array) => Promise<void>;

/** What a finished file holds. */
export interface RangeSummary {
  readonly entries: number;
  /** The uncompressed size of the keys and values. */
  readonly bytes: number;
  /** The file reflects every change up to this revision. It is 0 if it is unknown. */
  readonly revision: bigint;
  readonly fileBytes: number;
  readonly sha256: string;
}

export class RangeWriter {
  readonly #out: WriteBytes;
  readonly #hash = newSha256();
  readonly #packing: Promise<PackedFrame>[] = [];
  #block: BackupEntry[] = [];
  #blockBytes = 0;
  #checksum = 0;
  #entries = 0;
  #bytes = 0;
  #revision = 0n;
  #fileBytes = 0;

  private constructor(out: WriteBytes) {
    this.#out = out;
  }

  static async open(out: WriteBytes, head: RangeHead): Promise<RangeWriter> {
    const writer = new RangeWriter(out);
    const first = preamble();
    writer.#checksum = preambleChecksum(first);
    await writer.#write(first);
    await writer.#frame('head', utf8(headText(head)));
    return writer;
  }

  get entries(): number {
    return this.#entries;
  }

  /** The bytes written so far, without the blocks that are still being filled or compressed. */
  get fileBytes(): number {
    return this.#fileBytes;
  }

  /** The entries must be in key order, and must not change until the file is finished. */
  async add(entries: readonly BackupEntry[]): Promise<void> {
    for (const entry of entries) {
      this.#block.push(entry);
      this.#blockBytes += storedBytes(entry);
      this.#entries++;
      this.#bytes += entry.key.length + entry.value.length;
      this.#revision = entry.revision > this.#revision ? entry.revision : this.#revision;
      if (this.#blockBytes >= BLOCK_BYTES) {
        await this.#closeBlock();
      }
    }
  }

  /**
   * @param end the exclusive end of the file's range
   * @param revision the newest revision of the region. The default is that of the newest entry, which only deletions can follow.
   */
  async finish(end: Uint8Array, revision: bigint = this.#revision): Promise<RangeSummary> {
    if (this.#block.length > 0) {
      await this.#closeBlock();
    }
    const last: RangeEnd = { end, entries: this.#entries, bytes: this.#bytes, revision };
    await this.#frame('end', utf8(endText(last)));
    await this.#flush(0);
    return {
      entries: this.#entries,
      bytes: this.#bytes,
      revision,
      fileBytes: this.#fileBytes,
      sha256: this.#hash.digest('hex'),
    };
  }

  #closeBlock(): Promise<void> {
    const content = encodeBlock(this.#block, this.#blockBytes);
    this.#block = [];
    this.#blockBytes = 0;
    return this.#frame('entries', content);
  }

  async #frame(type: FrameType, content: Uint8Array): Promise<void> {
    const packing = packFrame(type, content);
    // `#flush` reports a failure. If the file is abandoned first, it must not become an unhandled rejection.
    packing.catch(() => {});
    this.#packing.push(packing);
    await this.#flush(PACKING_MAX);
  }

  /** Writes packed frames until at most `left` are being packed. */
  async #flush(left: number): Promise<void> {
    while (this.#packing.length > left) {
      const frame = await (this.#packing.shift() as Promise<PackedFrame>);
      this.#checksum = seal(frame, this.#checksum);
      await this.#write(frame.head);
      await this.#write(frame.content);
    }
  }

  #write(bytes: Uint8Array): Promise<void> {
    this.#hash.update(bytes);
    this.#fileBytes += bytes.length;
    return this.#out(bytes);
  }
}
