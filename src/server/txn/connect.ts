/** Connects the transactions of a store to the rest of the cluster: timestamps, the resolver, and the garbage collection's walk. */
import type { CallLimits } from '../../client/core/call.ts';
import type { ClientEnv } from '../../client/core/store-conn.ts';
import { limitsOf, TxnCalls } from '../../client/txn/calls.ts';
import type { Clock } from '../../env/clock.ts';
import { earlierTs } from '../../meta/timestamp.ts';
import type { StartPoints, TxnServices } from '../../region/txn/services.ts';
import type { StorePd } from '../pd-client.ts';
import { Collector } from './collector.ts';
import { destroyRanges } from './destroy-range.ts';
import { Resolver, storeClient } from './resolver.ts';
import { TimelineCache } from './timeline-cache.ts';

/** A region reads all of its key states in one step, and may have to resolve locks. */
const COLLECT_TIMEOUT_MS = 60_000;
const FLOOR_CALLS = 4;
const FLOOR_MS_MAX = 50;
const RECENT_COMMIT_MS = 5_000;

export interface TxnConnection extends TxnServices {
  close(): void;
}

/**
 * The time that a call takes to reach PD raises `floorTs`, which would refuse a reader that began just after a commit. Every answer is
 * safe, so the store asks a few times and takes the lowest.
 */
async function startPoints(pd: StorePd, afterMonoMs: number, clock: Clock): Promise<StartPoints> {
  const untilMs = clock.monoMs() + FLOOR_MS_MAX;
  const callsMax = clock.monoMs() - afterMonoMs < RECENT_COMMIT_MS ? FLOOR_CALLS : 1;
  let best = await pd.safePoints(afterMonoMs);
  for (let calls = 1; best.floorTs !== undefined && calls < callsMax && clock.monoMs() < untilMs; calls++) {
    const { floorTs = best.floorTs } = await pd.safePoints(afterMonoMs);
    best = { ...best, floorTs: earlierTs(best.floorTs, floorTs) };
  }
  return best;
}

/** Nothing is contacted until a transaction needs it. */
export function connectTransactions(
  env: ClientEnv,
  pd: StorePd,
  pdEndpoints: readonly string[],
  clusterId: bigint,
): TxnConnection {
  const core = storeClient(env, pdEndpoints, clusterId);
  pd.watchMembers((members) => core.pd.addMembers(members));
  const calls = new TxnCalls(core);
  const limits = (): CallLimits => limitsOf(core, COLLECT_TIMEOUT_MS);
  const times = new TimelineCache(() => pd.timeline());
  const resolver = new Resolver(core, times);
  const collector = new Collector({
    log: env.log,
    pd,
    regions: {
      collect: (at, request) => calls.send(request, limits(), { at }),
      leaderOf: async (key) => (await core.locate(key, limits())).leader?.storeId,
      endOf: async (key) => (await core.locate(key, limits())).region.range.end,
    },
  });
  pd.onCollection = (order) => void collector.walk(order);
  return {
    timestamps: (count) => pd.timestamps(count),
    dropsOldValues: () => pd.dropsOldValues,
    unreadThroughTs: () => pd.unreadThroughTs,
    claimOldValues: (forMs) => pd.claimOldValues(forMs),
    safePoints: (afterMonoMs) => startPoints(pd, afterMonoMs, env.clock),
    times,
    resolver,
    reportWait: (wait, isOver) => pd.reportWait(wait, isOver),
    destroyRanges: (ranges, signal) => destroyRanges(core, resolver, ranges, signal),
    close: () => {
      collector.stop();
      core.destroy();
    },
  };
}
