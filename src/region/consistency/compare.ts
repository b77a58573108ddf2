/**
 * Consistency check: all replicas hash their data and descriptor behind the same log entry and tell
 * their leader. What a majority of the voters agrees on is right; a replica that differs is fenced.
 *
 * ```text
 * leader: ComputeHash ─► every replica: hash in the background ─► hash-report ─► leader: all equal: done
 *                                                                              └─ not: VerifyHash{majority's hash}
 *                                                  every replica that differs: fence (fence.ts) ◄─┘
 * ```
 *
 * A verdict goes through the log, so that replicas judge themselves, also those whose report was lost. When no
 * majority agrees on anything the hash of VerifyHash is empty, and every replica fences itself: nobody can say which
 * data are right, and serving either would be a guess.
 *
 * A reload differs: its verdict always goes through the log, and no replica gets past it unjudged (own-hash.ts). People
 * may name the one replica whose vote counts; without a majority nobody is fenced, because the region stays away.
 */
import { EMPTY_BYTES, toHex } from '../../base/bytes.ts';
import type { RegionId } from '../../base/ids.ts';
import { MIB } from '../../base/units.ts';
import type { HashedData } from '../../codec/peer-message.ts';
import type { DataSummary } from '../../meta/data-summary.ts';
import { isVoterRole } from '../../meta/region.ts';
import { checkAdmin, proposeAdmin } from '../admin-proposal.ts';
import type { AdminRequest } from '../messages.ts';
import { isReloaded, isTakenAway } from '../maintenance/gate.ts';
import { adminRefused } from '../refusal.ts';
import { askForReport } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import type { CheckResult, RunningCheck } from './check.ts';
import { consistencyOf } from './state.ts';
import { fence, liftFence } from './fence.ts';

/**
 * A check lasts as long as some replica gets on with its hash, however large the region is. Without progress for so many
 * intervals, or this time, it is judged by the reports there are: a replica that restarted meanwhile never reports.
 */
const REPORTS_WAIT_INTERVALS = 2;
const REPORTS_WAIT_MIN_MS = 5_000;

const reportsWaitMs = (replica: Replica): number =>
  Math.max(REPORTS_WAIT_MIN_MS, REPORTS_WAIT_INTERVALS * replica.ctx.config.consistencyCheckMs);

/** A hash report for this index says that its sender is still hashing. No check has it, so older leaders ignore the report. */
const STILL_HASHING = 0;

/** A replica that was silent for so many election timeouts is not waited for. */
const SILENT_ELECTIONS = 5;

const isBeingCopied = (replica: Replica): boolean =>
  replica.snapshots.copies !== undefined &&
  replica.isLeader &&
  replica.node.progress().some(({ pendingSnapshot }) => pendingSnapshot > 0);

/** The size decides how long a check waits, and a new leader soon begins to measure it. */
const awaitsSize = ({ ctx, size, splits, electedAtMs }: Replica): boolean =>
  size.bytes === 0 && (splits.isMeasuring || ctx.clock.monoMs() - electedAtMs < ctx.config.consistencyCheckMs / 2);

/** The region led here that is compared next, in turn after `last`; undefined if a check runs or nothing can be checked. */
export function nextToCheck(peers: readonly Replica[], last: number): RegionId | undefined {
  let first: RegionId | undefined;
  let next: RegionId | undefined;
  for (const replica of peers) {
    if (replica.consistency.running !== undefined) {
      return undefined;
    }
    const { regionId } = replica;
    // A region that is being copied waits for its next turn, because one of its replicas is about to leave.
    const canCheck = replica.fence === undefined && !isTakenAway(replica.region) && !isBeingCopied(replica);
    if (replica.isLeader && replica.isActive && canCheck && !awaitsSize(replica)) {
      first = first === undefined || regionId < first ? regionId : first;
      next = regionId > last && (next === undefined || regionId < next) ? regionId : next;
    }
  }
  return next ?? first;
}

/** Starts a check unless one is under way; false if the region cannot be checked now. */
export function startConsistencyCheck(replica: Replica): boolean {
  const state = consistencyOf(replica);
  const nowMs = replica.ctx.clock.monoMs();
  if (state.running !== undefined && nowMs - state.running.progressMs < reportsWaitMs(replica)) {
    return true;
  }
  state.running = undefined;
  const isBarred = replica.fence !== undefined && !isReloaded(replica.region);
  if (isBarred || replica.isMerging || checkAdmin(replica, 'compute-hash') !== undefined) {
    return false;
  }
  const proposal = proposeAdmin(replica, { type: 'compute-hash' }, () => {});
  if (proposal.type === 'proposed') {
    state.running = { index: proposal.index, progressMs: nowMs, heardMs: nowMs, hashes: new Map(), counts: new Map() };
  }
  return proposal.type === 'proposed';
}

/** A check that is under way is about data as they were before; it comes to no verdict. */
export function forgetRunningCheck(replica: Replica): void {
  consistencyOf(replica).running = undefined;
}

/**
 * A replica that was found wrong has no vote, unless people call it right: after an import the replicas that wait for their
 * replacement are a majority. It reports an empty hash.
 */
const abstains = ({ fence: found, region, ctx }: Replica): boolean =>
  found?.reason === 'divergent' && region.maintenance?.lock?.storeId !== ctx.storeId;

/** The hash behind `index` is known here. */
export function onHashComputed(replica: Replica, index: number, computed: Uint8Array, read: HashedData): void {
  report(replica, index, abstains(replica) ? EMPTY_BYTES : computed, read);
}

/** This replica has read more of its data, and has not finished. */
export function onHashProgress(replica: Replica): void {
  report(replica, STILL_HASHING, EMPTY_BYTES);
}

function report(replica: Replica, index: number, hash: Uint8Array, read?: HashedData): void {
  if (replica.isLeader) {
    onHashReport(replica, replica.peer.id, index, hash, read);
    return;
  }
  consistencyOf(replica).unsent = { type: 'hash-report', index, hash, ...(read && { read }) };
  sendHashReport(replica);
}

/** Call when a leader has become known. Without the report, a reload would say that this replica was not compared. */
export function sendHashReport(replica: Replica): void {
  const { unsent } = replica.consistency;
  const leader = replica.leaderPeer();
  if (unsent !== undefined && leader !== undefined && !replica.isLeader) {
    consistencyOf(replica).unsent = undefined;
    replica.send(leader, unsent);
  }
}

/** A replica's hash, at the leader. Reports for other checks, and of strangers, count for nothing. */
export function onHashReport(replica: Replica, from: number, index: number, hash: Uint8Array, read?: HashedData): void {
  const { region } = replica;
  const { running: check } = consistencyOf(replica);
  if (!replica.isLeader || check === undefined || !region.peers.some((p) => p.id === from)) {
    return;
  }
  if (index !== check.index && index !== STILL_HASHING) {
    return;
  }
  check.progressMs = replica.ctx.clock.monoMs();
  if (index === STILL_HASHING) {
    return;
  }
  check.hashes.set(from, hash);
  if (read !== undefined) {
    check.counts.set(from, read);
  }
  check.heardMs = check.progressMs;
  if (region.peers.every((p) => check.hashes.has(p.id))) {
    conclude(replica, check);
  }
}

/** Gives up waiting for replicas that never report. Called regularly. */
export function tickConsistencyCheck(replica: Replica): void {
  const { running: check } = replica.consistency;
  if (check === undefined) {
    return;
  }
  if (!replica.isLeader) {
    consistencyOf(replica).running = undefined;
    return;
  }
  const { clock, config } = replica.ctx;
  const nowMs = clock.monoMs();
  const silentMs = SILENT_ELECTIONS * config.electionTicks * config.tickMs;
  const isWaiting = replica.region.peers.some(
    ({ id }) => !check.hashes.has(id) && (id === replica.peer.id || replica.contacts.silentMs(id, nowMs) < silentMs),
  );
  // Clients wait for a reload, and whoever is late is judged all the same.
  const isEnough =
    isReloaded(replica.region) &&
    nowMs - check.heardMs >= REPORTS_WAIT_MIN_MS &&
    verdictOf(replica, check).majority !== undefined;
  if (!isWaiting || isEnough || nowMs - check.progressMs >= reportsWaitMs(replica)) {
    conclude(replica, check);
  }
}

/** What the reports say: the hash of a majority of all voters, if there is one, and who differs from it. */
export function judge(
  voters: readonly number[],
  members: readonly number[],
  hashes: ReadonlyMap<number, Uint8Array>,
): { readonly result: CheckResult; readonly majority: Uint8Array | undefined; readonly divergent: readonly number[] } {
  const reported = voters.map((id) => hashes.get(id)).filter((hash) => hash !== undefined);
  const majority = [...Map.groupBy(reported, toHex).values()].find(({ length }) => length * 2 > voters.length)?.[0];
  if (majority !== undefined) {
    const word = toHex(majority);
    const divergent = members.filter((id) => {
      const hash = hashes.get(id);
      return hash !== undefined && toHex(hash) !== word;
    });
    return { result: divergent.length === 0 ? 'consistent' : 'divergent', majority, divergent };
  }
  return {
    // With a voter missing the majority may still be found next time.
    result: voters.every((id) => hashes.has(id)) ? 'unclear' : 'incomplete',
    majority: undefined,
    divergent: [],
  };
}

function verdictOf({ region }: Replica, check: RunningCheck): ReturnType<typeof judge> {
  const trusted = region.peers.filter((p) => isReloaded(region) && p.storeId === region.maintenance?.lock?.storeId);
  const voters = trusted.length > 0 ? trusted : region.peers.filter((p) => isVoterRole(p.role));
  return judge(
    voters.map((p) => p.id).filter((id) => check.hashes.get(id)?.length !== 0),
    region.peers.map((p) => p.id),
    check.hashes,
  );
}

function summariesOf({ hashes, counts }: RunningCheck): Map<number, DataSummary> {
  const summaries = new Map<number, DataSummary>();
  for (const [id, { keys, sizeBytes }] of counts) {
    const checksum = toHex(hashes.get(id) ?? EMPTY_BYTES);
    if (checksum !== '') {
      summaries.set(id, { keys, sizeBytes, checksum });
    }
  }
  return summaries;
}

function conclude(replica: Replica, check: RunningCheck): void {
  const { region, ctx } = replica;
  const state = consistencyOf(replica);
  const { result, majority, divergent } = verdictOf(replica, check);
  state.running = undefined;
  const differ = result === 'divergent' || result === 'unclear';
  if (isReloaded(region) ? majority !== undefined : differ) {
    const verdict = { type: 'verify-hash', index: check.index, hash: majority ?? new Uint8Array(0) } as const;
    if (
      checkAdmin(replica, verdict.type) !== undefined ||
      proposeAdmin(replica, verdict, () => {}).type !== 'proposed'
    ) {
      // Merging or handing over: the check is repeated in its turn.
      return;
    }
  }
  if (differ) {
    replica.log.error({ index: check.index, result, divergent: divergent.join(',') }, 'replicas hold different data');
  }
  ctx.meta.counters.checks[result]++;
  state.finished = {
    index: check.index,
    wallMs: ctx.clock.wallMs(),
    result,
    divergent,
    silent: region.peers.map((p) => p.id).filter((id) => !check.hashes.has(id)),
    summaries: summariesOf(check),
    version: region.epoch.version,
    term: replica.node.term,
  };
  state.divergent = new Set(divergent);
  if (result !== 'consistent') {
    askForReport(replica);
  }
}

/** The verdict about this replica, from the log. */
export function onHashVerified(replica: Replica, index: number, matched: boolean, isUnclear: boolean): void {
  if (!matched) {
    fence(replica, index, isUnclear ? 'unclear' : 'divergent');
  } else if (isReloaded(replica.region)) {
    liftFence(replica);
  }
}

/** Starts a comparison that somebody asked for; its result comes with the reports of the leader. */
export function checkOnRequest(replica: Replica, request: AdminRequest): void {
  request.respond(
    startConsistencyCheck(replica)
      ? { type: 'ok', regions: [replica.region] }
      : (checkAdmin(replica, 'compute-hash') ??
          adminRefused('Refused', `region ${replica.regionId} cannot be checked now`)),
  );
}

/** The data that a store compares in one interval, on average. More would take a noticeable share of every replica's CPU time. */
const BYTES_PER_INTERVAL: number = 8 * MIB;

/** Returns how many checks a store leaves out before it starts one of a region with this size. */
export const intervalsToSkip = (sizeBytes: number): number => Math.floor(sizeBytes / BYTES_PER_INTERVAL);
