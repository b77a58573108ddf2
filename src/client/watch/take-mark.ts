/** Asks the regions of a range how far their commits are complete; see `changestream/resolved.ts`. */
import { exponentialMs } from '../../base/backoff.ts';
import { compareBytes } from '../../base/bytes.ts';
import { intersectRanges, type KeyRange } from '../../base/key-range.ts';
import type { Mark, MarkedRange } from '../../changestream/resolved.ts';
import { sleep } from '../../env/clock.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import type { KeyError } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { limitsOf, TxnCalls } from '../txn/calls.ts';
import { errorOf } from '../txn/failures.ts';

const LOCK_PAUSE_MS_MIN = 5;
const LOCK_PAUSE_MS_MAX = 200;

/** @param exactTs the timestamp of the mark. Each region is then asked until none of its locks can commit before that. */
export async function takeMark(
  core: ClientCore,
  whole: KeyRange,
  timeoutMs: number,
  signal: AbortSignal,
  exactTs?: bigint,
): Promise<Mark> {
  const calls = new TxnCalls(core);
  const limits = (): CallLimits => limitsOf(core, timeoutMs, signal);
  const askedTs = exactTs ?? (await core.timestamps.take(limits()));
  const mark = { askedTs, ts: askedTs, ranges: [] as MarkedRange[], isVersioned: false };
  const ask = async (range: KeyRange, waits: number = 0): Promise<KeyRange> => {
    const { response, region } = await calls.sendToRegion({ type: 'resolved-ts', range, ts: askedTs }, limits());
    if (response.type === 'failed') {
      throw errorOf(response.errors[0] as KeyError);
    }
    if (exactTs !== undefined && response.ts < exactTs) {
      await sleep(core.env.clock, exponentialMs(LOCK_PAUSE_MS_MIN, waits, LOCK_PAUSE_MS_MAX), 'client-watch', signal);
      return ask(range, waits + 1);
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
