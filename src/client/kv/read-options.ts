/** Combines the options `read` and `maxStaleMs` of a call or a view with those of the view that it belongs to. */
import { argumentText } from '../core/argument-text.ts';
import type { CallLimits } from '../core/call.ts';
import { InvalidArgumentError } from '../core/errors.ts';
import type { ReadOptions } from './kv-types.ts';

export type ReadChoice = Pick<CallLimits, 'read' | 'maxStaleMs'>;

const FROM_LEADER: ReadChoice = { read: 'leader', maxStaleMs: undefined };

/** @param acceptsStale false for a call that writes, or that decides something by what it reads */
export function readChoiceOf(options: ReadOptions | undefined, view: ReadChoice, acceptsStale: boolean): ReadChoice {
  const read = options?.read ?? view.read;
  if (options?.read === null || (read !== 'leader' && read !== 'follower' && read !== 'nearest')) {
    throw new InvalidArgumentError(
      `read must be 'leader', 'follower' or 'nearest', got ${JSON.stringify(options?.read)}`,
    );
  }
  if (read !== 'nearest') {
    if (options?.maxStaleMs !== undefined) {
      throw new InvalidArgumentError(`maxStaleMs needs read: 'nearest', but read is '${read}'`);
    }
    return { read, maxStaleMs: undefined };
  }
  if (!acceptsStale) {
    if (options?.read !== undefined) {
      throw new InvalidArgumentError("read: 'nearest' is only for gets, scans and counts", {
        hint: "use read: 'follower' to take load off the leader",
      });
    }
    return FROM_LEADER;
  }
  const maxStaleMs = options?.maxStaleMs === undefined ? view.maxStaleMs : options.maxStaleMs;
  if (maxStaleMs === undefined) {
    throw new InvalidArgumentError("read: 'nearest' needs maxStaleMs", {
      hint: 'for example maxStaleMs: 5000, or Infinity to accept data of any age',
    });
  }
  if (!(typeof maxStaleMs === 'number' && maxStaleMs >= 0)) {
    throw new InvalidArgumentError(
      `maxStaleMs must be a number of milliseconds from 0 to Infinity, got ${argumentText(maxStaleMs)}`,
    );
  }
  return { read, maxStaleMs };
}
