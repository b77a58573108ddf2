/** The fence on disk. It goes with the data in the batch of a split or a merge: no crash leaves them without it. */
import type { Fence } from '../../codec/store-record.ts';
import type { Region } from '../../meta/region.ts';
import { fences } from '../../storage/region-records.ts';
import type { AdminInput } from '../apply/admin-execution.ts';
import type { StoreContext } from '../context.ts';

/** The fence of this very replica, not of one that was here before. */
export function readFence({ engine }: StoreContext, region: Region, peerId: number | undefined): Fence | undefined {
  const found = fences.read(engine, region.id);
  return found?.peerId === peerId ? found : undefined;
}

/** Data of `from` belong to `to` with this batch. */
export function handFenceOn({ ctx, batch }: AdminInput, from: Region, to: Region): void {
  const [giver, peerId] = [from, to].map(({ peers }) => peers.find(({ storeId }) => storeId === ctx.storeId)?.id);
  const fence = readFence(ctx, from, giver);
  if (fence !== undefined && peerId !== undefined) {
    fences.put(batch, to.id, { ...fence, peerId });
  }
}
