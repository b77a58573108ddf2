/**
 * Finds where a step of a range deletion ends. A region executes nothing else while it deletes a range, so a large range is
 * deleted in short steps. Any boundary is correct, so the keys may change before the step is executed.
 */
import type { KeyRange } from '../base/key-range.ts';
import type { Engine } from '../env/engine.ts';
import { readValuePage } from '../storage/values.ts';

export interface FirstPart {
  /** The first key after the part, or undefined if the part is the whole range. */
  readonly resumeKey: Uint8Array | undefined;
  readonly keys: number;
}

export async function firstPart(engine: Engine, range: KeyRange, keysMax: number): Promise<FirstPart> {
  const { entries, last } = await readValuePage(engine, { range, limit: keysMax + 1, keysOnly: true });
  return last === undefined || entries.length === 1
    ? { resumeKey: undefined, keys: entries.length }
    : { resumeKey: last, keys: entries.length - 1 };
}
