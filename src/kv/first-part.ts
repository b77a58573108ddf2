/**
 * Finds where a step of a range deletion ends. A region executes nothing else while it deletes a range, so a large range is
 * deleted in short steps. Any boundary is correct, so the keys may change before the step is executed.
 */
import type { KeyRange } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import type { ReadEngine } from '../env/engine.ts';
import { readValuePage } from '../storage/values.ts';
import { rangeAfter } from '../storage/versions.ts';

/** A step in a versioned region copies about this much, so that it fits into the reserve of a full disk. */
const COPIED_BYTES_MAX: number = 2 * MIB;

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
  const { entries, last } = await readValuePage(engine, {
    range,
    limit: keysMax + 1,
    ...(keepsValues ? { lengthsOnly: true, maxBytes: COPIED_BYTES_MAX } : { keysOnly: true }),
  });
  if (last === undefined) {
    return { resumeKey: undefined, keys: entries.length };
  }
  const resumeKey = entries.length === 1 ? rangeAfter(range, last, false)?.start : last;
  return { resumeKey, keys: Math.max(1, entries.length - 1) };
}
