/**
 * A backup as one stream: a tar archive of the files that a directory would hold, the manifest last. Files are made in
 * memory, since an archive says how long each is before it begins; so a region becomes several of them.
 */
import { type Pack, pack } from 'tar-stream';
import { utf8 } from '../../base/bytes.ts';
import { MIB } from '../../base/units.ts';
import {
  type BackupOrigin,
  DOCUMENTS_FILE,
  GROUPS_FILE,
  MANIFEST_FILE,
  type Manifest,
  manifestText,
  type RangeFile,
  rangeFileName,
} from './format/manifest.ts';
import type { WriteBytes } from './format/range-writer.ts';
import type { BackupOutput, RangeOutput } from './output.ts';

const FILE_BYTES_MAX: number = 8 * MIB;

export class StreamOutput implements BackupOutput {
  origin: BackupOrigin;
  readonly files: readonly RangeFile[] = [];
  readonly fileBytesMax: number = FILE_BYTES_MAX;
  readonly #pack: Pack = pack();
  readonly #pumped: Promise<void>;
  /** Why the stream takes nothing any more. */
  #failure: Error | undefined;
  #lastNumber = 0;

  constructor(origin: BackupOrigin, write: WriteBytes) {
    this.origin = origin;
    this.#pumped = this.#pump(write);
  }

  restart(origin: BackupOrigin): Promise<boolean> {
    const isEmpty = this.#lastNumber === 0;
    this.origin = isEmpty ? origin : this.origin;
    return Promise.resolve(isEmpty);
  }

  openRange(): Promise<RangeOutput> {
    const name = rangeFileName(++this.#lastNumber);
    let parts: Uint8Array[] = [];
    return Promise.resolve({
      name,
      write: (bytes) => {
        parts.push(bytes);
        return Promise.resolve();
      },
      keep: () => this.#add(name, Buffer.concat(parts)),
      discard: () => {
        parts = [];
        return Promise.resolve();
      },
    });
  }

  writeDocuments(text: string): Promise<void> {
    return this.#add(DOCUMENTS_FILE, utf8(text));
  }

  writeGroups(text: string): Promise<void> {
    return this.#add(GROUPS_FILE, utf8(text));
  }

  async finish(manifest: Manifest): Promise<void> {
    await this.#add(MANIFEST_FILE, utf8(manifestText(manifest)));
    this.#pack.finalize();
    await this.#pumped;
    this.#requireReader();
  }

  async close(): Promise<void> {
    this.#pack.destroy();
    await this.#pumped;
  }

  /** Resolves when the stream has room for more. */
  async #add(name: string, content: Uint8Array): Promise<void> {
    this.#requireReader();
    const added = new Promise<void>((resolve, reject) => {
      const entry = this.#pack.entry({ name, size: content.length }, (error) =>
        error === null || error === undefined ? resolve() : reject(error),
      );
      entry.on('error', reject);
      entry.end(content);
    });
    await added.catch((error: unknown) => {
      throw this.#failure ?? error;
    });
  }

  /** Never rejects: whoever writes next gets the failure. */
  async #pump(write: WriteBytes): Promise<void> {
    try {
      for await (const part of this.#pack as AsyncIterable<Uint8Array>) {
        await write(part).catch((error: unknown) => {
          // Known before leaving the loop ends the entries that are under way.
          this.#failure = error instanceof Error ? error : new Error(String(error));
          throw error;
        });
      }
    } catch {
      this.#pack.destroy();
    }
  }

  #requireReader(): void {
    if (this.#failure !== undefined) {
      throw this.#failure;
    }
  }
}
