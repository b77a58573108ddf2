/**
 * The leader's side of starting and ending versioning, and of moving the safe points. `versioning.ts` executes the commands.
 *
 * ```text
 * plain ── start ──► versioned ── wind down ──► no segment has a timestamp ── key states removed, stop ──► plain
 *                        ▲──────────── start ───────────────┘
 * ```
 */
import type { AdminCommand } from '../../codec/command.ts';
import type { Region } from '../../meta/region.ts';
import { isFullyVersioned, isVersionedFor, isWoundDown, type VersionReader } from '../../meta/versioning.ts';
import { answerAdmin, checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import { isPaused, refusedRead } from '../maintenance/gate.ts';
import type { AdminOutcome, AdminRequest, VersioningStep } from '../messages.ts';
import { adminRefused, epochNotMatchOf, notLeader, serverIsBusy } from '../refusal.ts';
import type { Replica } from '../replica.ts';
import { askForReport } from '../report/heartbeat.ts';
import { retryHeld } from '../retry-held.ts';
import { enqueue, settle } from './queue.ts';
import type { StartPoints } from './services.ts';
import { type Queued, txnOf } from './state.ts';
import { isUnusedSince, noteUse } from './use.ts';

type Command = Extract<AdminCommand, { type: 'set-versioning' | 'set-safe-points' }>;

function propose(replica: Replica, request: AdminRequest, command: Command): void {
  const proposal =
    checkAdmin(replica, command.type) ??
    proposeAdmin(replica, command, (outcome) => answerAdmin(request, outcome, 'the change of versioning'));
  if (proposal.type === 'refused') {
    request.respond(proposal);
  }
}

export function changeVersioning(replica: Replica, request: AdminRequest, step: VersioningStep): void {
  const { region } = replica;
  // Safe points change no data, and a paused region that refused them would hold back those of the whole cluster.
  const refusal = step.type === 'advance' && isPaused(region) ? undefined : refusedRead(region);
  const error = replica.mayPropose ? refusal : notLeader(region.id, replica.leaderPeer());
  if (error !== undefined) {
    request.respond({ type: 'refused', error });
  } else if (step.type === 'start') {
    requestStart(replica, request, step.reader);
  } else if (replica.ctx.clock.monoMs() < replica.merge.keepsLogUntilMs) {
    // A merge waits until every replica has applied each such command, so frequent ones would keep it waiting for a distant replica.
    request.respond({ type: 'refused', error: serverIsBusy(`region ${region.id} is about to merge`) });
  } else if (region.versioning === undefined) {
    request.respond({ type: 'ok', regions: [region] });
  } else if (step.type === 'advance') {
    propose(replica, request, { ...step, type: 'set-safe-points' });
  } else if (step.type === 'wind-down' ? isUnusedSince(replica, step.unusedSinceMs) : isWoundDown(region.versioning)) {
    propose(replica, request, { type: 'set-versioning', change: { type: step.type } });
  } else {
    request.respond(adminRefused('Refused', `region ${region.id} is still used by transactions`));
  }
}

/** The command goes through the queue, so every write without a timestamp was accepted before its timestamp was fetched. */
function requestStart(replica: Replica, request: AdminRequest, reader: VersionReader | undefined): void {
  const { region } = replica;
  noteUse(replica);
  const started = txnOf(replica).open.find(({ work, isSettled }) => work.type === 'start' && !isSettled)?.work;
  if (isVersionedFor(region.versioning, reader)) {
    request.respond({ type: 'ok', regions: [region] });
  } else if (started?.type === 'start') {
    started.requests.push(request);
  } else if (!replica.node.appliedInTerm()) {
    // The entries of earlier leaders may hold commits, and `floorTs` must cover them.
    request.respond(checkAdmin(replica, 'set-versioning') as AdminOutcome);
  } else {
    enqueue(replica, { type: 'start', requests: [{ ...request, epoch: region.epoch }], reader }, undefined, undefined);
  }
}

/** The item is first in the queue, and has its timestamp. */
export function proposeStart(
  replica: Replica,
  item: Queued,
  { requests, reader }: Extract<Queued['work'], { type: 'start' }>,
): void {
  const first = requests[0] as AdminRequest;
  const respond = (outcome: AdminOutcome): void => {
    settle(replica, item);
    requests.forEach((request) => request.respond(outcome));
  };
  if (first.epoch?.version !== replica.region.epoch.version) {
    // A merge may have brought keys whose writes are newer than the timestamp.
    respond({ type: 'refused', error: epochNotMatchOf(replica) });
    return;
  }
  const { floorTs, ...safePoints } = item.safePoints as StartPoints;
  const change = { type: 'start', sinceTs: item.ts as bigint, floorTs, safePoints, onlyFor: reader } as const;
  propose(replica, { ...first, respond }, { type: 'set-versioning', change });
}

/** SetVersioning or SetSafePoints is applied and durable here. */
export function onVersioningApplied(replica: Replica, region: Region, isQuick: boolean = false): void {
  const { ctx } = replica;
  const isSwitched = region.epoch.version !== replica.region.epoch.version;
  if (isSwitched) {
    ctx.meta.redirects.changed(replica.region, replica.regionId, ctx.clock.monoMs());
  }
  replica.region = region;
  ctx.meta.regions.set(replica.regionId, region);
  if (!isQuick) {
    ctx.workers.collectVersions(region.range);
  }
  if (isSwitched) {
    askForReport(replica);
    retryHeld(replica);
    replica.log.info({ isVersioned: isFullyVersioned(region.versioning) }, 'versioning changed');
  }
}
