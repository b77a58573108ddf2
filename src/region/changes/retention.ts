/**
 * How long history is kept. The leader looks at it from time to time: parts that ended long ago are dropped, the oldest changes
 * of the others are cut, and a region that nobody watches any more is not recorded. The log decides, so that all replicas
 * forget the same; each then deletes what nobody can open any more.
 */
import type { PartName } from '../../codec/command.ts';
import type { Region } from '../../meta/region.ts';
import { revisionBits } from '../../meta/revision.ts';
import { stopOnReadFailure } from '../jobs/engine-failure.ts';
import type { ReplicaMsg } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { captureForStreams } from './capture.ts';
import { isLookDue } from './due.ts';
import { keepListed, listedParts } from './listing.ts';
import { crowdedCutMs, findOutdated, isUnwanted } from './outdated.ts';
import { recordedBytes } from '../../storage/history.ts';
import { proposeUpkeep } from './propose.ts';
import { historyOf } from './state.ts';

/** Called regularly. */
export function attendHistory(replica: Replica): void {
  const { ctx, region } = replica;
  const orders = ctx.cluster.history;
  if (!replica.isLeader || !replica.isActive || orders === undefined || replica.history.isLooking) {
    return;
  }
  captureForStreams(replica, orders);
  keepListed(replica);
  const { capture } = region;
  if (capture === undefined || !isLookDue(replica, orders, capture)) {
    return;
  }
  const history = historyOf(replica);
  const { maxRevision } = replica.storage.applyState;
  const [only, other] = listedParts(replica);
  const isUnwritten = only !== undefined && other === undefined && recordedBytes(ctx.engine, only) === 0;
  if (isUnwritten && !isUnwanted(orders, region.range, capture)) {
    history.bareTs = revisionBits(maxRevision);
    return;
  }
  const cutMs = crowdedCutMs(orders, region);
  history.isLooking = true;
  history.lookedAtMs = ctx.clock.monoMs();
  findOutdated(ctx.engine, region, capture, orders).then(
    ({ command, isBare }) => {
      history.isLooking = false;
      history.bareTs = isBare ? revisionBits(maxRevision) : undefined;
      if (command.dropped.length + command.shortened.length === 0) {
        history.crowdedCutMs = cutMs;
      } else {
        ctx.router.toReplica(replica.regionId, { type: 'history-listed', version: region.epoch.version, command });
      }
    },
    (cause: unknown) => stopOnReadFailure(ctx, `the history of region ${region.id}`, cause),
  );
}

/** Proposes what is to be forgotten. */
export function onHistoryListed(
  replica: Replica,
  { version, command }: Extract<ReplicaMsg, { type: 'history-listed' }>,
): void {
  if (version === replica.region.epoch.version) {
    proposeUpkeep(replica, command);
  }
}

/** All replicas have forgotten the same; what it takes on this disk is deleted beside other work. */
export function onHistoryDropped(
  replica: Replica,
  region: Region,
  dropped: readonly PartName[],
  shortened: readonly (PartName & { readonly upToTs: bigint })[],
): void {
  const { ctx } = replica;
  replica.region = region;
  ctx.meta.regions.set(replica.regionId, region);
  for (const part of dropped) {
    historyOf(replica).listing = undefined;
    ctx.workers.deleteHistory(part);
  }
  for (const part of shortened) {
    ctx.workers.deleteHistory(part);
  }
}
