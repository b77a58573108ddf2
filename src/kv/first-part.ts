/**
 * Finds where a step of a range deletion ends. A region executes nothing else while it deletes a range, so a large range is
 * deleted in short steps. Any boundary is correct, so the keys may change before the step is executed.
 */
import type { KeyRange } from '../base/key-range.ts';
import { dataRange, userKeyOf } from '../engine/keyspace.ts';
import type { Engine } from '../env/engine.ts';

export interface FirstPart {
  /** The first key after the part, or undefined if the part is the whole range. */
  readonly resumeKey: Uint8Array | undefined;
  readonly keys: number;
}

export async function firstPart(engine: Engine, range: KeyRange, keysMax: number): Promise<FirstPart> {
  const { entries, more } = await engine.scan({ range: dataRange(range), limit: keysMax + 1, keysOnly: true });
  const last = more && entries.length > 1 ? entries.at(-1) : undefined;
  return last === undefined
    ? { resumeKey: undefined, keys: entries.length }
    : { resumeKey: userKeyOf(last[0]), keys: entries.length - 1 };
}
