/**
 * Finds where a step of a range deletion ends. A region executes nothing else while it deletes a range, so a large range is
 * deleted in short steps. Any boundary is correct, so the keys may change before the step is executed.
 */
import type { KeyRange } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import type { ReadEngine } from '../env/engine.ts';
import { readValuePage, type ValuePage } from '../storage/values.ts';
import { rangeAfter } from '../storage/versions.ts';

/** A step in a versioned region copies about this much, so that it fits into the reserve of a full disk. */
const STEP_BYTES_MAX: number = 2 * MIB;

export interface FirstPart {
  /** The first key after the part, or undefined if the part is the whole range. */
  readonly resumeKey: Uint8Array | undefined;
  readonly keys: number;
}

export async function firstPart(
  engine: ReadEngine,
  range: KeyRange,
  keysMax: number,
  keepsValues: boolean = false,
): Promise<FirstPart> {
  const shape = keepsValues ? { lengthsOnly: true } : { keysOnly: true };
  let [keys, bytes] = [0, 0];
  let last: Uint8Array | undefined;
  let rest: KeyRange | undefined = range;
  while (rest !== undefined && keys <= keysMax && bytes < STEP_BYTES_MAX) {
    const limit = keysMax + 1 - keys;
    const page: ValuePage = await readValuePage(engine, {
      ...shape,
      range: rest,
      limit,
      maxBytes: STEP_BYTES_MAX - bytes,
    });
    keys += page.entries.length;
    bytes += page.entries.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
    ({ last } = page);
    rest = last && rangeAfter(range, last, false);
  }
  if (last === undefined) {
    return { resumeKey: undefined, keys };
  }
  return { resumeKey: keys === 1 ? rest?.start : last, keys: Math.max(1, keys - 1) };
}
