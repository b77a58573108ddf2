/** A replica as the disk has it comes back to life when its store starts. */
import { revisionMs } from '../meta/revision.ts';
import type { StoreContext } from '../region/context.ts';
import { restoreFence } from '../region/consistency/fence.ts';
import { Replica } from '../region/replica.ts';
import { resumeInstall } from '../region/snapshot/accept.ts';
import type { LoadedPeer } from './load.ts';

export function restoreReplica(ctx: StoreContext, loaded: LoadedPeer): void {
  const { region, peer, raftState, applyState, mergeState, state } = loaded;
  const { meta, router } = ctx;
  meta.regions.set(region.id, region);
  meta.insertRange(region);
  const replica = new Replica({
    ctx,
    peer,
    region,
    raftState,
    applyState,
    mergeState: state === 'merging' ? mergeState : undefined,
    promiseTicks: ctx.config.electionTicks,
  });
  restoreFence(replica);
  router.addReplica(replica);
  if (state === 'applying') {
    resumeInstall(replica);
    return;
  }
  ctx.meta.lastCommits.noteLoaded(region.id, ctx.clock.monoMs(), revisionMs(applyState.maxRevision));
  ctx.meta.plainExpiries.noteLoaded(region, revisionMs(applyState.maxRevision));
  router.registerApply({ peerId: peer.id, region, applyState, isMerging: state === 'merging' });
  if (state === 'merging') {
    router.toReplica(region.id, { type: 'check-merge' });
  }
}
