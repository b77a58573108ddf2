/** How readers of changes reach stores through a client, and what its users are told when that fails. */
import { type HistoryAccess, nameOf } from '../../changestream/history.ts';
import { backoffMs } from '../core/backoff.ts';
import type { CallKind } from '../core/call-kind.ts';
import type { ReadMode } from '../core/call.ts';
import type { ClientCore } from '../core/client-core.ts';
import { AbortError, BraidError, GapError, InvalidArgumentError, UnavailableError } from '../core/errors.ts';
import { CAPTURE, LIST_PARTS, READ_CHANGES } from './history-calls.ts';

/** A store that holds an answer back so much longer than it was asked to counts as silent. */
const WAIT_MARGIN_MS = 10_000;
const BACKOFF_CAP_MS = 2_000;
const FINAL_CODES: ReadonlySet<string> = new Set([
  'Unsupported',
  'ClientClosed',
  'Aborted',
  'ServerRefused',
  'ClusterMismatch',
  'Codec',
  'PermissionDenied',
  'Tls',
]);

/** @param read where pages come from; only leaders begin recordings, and give watermarks of quiet regions */
export function historyAccess(core: ClientCore, timeoutMs: number, read: ReadMode = 'leader'): HistoryAccess {
  const run = <Args, Answer>(
    kind: CallKind<Args, Answer>,
    args: Args,
    forMs: number,
    signal: AbortSignal | undefined,
    from: ReadMode = 'leader',
  ): Promise<Answer> =>
    core.run(
      kind,
      args,
      { dueMs: core.env.clock.monoMs() + forMs, timeoutMs: forMs, signal, read: from },
      (answer) => answer,
    );
  return {
    clock: core.env.clock,
    regionEnd: async (key, signal) =>
      (await core.locate(key, { dueMs: core.env.clock.monoMs() + timeoutMs, timeoutMs, signal, read: 'leader' })).region
        .range.end,
    capture: (key, terms, signal) => run(CAPTURE, { key, ...terms }, timeoutMs, signal),
    parts: (key, signal) => run(LIST_PARTS, { key }, timeoutMs, signal),
    page: (part, after, waitMs, signal) =>
      core.pages.join(`${nameOf(part)} ${after.ts}.${after.number} ${waitMs} ${read}`, signal, (unwanted) =>
        run(
          READ_CHANGES,
          { key: part.start, openTs: part.openTs, after, waitMs },
          waitMs + WAIT_MARGIN_MS,
          unwanted,
          read,
        ),
      ),
    retryMs: (cause, failures) =>
      cause instanceof BraidError && !FINAL_CODES.has(cause.code)
        ? backoffMs(core.env.rng, failures, BACKOFF_CAP_MS)
        : undefined,
    error,
  };
}

const error: HistoryAccess['error'] = (kind, cause) => {
  switch (kind) {
    case 'gap':
      return new GapError('the changes after the requested position are no longer retained', {
        hint: 'read the range again with { initial: true } or --initial; create a stream to retain changes for longer',
      });
    case 'aborted':
      return new AbortError('the watch was aborted', { cause });
    case 'unsettled':
      return new UnavailableError('the regions of the watched range kept changing', { hint: 'try again' });
    case 'no-position':
      return new InvalidArgumentError('this is not a valid watch position', {
        hint: 'pass the position property of a change that you received',
      });
    case 'other-range':
      return new InvalidArgumentError('this position belongs to a watch of a different range', {
        hint: 'watch the same range as before, or start from a time',
      });
  }
};
