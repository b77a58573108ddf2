/**
 * Brings a region to what its placement rules ask for (tikv/pd pkg/schedule/checker/rule_checker.go). One change at a
 * time, the most urgent first: replicas on lost stores, missing ones, wrong roles, replicas nobody asked for, the place
 * of the leader, better places. A replica is never removed while a rule lacks one, except together with its replacement.
 */
import type { StoreId } from '../../../base/ids.ts';
import type { Peer, Store } from '../../../meta/region.ts';
import { type RegionInfo, isDown, isHealthy, isPending } from '../../cluster/region-info.ts';
import { isolationScore } from '../../cluster/store-info.ts';
import { brokenRules, isolationOf, movedRoles, rolesOf } from '../filter/relocation.ts';
import { checkOptionalLeaderTarget } from '../filter/store-filter.ts';
import type { Made, Maker } from '../operator/create.ts';
import { type Fit, type Slot, fitRegion, hasRole, roleOf, targetOf } from '../placement/fit.ts';
import { isVoting, meetsConstraints, ruleName } from '../placement/rule.ts';
import { type Refusal, type Result, ok, refuse, refused } from '../verdict.ts';
import type { CheckerContext } from './checkers.ts';
import { isSilent, removalPriority } from './peer-condition.ts';
import { chooseTarget, stayingStores } from './placement-choice.ts';
import { lastStandIn, standIn } from './stand-in.ts';

/** What the rule checker needs from its caller: which peers are lost, and which stores have room for another one. */
export interface RuleContext extends CheckerContext {
  readonly isLost: (peer: Peer) => boolean;
  readonly canTake: (store: StoreId) => boolean;
  readonly maker: Maker;
}

export function checkRules(info: RegionInfo, context: RuleContext): Result<Made> {
  const { cluster } = context;
  const fit = fitRegion(info, cluster.rulesOf(info), cluster.fitView(), (peer) => removalPriority(info, peer, context));
  const isDead = (peer: Peer): boolean =>
    isSilent(info, peer, context) && (context.isLost(peer) || !cluster.claims.protects(info, peer.storeId));
  const repairs: readonly (() => Result<Made>)[] = [
    () => removeSpare(info, fit, fit.orphans.find(isDead), context),
    // A rule that no store can meet must not hold up the repairs for the other rules.
    ...fit.slots.map((slot) => () => replaceLost(info, fit, slot, context)),
    // A draining voter may be needed for the majority until the dead ones are replaced.
    () => removeSpare(info, fit, fit.orphans.find(context.isLost), context),
    () => fillSlots(info, fit, context),
  ];
  let refusal: Refusal | undefined;
  for (const repair of repairs) {
    const made = repair();
    if (made.type === 'ok' && made.value !== undefined) {
      return made;
    }
    refusal ??= made.type === 'refused' ? made.refusal : undefined;
  }
  const isComplete = refusal === undefined;
  const made = correctRoles(info, fit, context, isComplete);
  if (!isComplete) {
    return made.type === 'ok' && made.value !== undefined ? made : refused(refusal as Refusal);
  }
  for (const step of [
    () => made,
    () => removeOrphan(info, fit, context),
    () => placeLeader(info, fit, context),
    () => demoteFollower(info, context, context.canTake, context.maker),
  ]) {
    const next = step();
    if (next.type === 'refused' || next.value !== undefined) {
      return next;
    }
  }
  return improve(info, fit, context);
}

const NOTHING: Result<Made> = ok(undefined);

/** A store for the replica of a slot. */
function placeFor(
  info: RegionInfo,
  fit: Fit,
  slot: Slot,
  leaving: Peer | undefined,
  { cluster, nowMs, canTake }: RuleContext,
): Result<StoreId> {
  const target = chooseTarget(cluster, info, leaving, nowMs, canTake, targetOf(fit, slot, cluster.fitView()));
  // A refusal that names a store has found one that matches the rule.
  return target.type === 'refused' && target.refusal.details['store_id'] === undefined
    ? refused(lacking(info, slot))
    : target;
}

const lacking = (info: RegionInfo, { rule }: Slot): Refusal =>
  refuse(
    'NoTargetStore',
    `no store can take the ${rule.role} of region ${info.region.id} that rule ${ruleName(rule)} requires`,
    'add a store with matching labels, label an existing store, or change the rule',
    { region_id: info.region.id, rule: ruleName(rule) },
  );

/** Removes a replica that no rule asks for, unless it votes and a rule still lacks a replica. */
function removeSpare(info: RegionInfo, fit: Fit, orphan: Peer | undefined, context: RuleContext): Result<Made> {
  return orphan !== undefined && (orphan.role === 'learner' || fit.slots.every((slot) => slot.peer !== undefined))
    ? context.factory.removePeer(info, orphan.storeId, context.maker)
    : NOTHING;
}

/** A lost learner is removed. A lost voter leaves only together with its replacement. */
function replaceLost(info: RegionInfo, fit: Fit, slot: Slot, context: RuleContext): Result<Made> {
  if (slot.peer === undefined || !context.isLost(slot.peer)) {
    return NOTHING;
  }
  if (slot.peer.role === 'learner') {
    return context.factory.removePeer(info, slot.peer.storeId, context.maker);
  }
  // A voter that is to become a learner leaves its vote to a missing voter first.
  const missingVoter = fit.slots.find(({ peer, rule }) => peer === undefined && isVoting(rule.role));
  const goal = isVoting(slot.rule.role) || missingVoter === undefined ? slot : missingVoter;
  const leftover = fit.orphans.find(
    (peer) =>
      peer.role === 'learner' && isAllowed(goal, peer, context) && !context.cluster.claims.protects(info, peer.storeId),
  );
  if (leftover !== undefined) {
    // If it is of no use it goes first: its store may be the only one that could take the new replica.
    const repair = isVoting(goal.rule.role) ? standIn(info, leftover, slot.peer, context, context.maker) : undefined;
    return repair ?? context.factory.removePeer(info, leftover.storeId, context.maker);
  }
  const target = placeFor(info, fit, goal, slot.peer, context);
  if (target.type === 'refused') {
    const allowed = fit.orphans.filter((peer) => isVoting(goal.rule.role) && isAllowed(goal, peer, context));
    return lastStandIn(target.refusal, info, allowed, slot.peer, context, context.maker) ?? target;
  }
  const wanted = rolesOf(info);
  wanted.delete(slot.peer.storeId);
  wanted.set(target.value, roleOf(goal.rule));
  return context.factory.reshape(
    info,
    wanted,
    `move region ${info.region.id} from store ${slot.peer.storeId} to store ${target.value}`,
    context.maker,
  );
}

/** The first missing replica that a store can take. */
function fillSlots(info: RegionInfo, fit: Fit, context: RuleContext): Result<Made> {
  let refusal: Refusal | undefined;
  for (const slot of fit.slots.filter(({ peer }) => peer === undefined)) {
    for (const wanted of reachable(slot, fit, context)) {
      const made = fillSlot(info, fit, wanted, context);
      if (made.type === 'ok') {
        return made;
      }
      refusal ??= made.refusal;
    }
  }
  return refusal === undefined ? NOTHING : refused(refusal);
}

/**
 * The slot itself and, if no store fits it, those whose replicas may take its place, directly or by making room for one
 * another: then one of these is to be filled, and all move up (an alternating path, as in the matching of the fit).
 */
function reachable(slot: Slot, fit: Fit, context: RuleContext): readonly Slot[] {
  const found = [slot];
  for (const wanted of found) {
    for (const other of fit.slots) {
      const { peer, rule } = other;
      if (
        peer !== undefined &&
        rule !== wanted.rule &&
        !found.includes(other) &&
        isAllowed(wanted, peer, context) &&
        !context.isLost(peer)
      ) {
        found.push(other);
      }
    }
  }
  return found;
}

function isAllowed({ rule }: Slot, peer: Peer, { cluster }: CheckerContext): boolean {
  const store = cluster.store(peer.storeId)?.record.store;
  return store !== undefined && meetsConstraints(store, rule.constraints);
}

/** A replica that no rule asks for gives its place in the quorum to the missing one, so that voters stay as many. */
function fillSlot(info: RegionInfo, fit: Fit, slot: Slot, context: RuleContext): Result<Made> {
  const leaving = fit.orphans.find(
    (peer) =>
      (peer.role !== 'learner') === isVoting(slot.rule.role) && !context.cluster.claims.protects(info, peer.storeId),
  );
  const target = placeFor(info, fit, slot, leaving, context);
  if (target.type === 'refused') {
    return target;
  }
  const wanted = rolesOf(info).set(target.value, roleOf(slot.rule));
  const what = `add ${slot.rule.role} of region ${info.region.id} on store ${target.value}`;
  if (leaving !== undefined) {
    const swapped = new Map(wanted);
    swapped.delete(leaving.storeId);
    const brief = `${what} in place of the one on store ${leaving.storeId}`;
    const made = context.factory.reshape(info, swapped, brief, context.maker);
    // Without the one that leaves nobody could lead: it goes when somebody can.
    if (made.type === 'ok' || made.refusal.code !== 'NoLeaderCandidate') {
      return made;
    }
  }
  return context.factory.reshape(info, wanted, what, context.maker);
}

/** All in one change: a region never votes with fewer than before or after. Nobody stops voting while one is missing. */
function correctRoles(info: RegionInfo, fit: Fit, context: RuleContext, isComplete: boolean): Result<Made> {
  const wrong = fit.slots.filter(
    ({ peer, rule }) => peer !== undefined && !hasRole(peer, rule) && (isComplete || isVoting(rule.role)),
  );
  if (wrong.length === 0) {
    return NOTHING;
  }
  const wanted = rolesOf(info);
  for (const { peer, rule } of wrong as readonly { peer: Peer; rule: Slot['rule'] }[]) {
    if (isPending(info, peer) || isDown(info, peer)) {
      // Without its data it could not vote; without it the others would.
      return NOTHING;
    }
    wanted.set(peer.storeId, roleOf(rule));
  }
  return context.factory.reshape(info, wanted, `change roles of region ${info.region.id}`, context.maker);
}

function removeOrphan(info: RegionInfo, fit: Fit, context: RuleContext): Result<Made> {
  const removable = fit.orphans.filter((peer) => !context.cluster.claims.protects(info, peer.storeId));
  // The leader goes last: its removal moves the lead.
  const orphan = removable.find((peer) => peer.id !== info.leader?.id) ?? removable[0];
  return orphan === undefined
    ? NOTHING
    : context.factory.removePeer(info, leastUseful(info, orphan, context), context.maker);
}

/** The fit ignores isolation, so the orphan may be the only voter in its zone. Another voter then leaves, if all of them are healthy. */
function leastUseful(info: RegionInfo, orphan: Peer, context: CheckerContext): StoreId {
  const { cluster } = context;
  const { peers } = info.region;
  if (orphan.role !== 'voter' || !isHealthy(info) || peers.some((peer) => removalPriority(info, peer, context) > 0)) {
    return orphan.storeId;
  }
  const [least = orphan] = [orphan, ...peers]
    .filter(({ role, storeId }) => role === 'voter' && !cluster.claims.protects(info, storeId))
    .map(({ storeId }) => {
      const rest = movedRoles(info, storeId, undefined);
      return { storeId, broken: brokenRules(cluster, info, rest).length, isolation: isolationOf(cluster, info, rest) };
    })
    .sort((a, b) => a.broken - b.broken || b.isolation - a.isolation);
  return least.storeId;
}

/** The lead belongs to the slot of the rule that asks for it, and never to a follower. */
function placeLeader(info: RegionInfo, fit: Fit, { cluster, factory, nowMs, maker }: RuleContext): Result<Made> {
  const { leader } = info;
  if (leader === undefined || cluster.claims.protects(info, leader.storeId)) {
    return NOTHING;
  }
  const slotOfLeader = fit.slots.find(({ peer }) => peer?.id === leader.id);
  const first = fit.slots.find(({ rule }) => rule.role === 'leader');
  const isRight = first === undefined ? slotOfLeader?.rule.role !== 'follower' : slotOfLeader === first;
  if (isRight) {
    return NOTHING;
  }
  const candidates = [first, ...fit.slots.filter(({ rule }) => rule.role === 'voter')];
  for (const slot of candidates) {
    const peer = slot?.peer;
    if (slot !== first && slotOfLeader?.rule.role !== 'follower') {
      // The wanted leader cannot lead now; any other voter is as good as the one that does.
      break;
    }
    if (
      peer?.role === 'voter' &&
      !isPending(info, peer) &&
      !isDown(info, peer) &&
      checkOptionalLeaderTarget(cluster, peer.storeId, nowMs) === undefined
    ) {
      return factory.transferLeader(info, peer.storeId, { ...maker, priority: 'medium' });
    }
  }
  return NOTHING;
}

/** Passes the vote of a Partition's follower to a spare store, unless the voters would then be separated less well. */
export function demoteFollower(
  info: RegionInfo,
  { cluster, factory, nowMs }: CheckerContext,
  canTake: RuleContext['canTake'],
  maker: Maker,
): Result<Made> {
  for (const peer of info.region.peers) {
    if (peer.role !== 'voter' || peer.id === info.leader?.id || !cluster.claims.wantsLearner(info, peer.storeId)) {
      continue;
    }
    const fitView = cluster.fitView();
    const fit = fitRegion(info, cluster.rulesOf(info), fitView);
    const slot = fit.slots.find((one) => one.peer?.id === peer.id);
    const wanted = slot && targetOf(fit, slot, fitView);
    const target = chooseTarget(cluster, info, peer, nowMs, canTake, wanted, 'optional');
    if (slot !== undefined && target.type === 'ok') {
      const roles = rolesOf(info).set(peer.storeId, 'learner').set(target.value, 'voter');
      const brief = `move the vote of region ${info.region.id} from store ${peer.storeId} to store ${target.value}`;
      return factory.reshape(info, roles, brief, { ...maker, priority: 'medium' });
    }
  }
  return NOTHING;
}

/** A store that meets the rule and separates the replicas better, if there is one. */
function improve(info: RegionInfo, fit: Fit, context: RuleContext): Result<Made> {
  const { cluster } = context;
  const fitView = cluster.fitView();
  for (const slot of fit.slots) {
    const { peer } = slot;
    const wanted = targetOf(fit, slot, fitView);
    const store = peer === undefined ? undefined : fitView.store(peer.storeId);
    if (
      peer === undefined ||
      store === undefined ||
      wanted.locationLabels.length === 0 ||
      cluster.claims.protects(info, peer.storeId)
    ) {
      continue;
    }
    const others = stayingStores(cluster, info, peer);
    const scoreOf = (one: Store): number => isolationScore(one, others, wanted.locationLabels);
    const least = wanted.accepts(store) ? scoreOf(store) : -1;
    const better = { ...wanted, accepts: (one: Store) => wanted.accepts(one) && scoreOf(one) > least };
    const target = chooseTarget(cluster, info, peer, context.nowMs, context.canTake, better, 'optional');
    if (target.type === 'ok') {
      return context.factory.move(info, peer.storeId, target.value, { ...context.maker, priority: 'medium' });
    }
  }
  return NOTHING;
}
