/**
 * A child of a split comes to life on this store. Its records were written with the split itself; here it gets a Raft member
 * and an applier, takes the place of a replica that a message created before, and hears what was kept for it.
 */
import { assert } from '../../base/assert.ts';
import type { RegionId, StoreId } from '../../base/ids.ts';
import type { RaftLocalState } from '../../codec/store-record.ts';
import { findPeerOnStore, type Region } from '../../meta/region.ts';
import { raftStates } from '../../storage/raft-log.ts';
import { applyStates } from '../../storage/region-records.ts';
import { isBiased } from '../bias.ts';
import { endReplaced } from '../ending/notices.ts';
import type { StoreContext } from '../context.ts';
import { initialRaftState } from '../log/storage.ts';
import { Replica } from '../replica.ts';
import type { MeasuredPart } from './size.ts';
import { restoreFence } from '../consistency/fence.ts';
import type { Freshness } from '../freshness/freshness.ts';

export interface Birth extends MeasuredPart {
  /** This store led the parent: its children need not wait for an election timeout. */
  readonly campaign: boolean;
  /** Bytes that may have been written since the part was measured. */
  readonly writtenBytes: number;
  readonly freshness: Freshness | undefined;
}

/** What a child inherits from an empty replica that has answered messages under its id. */
interface Inheritance {
  readonly raftState: RaftLocalState | undefined;
  readonly promiseTicks: number;
}

/** Closes the child's empty replica, if there is one. After a restart, only its hard state is left. */
function replaceEmptyReplica({ router, engine, config }: StoreContext, child: RegionId): Inheritance {
  const waiting = router.replicaOf(child);
  if (waiting === undefined) {
    const raftState = raftStates.read(engine, child);
    return { raftState, promiseTicks: raftState === undefined ? 0 : config.electionTicks };
  }
  assert(!waiting.isInitialized, 'a split child exists already', { region: child });
  const { raftState } = waiting.storage;
  endReplaced(waiting);
  router.closeReplica(child, waiting.peer.id);
  return { raftState, promiseTicks: waiting.node.promiseTicks };
}

export function createChild(ctx: StoreContext, region: Region, birth: Birth): void {
  const { engine, failpoints, meta, router } = ctx;
  const self = findPeerOnStore(region, ctx.storeId as StoreId);
  assert(self !== undefined, 'a split child has no peer on this store', { region: region.id });
  const inherited = replaceEmptyReplica(ctx, region.id);
  failpoints.hit('split::before-create', region.id);
  const applyState = applyStates.read(engine, region.id);
  assert(applyState !== undefined, 'a split left no apply state of its child', { region: region.id });
  const replica = new Replica({
    ctx,
    peer: self,
    region,
    raftState: initialRaftState(self.id, inherited.raftState),
    applyState,
    mergeState: undefined,
    promiseTicks: inherited.promiseTicks,
  });
  replica.freshness = birth.freshness;
  replica.size.set(birth.sizeBytes, birth.keys, birth.writtenBytes);
  const batch = engine.createBatch();
  replica.storage.putRaftState(batch);
  ctx.write(batch, () => {});
  meta.regions.set(region.id, region);
  meta.insertRange(region);
  ctx.claims.release(region.id);
  router.addReplica(replica);
  restoreFence(replica);
  router.registerApply({ peerId: self.id, region, applyState, isMerging: false });
  for (const message of meta.takeMessages(region.id, self.id)) {
    router.toReplica(region.id, { type: 'peer-message', message });
  }
  failpoints.hit('split::after-create', region.id);
  const mayCampaign = birth.campaign && !isBiased(failpoints, 'bias::no-campaign-after-split', region.id);
  if (mayCampaign && replica.node.term === replica.storage.raftState.term && replica.lead === 0) {
    replica.node.campaign();
  }
}
