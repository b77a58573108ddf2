/**
 * Plain writes pass through a sleeping region without waking it. Among thousands of regions each is written seldom, and waking
 * and falling asleep again would cost a fifth of every write.
 *
 * ```text
 * leader, asleep                                        follower, asleep
 *  'write' ─► begins a nap anew ── entries ───────────►  stores them, and begins its sleep anew
 *  all have it: sleeps on       ◄── acknowledgement ───
 *  not in time: wakes
 * ```
 */
import type { RegionId } from '../../base/ids.ts';
import { SHORT_HIBERNATION_LEVEL } from '../../meta/feature-level.ts';
import { MsgType } from '../../raft/types.ts';
import type { StoreContext } from '../context.ts';
import type { ReplicaMsg } from '../messages.ts';
import type { Replica } from '../replica.ts';
import { type Hibernation, type HibernationView, hibernationOf } from './state.ts';

/** Whether leaders here sleep on through a write. */
export const leadersDoze = ({ pulses, cluster }: StoreContext): boolean =>
  pulses.allDoze && cluster.featureLevel >= SHORT_HIBERNATION_LEVEL;

/** Whether a follower sleeps on through entries of its leader. Who reads changes here would get the last one only behind the nap. */
export const followerDozes = (
  state: HibernationView,
  ctx: StoreContext,
  region: RegionId,
  leaderStore: number,
): boolean => ctx.pulses.lifeOf(leaderStore) === state.leaderLife && !ctx.meta.feeds.isAwaited(region);

/** The leader's lease counts from the message with these entries, so the promise not to vote has to. */
export function sleepAnew(state: Hibernation, ctx: StoreContext, leaderStore: number): void {
  state.sleptTicks = 0;
  state.ticksLeft = ctx.pulses.sleepTicksMax;
  ctx.pulses.need(leaderStore);
}

/** Whether a sleeper sleeps on through this mail. */
export function dozesThrough(replica: Replica, msg: ReplicaMsg): boolean {
  const { ctx, node } = replica;
  if (msg.type === 'write') {
    return replica.isLeader && leadersDoze(ctx);
  }
  if (msg.type !== 'peer-message') {
    return msg.type === 'persisted';
  }
  const { from, body } = msg.message;
  if (body.type !== 'raft' || body.message.term !== node.term) {
    return false;
  }
  if (replica.isLeader) {
    return body.message.type === MsgType.AppResp && !body.message.reject;
  }
  const state = hibernationOf(replica);
  const isPassing =
    body.message.type === MsgType.App &&
    from.id === replica.lead &&
    followerDozes(state, ctx, replica.regionId, from.storeId);
  if (isPassing) {
    sleepAnew(state, ctx, from.storeId);
  }
  return isPassing;
}

/** Whether the round of a dozer has begun nothing but writes. Whatever else the log brings shows when it is applied. */
export const isOnlyWriting = ({ node, held, lead }: Replica): boolean =>
  held.count === 0 && node.leadTransferee === 0 && node.lead === lead;
