/** Requests that change a region itself: whether they are meant for it as it is now, and which folder carries them out. */
import { unreachable } from '../base/assert.ts';
import { isEpochStale } from '../meta/region.ts';
import { isBiased } from './bias.ts';
import { ensureCapture } from './changes/capture.ts';
import { checkOnRequest } from './consistency/compare.ts';
import { awaitLag } from './log/await-lag.ts';
import { compactOnRequest } from './log/compaction.ts';
import { proposeMaintenance } from './maintenance/change.ts';
import { proposeChangePeer } from './membership/change.ts';
import { transferLeader } from './membership/transfer-leader.ts';
import { proposePrepareMerge } from './merge/prepare.ts';
import type { AdminRequest } from './messages.ts';
import { epochNotMatch, epochNotMatchOf, regionNotFound, serverIsBusy } from './refusal.ts';
import type { Replica } from './replica.ts';
import { startHalfSplit } from './split/measure.ts';
import { startSplit } from './split/propose.ts';
import { changeVersioning } from './txn/switching.ts';

/** PD sends the next step as soon as a new leader reports, which is one commit before that leader may propose it. */
function awaitsFirstCommit(replica: Replica, request: AdminRequest): boolean {
  const { tickMs, electionTicks } = replica.ctx.config;
  return (
    ['change-peer', 'merge', 'split', 'half-split'].includes(request.body.type) &&
    replica.isLeader &&
    !replica.node.appliedInTerm() &&
    awaitLag(replica, request, (tickMs * electionTicks) / 2)
  );
}

/** Carries a request out, or says why not. */
export function onAdmin(replica: Replica, request: AdminRequest): void {
  const { body, epoch } = request;
  if (!replica.isActive) {
    request.respond({ type: 'refused', error: regionNotFound(replica.regionId) });
    return;
  }
  if (isBiased(replica.ctx.failpoints, 'bias::refuse-admin', replica.regionId)) {
    request.respond({ type: 'refused', error: serverIsBusy('refused by a failpoint') });
    return;
  }
  const usesEpoch = body.type !== 'transfer-leader' && body.type !== 'compute-hash' && body.type !== 'compact-log';
  if (usesEpoch && epoch !== undefined && replica.isLeader) {
    const membershipOnly = body.type === 'change-peer';
    const differs =
      epoch.confVer !== replica.region.epoch.confVer ||
      (!membershipOnly && epoch.version !== replica.region.epoch.version);
    if (differs) {
      request.respond({
        type: 'refused',
        error: isEpochStale(epoch, replica.region.epoch) ? epochNotMatchOf(replica) : epochNotMatch([replica.region]),
      });
      return;
    }
  }
  if (awaitsFirstCommit(replica, request)) {
    return;
  }
  switch (body.type) {
    case 'split':
      startSplit(replica, body.keys, [request], 'admin');
      return;
    case 'half-split':
      startHalfSplit(replica, request);
      return;
    case 'change-peer':
      proposeChangePeer(replica, request, body.changes);
      return;
    case 'transfer-leader':
      transferLeader(replica, request, body.peer);
      return;
    case 'merge':
      proposePrepareMerge(replica, request, body.target);
      return;
    case 'compact-log':
      compactOnRequest(replica, request, body.index);
      return;
    case 'compute-hash':
      checkOnRequest(replica, request);
      return;
    case 'set-maintenance':
      proposeMaintenance(replica, request, body.change);
      return;
    case 'versioning':
      changeVersioning(replica, request, body.step);
      return;
    case 'capture':
      ensureCapture(replica, request, body.wish, body.range);
      return;
    default:
      unreachable(body);
  }
}
