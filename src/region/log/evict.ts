/** When entries leave the memory: early, so that they die young, and so that memory does not grow with the regions. */
import { isBiased } from '../bias.ts';
import type { Replica } from '../replica.ts';

export function evictCache(replica: Replica): void {
  const { ctx, node, storage } = replica;
  if (isBiased(ctx.failpoints, 'bias::drop-entry-cache', replica.regionId) && replica.driver.isIdle) {
    storage.cache.evictTo(replica.appliedIndex);
    return;
  }
  // A leader keeps what a follower still lacks, within its share of the store's memory.
  const isFull = storage.cache.bytes * ctx.meta.regions.size > ctx.config.entryCacheMaxBytes;
  // A follower that replays a long log stores entries faster than it applies them, and reads them again from its disk.
  const applied = storage.cache.bytes > ctx.config.entryCacheMaxBytes ? Infinity : replica.appliedIndex;
  const needless = Math.min(applied, node.stableIndex, isFull ? Infinity : node.matchedByAll);
  // A busy core still asks for the term of that one.
  storage.cache.evictTo(replica.hibernation.isHibernating ? needless : needless - 1);
}
