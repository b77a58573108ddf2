/** The directory of a database, as the Raft log and the value files use it. */
import { join } from 'node:path';
import type { FileSystem, ReadableFile, WritableFile } from '../../env/files.ts';

export class Directory {
  readonly path: string;
  readonly #files: FileSystem;

  constructor(files: FileSystem, path: string) {
    this.#files = files;
    this.path = path;
  }

  async list(pattern: RegExp): Promise<string[]> {
    return (await this.#files.list(this.path)).filter((name) => pattern.test(name)).toSorted();
  }

  readFile(name: string): Promise<Uint8Array> {
    return this.#files.readFile(join(this.path, name));
  }

  openForReading(name: string): ReadableFile {
    return this.#files.openForReading(join(this.path, name));
  }

  /** The name is durable when this resolves, so that a durable write is also found after a power cut. */
  async openForWriting(name: string, content: 'empty' | 'kept'): Promise<WritableFile> {
    const file = await this.#files.openForWriting(join(this.path, name), content);
    try {
      await this.#files.syncDirectory(this.path);
    } catch (error) {
      await file.close();
      throw error;
    }
    return file;
  }

  rename(from: string, to: string): Promise<void> {
    return this.#files.rename(join(this.path, from), join(this.path, to));
  }

  remove(name: string): Promise<void> {
    return this.#files.remove(join(this.path, name));
  }
}
