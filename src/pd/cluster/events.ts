/**
 * What happened lately, for people: a bounded list in order. Lost at a restart; those that the audit log keeps, too,
 * carry their number there.
 */
import { equalBytes } from '../../base/bytes.ts';
import type { RegionId, StoreId } from '../../base/ids.ts';
import { rangeCovers, rangesEqual } from '../../base/key-range.ts';
import { isByItself, maintenanceOf } from '../../meta/maintenance.ts';
import { findPeer, type Region } from '../../meta/region.ts';
import { AUDIT_NAME_CHARS_MAX, AUDIT_TEXT_CHARS_MAX, type AuditInput, type AuditSubtype } from '../state/audit-log.ts';
import type { RegionInfo } from './region-info.ts';

export type EventType =
  | 'bootstrap'
  | 'region-created'
  | 'split'
  | 'merge'
  | 'merge-prepared'
  | 'merge-rolled-back'
  | 'leader-changed'
  | 'peers-changed'
  | 'store-joined'
  | 'member-added'
  | 'member-removed'
  | 'member-leader'
  | 'store-state'
  | 'store-settings'
  | 'operator-started'
  | 'operator-ended'
  | 'operator-canceled'
  | 'step-refused'
  | 'affinity-ended'
  | 'replica-damaged'
  | 'task-group'
  | 'switch'
  | 'scheduler-changed'
  | 'replica-count'
  | 'region-pinned'
  | 'region-paused'
  | 'range-kept'
  | 'maintenance'
  | 'rule-changed'
  | 'config-changed'
  | 'feature-level'
  | 'safe-point'
  | 'access-changed'
  | 'access-denied'
  | 'range-deleted'
  | 'restore'
  | 'document';

export interface ClusterEvent {
  /** Grows by one per event while this process lives. */
  readonly sequence: number;
  readonly wallMs: number;
  readonly type: EventType;
  readonly subtype?: AuditSubtype | undefined;
  readonly message: string;
  readonly regionId?: RegionId;
  /** The region that a `merge` has removed. */
  readonly sourceRegionId?: RegionId;
  readonly storeId?: StoreId;
  readonly operatorId?: number;
  readonly actor?: string;
  /** What the actor gave as the reason, or the cause of a split; undefined or empty when none was. */
  readonly reason?: string;
  /** The name in the certificate with which the actor connected. */
  readonly certificate?: string | undefined;
  /** Its number in the audit log; absent for events that are not kept there. */
  readonly audit?: number;
}

/** Who asks for a change, and why. */
export interface Author {
  readonly actor: string;
  readonly reason: string;
  /** The name in the certificate with which the actor connected. Only the audit log keeps it. */
  readonly certificate?: string | undefined;
}

export type EventInput = Omit<ClusterEvent, 'sequence' | 'wallMs' | 'audit'>;

/** The entry of the audit log that tells of the same as an event. */
export const auditOf = (event: EventInput, wallMs: number): AuditInput => ({
  wallMs: Math.max(0, Math.floor(wallMs)),
  type: event.type,
  ...(event.subtype !== undefined && { subtype: event.subtype }),
  message: event.message.substring(0, AUDIT_TEXT_CHARS_MAX),
  actor: (event.actor ?? '').substring(0, AUDIT_TEXT_CHARS_MAX),
  reason: (event.reason ?? '').substring(0, AUDIT_TEXT_CHARS_MAX),
  ...(event.certificate !== undefined && { certificate: event.certificate.substring(0, AUDIT_NAME_CHARS_MAX) }),
  regionId: event.regionId ?? 0,
  storeId: event.storeId ?? 0,
  operatorId: event.operatorId ?? 0,
});

export class EventList {
  readonly #max: number;
  #events: ClusterEvent[] = [];
  #sequence = 0;
  /** In their order. */
  readonly #pending = new Set<number>();

  constructor(max: number) {
    this.#max = max;
  }

  /** @param audit its number in the audit log; `pending`: nobody sees it, or what comes after it, before `settle` */
  add(event: EventInput, wallMs: number, audit?: number | 'pending'): number {
    const sequence = ++this.#sequence;
    this.#events.push({ ...event, sequence, wallMs, ...(typeof audit === 'number' ? { audit } : {}) });
    if (audit === 'pending') {
      this.#pending.add(sequence);
    }
    if (this.#events.length > this.#max * 2) {
      this.#events = this.#events.slice(-this.#max);
    }
    return sequence;
  }

  /** The entry for a pending event is durable, or will never be. */
  settle(sequence: number, audit: number | undefined): void {
    this.#pending.delete(sequence);
    const at = this.#events.findIndex((event) => event.sequence === sequence);
    const event = this.#events[at];
    if (event !== undefined && audit !== undefined) {
      this.#events[at] = { ...event, audit };
    }
  }

  /** Events with a greater sequence number, oldest first, at most `limit`. */
  after(sequence: number, limit: number): ClusterEvent[] {
    const [end = Number.POSITIVE_INFINITY] = this.#pending;
    return this.#kept()
      .filter((event) => event.sequence > sequence && event.sequence < end)
      .slice(0, limit);
  }

  get oldestSequence(): number {
    return this.#kept()[0]?.sequence ?? this.#sequence + 1;
  }

  #kept(): ClusterEvent[] {
    return this.#events.slice(-this.#max);
  }
}

/**
 * A region has changed its state.
 * @param isTold somebody asked for it, and his operator has said so
 */
export function maintenanceEvent(
  { region }: RegionInfo,
  previous: RegionInfo | undefined,
  isTold: boolean,
): EventInput | undefined {
  const now = maintenanceOf(region);
  const before = maintenanceOf(previous?.region ?? {});
  return previous === undefined || before.version >= now.version || (isTold && !isByItself(now))
    ? undefined
    : {
        type: 'maintenance',
        message: `maintenance of region ${region.id}: ${before.mode} -> ${now.mode}, version ${now.version}`,
        regionId: region.id,
        reason: now.reason,
        // A pause that was over, or a reload that had ended, is nobody's doing at that moment.
        actor: isByItself(now) ? '' : now.by,
      };
}

/** The leader of a region that drains has found no key. */
export const drainedEvent = (
  { region, isDrained }: RegionInfo,
  previous: RegionInfo | undefined,
): EventInput | undefined =>
  isDrained && previous?.isDrained === false && previous.reportedAtMs !== undefined
    ? {
        type: 'maintenance',
        message: `region ${region.id} has drained: no key is left`,
        regionId: region.id,
        actor: '',
      }
    : undefined;

const haveSamePeers = (a: Region, b: Region): boolean =>
  a.peers.length === b.peers.length && a.peers.every(({ id, role }) => findPeer(b, id)?.role === role);

/**
 * PrepareMerge adds one to both counters of the epoch, and RollbackMerge one to the version. Both can happen between two reports.
 */
function mergeEvents({ region, merging }: RegionInfo, previous: RegionInfo): EventInput[] {
  const { region: before } = previous;
  if (region.epoch.version === before.epoch.version) {
    return [];
  }
  const maintained = maintenanceOf(region).version - maintenanceOf(before).version;
  const versions = rangesEqual(region.range, before.range)
    ? region.epoch.version - before.epoch.version - maintained
    : 0;
  const isNewAttempt =
    region.epoch.confVer > before.epoch.confVer && (merging || (versions > 1 && haveSamePeers(before, region)));
  const about = (type: EventType, text: string): EventInput[] => [
    { type, message: `region ${region.id} ${text}`, regionId: region.id },
  ];
  const rolledBack = about('merge-rolled-back', 'rolled back its merge, and serves again');
  return [
    ...(previous.merging && (isNewAttempt || !merging) ? rolledBack : []),
    ...(isNewAttempt ? about('merge-prepared', 'prepared its merge into a neighbor') : []),
    ...(isNewAttempt && !merging ? rolledBack : []),
  ];
}

/** Events that follow from an accepted report. */
export function eventsOfReport(
  info: RegionInfo,
  previous: RegionInfo | undefined,
  evicted: readonly RegionInfo[],
): EventInput[] {
  const { region } = info;
  const events: EventInput[] = [];
  for (const gone of evicted) {
    if (rangeCovers(region.range, gone.region.range)) {
      const message = `region ${gone.region.id} was merged into region ${region.id}`;
      events.push({ type: 'merge', message, regionId: region.id, sourceRegionId: gone.region.id });
    } else if (previous === undefined && rangeCovers(gone.region.range, region.range)) {
      // The new part has reported before the region that it comes from.
      const { id } = gone.region;
      events.push({ type: 'split', message: `region ${id} split off region ${region.id}`, regionId: id });
    }
  }
  if (previous === undefined) {
    events.push({ type: 'region-created', message: `region ${region.id} appeared`, regionId: region.id });
    return events;
  }
  const before = previous.region;
  if (!rangesEqual(before.range, region.range) && rangeCovers(before.range, region.range)) {
    const side = equalBytes(region.range.start, before.range.start) ? 'right' : 'left';
    events.push({ type: 'split', message: `region ${region.id} split off its ${side} part`, regionId: region.id });
  }
  events.push(...mergeEvents(info, previous));
  if (!haveSamePeers(before, region)) {
    const stores = region.peers
      .map((peer) => peer.storeId + (peer.role === 'voter' ? '' : ` (${peer.role})`))
      .join(', ');
    events.push({
      type: 'peers-changed',
      message: `region ${region.id} now has peers on stores ${stores}`,
      regionId: region.id,
    });
  }
  if (info.isDrained && !previous.isDrained) {
    events.push({
      type: 'maintenance',
      message: `region ${region.id} is drained: no key is left`,
      regionId: region.id,
    });
  }
  if (previous.leader !== undefined && info.leader !== undefined && previous.leader.id !== info.leader.id) {
    events.push({
      type: 'leader-changed',
      message: `the leader of region ${region.id} moved from store ${previous.leader.storeId} to store ${info.leader.storeId}`,
      regionId: region.id,
      storeId: info.leader.storeId,
    });
  }
  return events;
}
