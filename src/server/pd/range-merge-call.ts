/** The call MergeRange: it plans a range, and starts its next merges. */
import { copyBytes } from '../../base/bytes.ts';
import { formatRange, type KeyRange } from '../../base/key-range.ts';
import { formatNumberOf } from '../../base/units.ts';
import type { Author } from '../../pd/cluster/events.ts';
import type { Placement } from '../../pd/placement.ts';
import {
  newlyVersioned,
  nextRound,
  planRange,
  type RangePlan,
  rangeWarnings,
  storeObstacle,
} from '../../pd/schedule/range-merge.ts';
import type { Refusal } from '../../pd/schedule/verdict.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { refusalToWire } from './admin-wire.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

/** Returns why a merge could not start. The audit log gets one entry, because thousands of merges would displace all others. */
function startRound(placement: Placement, range: KeyRange, plan: RangePlan, author: Author): Refusal | undefined {
  const context = placement.coordinator.mergeContext();
  const { merges, alignments, obstacle } = nextRound(context, plan);
  const refusals = merges
    .map(([source, target]) => placement.mergeRegions(source, target, { note: author.reason }))
    .flatMap((result) => (result.type === 'refused' ? [result.refusal] : []));
  for (const [info, anchor] of alignments) {
    if (placement.alignRegion(info.region.id, anchor, { note: author.reason }).type === 'ok') {
      context.runs.noteAlignment(info, context.nowMs);
    }
  }
  if (refusals.length < merges.length) {
    plan.groups.forEach((group) => context.runs.adopt(group, context.nowMs));
    const message = `${formatNumberOf(merges.length - refusals.length, 'merge')} in the range ${formatRange(range)}`;
    placement.auditedEvent({ type: 'operator-started', message, ...author });
  }
  return refusals[0] ?? obstacle;
}

export function addRangeMergeCall(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder.checked(adminMethods.mergeRange, async (request, call) => {
    const { coordinator, controller } = node.placement;
    const range = { start: copyBytes(request.start), end: copyBytes(request.end) };
    const plan = planRange(coordinator.mergeContext(), range, request.keepPlain);
    const groups = plan.groups.filter(({ regions }) => regions.length > 1);
    const runningMerges = (): number[] =>
      groups
        .flatMap(({ regions }) => regions.flatMap(({ info }) => controller.runningOn(info.region.id) ?? []))
        .filter(({ isMergeSource, isAlignment }) => isMergeSource || isAlignment)
        .map(({ id }) => id);
    const author = authorOf(request.header, call);
    // A round starts after the last one has ended, so that a repeated request cannot exceed the limits of the stores.
    const refusal =
      request.dryRun || runningMerges().length > 0
        ? undefined
        : node.act((placement) => startRound(placement, range, { ...plan, groups }, author));
    const obstacle = refusal ?? storeObstacle(coordinator.mergeContext(), groups);
    const response = {
      merges: groups.reduce((sum, { regions }) => sum + regions.length - 1, 0),
      bytesToCopy: groups.reduce((sum, { bytesToCopy }) => sum + bytesToCopy, 0),
      kept: plan.kept.map(({ key, reason }) => ({ key, reason: refusalToWire(reason) })),
      newlyVersioned: groups.reduce((sum, group) => sum + newlyVersioned(group), 0),
      warnings: request.dryRun ? rangeWarnings(coordinator.mergeContext(), groups) : [],
      nextStart: plan.nextStart,
      operatorIds: runningMerges(),
      obstacle: obstacle && refusalToWire(obstacle),
    };
    await node.auditor.written();
    return response;
  });
}
