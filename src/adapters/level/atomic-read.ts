/** Reads several keys as of one moment, so that the result never contains only a part of another client's batch. */
import { compareBytes, keyAfter } from '../../base/bytes.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { type KeyReader, STEP_KEYS } from '../reads.ts';

export type ReadEach<Result> = (reader: KeyReader, keys: readonly Uint8Array[]) => Promise<Result[]>;

/** A read-only transaction costs only a timestamp. A snapshot costs a call to each region, but gives each step its own timeout. */
export async function readAtomically<Result>(
  view: Braid,
  keys: readonly Uint8Array[],
  read: ReadEach<Result>,
): Promise<Result[]> {
  if (keys.length <= 1) {
    return read(view, keys);
  }
  if (keys.length <= STEP_KEYS) {
    return view.transaction((tx) => read(tx, keys));
  }
  const first = keys.reduce((a, b) => (compareBytes(a, b) <= 0 ? a : b));
  const last = keys.reduce((a, b) => (compareBytes(a, b) >= 0 ? a : b));
  await using snapshot = await view.snapshot({ range: { start: first, end: keyAfter(last) } });
  return await read(snapshot, keys);
}
