/**
 * Writes a backup as a tar archive of the files that a directory would hold, with the manifest last. A tar header states the length
 * of its file, so each file is built in memory, and a large region becomes several files.
 */
import { type Pack, pack } from 'tar-stream';
import { assert } from '../../base/assert.ts';
import { utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import { readWhole } from '../../objectstore/object-store.ts';
import { type BackupOrigin, type Manifest, manifestText, type RangeFile } from '../format/manifest.ts';
import { MANIFEST_FILE, rangeFileName } from '../format/names.ts';
import type { WriteBytes } from '../format/range-writer.ts';
import type { BackupOutput } from '../output.ts';

export class TarOutput implements BackupOutput {
  readonly name: string = 'the archive';
  readonly earlierFiles: readonly RangeFile[] = [];
  readonly fileBytesTarget: number = 8 * MIB;
  origin: BackupOrigin;
  readonly #pack: Pack = pack();
  /** Resolves when the archive has been passed on completely, or has failed. */
  readonly #forwarded: Promise<void>;
  #writeFailure: { readonly error: unknown } | undefined;
  #lastNumber = 0;

  constructor(origin: BackupOrigin, write: WriteBytes) {
    this.origin = origin;
    this.#forwarded = this.#forward(write);
  }

  async restart(origin: BackupOrigin): Promise<void> {
    assert(this.#lastNumber === 0, 'the files of a tar archive cannot be taken back');
    this.origin = origin;
  }

  async writeRange(content: AsyncIterable<Uint8Array>): Promise<string> {
    const name = rangeFileName(++this.#lastNumber);
    await this.#add(name, (await readWhole(content, Infinity)) as Uint8Array);
    return name;
  }

  async checkpoint(): Promise<boolean> {
    return true;
  }

  /** An archive cannot be resumed. */
  async hasRecordedFiles(): Promise<boolean> {
    return false;
  }

  writeText(name: string, text: string): Promise<void> {
    return this.#add(name, utf8(text));
  }

  async finish(manifest: Manifest): Promise<void> {
    await this.writeText(MANIFEST_FILE, manifestText(manifest));
    this.#pack.finalize();
    await this.#forwarded;
    this.#throwWriteFailure();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#pack.destroy();
    await this.#forwarded;
  }

  /** Resolves when the archive can take another file. */
  async #add(name: string, content: Uint8Array): Promise<void> {
    this.#throwWriteFailure();
    try {
      await new Promise<void>((resolve, reject) => {
        const entry = this.#pack.entry({ name, size: content.length }, (error) => (error ? reject(error) : resolve()));
        entry.on('error', reject);
        entry.end(content);
      });
    } catch (error) {
      this.#throwWriteFailure();
      throw error;
    }
  }

  /** Never rejects. A failure is thrown by the next call that adds to the archive. */
  async #forward(write: WriteBytes): Promise<void> {
    try {
      for await (const part of this.#pack as AsyncIterable<Uint8Array>) {
        try {
          await write(part);
        } catch (error) {
          // Leaving the loop destroys the files in flight, whose callers should see this error.
          this.#writeFailure = { error };
          return;
        }
      }
    } catch {
      this.#pack.destroy();
    }
  }

  #throwWriteFailure(): void {
    if (this.#writeFailure !== undefined) {
      throw this.#writeFailure.error;
    }
  }
}
