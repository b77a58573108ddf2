/**
 * Verifies the block checksums of LevelDB's tables, which its binding never does. The checksum of a value cannot stand in for
 * them: a record whose key is damaged is not found, and a read answers with an older value or with none.
 *
 * ```text
 * table:   data blocks │ filter │ index of the filter │ index of the data │ footer: where the two indexes are
 * block:   content │ compression (1 byte) │ checksum of both (4)
 * ```
 */
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { maskedCrc32c } from '../wal-scan.ts';
import { Cursor } from './cursor.ts';
import type { Table } from './manifest.ts';
import { uncompress } from './snappy.ts';

const FOOTER_BYTES = 48;
const MAGIC = 0xdb47_7524_8b80_fb57n;
const TRAILER_BYTES = 5;
/** So much is verified between two pauses. */
export const STEP_BYTES: number = 128 * 1024;

interface Block {
  readonly start: number;
  /** Of its content. */
  readonly end: number;
}

function readBlock(reader: Cursor): Block {
  const start = reader.varint();
  return { start, end: start + reader.varint() };
}

/** Undefined if the footer is damaged. */
function indexesOf(file: Buffer): Block[] | undefined {
  try {
    const footer = new Cursor(file.subarray(-FOOTER_BYTES));
    return file.readBigUInt64LE(file.length - 8) === MAGIC ? [readBlock(footer), readBlock(footer)] : undefined;
  } catch {
    return undefined;
  }
}

/** Each index comes before the blocks that it names, and is read only when the caller goes on. */
function* blocksOf(file: Buffer, indexes: readonly Block[]): Generator<Block> {
  for (const index of indexes) {
    yield index;
    const stored = file.subarray(index.start, index.end);
    const content = file[index.end] === 0 ? stored : uncompress(stored);
    const restarts = content.readUInt32LE(content.length - 4);
    const entries = new Cursor(content.subarray(0, -4 * (restarts + 1)));
    while (entries.hasMore) {
      const [, ownKeyBytes] = [entries.varint(), entries.varint(), entries.varint()];
      entries.take(ownKeyBytes);
      yield readBlock(entries);
    }
  }
}

const isSound = (file: Buffer, { start, end }: Block): boolean =>
  end + TRAILER_BYTES <= file.length && maskedCrc32c(file.subarray(start, end + 1)) === file.readUInt32LE(end + 1);

/**
 * A table that cannot be read is passed over: a compaction has removed it, or the engine meets the same error.
 * @param pause awaited after each step
 * @returns the first damage; undefined if none was found
 */
export async function damageOf({ path, bytes }: Table, pause?: () => Promise<void>): Promise<string | undefined> {
  const file = (await readFile(path).catch(() => undefined))?.subarray(0, bytes);
  if (file === undefined) {
    return undefined;
  }
  const damage = (what: string): string => `the table ${basename(path)} ${what}`;
  const indexes = indexesOf(file);
  if (file.length < bytes || indexes === undefined) {
    return damage(file.length < bytes ? `has ${file.length} of its ${bytes} bytes` : 'has a corrupt footer');
  }
  let unpausedBytes = 0;
  for (const block of blocksOf(file, indexes)) {
    if (!isSound(file, block)) {
      return damage(`has a block at byte ${block.start} that does not match its checksum`);
    }
    for (unpausedBytes += block.end - block.start; unpausedBytes >= STEP_BYTES; unpausedBytes -= STEP_BYTES) {
      await pause?.();
    }
  }
  return undefined;
}
