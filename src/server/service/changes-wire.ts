/** Pages of the history as they travel. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { FULL_RANGE, type KeyRange, intersectRanges } from '../../base/key-range.ts';
import type { Change, FoundChange } from '../../codec/change-record.ts';
import { toWireRegionError } from '../../codec/error-wire.ts';
import {
  Change_Type,
  type Change as WireChange,
  type Part as WirePart,
  type Range as WireRange,
  type ReadReply,
} from '../../gen/braid/changes/v1/changes.ts';
import type { HistoryPart } from '../../meta/capture.ts';
import { laterTs } from '../../meta/timestamp.ts';
import type { HistoryPage } from '../../region/changes/read.ts';

export const NO_PAGE: ReadReply = { error: '', changes: [], throughTs: '0', watermarkTs: '0', isForgotten: false };

export const busyReply = (reason: string): ReadReply => ({
  ...NO_PAGE,
  regionError: toWireRegionError({ type: 'server-is-busy', reason, backoffMs: 0 }),
});

export const rangeOf = (range: WireRange | undefined): KeyRange =>
  range === undefined ? FULL_RANGE : { start: range.startKey, end: range.endKey };

export const partToWire = ({ start, end, openTs, regionId }: HistoryPart): WirePart => ({
  regionId,
  startKey: start,
  endKey: end,
  openTs: String(openTs),
});

export function replyOf(page: HistoryPage, quietTs: bigint): ReadReply {
  if (page.type === 'forgotten') {
    return { ...NO_PAGE, isForgotten: true };
  }
  const { changes, closing, throughTs, next } = page;
  return {
    error: '',
    isForgotten: false,
    changes: changes.map(changeToWire),
    closing:
      closing === undefined
        ? undefined
        : {
            endTs: String(closing.endTs),
            children: closing.children.map(partToWire),
            parents: closing.parents.map(partToWire),
          },
    throughTs: String(throughTs ?? 0n),
    next: next && { ts: String(next.ts), number: next.number },
    watermarkTs: String(throughTs === undefined ? 0n : (closing?.endTs ?? laterTs(throughTs, quietTs))),
  };
}

/** The bounds of a deleted range may be keys that the reader has no right to see. */
export const withinRange = (reply: ReadReply, range: KeyRange): ReadReply => ({
  ...reply,
  changes: reply.changes.flatMap((change) => {
    if (change.type !== Change_Type.DELETE_RANGE) {
      return change;
    }
    const part = intersectRanges({ start: change.key, end: change.endKey }, range);
    return part === undefined ? [] : { ...change, key: part.start, endKey: part.end };
  }),
});

const TYPES: Readonly<Record<Change['type'], Change_Type>> = {
  put: Change_Type.PUT,
  delete: Change_Type.DELETE,
  'delete-range': Change_Type.DELETE_RANGE,
};

function changeToWire({ ts, number, change, commitTs }: FoundChange): WireChange {
  const isPut = change.type === 'put';
  const isRange = change.type === 'delete-range';
  return {
    type: TYPES[change.type],
    ts: String(ts),
    number,
    commitTs: commitTs?.toString(),
    key: isRange ? change.start : change.key,
    endKey: isRange ? change.end : EMPTY_BYTES,
    value: isPut ? change.value : EMPTY_BYTES,
    previous: isRange ? undefined : change.previous,
    expireAtMs: isPut ? change.expireAtMs : 0,
    existed: isPut && change.existed,
    isExpiry: change.type === 'delete' && change.cause === 'ttl',
  };
}
