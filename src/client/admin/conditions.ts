/** What follows from PD's reports of stores, in the words that the commands and the dashboard share. */
import { formatAge, formatNumberOf, MIB } from '../../base/units.ts';
import type { StoreInfo } from './admin-wire.ts';

export { STORE_PAUSE_DEFAULT_MS } from '../../meta/maintenance.ts';

/** Moving an empty replica takes about as long as copying this much. */
const REPLICA_BYTES: number = MIB;
/** The rate of a drain is unknown until this share has moved. */
const ESTIMATE_SHARE_MIN = 0.1;

export const storeStates = ({ state, pause, storageError }: StoreInfo): string[] => [
  storageError === undefined ? state : 'storage error',
  ...(pause === undefined ? [] : [pause.unavailable === true ? 'unavailable' : 'paused']),
];

/** The share of a drain counts bytes. Small replicas say nothing about the time of a much larger one, so they give no estimate. */
export function drainProgress(store: StoreInfo, nowUnixMs: number): { readonly share: number; readonly text: string } {
  const { peers = 0, sizeBytes = 0, sinceUnixMs = nowUnixMs } = store.removal ?? {};
  if (store.regionCount === 0) {
    return { share: 1, text: 'no replica is left, and PD is about to remove the store' };
  }
  const left = store.regionSizeBytes + store.regionCount * REPLICA_BYTES;
  const moved = Math.max(0, sizeBytes + peers * REPLICA_BYTES - left);
  const share = moved / (moved + left);
  const elapsedMs = Math.max(0, nowUnixMs - sinceUnixMs);
  const hasRate = share >= ESTIMATE_SHARE_MIN && moved * store.regionCount >= left && moved > 0;
  const estimate = hasRate ? `about ${formatAge((elapsedMs * left) / moved)} left` : 'no estimate yet';
  const done = `${Math.floor(100 * share)} % done in ${formatAge(elapsedMs)}`;
  // Splits and merges change the number of replicas, so that of the start is no total.
  return { share, text: `${formatNumberOf(store.regionCount, 'replica')} left, ${done}, ${estimate}` };
}
