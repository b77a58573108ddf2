/**
 * Large values lie in files of their own; the file to read first. LevelDB would copy each of them at every compaction.
 *
 * ```text
 * write   values ─► end of an open file, synced ─► ONE batch: pointers, the list of their keys, the length of the file
 * patrol  lists ─► which pointers still lead here? ─► few: those values are written anew ─► the file ends
 * ```
 *
 * The change history has its own open file. It mostly expires in the order of its writes, so its files rarely need copying.
 * A crash leaves at most bytes or a file that the database does not know. No file is continued after a start.
 */
import type { WritableFile } from '../../../env/files.ts';
import { addAsItIs, addSealed, type CopyingBatch, SEAL_BYTES, sealInto } from '../../checksum.ts';
import { familyOf } from '../../families.ts';
import type { Directory } from '../directory.ts';
import type { Limits } from '../limits.ts';
import type { NativeDatabase } from '../native.ts';
import { numberAt, numberInKey, ownKey, packNumbers, readOwnRecords } from '../own-records.ts';
import type { DatabaseBatch } from '../numbered-writes.ts';
import { WriteMemory } from '../write-memory.ts';
import { packValueList } from './lists.ts';
import { encodePointer, type Pointer } from './pointer.ts';
import { VALUE_FILE_NAME, valueFileName, ValueReaders } from './readers.ts';

/** The length of each file that the database knows, by its number; other files are removed. */
export async function findValueFiles(database: NativeDatabase, directory: Directory): Promise<Map<number, number>> {
  const records = await readOwnRecords(database, ownKey('value-file'));
  const lengths = new Map(records.map(({ key, value }) => [numberInKey(key, 0), numberAt(value, 0)]));
  for (const name of await directory.list(VALUE_FILE_NAME)) {
    if (!lengths.has(Number.parseInt(name, 10))) {
      await directory.remove(name);
    }
  }
  return lengths;
}

type Content = 'data' | 'history';

/** A file that still takes values. It is created by its first sync. */
interface OpenFile {
  readonly number: number;
  readonly added: { readonly key: Uint8Array; readonly value: Uint8Array }[];
  handle?: WritableFile;
  /** The length of the file, including the added values. */
  end: number;
}

/** Whatever changes something is called by whoever has the database's turn to write. */
export class ValueFiles {
  readonly readers: ValueReaders;
  /** Whether new pointers hold expiry times. It is false after a start, until the store asks for format 3 again. */
  storesExpiries = false;
  readonly #directory: Directory;
  readonly #fileBytes: number;
  readonly #lengths: Map<number, number>;
  readonly #memory = new WriteMemory();
  readonly #open = new Map<Content, OpenFile>();
  #newest: number;

  constructor(directory: Directory, lengths: Map<number, number>, limits: Limits) {
    this.#directory = directory;
    this.#lengths = lengths;
    this.#fileBytes = limits.valueFileBytes;
    this.#newest = [...lengths.keys()].at(-1) ?? 0;
    this.readers = new ValueReaders(directory, this.#newest, limits.openValueFilesMax);
  }

  /** By the numbers of the files, ascending. */
  get lengths(): ReadonlyMap<number, number> {
    return this.#lengths;
  }

  /** The highest number that a file has had. */
  get newest(): number {
    return this.#newest;
  }

  get bytes(): number {
    return [...this.#lengths.values()].reduce((sum, length) => sum + length, 0);
  }

  /** Puts a pointer; the batch must not be committed before {@link sync}. */
  add(batch: CopyingBatch, key: Uint8Array, value: Uint8Array): void {
    const content = familyOf(key)?.needsCapture === true ? 'history' : 'data';
    this.putPointer(batch, key, value, this.append(key, value, content));
  }

  /** Puts the pointer to a value that has its place in a file. */
  putPointer(batch: CopyingBatch, key: Uint8Array, value: Uint8Array, { file, offset, length }: Pointer): void {
    const expireAtMs = this.storesExpiries ? familyOf(key)?.expiryOf?.(value) : undefined;
    addAsItIs(batch, key, encodePointer(key, { file, offset, length, expireAtMs }));
  }

  /** Adds a value to the next {@link sync} without a pointer to it. */
  append(key: Uint8Array, value: Uint8Array, content: Content = 'data'): Pointer {
    let file = this.#open.get(content);
    if (file === undefined) {
      file = { number: ++this.#newest, added: [], end: 0 };
      this.#open.set(content, file);
    }
    const pointer = { file: file.number, offset: file.end, length: SEAL_BYTES + value.length };
    file.added.push({ key, value });
    file.end += pointer.length;
    return pointer;
  }

  async sync(batch: CopyingBatch): Promise<void> {
    for (const file of this.#open.values()) {
      if (file.added.length > 0) {
        await this.#syncFile(batch, file);
      }
    }
  }

  async #syncFile(batch: CopyingBatch, file: OpenFile): Promise<void> {
    const { number, end } = file;
    const added = file.added.splice(0);
    const start = this.#lengths.get(number) ?? 0;
    const out = this.#memory.take(end - start);
    let at = 0;
    for (const { key, value } of added) {
      sealInto(out, at, key, value);
      at += SEAL_BYTES + value.length;
    }
    if (file.handle === undefined) {
      file.handle = await this.#directory.openForWriting(valueFileName(number), 'empty');
      this.readers.begin(this.#newest);
    }
    await file.handle.write(out, start);
    addSealed(batch, ownKey('value-list', number, start), packValueList(added));
    addSealed(batch, ownKey('value-file', number), packNumbers(end));
    this.#lengths.set(number, end);
    if (end >= this.#fileBytes) {
      await this.finish(number);
    }
  }

  /** The file takes no more values. */
  async finish(number: number): Promise<void> {
    for (const [content, file] of this.#open) {
      if (file.number === number) {
        this.#open.delete(content);
        await file.handle?.close();
      }
    }
  }

  /** No pointer leads into a finished file any more. @param lists the keys of its lists */
  async drop(batch: DatabaseBatch, file: number, lists: readonly Uint8Array[]): Promise<void> {
    for (const key of [...lists, ownKey('value-file', file)]) {
      batch.del(key);
    }
    await batch.commit();
    this.#lengths.delete(file);
    this.readers.end(file);
  }

  async close(): Promise<void> {
    await Promise.allSettled([
      ...[...this.#open.values()].map(({ number }) => this.finish(number)),
      this.readers.close(),
    ]);
  }
}
