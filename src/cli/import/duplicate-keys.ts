/**
 * Finds rows whose key occurs more than once in a file, in memory that does not grow with the file: it keeps 16
 * bytes of each key (a short key itself, of a longer one a digest), beyond a limit in a temporary file, which is then
 * looked through part by part.
 */
import { hash } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import { openScratchFile } from './source.ts';

/** An entry has four words for the key, then the number of the row, its line, and two words for the digest of its content. */
const WORDS = 8;
const ENTRY_BYTES: number = WORDS * Uint32Array.BYTES_PER_ELEMENT;
const ENTRIES_IN_MEMORY = 1 << 20;
/** Parts of the temporary file; equal keys are in one of them. */
const PARTS = 256;
const PART_SHIFT = 24;
/** Longest key that is kept as it is, with its length. */
const SHORT_KEY_BYTES = 15;
/** Rows whose first line is remembered for messages; beyond that they only say that there was one. */
const FIRST_LINES_MAX = 100_000;

/** Which rows of a file have a key that others have, too. Rows are numbered from 0. */
export interface Duplicates {
  /** Rows that are not the last with their key; as many as there are too many. */
  readonly count: number;
  /** The line of the first row whose key comes again, and where it does; for messages. */
  readonly example: { readonly line: number; readonly againLine: number } | undefined;
  /** Whether a later row has the same key. */
  readonly isReplaced: (row: number) => boolean;
  /** Whether an earlier row has the same key. */
  readonly isRepeated: (row: number) => boolean;
  /** Whether the row equals the previous one with its key. Such a row is not counted as a duplicate. */
  readonly isCopy: (row: number) => boolean;
  /** The line of the first row with its key; undefined when there are too many to remember. */
  readonly firstLineOf: (row: number) => number | undefined;
}

/** Returns 52 bits. Rows with the same key and digest count as identical. */
export function contentDigest(value: Uint8Array, expireAtMs: number): number {
  return (Number.parseInt(hash('sha256', value).slice(0, 13), 16) + (expireAtMs % 2 ** 52)) % 2 ** 52;
}

export class DuplicateKeys {
  readonly #entriesMax: number;
  #entries: Uint32Array;
  #length = 0;
  #rows = 0;
  #scratch: Awaited<ReturnType<typeof openScratchFile>> | undefined;
  /** Of each part, where its pieces are in the temporary file, in entries. */
  readonly #pieces: { readonly at: number; readonly length: number }[][] = Array.from({ length: PARTS }, () => []);
  #scratchEntries = 0;

  constructor(entriesInMemory: number = ENTRIES_IN_MEMORY) {
    this.#entriesMax = entriesInMemory;
    this.#entries = new Uint32Array(Math.min(entriesInMemory, 1 << 14) * WORDS);
  }

  /** Takes the key of the next row. `isFull` says that {@link makeRoom} must be called first. */
  add(key: Uint8Array, line: number, content: number): void {
    if ((this.#length + 1) * WORDS > this.#entries.length) {
      const larger = new Uint32Array(Math.min(this.#entriesMax * WORDS, this.#entries.length * 2));
      larger.set(this.#entries);
      this.#entries = larger;
    }
    const at = this.#length * WORDS;
    this.#entries.fill(0, at, at + 4);
    if (key.length <= SHORT_KEY_BYTES) {
      this.#entries[at] = key.length;
      for (let i = 0; i < key.length; i++) {
        this.#addByte(at, i + 1, key[i] as number);
      }
    } else {
      // As text: several times faster than as bytes.
      const digest = hash('sha256', key, 'binary');
      for (let i = 0; i < 16; i++) {
        this.#addByte(at, i, digest.charCodeAt(i));
      }
    }
    this.#entries[at + 4] = this.#rows++;
    this.#entries[at + 5] = line;
    this.#entries[at + 6] = content % 2 ** 32;
    this.#entries[at + 7] = Math.floor(content / 2 ** 32);
    this.#length++;
  }

  #addByte(entry: number, i: number, byte: number): void {
    const at = entry + (i >>> 2);
    this.#entries[at] = (this.#entries[at] as number) | (byte << ((i & 3) * 8));
  }

  get isFull(): boolean {
    return this.#length >= this.#entriesMax;
  }

  /** Moves what is in memory to the temporary file. */
  async makeRoom(): Promise<void> {
    this.#scratch ??= await openScratchFile();
    const sorted = new Uint32Array(this.#length * WORDS);
    const starts = new Uint32Array(PARTS + 1);
    for (let i = 0; i < this.#length; i++) {
      (starts[(mix(this.#entries, i * WORDS) >>> PART_SHIFT) + 1] as number)++;
    }
    for (let part = 0; part < PARTS; part++) {
      const length = starts[part + 1] as number;
      const start = starts[part] as number;
      if (length > 0) {
        (this.#pieces[part] as { at: number; length: number }[]).push({ at: this.#scratchEntries + start, length });
      }
      starts[part + 1] = start + length;
    }
    for (let i = 0; i < this.#length; i++) {
      const part = mix(this.#entries, i * WORDS) >>> PART_SHIFT;
      const to = (starts[part] as number)++;
      sorted.set(this.#entries.subarray(i * WORDS, (i + 1) * WORDS), to * WORDS);
    }
    // This appends, because the reads of the file name their positions and leave its own position unchanged.
    await this.#scratch.handle.writeFile(new Uint8Array(sorted.buffer));
    this.#scratchEntries += this.#length;
    this.#length = 0;
  }

  /** What was found. Call it once, after the last row. */
  async finish(): Promise<Duplicates> {
    const found = new Found(this.#rows);
    if (this.#scratch === undefined) {
      found.look(this.#entries, this.#length);
      return found;
    }
    await this.makeRoom();
    for (const pieces of this.#pieces) {
      const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
      const entries = new Uint32Array(length * WORDS);
      let at = 0;
      for (const piece of pieces) {
        await readAt(
          this.#scratch.handle,
          entries.subarray(at * WORDS, (at + piece.length) * WORDS),
          piece.at * ENTRY_BYTES,
        );
        at += piece.length;
      }
      found.look(entries, length);
    }
    return found;
  }

  async close(): Promise<void> {
    await this.#scratch?.close();
    this.#scratch = undefined;
  }
}

class Found implements Duplicates {
  readonly #rows: number;
  /** One bit a row, made when the first duplicate is found. */
  #replaced: Uint8Array | undefined;
  #repeated: Uint8Array | undefined;
  #copies: Uint8Array | undefined;
  readonly #firstLines = new Map<number, number>();
  count = 0;
  example: { readonly line: number; readonly againLine: number } | undefined;

  constructor(rows: number) {
    this.#rows = rows;
  }

  isReplaced = (row: number): boolean => hasBit(this.#replaced, row);
  isRepeated = (row: number): boolean => hasBit(this.#repeated, row);
  isCopy = (row: number): boolean => hasBit(this.#copies, row);
  firstLineOf = (row: number): number | undefined => this.#firstLines.get(row);

  /** Looks through entries in the order of their rows. */
  look(entries: Uint32Array, length: number): void {
    const size = 2 ** Math.ceil(Math.log2(Math.max(2, length * 2)));
    // Of each key its first and its latest entry, from 1; 0 is free.
    const first = new Uint32Array(size);
    const latest = new Uint32Array(size);
    for (let i = 0; i < length; i++) {
      const at = i * WORDS;
      let slot = mix(entries, at) & (size - 1);
      while (first[slot] !== 0 && !isSame(entries, ((first[slot] as number) - 1) * WORDS, at)) {
        slot = (slot + 1) & (size - 1);
      }
      if (first[slot] === 0) {
        first[slot] = i + 1;
      } else if (isSameContent(entries, ((latest[slot] as number) - 1) * WORDS, at)) {
        setBit((this.#copies ??= new Uint8Array(Math.ceil(this.#rows / 8))), entries[at + 4] as number);
        continue;
      } else {
        this.#add(entries, ((first[slot] as number) - 1) * WORDS, ((latest[slot] as number) - 1) * WORDS, at);
      }
      latest[slot] = i + 1;
    }
  }

  #add(entries: Uint32Array, first: number, before: number, at: number): void {
    this.#replaced ??= new Uint8Array(Math.ceil(this.#rows / 8));
    this.#repeated ??= new Uint8Array(Math.ceil(this.#rows / 8));
    setBit(this.#replaced, entries[before + 4] as number);
    setBit(this.#repeated, entries[at + 4] as number);
    this.count++;
    const line = entries[first + 5] as number;
    const againLine = entries[at + 5] as number;
    if (this.#firstLines.size < FIRST_LINES_MAX) {
      this.#firstLines.set(entries[at + 4] as number, line);
    }
    if (this.example === undefined || againLine < this.example.againLine) {
      this.example = { line, againLine };
    }
  }
}

/** Spreads keys evenly, also those that differ in their last letter only. */
function mix(entries: Uint32Array, at: number): number {
  let h = 0;
  for (let i = 0; i < 4; i++) {
    h = Math.imul(h ^ (entries[at + i] as number), 0x9e3779b1);
    h ^= h >>> 15;
  }
  h = Math.imul(h, 0x85ebca6b);
  return (h ^ (h >>> 13)) >>> 0;
}

const isSame = (entries: Uint32Array, a: number, b: number): boolean =>
  entries[a] === entries[b] &&
  entries[a + 1] === entries[b + 1] &&
  entries[a + 2] === entries[b + 2] &&
  entries[a + 3] === entries[b + 3];

const isSameContent = (entries: Uint32Array, a: number, b: number): boolean =>
  entries[a + 6] === entries[b + 6] && entries[a + 7] === entries[b + 7];

const hasBit = (bits: Uint8Array | undefined, i: number): boolean =>
  bits !== undefined && (((bits[i >>> 3] as number) >>> (i & 7)) & 1) === 1;

function setBit(bits: Uint8Array, i: number): void {
  bits[i >>> 3] = (bits[i >>> 3] as number) | (1 << (i & 7));
}

async function readAt(handle: FileHandle, words: Uint32Array, position: number): Promise<void> {
  const bytes = Buffer.from(words.buffer, words.byteOffset, words.byteLength);
  for (let at = 0; at < bytes.length;) {
    const { bytesRead } = await handle.read(bytes, at, bytes.length - at, position + at);
    if (bytesRead === 0) {
      throw new Error('a temporary file was truncated');
    }
    at += bytesRead;
  }
}
