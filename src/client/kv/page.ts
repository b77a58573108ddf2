/** Reads one page of a range, for a program that continues in a later request. The cursor holds the last key of the page. */
import { crc32 } from 'node:zlib';
import { concatBytes } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { KEY_BYTES_MAX, SCAN_PAGE_MAX } from '../core/defaults.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import { requireCount } from '../core/options.ts';
import { requireFlag } from '../core/stray-fields.ts';
import { decodeKey, decodeValue, type EntryCodecs, ownKey } from './entry-codec.ts';
import type { KeyValue } from './kv-types.ts';
import { rangeAfter } from './scan.ts';
import { rawRange } from './view.ts';

export interface PageOptions {
  /** The number of entries, from 1 to 10240. Only the last page has fewer. */
  readonly limit: number;
  /** The `cursor` of the previous page. Omit it, or pass null, for the first page. */
  readonly cursor?: string | null | undefined;
  /** Returns the entries in descending key order. All pages must have the same direction. */
  readonly reverse?: boolean | undefined;
}

export interface Page<K, V> {
  readonly entries: readonly KeyValue<K, V>[];
  /** Pass it as `cursor` to read the next page. It is safe in a URL, and undefined if no entry follows. */
  readonly cursor: string | undefined;
}

export const PAGE_OPTIONS = ['limit', 'cursor', 'reverse'] as const;

/** Returns the first `limit` entries of a raw range, without decoding them. */
type ReadRaw = (
  range: KeyRange,
  how: { readonly limit: number; readonly reverse: boolean },
) => Promise<readonly KeyValue<Uint8Array, Uint8Array>[]>;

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

export async function readPage<K, V>(
  view: EntryCodecs<K, V>,
  range: KeyRange,
  options: PageOptions,
  read: ReadRaw,
): Promise<Page<K, V>> {
  const whole = rawRange(view, range, 'page');
  const limit = requireCount(options?.limit, 'limit', SCAN_PAGE_MAX);
  if (limit === undefined) {
    throw new InvalidArgumentError('page needs the option limit', { hint: 'for example page(range, { limit: 20 })' });
  }
  const reverse = requireFlag(options.reverse, 'reverse');
  const { cursor = null } = options;
  const rest =
    cursor === null ? whole : rangeAfter(whole, concatBytes(view.prefix, keyOfCursor(cursor, reverse)), reverse);
  // One further entry shows whether another page follows.
  const found = isEmptyRange(rest) ? [] : await read(rest, { limit: limit + 1, reverse });
  const last = found.length > limit ? found[limit - 1] : undefined;
  return {
    cursor: last && cursorAfter(ownKey(view.prefix, last.key), reverse),
    entries: found
      .slice(0, limit)
      .map(({ key, value }) => ({ key: decodeKey(view, key), value: decodeValue(view.value, key, value) })),
  };
}
