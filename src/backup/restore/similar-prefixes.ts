/** Finds prefixes that a backup has, for a restore whose prefix matches no key. */
import { copyBytes, startsWith } from '../../base/bytes.ts';
import { isBeforeEnd } from '../../base/key-range.ts';
import { isFileProblem } from '../errors.ts';
import type { BackupReader } from '../reader.ts';

const SUGGESTIONS_MAX = 5;
/** The bytes of `/` and `:`. */
const SEPARATORS: readonly number[] = [0x2f, 0x3a];

interface Suggestion {
  readonly prefix: Uint8Array;
  /** The number of leading bytes that it has in common with the wanted prefix. */
  readonly sharedBytes: number;
}

/**
 * Returns up to five prefixes, those that share the most with `wanted` first. Each is a key up to the first separator after the
 * shared part. The most similar keys are the neighbors of `wanted` in key order, so at most three files are read.
 */
export async function similarPrefixes(
  backup: Pick<BackupReader, 'manifest' | 'blocks'>,
  wanted: Uint8Array,
  signal: AbortSignal | undefined,
): Promise<Uint8Array[]> {
  const files = backup.manifest.files.filter(({ entries }) => entries > 0);
  const found = files.findIndex(({ range }) => isBeforeEnd(wanted, range.end));
  const nearest = found < 0 ? files.length - 1 : found;
  let best: Suggestion[] = [];
  let previous: Uint8Array | undefined;
  try {
    for (const file of files.slice(Math.max(0, nearest - 1), nearest + 2)) {
      for await (const block of backup.blocks(file)) {
        signal?.throwIfAborted();
        for (const { key } of block) {
          const { prefix, sharedBytes } = suggestionFor(key, wanted);
          // Keys are sorted, so those with one prefix are adjacent.
          const isRepeated = previous?.length === prefix.length && startsWith(prefix, previous);
          previous = prefix;
          if (!isRepeated && sharedBytes > (best[SUGGESTIONS_MAX - 1]?.sharedBytes ?? -1)) {
            best = [...best, { prefix: copyBytes(prefix), sharedBytes }]
              .sort((a, b) => b.sharedBytes - a.sharedBytes)
              .slice(0, SUGGESTIONS_MAX);
          }
        }
      }
    }
  } catch (error) {
    // The restore does not need these files, so a corrupt one must not fail it.
    if (!isFileProblem(error)) {
      throw error;
    }
  }
  return best.map(({ prefix }) => prefix);
}

function suggestionFor(key: Uint8Array, wanted: Uint8Array): Suggestion {
  let sharedBytes = 0;
  while (sharedBytes < key.length && key[sharedBytes] === wanted[sharedBytes]) {
    sharedBytes++;
  }
  const separator = key.findIndex((byte, i) => i >= sharedBytes && SEPARATORS.includes(byte));
  return { prefix: separator < 0 ? key : key.subarray(0, separator + 1), sharedBytes };
}
