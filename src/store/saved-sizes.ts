/**
 * Keeps the sizes of regions across a restart. Without them a store scans every region that it leads, which takes hours if it is
 * large and busy. A size is saved at an orderly stop, and is used only if the region has applied no later write.
 */
import type { SavedSize } from '../codec/size-record.ts';
import { familiesOf } from '../engine/families.ts';
import { SAVED_SIZES_LEVEL } from '../meta/feature-level.ts';
import type { Region } from '../meta/region.ts';
import type { StoreContext } from '../region/context.ts';
import { splitLimits } from '../region/split/limits.ts';
import { savedSizes } from '../storage/region-records.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';

/** A region below this share of the split size is measured quickly. */
const SAVED_SHARE_MIN = 1 / 64;

/** The collection of old versions and an offline import change a region's size, but not its revision. */
const followsRevision = ({ versioning, maintenance }: Region): boolean =>
  versioning === undefined && maintenance === undefined;

function sizeToSave({ config, engine }: StoreContext, { fsm, fastPath }: ReplicaSlot): SavedSize | undefined {
  const { regionId, region, size, splits, storage } = fsm.replica;
  if (
    size.bytes < SAVED_SHARE_MIN * config.regionSplitSizeBytes ||
    size.written >= config.regionSplitSizeBytes ||
    splits.isMeasuring ||
    !followsRevision(region) ||
    // Only another scan would tell the engine about this garbage.
    familiesOf(region).some((family) => engine.garbage?.isPending(family.storedRange(region.range)) === true)
  ) {
    return undefined;
  }
  const saved = { ...size.known, regionId, version: region.epoch.version };
  for (const writes of fastPath?.unwritten ?? []) {
    saved.bytesWritten += writes.bytes;
    saved.keysWritten += writes.count;
    saved.keysDeleted += writes.deletes;
  }
  return { ...saved, revision: (fastPath ?? storage).applyState.maxRevision };
}

/** Call this when the store has stopped its rounds, and before the fast paths hand over. */
export function saveSizes(ctx: StoreContext, mailboxes: Mailboxes): void {
  mailboxes.informAll();
  const sizes = [...mailboxes.replicas.values()].flatMap((slot) => sizeToSave(ctx, slot) ?? []);
  if (sizes.length > 0 && ctx.cluster.featureLevel >= SAVED_SIZES_LEVEL) {
    const batch = ctx.engine.createBatch();
    savedSizes.put(batch, undefined, sizes);
    ctx.write(batch, () => {});
  }
}

/** Call this after all replicas have been loaded. */
export async function restoreSizes(ctx: StoreContext, mailboxes: Mailboxes): Promise<void> {
  const { maxBytes } = splitLimits(ctx);
  for (const saved of (await savedSizes.load(ctx.engine, undefined)) ?? []) {
    const replica = mailboxes.replicaOf(saved.regionId);
    const isCurrent =
      replica?.region.epoch.version === saved.version &&
      followsRevision(replica.region) &&
      replica.storage.applyState.maxRevision <= saved.revision;
    // A region above the limits, which may have been lowered, needs a scan for its split keys.
    if (isCurrent && saved.bytes <= maxBytes && saved.keys <= ctx.config.regionMaxKeys) {
      replica.size.restore(saved);
    }
  }
}
