/**
 * What a leader tells the placement service about its region. Read this file first.
 *
 * ```text
 *  other subjects        leader                                placement service
 *   │ ── due: changed ──▶ │                                      │
 *   │ ── refused step ──▶ │ ── heartbeat, in time or when due ──▶ │ checkers look at the region
 *   │                     │ ◀──────────── step of an operator ── │ proposed as a command, or refused: the next report says why
 * ```
 */
import { term } from '../../base/ids.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { KIB } from '../../base/units.ts';
import type { ConsistencyReport, RegionHeartbeat } from '../../meta/heartbeat.ts';
import { epochsEqual, type Peer } from '../../meta/region.ts';
import { stepRefusal, type RefusedStep } from '../../meta/step-refusal.ts';
import type { AdminRefusal } from '../messages.ts';
import type { FinishedCheck } from '../consistency/check.ts';
import { listedParts } from '../changes/listing.ts';
import { isBiased } from '../bias.ts';
import type { StoreContext } from '../context.ts';
import type { Replica } from '../replica.ts';
import { type Report, reportOf } from './state.ts';
import type { ProgressView } from '../../raft/ready.ts';
import { copiesAndRefusal, isCatchingUp, reportedCopies, silenceMs } from '../snapshot/catch-up.ts';

/** A sleeper with nothing new reports at every fourth interval, but well before anybody calls its silence suspect. */
const QUIET_INTERVALS = 3.5;
const QUIET_MS_MAX = 35_000;

/** Far below what makes a region hot. Among thousands of regions, reports of less would cost more than the traffic itself. */
const NOTABLE_KEYS = 64;
const NOTABLE_BYTES: number = 64 * KIB;

/** Commands show the progress of a long copy, so it is reported this often. */
const COPY_REPORT_MS = 1_900;

type Traffic = Pick<Report, 'bytesWritten' | 'keysWritten' | 'bytesRead' | 'keysRead'>;

export const areReportsSparse = ({ config, meta }: StoreContext): boolean =>
  config.sparseReportsFromRegions !== 0 && meta.regions.size >= config.sparseReportsFromRegions;

/** Whether a sleeper has to report for it. What is less is told with the next report. */
export function isNotable(ctx: StoreContext, traffic: Traffic): boolean {
  const keys = traffic.keysWritten + traffic.keysRead;
  const bytes = traffic.bytesWritten + traffic.bytesRead;
  return areReportsSparse(ctx) ? keys >= NOTABLE_KEYS || bytes >= NOTABLE_BYTES : keys + bytes > 0;
}

const hasNews = (ctx: StoreContext, report: Report): boolean => report.hadNews || isNotable(ctx, report);
const quietMs = ({ config }: StoreContext): number => Math.min(QUIET_INTERVALS * config.pdHeartbeatMs, QUIET_MS_MAX);

const checkReport = ({ index, wallMs, result }: FinishedCheck): ConsistencyReport => ({ index, wallMs, result });

/** Builds the heartbeat and restarts the flow counters. */
export function regionHeartbeat(replica: Replica): RegionHeartbeat {
  const report = reportOf(replica);
  const { ctx, node, region } = replica;
  const nowMs = ctx.clock.monoMs();
  const wallSeconds = Math.floor(ctx.clock.wallMs() / 1000);
  const intervalMs = nowMs - report.lastMs;
  let pending: readonly Peer[] = NO_ITEMS;
  let down: RegionHeartbeat['downPeers'] = NO_ITEMS;
  const views = new Map(node.progress().map((view) => [view.id, view]));
  for (const member of region.peers) {
    if (member.id === replica.peer.id) {
      continue;
    }
    const view = views.get(member.id);
    if (view === undefined || isPending(replica, view)) {
      pending = [...pending, member];
    }
    const silentMs = silenceMs(replica, member.id);
    if (silentMs >= ctx.config.maxPeerDownMs) {
      down = [...down, { peer: member, downSeconds: Math.floor(silentMs / 1000) }];
    }
  }
  const heartbeat: RegionHeartbeat = {
    region,
    leader: replica.peer,
    term: term(node.term),
    downPeers: down,
    pendingPeers: pending,
    ...(pending.length === 0 && replica.snapshots.copies === undefined
      ? {}
      : { copies: copiesAndRefusal(replica, pending) }),
    approximateSizeBytes: replica.size.storedBytes,
    oldBytes: replica.size.oldBytes || undefined,
    approximateKeys: replica.size.keys,
    bytesWritten: report.bytesWritten,
    keysWritten: report.keysWritten,
    bytesRead: report.bytesRead,
    keysRead: report.keysRead,
    merging: replica.merge.pending !== undefined,
    mergeTarget: replica.merge.pending?.target,
    loadSplitObstacle: replica.load?.obstacle,
    hotKey: replica.load?.hotKey,
    transactions: replica.load?.takeTransactions(nowMs),
    ...(replica.upkeep.drainedVersion === region.epoch.version ? { isDrained: true } : {}),
    ...(region.capture === undefined ? {} : { parts: listedParts(replica) }),
    ...(report.refusal === undefined ? {} : { refusal: report.refusal }),
    ...(replica.consistency.finished === undefined ? {} : { consistency: checkReport(replica.consistency.finished) }),
    intervalStartSeconds: wallSeconds - (intervalMs < 1000 ? 0 : Math.round(intervalMs / 1000)),
    intervalEndSeconds: wallSeconds,
  };
  report.hadNews = isNotable(ctx, report) || pending.length + down.length > 0;
  report.hadReads = report.keysRead > 0;
  report.bytesWritten = 0;
  report.keysWritten = 0;
  report.bytesRead = 0;
  report.keysRead = 0;
  report.lastMs = nowMs;
  report.isDue = false;
  report.reportedRefusal = report.refusal ?? report.reportedRefusal;
  report.refusal = undefined;
  report.hadPending = pending.length > 0;
  return heartbeat;
}

/** PD does not promote a pending learner. */
const isPending = (replica: Replica, { id, match, state }: ProgressView): boolean =>
  match === 0 || match < replica.node.firstIndex - 1 || state === 'snapshot' || isCatchingUp(replica, id, match);

/** A step of an operator was not carried out here; the leader says so in a report that leaves at once. */
export function noteRefusal(replica: Replica, step: RefusedStep, refusal: AdminRefusal): void {
  const report = reportOf(replica);
  if (replica.isLeader) {
    report.refusal = stepRefusal(step, refusal.code, refusal.message, replica.region.epoch);
    report.isDue = true;
  }
}

/** As {@link noteRefusal} for what is tried many times a second: only a new reason is worth a report of its own. */
export function noteObstacle(replica: Replica, step: RefusedStep, refusal: AdminRefusal): void {
  const report = reportOf(replica);
  const last = report.refusal ?? report.reportedRefusal;
  if (last?.step !== step || last.code !== refusal.code || !epochsEqual(last.epoch, replica.region.epoch)) {
    noteRefusal(replica, step, refusal);
  }
}

/** Reports now if something changed that the placement service waits for, e.g. a pending peer that caught up. */
export function reportIfDue(replica: Replica): void {
  if (!replica.isLeader || !replica.isActive || !replica.isInitialized) {
    return;
  }
  const report = reportOf(replica);
  if (report.hadPending && !report.isDue) {
    report.isDue = replica.node.progress().every((view) => !isPending(replica, view));
  }
  if (report.isDue) {
    replica.ctx.pd.regionHeartbeat(regionHeartbeat(replica));
  }
}

/** Something changed that the placement service should hear of at once. */
export function askForReport(replica: Replica): void {
  if (replica.isLeader) {
    reportOf(replica).isDue = true;
  }
}

/** Call this regularly, after the log was checked. */
export function reportCopiesIfDue(replica: Replica): void {
  if (replica.snapshots.copies !== undefined && replica.isLeader) {
    const report = reportOf(replica);
    const isOld = replica.ctx.clock.monoMs() - report.lastMs >= COPY_REPORT_MS;
    report.isDue ||= isOld && reportedCopies(replica).length > 0;
  }
}

/** It is time for a regular one. */
export function onReportTick(replica: Replica): void {
  if (replica.isLeader) {
    reportOf(replica).isDue = !isBiased(replica.ctx.failpoints, 'bias::skip-heartbeat', replica.regionId);
  }
}

/** On the monotonic clock. */
export function reportOverdueAtMs(replica: Replica): number {
  const { ctx } = replica;
  const report = reportOf(replica);
  const { pdHeartbeatMs } = ctx.config;
  const dueMs = areReportsSparse(ctx) && !hasNews(ctx, report) ? Math.max(quietMs(ctx), pdHeartbeatMs) : pdHeartbeatMs;
  return report.lastMs + dueMs + pdHeartbeatMs;
}

/** A hibernating leader that gets a request while it waits for its turn to report loses that turn. */
export function makeUpForReport(replica: Replica): void {
  if (replica.ctx.clock.monoMs() >= reportOverdueAtMs(replica)) {
    askForReport(replica);
  }
}

export function mustReportHibernating(replica: Replica): boolean {
  if (!replica.isLeader) {
    return false;
  }
  const report = reportOf(replica);
  const { ctx } = replica;
  return hasNews(ctx, report) || ctx.clock.monoMs() - report.lastMs >= quietMs(ctx);
}

export function countWritten(replica: Replica, keys: number, bytes: number): void {
  if (replica.isLeader) {
    const report = reportOf(replica);
    report.keysWritten += keys;
    report.bytesWritten += bytes;
  }
}

/** Whether keys were read since the report before the last one. */
export function hasReaders(replica: Replica): boolean {
  const { keysRead, hadReads } = reportOf(replica);
  return keysRead > 0 || hadReads;
}

export function countKeysRead(replica: Replica, keys: number): void {
  reportOf(replica).keysRead += keys;
}

export function countBytesRead(replica: Replica, bytes: number): void {
  reportOf(replica).bytesRead += bytes;
}
