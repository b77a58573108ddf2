/** `braid watch --format`: changes as the records that sinks write, for consumers that know those. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import type { Change } from '../../client/watch/decode-change.ts';
import type { WatchProgress } from '../../client/watch/typed-watch.ts';
import type { SinkRecord } from '../../taskgroup/sink.ts';
import {
  type FormatOptions,
  formatRecord,
  formatWarning,
  isStrict,
  rangeRefusal,
} from '../../taskgroup/sinks/format.ts';

type Seen = Change<Uint8Array, Uint8Array>;

function recordOf(seen: Seen): SinkRecord {
  const put = seen.type === 'put' ? seen : undefined;
  return {
    type: 'change',
    token: seen.partition,
    change: {
      type: seen.type === 'deleteRange' ? 'delete-range' : seen.type,
      ts: seen.revision,
      number: seen.sequence,
      commitTs: seen.commitTs,
      key: seen.key,
      value: put?.value ?? EMPTY_BYTES,
      end: seen.type === 'deleteRange' ? seen.end : EMPTY_BYTES,
      previous: seen.type === 'deleteRange' ? undefined : seen.previous,
      expireAtMs: put?.expiresAt,
      // An entry of the scan was not written now, so it is unknown whether it replaced a value.
      ...(put === undefined || put.isInitial ? {} : { existed: put.existed }),
      isInitial: put?.isInitial ?? false,
      isExpiry: seen.type === 'delete' && seen.cause === 'ttl',
    },
  };
}

/** @throws AppError for a deleted range in a strict format */
export function formattedLine(seen: Seen, options: FormatOptions, hasPosition: boolean): string {
  if (seen.type === 'deleteRange' && isStrict(options)) {
    throw rangeRefusal(options);
  }
  return `${formatRecord(recordOf(seen), options, Date.now(), hasPosition ? { position: seen.position } : undefined)}\n`;
}

export const watchWarning = (options: FormatOptions): string | undefined =>
  formatWarning(options, { isKafka: false, expandsRanges: false });

/** No sink format has a record for the progress of a watch, so it has the same form in all of them. */
export const progressLine = ({ type, revision, resolvedTs, position }: WatchProgress): string =>
  `${JSON.stringify({ type, revision: String(revision), resolvedTs: resolvedTs?.toString(), position })}\n`;
