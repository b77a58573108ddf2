/** Executes increments and touches. */
import { utf8 } from '../../base/bytes.ts';
import type { Adjustment } from '../../codec/command.ts';
import { type DataValue, encodeDataValue } from '../../codec/data-value.ts';
import { addToCounter } from '../../meta/counter.ts';
import type { Revision } from '../../meta/revision.ts';
import type { OpResult } from '../messages.ts';
import type { WriteTarget } from '../../storage/values.ts';

/** @param current the value of the key, unless it is absent or has expired */
export function adjust(
  op: Adjustment,
  current: DataValue | undefined,
  target: WriteTarget,
  revision: Revision,
): OpResult {
  if (op.type === 'touch') {
    if (current === undefined) {
      return { type: 'not-adjusted', reason: 'absent' };
    }
    target.put(op.key, encodeDataValue(current.value, op.expireAtMs, revision));
    return { type: 'adjusted', count: 0 };
  }
  const count = addToCounter(current?.value, op.by);
  if (typeof count === 'string') {
    return { type: 'not-adjusted', reason: count };
  }
  const expireAtMs = current === undefined || current.expireAtMs === 0 ? op.expireAtMs : current.expireAtMs;
  target.put(op.key, encodeDataValue(utf8(String(count)), expireAtMs, revision));
  return { type: 'adjusted', count };
}
