/** Executes increments and touches. A counter is stored as decimal text, so that `braid get` and the text and JSON codecs read it. */
import { toLatin1, utf8 } from '../../base/bytes.ts';
import type { Adjustment } from '../../codec/command.ts';
import { type DataValue, encodeDataValue } from '../../codec/data-value.ts';
import { ADJUSTMENT_LEVEL, versionOfLevel } from '../../meta/feature-level.ts';
import type { Revision } from '../../meta/revision.ts';
import type { OpResult } from '../messages.ts';
import type { WriteTarget } from '../../storage/values.ts';

export const NO_ADJUSTMENTS: string = `increment and touch need braid ${versionOfLevel(ADJUSTMENT_LEVEL)} or newer on every store and PD member; finish the upgrade`;

const COUNTER_BYTES_MAX: number = String(Number.MIN_SAFE_INTEGER).length;

function countOf(value: Uint8Array): number {
  const text = value.length > COUNTER_BYTES_MAX ? '' : toLatin1(value);
  return /^-?\d+$/.test(text) ? Number(text) : Number.NaN;
}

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
  const before = current === undefined ? 0 : countOf(current.value);
  const count = before + op.by;
  if (!Number.isSafeInteger(before)) {
    return { type: 'not-adjusted', reason: 'not-a-counter' };
  }
  if (!Number.isSafeInteger(count)) {
    return { type: 'not-adjusted', reason: 'overflow' };
  }
  const expireAtMs = current === undefined || current.expireAtMs === 0 ? op.expireAtMs : current.expireAtMs;
  target.put(op.key, encodeDataValue(utf8(String(count)), expireAtMs, revision));
  return { type: 'adjusted', count };
}
