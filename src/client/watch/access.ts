/** How readers of changes reach stores through a client, and what its users are told when that fails. */
import { toLatin1 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { type HistoryAccess, nameOf } from '../../changestream/history.ts';
import { extendedWaitMs } from '../../changestream/pace.ts';
import { backoffMs } from '../core/backoff.ts';
import type { CallKind } from '../core/call-kind.ts';
import type { ReadMode, CallLimits } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { AbortError, BraidError, GapError, InvalidArgumentError, UnavailableError } from '../core/errors.ts';
import { CAPTURE, CHECK_UNCHANGED, LIST_PARTS, READ_CHANGES } from './history-calls.ts';
import { PageSizes } from './page-sizes.ts';

/** A store that holds an answer back so much longer than it was asked to counts as silent. */
const WAIT_MARGIN_MS = 10_000;
const BACKOFF_CAP_MS = 2_000;

/** @param read where pages come from; only leaders begin recordings, and give watermarks of quiet regions */
export function historyAccess(core: ClientCore, timeoutMs: number, read: ReadMode = 'leader'): HistoryAccess {
  const { clock, rng } = core.env;
  const limits = (signal: AbortSignal | undefined, forMs = timeoutMs, startMs = clock.monoMs()): CallLimits => ({
    dueMs: startMs + forMs,
    timeoutMs: forMs,
    signal,
    read: 'leader',
  });
  const regionEnd: HistoryAccess['regionEnd'] = async (key, signal) =>
    (await core.locate(key, limits(signal))).region.range.end;
  /** The timeout does not count the time in which the region answers the calls of other watches. */
  const runQueued = <Args, Answer>(
    kind: CallKind<Args, Answer>,
    args: Args,
    signal: AbortSignal | undefined,
  ): Promise<Answer> =>
    core.watchStarts.run({
      queue: `${core.router.cache.locate(kind.routingKey(args))?.region.id} ${timeoutMs}`,
      timeoutMs,
      dueMs: Infinity,
      signal,
      run: (progressMs) => core.run(kind, args, limits(signal, timeoutMs, progressMs), (answer) => answer),
    });
  const capture: HistoryAccess['capture'] = (key, terms, signal) => runQueued(CAPTURE, { key, ...terms }, signal);
  // A watch asks for every page with the same range.
  let named: { readonly range: KeyRange; readonly name: string } | undefined;
  const sizes = new PageSizes();
  return {
    clock,
    regionEnd,
    capture,
    renew: async (key, terms, signal) => {
      const name = JSON.stringify([toLatin1(await regionEnd(key, signal)), { ...terms, range: undefined }]);
      return core.renewals.join(clock, name, key, async () => {
        const keepAlive = { ...limits(signal), isKeepAlive: true };
        return (await core.run(CAPTURE, { key, ...terms }, keepAlive, (answer) => answer)).part;
      });
    },
    checkUnchanged: ({ start: key, end }, afterTs, throughTs, signal) =>
      runQueued(CHECK_UNCHANGED, { key, end, afterTs, throughTs }, signal),
    parts: (key, range, signal, openTs) => runQueued(LIST_PARTS, { key, range, openTs }, signal),
    page: (part, after, askedMs, options) => {
      const { range, mayWaitLonger = false, needsLeader = false } = options;
      const from = needsLeader ? 'leader' : read;
      if (named?.range !== range) {
        named = { range, name: JSON.stringify([toLatin1(range.start), toLatin1(range.end)]) };
      }
      const joinsRounds = options.isUrgent?.() !== true;
      const partName = nameOf(part);
      const name = `${named.name} ${partName} ${after.ts}.${after.number} ${askedMs} ${from} ${joinsRounds}`;
      return core.pages.join(name, options, (unwanted, onRetry) => {
        const waitMs = mayWaitLonger && askedMs > 0 ? extendedWaitMs(askedMs, core.pages.size, rng.float()) : askedMs;
        const args = {
          key: part.start,
          openTs: part.openTs,
          after,
          range,
          waitMs,
          pageBytes: sizes.bytesOf(partName),
          joinsRounds,
          onRetry,
        };
        const startedMs = clock.monoMs();
        const pageLimits = { ...limits(unwanted, waitMs + WAIT_MARGIN_MS), read: from };
        const reading = core.run(READ_CHANGES, args, pageLimits, (page) => page);
        reading.then(
          (page) =>
            page.type === 'changes' && page.closing === undefined
              ? sizes.notePage(partName, page.next !== undefined, clock.monoMs() - startedMs)
              : sizes.forget(partName),
          () => sizes.forget(partName),
        );
        return reading;
      });
    },
    afterDelivery: (task) => core.pages.afterDelivery(task),
    retryMs: (cause, failures) =>
      cause instanceof BraidError && cause.retryable ? backoffMs(rng, failures, BACKOFF_CAP_MS) : undefined,
    error,
  };
}

const error: HistoryAccess['error'] = (kind, cause) => {
  switch (kind) {
    case 'gap':
      return new GapError('the changes after the requested position are no longer retained', {
        hint: 'read the range again with the option initial; create a stream to retain changes for longer',
      });
    case 'aborted':
      return new AbortError('the watch was aborted', { cause });
    case 'closed':
      return new AbortError('the watch was closed');
    case 'unsettled':
      return new UnavailableError('the regions of the watched range kept changing', { hint: 'try again' });
    case 'no-position':
      return new InvalidArgumentError('this is not a valid watch position', {
        hint: 'pass the position property of a change that you received; a revision must be a bigint',
      });
    case 'other-range':
      return new InvalidArgumentError('this position belongs to a watch of a different range', {
        hint: 'watch the same range as before, or start from a time',
      });
  }
};
