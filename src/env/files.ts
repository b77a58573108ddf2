/**
 * Files, as far as the Raft log and the value files need them. Errors carry the system's `code`, such as `ENOENT`.
 * A created, renamed or removed name survives a power cut only after `syncDirectory`.
 */

export interface ReadableFile {
  /** Returns fewer bytes if the file ends earlier. */
  read(offset: number, length: number): Promise<Uint8Array>;
  /** The same, but it blocks. */
  readSync(offset: number, length: number): Uint8Array;
  /** Fills a small buffer immediately if the bytes are likely to be in memory. If it returns false, use `read`. */
  tryRead?(into: Uint8Array, offset: number): boolean;
  /** No read may be in flight. */
  close(): void;
}

export interface WritableFile {
  /** The bytes are durable when it resolves, and must not change until then. A crash before that may keep any of their sectors. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  readSync(offset: number, length: number): Uint8Array;
  close(): Promise<void>;
}

export interface FileSystem {
  /** The names in a directory, in any order. */
  list(directory: string): Promise<string[]>;
  readFile(path: string): Promise<Uint8Array>;
  openForReading(path: string): ReadableFile;
  /** `empty` creates or truncates the file; `kept` opens an existing one as it is. */
  openForWriting(path: string, content: 'empty' | 'kept'): Promise<WritableFile>;
  rename(from: string, to: string): Promise<void>;
  /** A missing file is not an error. */
  remove(path: string): Promise<void>;
  syncDirectory(directory: string): Promise<void>;
}
