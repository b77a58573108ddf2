/** Reads a watch without the SDK's decoding. */
import type { RawWatch, WatchedChange } from '../../src/changestream/watch.ts';

/** Waits for the next change, or for progress if that is asked for. Returns undefined when the watch was closed. */
export function nextOf(watch: RawWatch): Promise<WatchedChange | undefined>;
export function nextOf(watch: RawWatch, withProgress: true): Promise<WatchedChange | 'progress' | undefined>;
export async function nextOf(watch: RawWatch, withProgress = false): Promise<WatchedChange | 'progress' | undefined> {
  for (let next = watch.poll(withProgress); next !== 'closed'; next = watch.poll(withProgress)) {
    if (next !== 'nothing') {
      return next;
    }
    await watch.changed();
  }
  return undefined;
}
