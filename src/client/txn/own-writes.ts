/** Lets the reads of an attempt see the writes that it has buffered. */
import { compareBytes, copyBytes, equalBytes, utf8 } from '../../base/bytes.ts';
import type { KeyMap } from '../../base/key-map.ts';
import { isBeforeEnd, type KeyRange, rangeContains, subtractRange } from '../../base/key-range.ts';
import type { Mutation } from '../../codec/txn-command.ts';
import { addToCounter } from '../../meta/counter.ts';
import { SCAN_ASK_MAX } from '../core/defaults.ts';
import { notIncremented } from '../kv/adjust.ts';
import type { StoredEntry } from '../kv/records.ts';
import { partAfter } from './calls.ts';
import { coveredBy, type Page, type PageRequest, partBefore } from './reads.ts';

/** For each stored entry that a buffered delete has hidden, a scan asks for so many more. */
const HIDDEN_FACTOR = 8;

/** With `by`, it adds that amount to a counter whose value the attempt has not needed yet. */
export interface OwnWrite extends Mutation {
  readonly by?: number | undefined;
}

/** A value, and its expiry as a write would keep it. */
export type Current = Pick<Mutation, 'value'> & Partial<Pick<Mutation, 'ttlMs' | 'expireAtMs'>>;

/**
 * Returns a write as it turns out on top of a value.
 * @throws InvalidArgumentError if it adds to a value that is not a counter
 */
export function appliedTo(write: OwnWrite, current: Current | undefined): Mutation {
  if (write.by === undefined) {
    return write;
  }
  const { by, ...rest } = write;
  const sum = addToCounter(current?.value, by);
  if (typeof sum === 'string') {
    throw notIncremented(write.key, by, sum);
  }
  return { ...rest, value: utf8(String(sum)), ttlMs: current?.ttlMs || write.ttlMs, expireAtMs: current?.expireAtMs };
}

export const isInAny = (ranges: readonly KeyRange[], key: Uint8Array): boolean =>
  ranges.some((range) => rangeContains(range, key));

/** Returns the remaining parts of a range in key order. */
export const withoutRanges = (range: KeyRange, removed: readonly KeyRange[]): KeyRange[] =>
  removed.reduce((left, gone) => left.flatMap((part) => subtractRange(part, gone)), [range]);

export function writesIn(writes: KeyMap<OwnWrite>, { start, end }: KeyRange): OwnWrite[] {
  const found: OwnWrite[] = [];
  for (const [key, write] of writes.entriesFrom(start)) {
    if (!isBeforeEnd(key, end)) {
      break;
    }
    found.push(write);
  }
  return found;
}

/** A buffered value has no revision and no expiry before it is committed. */
export const entryOf = ({ op, key, value }: Mutation): StoredEntry | undefined =>
  op === 'delete'
    ? undefined
    : { key: copyBytes(key), value: copyBytes(value), expireAtMs: undefined, revision: undefined };

type ReadPage = (request: PageRequest) => Promise<Page>;

/** Reads the first page outside the deleted ranges. */
async function readUndeleted(read: ReadPage, request: PageRequest, deleted: readonly KeyRange[]): Promise<Page> {
  const { range, reverse } = request;
  const part = withoutRanges(range, deleted).at(reverse ? -1 : 0);
  if (part === undefined) {
    return { entries: [], rest: undefined };
  }
  const page = await read({ ...request, range: part });
  return { entries: page.entries, rest: (reverse ? partBefore : partAfter)(range, coveredBy(page, part, reverse)) };
}

/** Returns the reader for the pages of one scan. */
export function pagesWithWrites(read: ReadPage, writes: KeyMap<OwnWrite>, deleted: readonly KeyRange[]): ReadPage {
  if (writes.size === 0 && deleted.length === 0) {
    return read;
  }
  let hidden = 0;
  return async (request) => {
    const { range, reverse } = request;
    const limit = Math.max(request.limit, Math.min(SCAN_ASK_MAX, HIDDEN_FACTOR * hidden));
    const page = await readUndeleted(read, { ...request, limit }, deleted);
    const applied = (write: OwnWrite): Mutation =>
      write.by === undefined || request.keysOnly
        ? write
        : appliedTo(
            write,
            page.entries.find(({ key }) => equalBytes(key, write.key)),
          );
    const entries = [
      ...page.entries.filter(({ key }) => !writes.has(key)),
      ...writesIn(writes, coveredBy(page, range, reverse)).flatMap((write) => entryOf(applied(write)) ?? []),
    ];
    hidden += Math.max(0, page.entries.length - entries.length);
    entries.sort((a, b) => (reverse ? compareBytes(b.key, a.key) : compareBytes(a.key, b.key)));
    return { entries, rest: page.rest };
  };
}
