/**
 * What the leader does by itself for a region under maintenance. Everything starts from the descriptor, so the next leader
 * goes on where this one stopped.
 */
import {
  changeMaintenance,
  DRAINED,
  type Maintenance,
  maintenanceOf,
  type MaintenanceChange,
  type ReloadEnd,
  reloadEndId,
} from '../../meta/maintenance.ts';
import { formatDataSummary } from '../../meta/data-summary.ts';
import { proposeAdmin, checkAdmin } from '../admin-proposal.ts';
import { startConsistencyCheck } from '../consistency/compare.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import type { MeasuredPart } from '../split/size.ts';
import { isReloaded } from './gate.ts';
import { upkeepOf } from './state.ts';

/** Called regularly. */
export function attendMaintenance(replica: Replica): void {
  const { maintenance } = replica.region;
  if (maintenance === undefined || !replica.isLeader || !replica.isActive) {
    return;
  }
  watchLog(replica);
  const nowMs = replica.ctx.cluster.nowMs();
  const { lock, afterDrain } = maintenance;
  const isDrained = upkeepOf(replica).drainedVersion === replica.region.epoch.version;
  if (lock !== undefined) {
    if (lock.kind === 'reload') {
      compareForReload(replica, maintenance, lock);
    }
  } else if (isDrained && (afterDrain === 'resume' || afterDrain === 'pause')) {
    propose(replica, {
      ...by(maintenance),
      changeId: `${maintenance.changeId}/drained`,
      to: afterDrain === 'pause' ? 'paused' : 'available',
      afterDrain: 'none',
      reason: DRAINED,
    });
  } else if (maintenance.resumeAtMs !== 0 && nowMs !== undefined && nowMs >= maintenance.resumeAtMs) {
    propose(replica, {
      ...by(maintenance),
      changeId: `${maintenance.changeId}/over`,
      to: 'resume',
      reason: 'its time limit expired',
    });
  }
}

/** Something has happened that a reload may wait for. Clients wait with it, so it is not left to the next regular call. */
export function attendReload(replica: Replica): void {
  if (isReloaded(replica.region)) {
    attendMaintenance(replica);
  }
}

/** A reload has read all of the replica: what was known of its size is as old as the data before. */
export function noteReread(replica: Replica, { sizeBytes, keys }: MeasuredPart): void {
  if (isReloaded(replica.region)) {
    const { size } = replica;
    // What an import has added counts as written: it may call for a split.
    size.noteWritten(Math.max(0, sizeBytes - size.bytes), 0);
    size.set(Math.max(1, sizeBytes), keys);
  }
}

/** Finds out whether the log stands still, as opposed to an entry being on its way. */
function watchLog(replica: Replica): void {
  const upkeep = upkeepOf(replica);
  const { committed, lastIndex } = replica.node;
  const { clock, config } = replica.ctx;
  if (committed === lastIndex || upkeep.waiting?.committed !== committed) {
    upkeep.waiting = committed === lastIndex ? undefined : { committed, sinceMs: clock.monoMs() };
  } else if (clock.monoMs() - upkeep.waiting.sinceMs >= config.electionTicks * config.tickMs) {
    upkeep.stalledAt = committed;
  }
}

const by = ({ version, by: who, lock }: Maintenance): MaintenanceChange => ({
  changeId: '',
  expectVersion: version,
  to: 'resume',
  reason: '',
  by: who,
  resumeAtMs: 0,
  holder: lock?.holder ?? '',
  lock: undefined,
});

/**
 * The data may have been changed behind the store's back, so the replicas have to agree before the region serves again. One
 * that differs from the majority is fenced by the comparison, and replaced.
 */
function compareForReload(replica: Replica, maintenance: Maintenance, lock: NonNullable<Maintenance['lock']>): void {
  const { region, node } = replica;
  const { finished } = replica.consistency;
  // The verdict of an earlier term may have been cut out of the log.
  const isFresh = finished?.version === region.epoch.version && finished.term === node.term;
  if (finished === undefined || !isFresh || finished.result === 'incomplete') {
    startConsistencyCheck(replica);
    return;
  }
  const uncompared = region.peers.filter(({ id }) => finished.silent.includes(id)).map(({ storeId }) => storeId);
  const end = (how: ReloadEnd, change: Partial<MaintenanceChange>): void =>
    propose(replica, { ...by(maintenance), changeId: reloadEndId(lock.holder, how, uncompared), ...change });
  const holds = (peer: number): string[] => [finished.summaries.get(peer) ?? []].flat().map(formatDataSummary);
  if (finished.result === 'unclear') {
    const held = region.peers.flatMap(({ id, storeId }) => holds(id).map((text) => `; store ${storeId} has ${text}`));
    end('unclear', {
      to: 'unavailable',
      lock: { ...lock, kind: 'operator' },
      reason: `the replicas differ, and no majority agrees: an administrator must decide${held.join('')}`,
    });
    return;
  }
  const on = (peers: readonly number[], what: string): string[] =>
    region.peers
      .filter(({ id }) => peers.includes(id))
      .map(({ id, storeId }) => [`the replica on store ${storeId} ${what}`, ...holds(id)].join(': it has '));
  const remarks = [
    ...region.peers.flatMap(({ id }) => (finished.divergent.includes(id) ? [] : holds(id))).slice(0, 1),
    ...on(finished.divergent, 'differs and is replaced'),
    ...uncompared.map((storeId) => `the replica on store ${storeId} is compared before it serves`),
  ];
  end('done', { to: lock.returnsTo, reason: ['reloaded', ...remarks].join('; ') });
}

function propose(replica: Replica, change: MaintenanceChange): void {
  if (checkAdmin(replica, 'set-maintenance') !== undefined) {
    return;
  }
  const { ctx, region, regionId, size } = replica;
  const result = changeMaintenance(regionId, maintenanceOf(region), change, {
    ms: Math.floor(ctx.cluster.nowMs() ?? 0),
    keys: size.keys,
  });
  if (result.type === 'changed') {
    proposeAdmin(replica, { type: 'set-maintenance', maintenance: result.maintenance }, () => {});
  }
}

/** Whether the keys of a region that drains have to be counted: who drains it wants to see how far it is. */
export function mustCount(replica: Replica): boolean {
  const { region, size } = replica;
  if (maintenanceOf(region).mode !== 'draining') {
    return false;
  }
  const { countedVersion, drainedVersion } = upkeepOf(replica);
  return (
    drainedVersion !== region.epoch.version &&
    (countedVersion !== region.epoch.version || size.isDue(Number.POSITIVE_INFINITY))
  );
}

/**
 * A region was counted.
 * @param version of its epoch when the count began
 */
export function noteCounted(replica: Replica, version: number, keys: number): void {
  const { region } = replica;
  if (maintenanceOf(region).mode !== 'draining') {
    return;
  }
  const upkeep = upkeepOf(replica);
  upkeep.countedVersion = version;
  if (keys === 0 && version === region.epoch.version) {
    // Whatever was stored before the region began to drain was on this disk when that was applied.
    upkeep.drainedVersion = version;
    askForReport(replica);
  }
}
