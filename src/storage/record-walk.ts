/**
 * Reads ranges of an engine page by page, and continues past corrupt values. The engine refuses a page that contains one, so such a
 * page is read again value by value, and each value that cannot be read is reported as corrupt.
 */
import type { KeyRange } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import { UNLOCKED_STATE_BYTES } from '../codec/txn-records.ts';
import { dataRange, keyStateRange, userKeyOf } from '../engine/keyspace.ts';
import { middleOf } from '../engine/level/middle-key.ts';
import { CorruptionError, type Engine, type ScanPage } from '../env/engine.ts';
import { Cursor } from './pages.ts';

const PAGE_RECORDS = 1024;
const PAGE_BYTES: number = MIB;
/** So many halvings tell keys apart that share their first 500 bytes. */
const HALVINGS_MAX = 4096;

export type WalkedRecord =
  | { readonly type: 'record'; readonly key: Uint8Array; readonly value: Uint8Array }
  /** The value under this key does not match its checksum. */
  | { readonly type: 'damaged'; readonly key: Uint8Array; readonly reason: string }
  /** The database cannot read its files from this position on, so the walk ends. The position is not the key of a record. */
  | { readonly type: 'unreadable'; readonly key: Uint8Array; readonly reason: string };

/**
 * Yields pages of records in key order, at most about 1 MiB each.
 * @throws any error other than corruption
 */
export async function* walkRecords(
  engine: Engine,
  range: KeyRange,
  limit: number = PAGE_RECORDS,
): AsyncGenerator<readonly WalkedRecord[], void, undefined> {
  let { start } = range;
  for (const cursor = new Cursor(engine, [range]); !cursor.isDone;) {
    const whole = await cursor.next({ limit, maxBytes: PAGE_BYTES }).catch(reasonOf);
    const page = typeof whole === 'string' ? await cursor.next({ limit, keysOnly: true }).catch(reasonOf) : whole;
    if (typeof page === 'string') {
      yield [{ type: 'unreadable', key: start, reason: page }];
      return;
    }
    yield page === whole
      ? page.entries.map(([key, value]) => ({ type: 'record', key, value }))
      : await readSeparately(engine, page);
    start = page.covered.end;
  }
}

async function readSeparately(engine: Engine, { entries }: ScanPage): Promise<WalkedRecord[]> {
  const records: WalkedRecord[] = [];
  for (const [key] of entries) {
    const value = await engine.get(key).catch(reasonOf);
    if (value !== undefined) {
      records.push(
        typeof value === 'string' ? { type: 'damaged', key, reason: value } : { type: 'record', key, value },
      );
    }
  }
  return records;
}

/** Yields the values of a range, with their user keys. It continues after an unreadable block, to rescue all other values. */
export async function* walkValues(engine: Engine, range: KeyRange): AsyncGenerator<readonly WalkedRecord[]> {
  const { start, end } = dataRange(range);
  let isNearBlock = false;
  for (let from: Uint8Array | undefined = start; from !== undefined; isNearBlock = !isNearBlock) {
    let stop: Uint8Array | undefined;
    // After a page has failed, its records are read one by one up to the block.
    for await (const page of walkRecords(engine, { start: from, end }, isNearBlock ? 1 : PAGE_RECORDS)) {
      stop = page[0]?.type === 'unreadable' ? page[0].key : undefined;
      if (stop === undefined || isNearBlock) {
        yield page.map((record) => ({ ...record, key: userKeyOf(record.key) }));
      }
    }
    from = stop !== undefined && isNearBlock ? await nextReadable(engine, { start: stop, end }) : stop;
  }
}

/** Bisects a range whose start is unreadable. Returns a position just after the corrupt block, or undefined if it finds none. */
async function nextReadable(engine: Engine, range: KeyRange): Promise<Uint8Array | undefined> {
  let unreadable = range.start;
  let readable: Uint8Array | undefined;
  for (let i = 0; i < HALVINGS_MAX; i++) {
    const start = middleOf({ start: unreadable, end: readable ?? range.end });
    if (start === undefined) {
      break;
    }
    const page = await engine.scan({ range: { start, end: range.end }, limit: 1, keysOnly: true }).catch(reasonOf);
    if (typeof page === 'string') {
      unreadable = start;
    } else {
      readable = start;
    }
  }
  return readable;
}

export async function countLocks(engine: Engine, ranges: readonly KeyRange[]): Promise<number> {
  let locks = 0;
  for (const range of ranges) {
    for await (const page of walkRecords(engine, keyStateRange(range))) {
      locks += page.filter((record) => record.type === 'record' && record.value.length > UNLOCKED_STATE_BYTES).length;
    }
  }
  return locks;
}

/**
 * Returns the message of a corruption error.
 * @throws any other error
 */
export function reasonOf(error: unknown): string {
  if (error instanceof CorruptionError) {
    return error.message;
  }
  throw error;
}
