/**
 * Linearizable reads; the file to read first. A read is answered in a synchronous turn in which the engine may be read: it
 * then shows every write that anybody may have seen before. A plain get is also given the applied writes that are still in memory.
 *
 * ```text
 * 'read' ─► addRead ─┬─ a leader whose lease is valid ─► answer at once; or, if a write that the read must see (`indexToAwait`)
 *                    │                                   is not readable yet, as soon as it is
 *                    └─ else collected; end of the round: sendReadIndex, one question for all
 *                         a leader asks its followers whether it still leads, a follower asks the leader for its commit index
 *                         (giveReadIndex: under its lease, or after it has asked its followers)
 *                         ─► onReadState: the index ─► applied here as far as that ─► serveReads: answer
 * ```
 *
 * (Ongaro, "Consensus: Bridging Theory and Practice", section 6.4.)
 */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { StepResult } from '../../raft/ready.ts';
import type { Message } from '../../raft/types.ts';
import { isBiased } from '../bias.ts';
import type { ReadOutcome, ReadRequest } from '../messages.ts';
import { epochNotMatchOf, notLeader, readIndexNotReady, staleCommand } from '../refusal.ts';
import { fencedError } from '../consistency/fence.ts';
import { hasStoreLease } from '../hibernation/lease.ts';
import { countKeysRead, hasReaders } from '../report/heartbeat.ts';
import type { Replica } from '../replica.ts';
import { headerObstacle } from '../admission.ts';
import { injectedObstacle, waitOrRefuse } from '../obstacles.ts';
import { maintenanceError, readObstacle } from './admit.ts';
import { type PendingRead, readsOf } from './state.ts';
import { waitsForQueue } from '../txn/queue.ts';
import { noteUse } from '../txn/use.ts';
import { proposeBatch } from '../write/propose.ts';
import type { ReadKeys, WriteBuffer } from '../../storage/values.ts';

/** Reads of one region waiting for a read index. */
const PENDING_READS_MAX = 20_000;
/** A follower asks again for a read index after so many heartbeats of its leader. */
const READ_INDEX_REPEAT_HEARTBEATS = 2;
/** A follower refuses a read after this time, or after the length of a lease, which grows with the round trip. */
const FOLLOWER_WAIT_MS = 300;
/** It then refuses further reads at once, until it could have served one in time, but at most for this long. */
const LAGGING_MS = 10_000;
const LAGGING = 'this replica has not caught up with the leader';

/**
 * Whether a leader may answer without asking anybody. Until it has applied an entry of its own term it may lack what
 * leaders before it answered.
 */
export const mayUseLease = (replica: Replica, leaseNowMs: number): boolean =>
  replica.isLeader &&
  replica.node.appliedInTerm() &&
  (replica.lease.isValid(leaseNowMs) || hasStoreLease(replica, leaseNowMs));

/** A reader of the history has chosen this replica for its history, and waits for it. */
const mayGoElsewhere = (replica: Replica, request: ReadRequest): boolean =>
  !replica.isLeader && request.replicaRead && request.isHistory !== true && request.waitsForReplica !== true;

const isLagging = (replica: Replica): boolean =>
  replica.snapshots.installing.type !== 'none' || replica.ctx.clock.monoMs() < readsOf(replica).laggingUntilMs;

/** Serves a read now if the lease allows it, and otherwise queues it for the read index of this round. */
export function addRead(replica: Replica, request: ReadRequest, wasHeld: boolean): void {
  const obstacle =
    headerObstacle(replica, request.header, !request.replicaRead, replica.ctx.clock.monoMs()) ??
    injectedObstacle(replica, 'bias::refuse-read') ??
    readObstacle(replica, request);
  if (obstacle !== undefined) {
    waitOrRefuse(replica, { type: 'read', request }, obstacle, wasHeld);
    return;
  }
  if (request.awaitsLog === true) {
    proposeBatch(replica);
    serveOnceApplied(replica, request, replica.node.lastIndex);
    return;
  }
  if (request.isTransactional === true) {
    noteUse(replica);
  }
  if (waitsForQueue(replica, request)) {
    return;
  }
  if (request.isPatient === true && replica.hibernation.isHibernating) {
    request.respond({ type: 'ok', region: replica.region });
    return;
  }
  const leaseNowMs = replica.ctx.leaseClock.nowMs();
  if (mayUseLease(replica, leaseNowMs) && !isBiased(replica.ctx.failpoints, 'bias::skip-lease', replica.regionId)) {
    replica.ctx.failpoints.hit('lease::before-serve', replica.regionId);
    const waitFor = indexToAwait(APPLY_BACKLOG, replica, request);
    if (waitFor > replica.appliedIndex) {
      // What must be seen was answered or may have been shown already; the engine shows it in a moment.
      serveOnceApplied(replica, request, waitFor);
      return;
    }
    noteRead(replica, request);
    request.respond(permitOf(APPLY_BACKLOG, replica, request));
    if (!replica.hibernation.isHibernating) {
      maybeRenew(replica, leaseNowMs);
    }
    return;
  }
  if (replica.hibernation.isHibernating && request.mayWake?.() === false) {
    request.respond({ type: 'refused', error: readIndexNotReady(replica.regionId, 'the leader has no lease') });
    return;
  }
  const reads = readsOf(replica);
  if (mayGoElsewhere(replica, request) && isLagging(replica)) {
    if (reads.pending.length === 0 && replica.lead !== 0) {
      // The answer shows when the replica has caught up.
      askReadIndex(replica, []);
    }
    request.respond({ type: 'refused', error: readIndexNotReady(replica.regionId, LAGGING) });
    return;
  }
  if (reads.fresh.length >= PENDING_READS_MAX) {
    request.respond({ type: 'refused', error: readIndexNotReady(replica.regionId, 'too many reads are waiting') });
    return;
  }
  reads.fresh = withItem(reads.fresh, request);
}

/**
 * The index that must be applied before a leader serves a read under its lease. The read must see the writes that were
 * answered, and also every entry whose commit the other replicas may have been told of. They can apply such an entry while
 * this leader still waits for its own disk, and show it: to a follower read, to a watcher, or to a read that the previous
 * leader has allowed and that has waited since.
 */
export function indexToAwait<Path extends InRegion>(backlog: Backlog<Path>, path: Path, request: ReadRequest): number {
  if (request.isHistory === true) {
    // A reader of the history is given what is not on disk yet, and keeps its own position.
    return 0;
  }
  const keys = request.isPointRead === true ? request.keys : undefined;
  if (readsUnwritten(path, request)) {
    return backlog.lastUnexecuted(path, keys);
  }
  // A scan of a versioned region also needs the key states.
  const range = path.region.versioning === undefined ? request.range : undefined;
  return Math.max(backlog.lastUnexecuted(path, keys), backlog.lastUnwritten(path, keys ?? range));
}

type InRegion = Pick<Replica, 'region'>;

/** A read of a versioned region also needs locks and old values, which it finds only in the engine. */
export const readsUnwritten = ({ region }: InRegion, request: ReadRequest): boolean =>
  request.acceptsUnwritten === true && region.versioning === undefined;

/** The answer to a lease read that has nothing more to wait for. */
export function permitOf<Path extends InRegion>(backlog: Backlog<Path>, path: Path, request: ReadRequest): ReadOutcome {
  return readsUnwritten(path, request) && backlog.lastUnwritten(path, request.keys) > 0
    ? { type: 'ok', region: path.region, unwritten: backlog.unwritten(path) }
    : { type: 'ok', region: path.region };
}

/** Finds the last committed entry that may write one of the keys, or any key if none are given. It is 0 if there is none. */
export interface Backlog<Path> {
  lastUnexecuted(path: Path, keys: readonly Uint8Array[] | undefined): number;
  /** Searches the entries that were executed and answered, but whose effects are not in the database yet. */
  lastUnwritten(path: Path, keys: ReadKeys | undefined): number;
  /** Returns the effects of those entries, oldest first. */
  unwritten(path: Path): readonly WriteBuffer[];
}

const APPLY_BACKLOG: Backlog<Replica> = {
  lastUnexecuted(replica) {
    const { ctx, regionId, progress, appliedIndex } = replica;
    const answered = ctx.router.applyConflict(regionId, undefined);
    return progress.announcedCommit > Math.max(answered, appliedIndex) ? progress.announcedCommit : 0;
  },
  lastUnwritten: ({ ctx, regionId }, keys) => ctx.router.applyConflict(regionId, keys),
  unwritten: ({ ctx, regionId }) => ctx.router.unwritten(regionId),
};

/** For a read that the lease has allowed. */
export function serveOnceApplied(replica: Replica, request: ReadRequest, index: number): void {
  const { ctx, node } = replica;
  const reads = readsOf(replica);
  reads.pending = withItem(reads.pending, {
    question: reads.nextId++,
    term: node.term,
    sentAtMs: ctx.leaseClock.nowMs(),
    requests: [request],
    index,
    askedAtMs: ctx.clock.monoMs(),
  });
  ctx.flushWrites();
}

/** Renews the lease in the background before it runs out, so that a steady stream of reads never waits. */
function maybeRenew(replica: Replica, leaseNowMs: number, sharesHeartbeat: boolean = false): void {
  const nowMs = replica.ctx.clock.monoMs();
  const lengthMs = replica.ctx.liveness.leaseLength.ms;
  const reads = readsOf(replica);
  if (
    replica.lease.remaining(leaseNowMs) < lengthMs / 2 &&
    nowMs - reads.renewAskedAtMs > lengthMs / 4 &&
    !replica.isSplitting
  ) {
    reads.renewAskedAtMs = nowMs;
    askReadIndex(replica, [], sharesHeartbeat);
  }
}

/** Gives the leader a follower's request for a read index. The lease spares it the round of heartbeats. */
export function giveReadIndex(replica: Replica, request: Message): StepResult {
  const leaseNowMs = replica.ctx.leaseClock.nowMs();
  const hasLease =
    mayUseLease(replica, leaseNowMs) && !isBiased(replica.ctx.failpoints, 'bias::skip-lease', replica.regionId);
  maybeRenew(replica, leaseNowMs, !hasLease);
  return replica.node.step(request, hasLease);
}

/**
 * Call this before the ticks are given to the Raft core. While a region has readers, each heartbeat of its leader asks for a
 * confirmation, so that the lease is also valid for a read that comes after a pause.
 */
export function renewWithHeartbeat(replica: Replica, ticks: number): void {
  // With distant followers, one question after another would never let the region hibernate.
  const isDue = replica.isLeader && replica.reads.pending.length === 0 && ticks >= replica.node.ticksToNextEvent();
  if (isDue && hasReaders(replica) && !replica.isSplitting) {
    readsOf(replica).renewAskedAtMs = replica.ctx.clock.monoMs();
    askReadIndex(replica, [], true);
  }
}

const READ_CONTEXT_BYTES = 8;

function contextOf(id: number): Uint8Array {
  const out = new Uint8Array(READ_CONTEXT_BYTES);
  new DataView(out.buffer).setFloat64(0, id);
  return out;
}

/**
 * Asks for one read index for `requests`. What the core drops is refused at once: it may have lost the leadership in
 * this very round, before the peer's role says so, and for a dropped question no answer and no change of term comes.
 */
function askReadIndex(replica: Replica, requests: readonly ReadRequest[], waitsForHeartbeat: boolean = false): void {
  const reads = readsOf(replica);
  const id = reads.nextId++;
  const sentAtMs = replica.ctx.leaseClock.nowMs();
  const askedAtMs = replica.ctx.clock.monoMs();
  const result = replica.node.readIndex(contextOf(id), waitsForHeartbeat);
  if (result.type === 'ok') {
    // The confirmation comes with the next ready, even from a single voter.
    reads.pending = withItem(reads.pending, {
      question: id,
      term: replica.node.term,
      sentAtMs,
      requests,
      index: 0,
      askedAtMs,
    });
    return;
  }
  const error =
    result.type === 'dropped' && result.reason === 'too-many-reads'
      ? readIndexNotReady(replica.regionId, 'too many reads are waiting')
      : notLeader(replica.regionId, undefined);
  for (const request of requests) {
    request.respond({ type: 'refused', error });
  }
}

/** One read index for all reads of this round that the lease could not serve. */
export function sendReadIndex(replica: Replica): void {
  const requests = replica.reads.fresh;
  if (requests.length > 0) {
    readsOf(replica).fresh = NO_ITEMS;
    if (!replica.isLeader && replica.lead === 0) {
      for (const request of requests) {
        request.respond({ type: 'refused', error: notLeader(replica.regionId, undefined) });
      }
      return;
    }
    askReadIndex(replica, requests);
  }
}

/**
 * Asks again for read indexes that a follower's leader has not given: the question or its answer was lost. It is the
 * same question under the same id, so whichever answer comes first serves the reads: each names an index at least as
 * large as what was acknowledged when they came. A leader asks nobody; its heartbeats repeat what waits.
 */
export function repeatReadIndex(replica: Replica): void {
  if (replica.isLeader || replica.lead === 0 || replica.reads.pending.length === 0) {
    return;
  }
  const nowMs = replica.ctx.clock.monoMs();
  const { heartbeatTicks, tickMs } = replica.ctx.config;
  for (const read of readsOf(replica).pending) {
    if (
      read.index === 0 &&
      read.term === replica.node.term &&
      nowMs - read.askedAtMs >= READ_INDEX_REPEAT_HEARTBEATS * heartbeatTicks * tickMs
    ) {
      read.askedAtMs = nowMs;
      replica.node.readIndex(contextOf(read.question));
    }
  }
}

/** The core confirmed a read index. */
export function onReadState(replica: Replica, context: Uint8Array, index: number): void {
  if (context.byteLength !== READ_CONTEXT_BYTES) {
    // Nothing this replica asked for: another store sent a request that makes no sense, in this one's name.
    replica.log.warn({ bytes: context.byteLength }, 'a read index with a context of a wrong length');
    return;
  }
  const id = new DataView(context.buffer, context.byteOffset, context.byteLength).getFloat64(0);
  const read = readsOf(replica).pending.find((r) => r.question === id);
  if (read === undefined || read.index !== 0) {
    // The second answer to a question that was asked twice says nothing that the first did not.
    return;
  }
  read.index = index;
  if (replica.isLeader && read.term === replica.node.term && !replica.isMerging && !replica.isSplitting) {
    replica.ctx.failpoints.hit('lease::before-renew', replica.regionId);
    replica.lease.renew(read.sentAtMs, read.term);
    // In a large cluster, a store exchanges no heartbeats with some of its followers.
    const { liveness, storeId, leaseClock } = replica.ctx;
    liveness.leaseLength.noteRoundTrip(storeId, leaseClock.sinceMs(read.sentAtMs));
  }
}

/**
 * Returns whether a read waits for messages of a leader that this replica does not hear. The term does not show this, because
 * it stays the same when a leader steps down without a majority, and when a follower asks for pre-votes.
 */
function isStranded(replica: Replica, read: PendingRead, leaseNowMs: number): boolean {
  const needsLeader = read.index === 0 || read.index > replica.node.committed || replica.isMerging;
  if (replica.isLeader || !needsLeader) {
    return false;
  }
  // A learner never forgets its leader. A replica that hears its leader may merely be slow, so its reads keep waiting.
  const { clock, config } = replica.ctx;
  const silentMs = clock.monoMs() - (replica.contacts.heardMs(replica.lead) ?? -Infinity);
  const limitMs = (2 * config.electionTicks - 1) * config.tickMs;
  return replica.lead === 0 || Math.min(silentMs, leaseNowMs - read.sentAtMs) >= limitMs;
}

/** Answers confirmed reads whose index is applied, and gives up on those that lost their leader. */
export function serveReads(replica: Replica): void {
  const { pending } = replica.reads;
  if (pending.length === 0 || !replica.isActive) {
    // A replica on its way out shows nothing more: its range may be cleaned. What waits is answered at its end.
    return;
  }
  const nowMs = replica.ctx.clock.monoMs();
  const leaseNowMs = replica.ctx.leaseClock.nowMs();
  let rest: readonly PendingRead[] = NO_ITEMS;
  for (const read of pending) {
    const isLate = leaseNowMs - read.sentAtMs >= Math.max(FOLLOWER_WAIT_MS, replica.ctx.liveness.leaseLength.ms);
    // A starved store may need seconds to apply what its reads wait for, so it sends them to its successor.
    const isRedirected =
      read.term !== replica.node.term && !replica.isLeader && replica.ctx.liveness.health().lateMs > 0;
    if (isRedirected || (read.term !== replica.node.term && read.index === 0)) {
      const error = isRedirected ? notLeader(replica.regionId, replica.leaderPeer()) : staleCommand();
      for (const request of read.requests) {
        request.respond({ type: 'refused', error });
      }
    } else if (
      read.index !== 0 &&
      replica.appliedIndex >= read.index &&
      !replica.isMerging &&
      replica.snapshots.installing.type === 'none'
    ) {
      if (!isLate) {
        readsOf(replica).laggingUntilMs = 0;
      }
      // While a snapshot is installed the applied index is already the snapshot's, the data is not.
      for (const request of read.requests) {
        serve(replica, request);
      }
    } else if (isStranded(replica, read, leaseNowMs)) {
      for (const request of read.requests) {
        request.respond({ type: 'refused', error: notLeader(replica.regionId, replica.leaderPeer()) });
      }
    } else {
      if (isLate && !replica.isLeader) {
        readsOf(replica).laggingUntilMs = nowMs + LAGGING_MS;
      }
      const waiting = read.requests.filter((request) => {
        const isGivenUp = isLate && mayGoElsewhere(replica, request);
        if (nowMs < request.header.deadlineMonoMs && !isGivenUp) {
          return true;
        }
        const reason = isGivenUp ? LAGGING : 'no quorum confirmed the read in time';
        request.respond({ type: 'refused', error: readIndexNotReady(replica.regionId, reason) });
        return false;
      });
      if (
        waiting.length > 0 ||
        (read.requests.length === 0 && leaseNowMs - read.sentAtMs < replica.ctx.liveness.leaseLength.longestMs)
      ) {
        rest = withItem(rest, { ...read, requests: waiting });
        if (waiting.length > 0 && read.index > replica.appliedIndex) {
          // What the read must see may be held back only because nobody waited for it so far.
          replica.ctx.flushWrites();
        }
      }
    }
  }
  readsOf(replica).pending = rest;
}

/** Answers everything that waits; the replica is on its way out. */
export function refuseReads(replica: Replica, error: RegionError): void {
  const reads = readsOf(replica);
  const { fresh, pending } = reads;
  reads.fresh = NO_ITEMS;
  reads.pending = NO_ITEMS;
  for (const read of pending) {
    for (const request of read.requests) {
      request.respond({ type: 'refused', error });
    }
  }
  for (const request of fresh) {
    request.respond({ type: 'refused', error });
  }
}

/** Counts a read before it is served. The reads of other replicas reach the leader through `store/replica-load.ts`. */
function noteRead(replica: Replica, { keys, isHistory }: ReadRequest): void {
  if (isHistory !== true && replica.isLeader) {
    countKeysRead(replica, keys.length);
    for (const key of keys) {
      replica.load?.noteKey(key);
    }
  }
}

function serve(replica: Replica, request: ReadRequest): void {
  const { region } = replica;
  if (replica.fence !== undefined) {
    request.respond({ type: 'refused', error: fencedError(replica) });
    return;
  }
  if (request.header.epoch.version !== region.epoch.version) {
    request.respond({ type: 'refused', error: epochNotMatchOf(replica) });
    return;
  }
  const error = maintenanceError(replica, request);
  if (error !== undefined) {
    replica.ctx.meta.counters.maintenance.noteRefused(error);
    request.respond({ type: 'refused', error });
    return;
  }
  noteRead(replica, request);
  request.respond({ type: 'ok', region });
}
