/** What a store does before an orderly stop, so that the stop fails no request. */
import { sleep } from '../env/clock.ts';
import type { Env } from '../env/env.ts';
import type { RaftStore } from '../store/raft-store.ts';
import type { RequestMetrics } from './service/request-metrics.ts';

const ROUND_MS = 50;
/** A stopping store does not wait for leaders whose number has not gone down for so long. */
const STUCK_MS = 2_000;
/** Clients have found the new leaders when no request has come for this long. */
const QUIET_MS = 500;
/** Follower reads never stop coming, and an entry without a majority is never applied. */
const LINGER_MS_MAX = 2_000;

/** Transfers the leaders, and waits for the writes that they accepted and for clients to follow them. */
export async function handOver(
  env: Env,
  store: RaftStore,
  requests: RequestMetrics,
  limitMs: number,
  signal: AbortSignal,
): Promise<void> {
  const { clock } = env;
  const deadlineMs = clock.monoMs() + limitMs;
  let { answered } = requests;
  if (!(await moveLeadersAway(env, store, deadlineMs, signal))) {
    return;
  }
  // A former leader answers a write when it applies the entry, which the new leader must commit first.
  const accepted = new Map(store.status().map(({ region, lastIndex }) => [region.id, lastIndex]));
  const isApplied = (): boolean =>
    store.status().every(({ region, appliedIndex }) => appliedIndex >= (accepted.get(region.id) ?? 0));
  const endMs = Math.min(deadlineMs, clock.monoMs() + LINGER_MS_MAX);
  let quietAtMs = -Infinity;
  while (!signal.aborted && clock.monoMs() < endMs) {
    if (requests.answered !== answered) {
      answered = requests.answered;
      quietAtMs = clock.monoMs() + QUIET_MS;
    } else if (clock.monoMs() >= quietAtMs && isApplied()) {
      return;
    }
    await sleep(clock, ROUND_MS, 'evacuation');
  }
}

/** Returns false if leaders that could move remain, because the transfers are stuck or the time is up. */
async function moveLeadersAway(env: Env, store: RaftStore, deadlineMs: number, signal: AbortSignal): Promise<boolean> {
  const { clock, log } = env;
  let fewest = store.movableLeaderCount();
  let progressMs = clock.monoMs();
  log.info({ leaders: fewest }, 'moving leaders to other stores');
  for (let left = fewest; left > 0; left = store.movableLeaderCount()) {
    const nowMs = clock.monoMs();
    if (left < fewest) {
      fewest = left;
      progressMs = nowMs;
    }
    if (signal.aborted || nowMs >= deadlineMs || nowMs - progressMs >= STUCK_MS) {
      log.warn({ leaders: left }, 'stopping with leaders that could not be transferred');
      return false;
    }
    store.transferAllLeaders();
    await sleep(clock, ROUND_MS, 'evacuation');
  }
  return true;
}
