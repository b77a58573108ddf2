/**
 * Regions that people rest, drain, take away or reload; the file to read first.
 *
 * ```text
 * leader   'admin' set-maintenance ─► what does the change make of the region? ─► SetMaintenance entry ─► log, committed
 * every    'apply' ─► execute.ts: the new descriptor, with a new version ─► disk
 * replica     └─► 'applied' ─► onMaintenanceApplied: from here on gate.ts judges requests by the new mode
 * leader                    ─► answer, and a report to the placement service
 *          'maintenance-tick' ─► duties.ts: a pause or a drain that is over ends; a region that is reloaded is compared
 * ```
 *
 * Every change moves the epoch's version. So whatever was let in under the old mode and did not get into the log before the
 * change has no effect, a merge that was prepared for the region as it was rolls back, and reads at followers find out, all
 * without a check of the mode when entries are executed.
 */
import { changeMaintenance, type MaintenanceChange, maintenanceOf } from '../../meta/maintenance.ts';
import type { Region } from '../../meta/region.ts';
import { TtlFreeRanges } from '../../storage/ttl-free-ranges.ts';
import { answerAdmin, checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import { forgetRunningCheck } from '../consistency/compare.ts';
import type { AdminRequest } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { askForReport } from '../report/heartbeat.ts';
import { retryHeld } from '../retry-held.ts';
import { isReloaded } from './gate.ts';
import { upkeepOf } from './state.ts';

/** Carries a change out, or says why not. */
export function proposeMaintenance(replica: Replica, request: AdminRequest, change: MaintenanceChange): void {
  const { ctx, region, regionId } = replica;
  const refusal = checkAdmin(replica, 'set-maintenance');
  if (refusal !== undefined) {
    request.respond(refusal);
    return;
  }
  const result = changeMaintenance(regionId, maintenanceOf(region), change, {
    ms: Math.floor(ctx.cluster.nowMs() ?? 0),
    keys: replica.size.keys,
  });
  switch (result.type) {
    case 'same':
      askForReport(replica);
      request.respond({ type: 'ok', regions: [region] });
      return;
    case 'refused':
      request.respond({ type: 'rejected', refusal: result });
      return;
    case 'changed': {
      const { maintenance } = result;
      const proposal = proposeAdmin(replica, { type: 'set-maintenance', maintenance }, (outcome) =>
        answerAdmin(request, outcome, `the change to ${maintenance.mode}`),
      );
      if (proposal.type === 'refused') {
        request.respond(proposal);
      }
    }
  }
}

/** The change is applied and durable here. */
export function onMaintenanceApplied(replica: Replica, region: Region): void {
  const { ctx } = replica;
  ctx.meta.redirects.changed(replica.region, replica.regionId, ctx.clock.monoMs());
  if (replica.isLeader) {
    ctx.meta.counters.maintenance.noteChange(maintenanceOf(replica.region), maintenanceOf(region));
  }
  replica.region = region;
  ctx.meta.regions.set(replica.regionId, region);
  const { mode, version, by, reason } = maintenanceOf(region);
  const upkeep = upkeepOf(replica);
  upkeep.drainedVersion = undefined;
  if (isReloaded(region)) {
    forgetRunningCheck(replica);
    TtlFreeRanges.of(ctx.engine)?.forget(region.range);
  }
  askForReport(replica);
  retryHeld(replica);
  replica.log.info({ mode, version, by, reason }, 'maintenance');
}
