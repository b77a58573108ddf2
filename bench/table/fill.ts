/** Writes every key of a data set once, in random or in key order. */
import { type DataSet, seededRandom } from '../../src/cli/bench/workload.ts';
import type { Put } from '../bare/frames.ts';
import { note } from '../report.ts';
import type { Target } from '../target.ts';

const CLIENTS = 256;
/** etcd accepts no more operations in one transaction. */
const BATCH_PUTS = 128;
const BATCHES_IN_FLIGHT = 16;
const NOTES = 10;

export interface FillOptions {
  /** Use single puts although the target has batches, because the load itself is measured. */
  readonly isSingly?: boolean;
  readonly isSorted?: boolean;
  /** The number of keys that an interrupted call has written. */
  readonly from?: number;
  /** Stop when about this many keys are written. */
  readonly upTo?: number;
  readonly encode?: (value: Uint8Array) => Uint8Array;
}

/** The numbers of all keys. The random order is the same every time. */
export function keyOrder(keys: number, isSorted: boolean): Uint32Array {
  const order = Uint32Array.from({ length: keys }, (_, i) => i);
  const random = seededRandom(keys);
  for (let i = keys - 1; i > 0 && !isSorted; i--) {
    const j = Math.floor(random() * (i + 1));
    [order[i], order[j]] = [order[j] as number, order[i] as number];
  }
  return order;
}

/**
 * Rejects at the first failure, because a benchmark on partial data would be wrong.
 * @returns how many keys are written now, which are all that were asked for unless the signal was aborted
 */
export async function fill(target: Target, data: DataSet, signal: AbortSignal, options: FillOptions): Promise<number> {
  const { isSingly = false, isSorted = false, encode = (value) => value } = options;
  const order = keyOrder(data.settings.keys, isSorted);
  const random = seededRandom(data.settings.seed);
  const putOf = (number: number): Put => [data.key(number), encode(data.value(number, random()))];
  const putMany = isSingly ? undefined : target.putMany;
  const step = putMany === undefined ? 1 : BATCH_PUTS;
  let next = options.from ?? 0;
  let noted = next;
  const client = async (): Promise<void> => {
    while (next < Math.min(order.length, options.upTo ?? Infinity) && !signal.aborted) {
      if (next - noted >= Math.max(100_000, order.length / NOTES)) {
        noted = next;
        note(`${target.name}: ${next} of ${order.length} keys`);
      }
      const puts = Array.from(order.subarray(next, next + step), putOf);
      next += step;
      await (putMany?.(puts) ?? target.put(...(puts[0] as Put)));
    }
  };
  await Promise.all(Array.from({ length: putMany === undefined ? CLIENTS : BATCHES_IN_FLIGHT }, client));
  return Math.min(next, order.length);
}
