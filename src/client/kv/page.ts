/** Reads one page of a range, for a program that continues in a later request. The cursor holds the last key of the page. */
import { crc32 } from 'node:zlib';
import { concatBytes } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { KEY_BYTES_MAX, SCAN_PAGE_MAX } from '../core/defaults.ts';
import { type CodecError, InvalidArgumentError } from '../core/errors.ts';
import { requireCount } from '../core/options.ts';
import { requireFlag } from '../core/stray-fields.ts';
import {
  badEntryHandler,
  decodeEntry,
  decodeKey,
  decodeValue,
  detailed,
  type EntryCodecs,
  ownKey,
} from './entry-codec.ts';
import type { BadEntry, Input, KeyValue } from './kv-types.ts';
import { rangeAfter, type ScannedEntry } from './scan.ts';
import { rawKeyOf, rawRange } from './view.ts';

export interface PageOptions {
  /** The number of entries, from 1 to 10240. Only the last page has fewer. */
  readonly limit: number;
  /** The `cursor` of the previous page. Omit it, or pass null or an empty string, for the first page. */
  readonly cursor?: string | null | undefined;
  /** Returns the entries in descending key order. All pages must have the same direction. */
  readonly reverse?: boolean | undefined;
  /** Values are not read; `value` is undefined in every entry. */
  readonly keysOnly?: boolean | undefined;
  /** Called for each entry that the codecs cannot decode. Such an entry is skipped, and does not count towards `limit`. */
  readonly onBadEntry?: ((entry: BadEntry) => void) | undefined;
}

export interface Page<K, V, Entry = KeyValue<K, V>> {
  readonly entries: readonly Entry[];
  /** Pass it as `cursor` to read the next page. It is safe in a URL, and undefined if no entry follows. */
  readonly cursor: string | undefined;
}

/** Returns the first `limit` entries of a raw range, without decoding them. */
type ReadRaw = (
  range: KeyRange,
  how: { readonly limit: number; readonly reverse: boolean; readonly keysOnly: boolean },
) => Promise<readonly ScannedEntry[]>;

const CHECKSUM_BYTES = 4;

/** The checksum finds a cursor that was cut or belongs to the other direction. It is no protection against forgery. */
function cursorAfter(key: Uint8Array, reverse: boolean): string {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32BE(crc32(key, reverse ? 2 : 1));
  return Buffer.concat([checksum, key]).toString('base64url');
}

function keyOfCursor(cursor: unknown, reverse: boolean): Uint8Array {
  const key = Buffer.from(typeof cursor === 'string' ? cursor : '', 'base64url').subarray(CHECKSUM_BYTES);
  if (key.length > KEY_BYTES_MAX || cursorAfter(key, reverse) !== cursor) {
    throw new InvalidArgumentError('the cursor is malformed, or belongs to pages in the other direction', {
      hint: 'pass the cursor of the previous page unchanged, or omit it for the first page',
    });
  }
  return key;
}

/** Returns undefined for an entry that is skipped. */
function decodeOrSkip<K, V>(
  view: EntryCodecs<K, V>,
  entry: ScannedEntry,
  { keysOnly = false, onBadEntry }: PageOptions,
): KeyValue<K, V | undefined> | undefined {
  if (onBadEntry === undefined) {
    // Like `get`, a page passes on the errors of the application's own validation unchanged.
    const [rawKey, rawValue, stored] = entry;
    const key = decodeKey(view, rawKey);
    const value = keysOnly ? undefined : decodeValue(view.value, rawKey, rawValue, view.onSchemaRead);
    return stored === undefined ? { key, value } : detailed(key, value, stored);
  }
  try {
    return decodeEntry(view, entry, keysOnly);
  } catch (error) {
    badEntryHandler(view.prefix, onBadEntry)(entry, error as CodecError);
    return undefined;
  }
}

export async function readPage<K, V>(
  view: EntryCodecs<K, V>,
  range: KeyRange,
  options: PageOptions & { readonly resume?: Input<K> | undefined },
  read: ReadRaw,
): Promise<Page<K, V | undefined>> {
  let rest = rawRange(view, range, 'page');
  const limit = requireCount(options?.limit, 'limit', SCAN_PAGE_MAX);
  if (limit === undefined) {
    throw new InvalidArgumentError('page needs the option limit', { hint: 'for example page(range, { limit: 20 })' });
  }
  const reverse = requireFlag(options.reverse, 'reverse');
  const keysOnly = requireFlag(options.keysOnly, 'keysOnly');
  if (options.resume !== undefined) {
    rest = rangeAfter(rest, rawKeyOf(view, options.resume), reverse);
  }
  if ((options.cursor ?? '') !== '') {
    rest = rangeAfter(rest, concatBytes(view.prefix, keyOfCursor(options.cursor, reverse)), reverse);
  }
  const entries: KeyValue<K, V | undefined>[] = [];
  let cursor: string | undefined;
  // One further entry shows whether another page follows. More reads are needed only to replace skipped entries.
  for (let asked = limit + 1; !isEmptyRange(rest); asked = Math.min(2 * asked, SCAN_PAGE_MAX)) {
    const found = await read(rest, { limit: asked, reverse, keysOnly });
    for (const entry of found) {
      if (entries.length === limit) {
        return { cursor, entries };
      }
      cursor = entries.length === limit - 1 ? cursorAfter(ownKey(view.prefix, entry[0]), reverse) : undefined;
      const decoded = decodeOrSkip(view, entry, options);
      if (decoded !== undefined) {
        entries.push(decoded);
      }
    }
    if (found.length < asked) {
      break;
    }
    rest = rangeAfter(rest, (found.at(-1) as ScannedEntry)[0], reverse);
  }
  return { cursor: undefined, entries };
}
