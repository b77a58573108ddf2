/**
 * Which keys a request means, and how it is cut at the borders of the region that its client had in mind: the region
 * that carries it out now may reach further, and a scan would return what the client looks for in the next one as well.
 */
import { compareBytes } from '../../base/bytes.ts';
import { isBeforeEnd, type KeyRange } from '../../base/key-range.ts';
import type { KeyRange as WireKeyRange } from '../../gen/kvrpcpb.ts';
import type { Route } from './redirector.ts';
import type { Requests } from './call.ts';

type KeysIn<Request> = (request: Request) => readonly Uint8Array[];

export const readsKeys = <Request>(keysIn: KeysIn<NoInfer<Request>>): Route<Request> => ({
  isWrite: false,
  span: (request) => ({ type: 'keys', keys: keysIn(request) }),
});

export const writesKeys = <Request>(keysIn: KeysIn<NoInfer<Request>>): Route<Request> => ({
  isWrite: true,
  span: (request) => ({ type: 'keys', keys: keysIn(request) }),
});

/** A range is deleted as a whole or not at all. */
export const writesRange = <Request extends WireKeyRange>(): Route<Request> => ({
  isWrite: true,
  span: ({ startKey, endKey }) => ({ type: 'ranges', ranges: [{ start: startKey, end: endKey }] }),
});

export const scansRange = <Request extends WireKeyRange & { readonly reverse: boolean }>(): Route<Request> => ({
  isWrite: false,
  span: ({ startKey, endKey, reverse }) => ({
    type: 'scans',
    from: reverse ? 'end' : 'start',
    ranges: [scanRange(startKey, endKey, reverse)],
  }),
  cut: (request, within) => ({ ...request, endKey: cutScan(request.endKey, request.reverse, within) }),
});

export const scansRanges: Route<Requests['RawBatchScan']> = {
  isWrite: false,
  span: ({ ranges, reverse }) => ({
    type: 'scans',
    from: reverse ? 'end' : 'start',
    ranges: endedRanges(ranges).map(({ startKey, endKey }) => scanRange(startKey, endKey, reverse)),
  }),
  cut: (request, within) => ({
    ...request,
    ranges: endedRanges(request.ranges).map(({ startKey, endKey }) => ({
      startKey,
      endKey: cutScan(endKey, request.reverse, within),
    })),
  }),
};

export const sumsRanges: Route<Requests['RawChecksum']> = {
  isWrite: false,
  span: ({ ranges }) => ({
    type: 'scans',
    from: 'start',
    ranges: ranges.map(({ startKey, endKey }) => ({ start: startKey, end: endKey })),
  }),
  cut: (request, within) => ({
    ...request,
    ranges: request.ranges.map(({ startKey, endKey }) => ({ startKey, endKey: smallerEnd(endKey, within.end) })),
  }),
};

/** The ranges of a batch scan: an open end reaches up to where the next range starts, the last one to the region's end. */
export const endedRanges = (ranges: readonly WireKeyRange[]): WireKeyRange[] =>
  ranges.map(({ startKey, endKey }, i) => ({
    startKey,
    endKey: endKey.length === 0 ? (ranges[i + 1]?.startKey ?? endKey) : endKey,
  }));

const smallerEnd = (end: Uint8Array, limit: Uint8Array): Uint8Array =>
  end.length !== 0 && isBeforeEnd(end, limit) ? end : limit;
const largerStart = (start: Uint8Array, limit: Uint8Array): Uint8Array =>
  compareBytes(start, limit) >= 0 ? start : limit;

/** A reverse scan names its upper bound first. */
export const scanRange = (startKey: Uint8Array, endKey: Uint8Array, reverse: boolean): KeyRange =>
  reverse ? { start: endKey, end: startKey } : { start: startKey, end: endKey };

const cutScan = (endKey: Uint8Array, reverse: boolean, within: KeyRange): Uint8Array =>
  reverse ? largerStart(endKey, within.start) : smallerEnd(endKey, within.end);
