/** Which tables belong to a LevelDB database. Its directory also holds unfinished ones, which may look like anything. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { maskedCrc32c } from '../wal-scan.ts';
import { Cursor } from './cursor.ts';

export interface Table {
  readonly path: string;
  readonly bytes: number;
}

const BLOCK_BYTES = 32 * 1024;
/** Of a fragment: checksum (4 bytes), length (2), type (1). */
const HEADER_BYTES = 7;
const ENDS_RECORD: ReadonlySet<number> = new Set([1, 4]);
const Tag = { Comparator: 1, CompactPointer: 5, DeletedFile: 6, NewFile: 7 } as const;

/** Up to the first that is not sound: either that one was never synced, or LevelDB refuses the manifest. */
function* recordsOf(manifest: Buffer): Generator<Buffer> {
  const fragments: Buffer[] = [];
  for (let at = 0; at + HEADER_BYTES <= manifest.length;) {
    const end = at + HEADER_BYTES + manifest.readUInt16LE(at + 4);
    if (maskedCrc32c(manifest.subarray(at + 6, end)) !== manifest.readUInt32LE(at)) {
      return;
    }
    fragments.push(manifest.subarray(at + HEADER_BYTES, end));
    if (ENDS_RECORD.has(manifest.readUInt8(at + 6))) {
      yield Buffer.concat(fragments.splice(0));
    }
    const rest = BLOCK_BYTES - (end % BLOCK_BYTES);
    at = rest < HEADER_BYTES ? end + rest : end;
  }
}

/** @param sizes by the number of the table */
function applyEdit(edit: Cursor, sizes: Map<number, number>): void {
  while (edit.hasMore) {
    const tag = edit.varint();
    if (tag !== Tag.Comparator) {
      // A level or a counter.
      edit.varint();
    }
    if (tag === Tag.Comparator || tag === Tag.CompactPointer) {
      edit.take(edit.varint());
    } else if (tag === Tag.DeletedFile) {
      sizes.delete(edit.varint());
    } else if (tag === Tag.NewFile) {
      sizes.set(edit.varint(), edit.varint());
      // Its first and its last key.
      edit.take(edit.varint());
      edit.take(edit.varint());
    }
  }
}

/** The newest first. None without a manifest that can be read: to complain of that is left to the engine. */
export async function tablesOf(directory: string): Promise<Table[]> {
  const manifest = await readFile(join(directory, 'CURRENT'), 'latin1')
    .then((name) => readFile(join(directory, /^MANIFEST-\d+/.exec(name)?.[0] ?? '')))
    .catch(() => Buffer.alloc(0));
  const sizes = new Map<number, number>();
  for (const record of recordsOf(manifest)) {
    applyEdit(new Cursor(record), sizes);
  }
  return [...sizes]
    .toSorted(([a], [b]) => b - a)
    .map(([number, bytes]) => ({ path: join(directory, `${String(number).padStart(6, '0')}.ldb`), bytes }));
}
