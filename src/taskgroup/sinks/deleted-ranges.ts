/**
 * Deleted ranges for receivers that know only single keys. The history of a stream does not list the keys of a deleted
 * range, so a group can keep an index of the keys that its sink holds, and deliver a delete for each of them.
 *
 * A key enters the index before its put is delivered, and leaves it after its delete was acknowledged. After a crash the
 * index may therefore hold too many keys, which causes needless deletes, but never too few.
 */
import { AppError } from '../../base/app-error.ts';
import { EMPTY_BYTES, toHex } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { Sink, SinkRecord } from '../sink.ts';

type ChangeRecord = Extract<SinkRecord, { readonly type: 'change' }>;

/** Calls reject with an `AppError`, which is retryable if the failure can pass. */
export interface KeyIndex {
  add(keys: readonly Uint8Array[], signal: AbortSignal): Promise<void>;
  remove(keys: readonly Uint8Array[], signal: AbortSignal): Promise<void>;
  /** The first keys of the range, in order. It is empty only if the range has no key. */
  first(range: KeyRange, signal: AbortSignal): Promise<readonly Uint8Array[]>;
}

const isRange = (record: SinkRecord | undefined): record is ChangeRecord =>
  record?.type === 'change' && record.change.type === 'delete-range';

/** Passes deleted ranges to `onRange` and all other records to `write`, in their order. */
export const divertRanges =
  (write: Sink['write'], onRange: (record: ChangeRecord, signal: AbortSignal) => Promise<void>): Sink['write'] =>
  async (records, signal, onSafe) => {
    for (let from = 0; from < records.length;) {
      const [start, first] = [from, records[from]];
      if (isRange(first)) {
        await onRange(first, signal);
        from++;
      } else {
        while (from < records.length && !isRange(records[from])) {
          from++;
        }
        await write(records.slice(start, from), signal, (count) => onSafe?.(start + count));
      }
      onSafe?.(from);
    }
  };

/** Keeps the index up to date, and delivers each deleted range as the deletes of its keys. */
export function expandRanges(write: Sink['write'], index: KeyIndex): Sink['write'] {
  const writeIndexed: Sink['write'] = async (records, signal, onSafe) => {
    const changes = records.flatMap((record) => (record.type === 'change' ? record.change : []));
    await index.add(
      changes.filter(({ type }) => type === 'put').map(({ key }) => key),
      signal,
    );
    let safe = 0;
    try {
      await write(records, signal, (count) => {
        safe = Math.max(safe, count);
        onSafe?.(count);
      });
      safe = records.length;
    } finally {
      // A key that is written again later in the page stays, because that put may have been delivered too.
      const last = new Map(
        records.flatMap((record, at) =>
          record.type === 'change' ? [[toHex(record.change.key), { ...record.change, at }] as const] : [],
        ),
      );
      const gone = [...last.values()].filter(({ type, at }) => type === 'delete' && at < safe);
      await index.remove(
        gone.map(({ key }) => key),
        signal,
      );
    }
  };

  return divertRanges(writeIndexed, async ({ token, change }, signal) => {
    const range = { start: change.key, end: change.end };
    for (let keys = await index.first(range, signal); keys.length > 0; keys = await index.first(range, signal)) {
      const deletes = keys.map(
        (key): SinkRecord => ({
          type: 'change',
          token,
          change: { ...change, type: 'delete', key, end: EMPTY_BYTES, isLast: false, isOfRange: true },
        }),
      );
      let hasProgress = false;
      await writeIndexed(deletes, signal, () => {
        hasProgress = true;
      }).catch((error: unknown) => {
        // The position cannot move inside a range, so the caller would take a rate limit for a stall.
        if (!(hasProgress && error instanceof AppError && error.retryable)) {
          throw error;
        }
      });
    }
  });
}
