/** Reads of any number of keys. They are sent in steps, so that neither the timeout nor the client's queue limits their size. */
import { portionsOf } from '../base/portions.ts';

/** The number of keys in one step of a multi-key call. Each step has its own timeout. */
export const STEP_KEYS = 4096;
/** Up to this many keys, a multi-key call can afford one request for each key. */
export const FEW_KEYS = 256;

/** The point reads that a view, a transaction and a snapshot have in common. */
export interface KeyReader {
  get(key: Uint8Array): Promise<Uint8Array | undefined>;
  getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]>;
  has(key: Uint8Array): Promise<boolean>;
}

async function inSteps<Result>(
  keys: readonly Uint8Array[],
  read: (step: Uint8Array[]) => Promise<Result[]>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (const step of portionsOf(keys, () => 1, STEP_KEYS)) {
    results.push(...(await read(step)));
  }
  return results;
}

export const getEach = (reader: KeyReader, keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> =>
  inSteps(keys, (step) => reader.getMany(step));

/** The protocol has no batch read without values, so this transfers the values if there are many keys. */
export const hasEach = (reader: KeyReader, keys: readonly Uint8Array[]): Promise<boolean[]> =>
  keys.length <= FEW_KEYS
    ? Promise.all(keys.map((key) => reader.has(key)))
    : inSteps(keys, async (step) => (await reader.getMany(step)).map((value) => value !== undefined));
