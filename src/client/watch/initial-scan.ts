/** The entries that a watch begins with. */
import { copyBytes, EMPTY_BYTES, keyAfter } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import type { RawChange } from '../../changestream/change.ts';
import type { HistoryAccess } from '../../changestream/history.ts';
import type { Scanned } from '../../changestream/scanned.ts';
import type { RawWatch } from '../../changestream/watch.ts';
import { sleep } from '../../env/clock.ts';
import type { StoredEntry } from '../kv/records.ts';

/** Each of these keys lengthens the position. After so many, the scan continues as of a later moment, which covers the others. */
const NEWER_KEYS_MAX = 32;

/** One region of the range as of one moment. */
export interface InitialPart extends AsyncIterable<readonly StoredEntry[]> {
  readonly range: KeyRange;
  readonly revision: bigint | undefined;
}

export type ReadInitial = (rest: KeyRange, ended: AbortSignal) => AsyncIterable<InitialPart>;

/**
 * Yields the entries page by page, and then tells the watch which changes they contain. After a temporary failure it continues
 * after the last key, as of a later moment.
 */
export async function* initialPages(
  watch: RawWatch,
  access: HistoryAccess,
  range: KeyRange,
  read: ReadInitial,
): AsyncGenerator<readonly StoredEntry[], void, undefined> {
  const { ended, connection } = watch;
  const scanned: Scanned[] = [];
  scans: for (let rest = range, failures = 0; !isEmptyRange(rest);) {
    let newerKeys = 0;
    try {
      for await (const part of read(rest, ended)) {
        connection.onSuccess(read);
        const ts = part.revision ?? 0n;
        let [at, start] = [scanned.length, copyBytes(part.range.start)];
        const reach = (end: Uint8Array): void => {
          if (!isEmptyRange({ start, end })) {
            scanned[at] = { start, end, ts };
          }
        };
        for await (const entries of part) {
          // A scan that has met the lock of a transaction reads at a later moment than its revision says.
          for (const [i, { key, revision = 0n }] of entries.entries()) {
            if (revision > ts) {
              reach(copyBytes(key));
              start = keyAfter(key);
              at = scanned.push({ start: copyBytes(key), end: start, ts: revision });
              newerKeys++;
            }
            if (newerKeys === NEWER_KEYS_MAX) {
              yield entries.slice(0, i + 1);
              rest = { start, end: range.end };
              continue scans;
            }
          }
          const last = entries.at(-1);
          if (last !== undefined) {
            reach(keyAfter(last.key));
            yield entries;
          }
        }
        reach(copyBytes(part.range.end));
      }
      break;
    } catch (cause) {
      const delayMs = access.retryMs(cause, failures++);
      if (delayMs === undefined) {
        throw cause;
      }
      connection.onFailure(read, cause);
      await sleep(access.clock, delayMs, 'client-watch', ended);
      rest = { start: scanned.at(-1)?.end ?? range.start, end: range.end };
    }
  }
  connection.onSuccess(read);
  watch.passOver(scanned);
}

/** Returns the change that stands for an entry of an initial scan. */
export const entryAsPut = ({ key, value, expireAtMs, revision = 0n }: StoredEntry): RawChange => ({
  type: 'put',
  key,
  value,
  end: EMPTY_BYTES,
  expireAtMs,
  previous: undefined,
  isExpiry: false,
  ts: revision,
  number: 0,
});
