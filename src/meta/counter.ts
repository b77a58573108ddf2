/** A counter is stored as decimal text, so that `braid get` and the text and JSON codecs read it. */
import { toLatin1 } from '../base/bytes.ts';

const COUNTER_BYTES_MAX: number = String(Number.MIN_SAFE_INTEGER).length;

/** Returns the sum, or the reason why there is none. A key without a value counts as 0. */
export function addToCounter(stored: Uint8Array | undefined, by: number): number | 'not-a-counter' | 'overflow' {
  const text = stored === undefined ? '0' : stored.length > COUNTER_BYTES_MAX ? '' : toLatin1(stored);
  if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(Number(text))) {
    return 'not-a-counter';
  }
  const sum = Number(text) + by;
  return Number.isSafeInteger(sum) ? sum : 'overflow';
}
