/** The one measure of load: what a region's requests cost its leader and each of its followers. */
import type { RegionInfo } from './region-info.ts';

/** A key costs as much as this many bytes. The default limits for splits by load have about the same ratio. */
export const KEY_BYTES = 3_072;
/** A write costs this many reads. The figures come from the CPU time of gets and puts on three stores. */
const WRITE_COST = { leader: 3, follower: 2 } as const;

export interface Cost {
  readonly leader: number;
  readonly follower: number;
}

export type Rates = Pick<
  RegionInfo,
  'keysPerSecond' | 'keysWrittenPerSecond' | 'bytesReadPerSecond' | 'bytesWrittenPerSecond'
>;

/** Returns whole numbers, in bytes that could be read per second for the same cost. */
export function workOf(rates: Rates): Cost {
  const keysRead = Math.max(0, rates.keysPerSecond - rates.keysWrittenPerSecond);
  const reads = rates.bytesReadPerSecond + KEY_BYTES * keysRead;
  const writes = rates.bytesWrittenPerSecond + KEY_BYTES * rates.keysWrittenPerSecond;
  return { leader: reads + WRITE_COST.leader * writes, follower: WRITE_COST.follower * writes };
}
