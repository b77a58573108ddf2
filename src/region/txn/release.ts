/** Fetches the timestamps of the queue, and lets its items enter the log in their order. */
import type { RegionError } from '../../codec/region-error.ts';
import { sleep } from '../../env/clock.ts';
import { headerObstacle } from '../admission.ts';
import type { ReplicaMsg, WriteRequest } from '../messages.ts';
import { waitOrRefuse } from '../obstacles.ts';
import { serverIsBusy, staleCommand } from '../refusal.ts';
import type { Replica } from '../replica.ts';
import { oldValuesObstacle, writeObstacle } from '../write/admit.ts';
import { collectWrite } from '../write/propose.ts';
import { holdUntilMs } from './lock-waits.ts';
import { behindPlainByMs, startEarlyByMs } from './plain-time.ts';
import { answerQueued, dropSettled, refuseItem, settle } from './queue.ts';
import { askPd, CLOCK_MARGIN_MS } from './services.ts';
import type { Fetch, Queued, TxnState } from './state.ts';
import { proposeStart } from './switching.ts';
import { type ExpiryCheck, uncertainExpiry } from './uncertain-expiry.ts';
import { dependsOnTime, earlyByMs, requestAt } from './write-time.ts';

/** Reads wait for queued writes, so a write must not wait long for a placement service that does not answer. */
export const FETCH_MS_MAX = 1_000;

const NEEDS_PD = 'need a timestamp from PD';

export const withoutTimestamp = (state: string, writes: 'writes' | 'commits', reason: string): RegionError =>
  serverIsBusy(`${state}, so its ${writes} ${NEEDS_PD}: ${reason}`);

const awaitsPdTime = ({ regionId }: Replica): RegionError =>
  serverIsBusy(`PD's timestamps have yet to reach the time at which values may have expired in region ${regionId}`);

export const isRefusedWithoutPd = (error: RegionError): boolean =>
  error.type === 'server-is-busy' && error.reason.includes(NEEDS_PD);

/** Call this at the end of a round, before the collected writes are proposed. */
export function advanceQueue(replica: Replica): void {
  const { txn } = replica;
  if (txn === undefined || txn.waiting.length === 0) {
    return;
  }
  const isUncertain = uncertainExpiry(replica);
  const blocked = txn.waiting.findIndex((item) => item.ts === undefined && !item.isSettled);
  for (const item of txn.waiting.splice(0, blocked < 0 ? txn.waiting.length : blocked)) {
    if (!item.isSettled) {
      release(replica, item, isUncertain);
    }
  }
  if (txn.fetch === undefined && txn.waiting.length > 0) {
    startFetch(replica, txn);
  }
}

function release(replica: Replica, item: Queued, isUncertain: ExpiryCheck): void {
  const { work } = item;
  if (item.term !== replica.node.term) {
    // Another leader may have served reads above the timestamp. A change of the epoch is caught by admission.
    refuseItem(replica, item, staleCommand());
  } else if (work.type === 'start') {
    proposeStart(replica, item, work);
  } else {
    releaseWrite(replica, item, work.request, isUncertain);
  }
}

function releaseWrite(replica: Replica, item: Queued, request: WriteRequest, isUncertain: ExpiryCheck): void {
  const { header, ops, commitTs } = request;
  const obstacle =
    headerObstacle(replica, header, true, replica.ctx.clock.monoMs()) ??
    writeObstacle(replica, request) ??
    oldValuesObstacle(replica, request);
  if (obstacle !== undefined) {
    settle(replica, item);
    waitOrRefuse(replica, { type: 'write', request }, obstacle, false);
    return;
  }
  // The region is not versioned if the command that was to start it has failed.
  const ts = replica.region.versioning === undefined ? undefined : item.ts;
  const { ctx, regionId } = replica;
  const isTimed = ts !== undefined && ts !== 0n && dependsOnTime(request);
  const timed = isTimed ? requestAt(ctx, request, ts) : undefined;
  const earlyMs = isTimed
    ? Math.max(earlyByMs(ctx, request, ts), behindPlainByMs(replica, timed?.timeMs ?? Infinity))
    : 0;
  if (earlyMs > CLOCK_MARGIN_MS) {
    refuseItem(
      replica,
      item,
      serverIsBusy(`the cluster time of this store is ${Math.round(earlyMs)} ms ahead of PD's`),
    );
  } else if (earlyMs > 0 || (isTimed && isUncertain(item, ops))) {
    settle(replica, item);
    const again = (): void => void ctx.router.toReplica(regionId, { type: 'write', request });
    ctx.clock.setTimer(Math.min(Math.max(1, Math.ceil(earlyMs)), ctx.config.tickMs), again, 'early-expiry');
  } else {
    const respond: WriteRequest['respond'] = (outcome) => answerQueued(replica, item, request, outcome);
    // The region may become plain again, and its entries must not go back before this time then.
    ctx.cluster.notePassed(timed?.timeMs ?? 0);
    collectWrite(replica, { header, ops, ...timed, ts, commitTs, respond });
  }
}

/** A start is always the first item of its fetch, so all plain entries are in the log when its timestamp arrives. */
function startFetch({ ctx, regionId, electedAtMs }: Replica, txn: TxnState): void {
  const waiting = txn.waiting.filter((item) => item.ts === undefined && !item.isSettled);
  const startAt = waiting.findIndex(({ work }) => work.type === 'start');
  const items = startAt > 0 ? waiting.slice(0, startAt) : waiting;
  const start = startAt === 0 ? items[0] : undefined;
  const fetch: Fetch = { items };
  txn.askedAtMs = ctx.clock.monoMs();
  txn.fetch = fetch;
  const doneByMs = start && ctx.meta.lastCommits.doneByMs(regionId, electedAtMs, txn.askedAtMs, ctx.cluster.passedMs());
  const needsTime = items.some(({ work }) => work.type === 'start' || dependsOnTime(work.request));
  const ask = (): ReturnType<typeof askPd> =>
    askPd(ctx.txn, items.length, doneByMs === undefined ? undefined : ctx.txn.safePoints(doneByMs), needsTime);
  (start?.pauseMs === undefined ? ask() : sleep(ctx.clock, start.pauseMs, 'early-start').then(ask)).then(
    ([firstTs, safePoints]) => ctx.router.toReplica(regionId, { type: 'timestamps', fetch, firstTs, safePoints }),
    (cause: unknown) => {
      const failure = cause instanceof Error ? cause.message : String(cause);
      ctx.router.toReplica(regionId, { type: 'timestamps-failed', fetch, failure });
    },
  );
}

export function onTimestamps(replica: Replica, msg: Extract<ReplicaMsg, { type: 'timestamps' }>): void {
  const { txn } = replica;
  if (txn?.fetch === undefined || txn.fetch !== msg.fetch) {
    return;
  }
  const { items } = txn.fetch;
  txn.fetch = undefined;
  const first = items[0] as Queued;
  const earlyMs = first.work.type === 'start' && !first.isSettled ? startEarlyByMs(replica, msg.firstTs) : 0;
  if (earlyMs > CLOCK_MARGIN_MS) {
    refuseItem(replica, first, awaitsPdTime(replica));
  } else if (earlyMs > 0) {
    // The start keeps its place in the queue, because writes that overtook it could advance the time that it waits for.
    first.pauseMs = Math.min(Math.ceil(earlyMs) + 2 * (first.pauseMs ?? 0), FETCH_MS_MAX / 4);
    return;
  }
  let ts = msg.firstTs;
  for (const item of items) {
    item.ts = ts++;
    if (msg.safePoints !== undefined) {
      item.safePoints = msg.safePoints;
    }
  }
}

function refuseWithoutTimestamp(replica: Replica, items: readonly Queued[], reason: string): void {
  const error = withoutTimestamp(`region ${replica.regionId} has transactions`, 'writes', reason);
  items.forEach((item) => item.isSettled || refuseItem(replica, item, error));
  dropSettled(replica);
}

export function onFetchFailed(replica: Replica, fetch: object, reason: string): void {
  const { txn } = replica;
  if (txn?.fetch !== undefined && txn.fetch === fetch) {
    const { items } = txn.fetch;
    txn.fetch = undefined;
    refuseWithoutTimestamp(replica, items, reason);
  }
}

/** Call this on every tick. A write is refused before its deadline, so that its client knows that it was not applied. */
export function expireFetch(replica: Replica): void {
  const { txn, ctx } = replica;
  if (txn?.fetch === undefined) {
    return;
  }
  const nowMs = ctx.clock.monoMs();
  const { askedAtMs } = txn;
  const reason = 'PD has not answered in time';
  if (nowMs - askedAtMs >= FETCH_MS_MAX) {
    onFetchFailed(replica, txn.fetch, reason);
  } else if (nowMs - askedAtMs >= ctx.config.tickMs) {
    const isDue = ({ work }: Queued): boolean =>
      work.type === 'write' && holdUntilMs(work.request.header, nowMs) <= nowMs + ctx.config.tickMs;
    refuseWithoutTimestamp(replica, txn.waiting.filter(isDue), reason);
  }
}
