/**
 * Keeps the sizes of regions across a restart. Without them a store scans every region that it leads, which takes hours if it is
 * large and busy. A size is saved at an orderly stop, and is used only if the region has applied no later write.
 */
import type { SavedSize } from '../codec/size-record.ts';
import { familiesOf } from '../engine/families.ts';
import type { StoreContext } from '../region/context.ts';
import { adoptSize, sizeToPass } from '../region/split/known-size.ts';
import { isLarge } from '../region/split/limits.ts';
import { savedSizes } from '../storage/region-records.ts';
import type { Mailboxes, ReplicaSlot } from './mailboxes.ts';

function sizeToSave(
  { engine }: StoreContext,
  { fsm, fastPath }: ReplicaSlot,
  { appliers }: Mailboxes,
): SavedSize | undefined {
  const { regionId, region, storage } = fsm.replica;
  const known = sizeToPass(fsm.replica);
  // Only another scan would tell the engine about this garbage. The scan of a large region takes too long to do without its size.
  const needsScan = familiesOf(region).some(
    (family) => engine.garbage?.isPending(family.storedRange(region.range)) === true,
  );
  if (known === undefined || (needsScan && !isLarge(fsm.replica))) {
    return undefined;
  }
  // The plain writes in flight can be counted if the replica has been told of all earlier ones.
  const applier = appliers.get(regionId);
  const isTold = applier?.canLend === true && applier.pipeline.durable.appliedIndex === storage.applyState.appliedIndex;
  const pipeline = isTold ? applier.pipeline : fastPath?.pipeline;
  const saved = { ...known, regionId, version: region.epoch.version };
  saved.bytesWritten += needsScan ? known.bytes : 0;
  for (const writes of pipeline?.unwritten ?? []) {
    saved.bytesWritten += writes.bytes;
    saved.keysWritten += writes.count;
    saved.keysDeleted += writes.deletes;
  }
  return { ...saved, revision: (pipeline ?? storage).applyState.maxRevision };
}

/** Call this when the store has stopped its rounds, and before the fast paths hand over. */
export function saveSizes(ctx: StoreContext, mailboxes: Mailboxes): void {
  mailboxes.informAll();
  const sizes = [...mailboxes.replicas.values()].flatMap((slot) => sizeToSave(ctx, slot, mailboxes) ?? []);
  if (sizes.length > 0) {
    const batch = ctx.engine.createBatch();
    savedSizes.put(batch, undefined, sizes);
    ctx.write(batch, () => {});
  }
}

/** Call this after all replicas have been loaded. */
export async function restoreSizes(ctx: StoreContext, mailboxes: Mailboxes): Promise<void> {
  for (const saved of (await savedSizes.load(ctx.engine, undefined)) ?? []) {
    const replica = mailboxes.replicaOf(saved.regionId);
    if (replica !== undefined && replica.storage.applyState.maxRevision <= saved.revision) {
      adoptSize(replica, saved, saved.version);
    }
  }
}
