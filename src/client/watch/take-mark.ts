/** Asks the regions of a range how far their commits are complete; see `changestream/resolved.ts`. */
import { compareBytes } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import type { Mark, MarkedRange } from '../../changestream/resolved.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import type { KeyError } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { limitsOf, TxnCalls } from '../txn/calls.ts';
import { errorOf } from '../txn/failures.ts';

export async function takeMark(
  core: ClientCore,
  whole: KeyRange,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Mark> {
  const calls = new TxnCalls(core);
  const limits = (): CallLimits => limitsOf(core, timeoutMs, signal);
  const askedTs = await core.timestamps.take(limits());
  const mark = { askedTs, ts: askedTs, ranges: [] as MarkedRange[], isVersioned: false };
  const ask = async (range: KeyRange): Promise<KeyRange> => {
    const { response, region } = await calls.sendToRegion({ type: 'resolved-ts', range, ts: askedTs }, limits());
    if (response.type === 'failed') {
      throw errorOf(response.errors[0] as KeyError);
    }
    mark.ts = earlierTs(mark.ts, response.ts);
    mark.isVersioned ||= response.isVersioned;
    mark.ranges.push({ ...(intersectRanges(range, region) as KeyRange), revision: response.revision });
    return region;
  };
  await calls.overRange(whole, ask, limits);
  mark.ranges.sort((a, b) => compareBytes(a.start, b.start));
  return mark;
}
