/**
 * Finds where a step of a range deletion ends. A region executes nothing else while it deletes a range, so a large range is
 * deleted in short steps. Any boundary is correct, so the keys may change before the step is executed.
 */
import type { KeyRange } from '../base/key-range.ts';
import { MIB } from '../base/units.ts';
import type { Engine } from '../env/engine.ts';
import { readValuePage, valueCursor } from '../storage/values.ts';
import { rangeAfter } from '../storage/versions.ts';

/** A step in a versioned region copies about this much, so that it fits into the reserve of a full disk. */
const COPIED_BYTES_MAX: number = 2 * MIB;
/** What the key state and the old value of a deleted key take, apart from the key and the value. */
const VERSION_BYTES = 64;

export interface FirstPart {
  /** The first key after the part, or undefined if the part is the whole range. */
  readonly resumeKey: Uint8Array | undefined;
  readonly keys: number;
}

export async function firstPart(
  engine: Engine,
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

/** Returns the bytes that deleting a range writes in a versioned region. It stops counting above `bytesMax`. */
export async function copiedBytes(engine: Engine, range: KeyRange, bytesMax: number): Promise<number> {
  let bytes = 0;
  for (const cursor = valueCursor(engine, [range]); !cursor.isDone && bytes <= bytesMax; ) {
    const { entries } = await cursor.next({ limit: 2048, lengthsOnly: true });
    bytes += entries.reduce((sum, [key, value]) => sum + 2 * key.length + value.length + VERSION_BYTES, 0);
  }
  return bytes;
}
