/** How long each phase of a hibernating leader lasts, in ticks. */
import type { StoreContext } from '../context.ts';

/** In election timeouts: how long followers may hold a write without knowing that it is committed. */
const UNANNOUNCED_TIMEOUTS = 5;
/** With more regions, each is written less often. The timeouts grow so that the next write usually comes first. */
const REGIONS_PER_STEP = 250;

/** A leader wakes before its followers, and not together with the other regions. */
const spread = ({ rng }: StoreContext, ticks: number): number => Math.ceil(ticks * (0.5 + 0.4 * rng.float()));

/** Applies when all followers have applied the whole log. */
export const idleTimeout = (ctx: StoreContext): number => spread(ctx, ctx.liveness.hibernationTicksMax);

/** Applies after a write. The heartbeat that follows tells the followers that the write is committed. */
export function announceTimeout(ctx: StoreContext): number {
  const timeouts = Math.max(UNANNOUNCED_TIMEOUTS, ctx.meta.regions.size / REGIONS_PER_STEP);
  return spread(ctx, Math.min(ctx.liveness.hibernationTicksMax, timeouts * ctx.config.electionTicks));
}

/**
 * How long a write may take to reach all replicas. With many regions this is more than one heartbeat interval. Otherwise a short
 * delay of one store would wake hundreds of regions, and their heartbeats would cause the next delay.
 */
export function replicateTimeout({ config, meta }: StoreContext): number {
  const heartbeats = Math.ceil(meta.regions.size / REGIONS_PER_STEP);
  return Math.min(config.electionTicks, heartbeats * config.heartbeatTicks);
}
