/**
 * A learner that an interrupted operator left behind takes the place of a lost voter. Removing it would throw its snapshot away,
 * and a region that is interrupted more often than a snapshot takes would never be repaired.
 */
import type { Peer } from '../../../meta/region.ts';
import { type RegionInfo, isDown, isPending } from '../../cluster/region-info.ts';
import type { Made, Maker } from '../operator/create.ts';
import type { Refusal, Result } from '../verdict.ts';
import type { CheckerContext } from './checkers.ts';

/** The change, or the refusal that says to wait for the learner's data; undefined if it is of no use. */
export function standIn(
  info: RegionInfo,
  learner: Peer,
  lost: Peer,
  context: CheckerContext,
  maker: Maker,
): Result<Made> | undefined {
  const { cluster, factory, nowMs } = context;
  const isSound =
    cluster.isUsable(learner.storeId, nowMs) &&
    !isDown(info, learner) &&
    cluster.damageOf(info.region.id, learner) === undefined;
  const isFilling = isPending(info, learner);
  if (!isSound || (isFilling && !hasTimeLeft(learner, context))) {
    return undefined;
  }
  const made = factory.move(info, lost.storeId, learner.storeId, maker);
  return made.type === 'ok' || isFilling ? made : undefined;
}

/** Without another store for the replacement, even a learner that a document names becomes a voter, such as the proxy of a move. */
export function lastStandIn(
  { code }: Refusal,
  info: RegionInfo,
  candidates: readonly Peer[],
  lost: Peer,
  context: CheckerContext,
  maker: Maker,
): Result<Made> | undefined {
  if (code === 'StoreBusy') {
    return undefined;
  }
  for (const learner of candidates.filter(({ role }) => role === 'learner')) {
    const made = standIn(info, learner, lost, context, maker);
    if (made !== undefined) {
      return made;
    }
  }
  return undefined;
}

/** It gets as long as the operator that added it would have given it, unless that one gave up or was canceled. */
function hasTimeLeft(learner: Peer, { merge, nowMs }: CheckerContext): boolean {
  const adder = merge.controller
    .history()
    .find(({ steps }) => steps.some((step) => step.type === 'add-learner' && step.peerId === learner.id));
  return adder?.status === 'replaced' && nowMs - adder.created.monoMs <= adder.timeoutMs;
}
