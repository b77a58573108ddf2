/**
 * Large values lie in files of their own; the file to read first. LevelDB would copy each of them at every compaction.
 *
 * ```text
 * write   values ─► end of the newest file, synced ─► ONE batch: pointers, the list of their keys, the length of the file
 * patrol  lists ─► which pointers still lead here? ─► few: those values are written anew ─► the file ends
 * ```
 *
 * A crash leaves at most bytes or a file that the database does not know. No file is continued after a start.
 */
import type { WritableFile } from '../../../env/files.ts';
import { addSealed, type CopyingBatch, SEAL_BYTES, sealInto } from '../../checksum.ts';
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

/** Whatever changes something is called by whoever has the database's turn to write. */
export class ValueFiles {
  readonly readers: ValueReaders;
  readonly #directory: Directory;
  readonly #fileBytes: number;
  readonly #lengths: Map<number, number>;
  readonly #memory = new WriteMemory();
  #added: { readonly key: Uint8Array; readonly value: Uint8Array }[] = [];
  #newest: number;
  #file: WritableFile | undefined;
  /** Of the newest file, with what was added. */
  #end = 0;

  constructor(directory: Directory, lengths: Map<number, number>, limits: Limits) {
    this.#directory = directory;
    this.#lengths = lengths;
    this.#fileBytes = limits.valueFileBytes;
    this.#newest = ([...lengths.keys()].at(-1) ?? 0) + 1;
    this.readers = new ValueReaders(directory, this.#newest - 1, limits.openValueFilesMax);
  }

  /** By the numbers of the files, ascending. */
  get lengths(): ReadonlyMap<number, number> {
    return this.#lengths;
  }

  /** The file that takes the next value. */
  get newest(): number {
    return this.#newest;
  }

  get bytes(): number {
    return [...this.#lengths.values()].reduce((sum, length) => sum + length, 0);
  }

  /** Puts a pointer; the batch must not be committed before {@link sync}. */
  add(batch: CopyingBatch, key: Uint8Array, value: Uint8Array): void {
    batch.put(key, encodePointer(key, this.append(key, value)));
  }

  /** Adds a value to the next {@link sync} without a pointer to it. */
  append(key: Uint8Array, value: Uint8Array): Pointer {
    const pointer = { file: this.#newest, offset: this.#end, length: SEAL_BYTES + value.length };
    this.#added.push({ key, value });
    this.#end += pointer.length;
    return pointer;
  }

  async sync(batch: CopyingBatch): Promise<void> {
    const added = this.#added;
    if (added.length === 0) {
      return;
    }
    this.#added = [];
    const start = this.#lengths.get(this.#newest) ?? 0;
    const out = this.#memory.take(this.#end - start);
    let at = 0;
    for (const { key, value } of added) {
      sealInto(out, at, key, value);
      at += SEAL_BYTES + value.length;
    }
    if (this.#file === undefined) {
      this.#file = await this.#directory.openForWriting(valueFileName(this.#newest), 'empty');
      this.readers.begin(this.#newest);
    }
    await this.#file.write(out, start);
    addSealed(batch, ownKey('value-list', this.#newest, start), packValueList(added));
    addSealed(batch, ownKey('value-file', this.#newest), packNumbers(this.#end));
    this.#lengths.set(this.#newest, this.#end);
    if (this.#end >= this.#fileBytes) {
      await this.finish(this.#newest);
    }
  }

  /** The file takes no more values. */
  async finish(file: number): Promise<void> {
    const open = this.#file;
    if (file === this.#newest && open !== undefined) {
      this.#file = undefined;
      this.#newest++;
      this.#end = 0;
      await open.close();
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
    await Promise.allSettled([this.finish(this.#newest), this.readers.close()]);
  }
}
