/** The timing settings of one start of one process, in histories where the processes do not share them. */
import type { Rng } from '../../../src/env/rng.ts';
import { DEFAULT_LEASE_MS, type Timing } from '../../../src/raft/lease-length.ts';

/** Every election timeout is longer than every heartbeat interval, so that a healed cluster keeps its leaders. */
export function drawTiming(rng: Rng): Timing {
  const tickMs = rng.pick([50, 100, 100]);
  const timeoutMs = rng.pick([500, 1_000, 2_500]);
  return {
    tickMs,
    heartbeatTicks: rng.pick([1, 2]),
    electionTicks: timeoutMs / tickMs,
    leaderLeaseMs: rng.pick([DEFAULT_LEASE_MS, timeoutMs - tickMs - 1]),
  };
}
