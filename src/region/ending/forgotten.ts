/**
 * A replica whose region nobody remembers: it was away while its region merged into another one, and everybody who took
 * part has left since. The placement service forgets merged regions, so its not knowing the region proves nothing. That
 * its whole range lives elsewhere does: whoever owns a key later does so at a larger version.
 *
 * ```text
 * unknown, range owned at larger versions ─► the same once more, a while later ─► an owner has a replica here?
 *                                        no: the data go ◄──────────────────────────┤
 *                                        yes: go along with its snapshot ◄───────────┘
 * ```
 */
import { subtractRange, type KeyRange } from '../../base/key-range.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import type { Region } from '../../meta/region.ts';
import { EntryType } from '../../raft/types.ts';
import { raftStates, readEntry } from '../../storage/raft-log.ts';
import { applyStates } from '../../storage/region-records.ts';
import type { StoreContext } from '../context.ts';
import { validateTarget } from '../merge/validate-target.ts';
import type { Replica } from '../replica.ts';
import { endingOf } from './state.ts';

type LastKnown = Pick<Region, 'id' | 'range' | 'epoch'>;

/** What the replica knows of its range: its own descriptor, or what it was told before it had one. */
export const lastKnownRange = ({ isInitialized, region, regionId, contacts }: Replica): LastKnown | undefined =>
  isInitialized ? region : contacts.range && { id: regionId, ...contacts.range };

/** Whether others own every key of the region, each at a larger version. */
export function livesElsewhere({ id, range, epoch }: LastKnown, owners: readonly Region[]): boolean {
  let unowned: readonly KeyRange[] = [range];
  for (const owner of owners) {
    unowned = unowned.flatMap((part) => subtractRange(part, owner.range));
  }
  return unowned.length === 0 && owners.every((owner) => owner.id !== id && owner.epoch.version > epoch.version);
}

/**
 * Whether a neighbour's replica here has the merge of this region in its log without having applied it: it may still need
 * this one. It finds out by itself whether it counts, and this one gets its turn afterwards.
 */
function isAwaited({ engine, meta }: StoreContext, { id, range }: LastKnown): boolean {
  const neighbours = [
    range.start.length === 0 ? undefined : meta.regionEndingAt(range.start),
    range.end.length === 0 ? undefined : meta.regionOfKey(range.end),
  ];
  return neighbours.some((neighbour) => {
    const applied = neighbour && applyStates.read(engine, neighbour.id);
    const raft = neighbour && raftStates.read(engine, neighbour.id);
    if (neighbour === undefined || applied === undefined || raft === undefined) {
      return false;
    }
    for (let index = applied.appliedIndex + 1; index <= raft.lastIndex; index++) {
      const entry = readEntry(engine, neighbour.id, index);
      if (entry?.type === EntryType.Normal && entry.data.length > 0) {
        const command = decodeRaftCommand(entry.data);
        if (command.type === 'admin' && command.command.type === 'commit-merge' && command.command.source.id === id) {
          return true;
        }
      }
    }
    return false;
  });
}

/** The placement service does not know the region of this replica, and named those that own its range. */
export function onForgotten(replica: Replica, owners: readonly Region[]): void {
  const { ctx, regionId } = replica;
  const { pending } = replica.merge;
  const ending = endingOf(replica);
  const known = lastKnownRange(replica);
  if (known === undefined || !livesElsewhere(known, owners)) {
    ending.wasForgotten = false;
    return;
  }
  if (!ending.wasForgotten) {
    // One answer may be older than a report that is on its way.
    ending.wasForgotten = true;
    return;
  }
  const targetMayCome =
    pending !== undefined &&
    ctx.meta.regions.has(pending.target.id) &&
    validateTarget(ctx, pending.target).type !== 'impossible';
  // The region it was split off from is behind here: that split gives birth to this replica.
  const isUnborn =
    !replica.isInitialized &&
    ctx.meta.overlapping(known.range).some(({ epoch }) => epoch.version < known.epoch.version);
  if (targetMayCome || isUnborn || isAwaited(ctx, known)) {
    return;
  }
  const here = owners.filter((owner) => owner.peers.some((one) => one.storeId === ctx.storeId));
  replica.log.info(
    { owners: owners.map(({ id }) => id).join(','), here: here.length },
    'the range belongs to another region',
  );
  if (here.length === 0 || !replica.isInitialized) {
    ctx.router.toReplica(regionId, { type: 'destroy', peerId: replica.peer.id });
    return;
  }
  for (const owner of here) {
    // Its snapshot takes this replica along, or the entry of the merge does, should the log still be there. As if a
    // tombstone had told of a merge right before the version in which the owner was seen to have the range.
    ctx.meta.heardMerges.hear(regionId, { ...owner, epoch: { ...owner.epoch, version: owner.epoch.version - 1 } });
  }
}
