/** The timing settings of one start of one process, in histories where the processes do not share them. */
import type { Rng } from '../../../src/env/rng.ts';
import { DEFAULT_LEASE_MS, type Timing } from '../../../src/raft/lease-length.ts';

const LONG: Timing = { tickMs: 100, heartbeatTicks: 2, electionTicks: 25, leaderLeaseMs: 2_000 };

/**
 * Every election timeout is longer than every heartbeat interval, so that a healed cluster keeps its leaders. Most first starts have a
 * long lease, because a leader can use one only while all of its followers promise it.
 */
export function drawTiming(rng: Rng, incarnation: number): Timing {
  if (incarnation === 1 && rng.chance(0.8)) {
    return LONG;
  }
  const tickMs = rng.pick([50, 100, 100]);
  const timeoutMs = rng.pick([500, 1_000, 2_500]);
  return {
    tickMs,
    heartbeatTicks: rng.pick([1, 2]),
    electionTicks: timeoutMs / tickMs,
    leaderLeaseMs: rng.pick([DEFAULT_LEASE_MS, timeoutMs - tickMs - 1]),
  };
}
