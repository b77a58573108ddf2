/** Task groups at a glance, from what the placement service keeps of them: for lists, metrics and the dashboard. */
import { taskFailureIn } from '../../meta/delivery-failure.ts';
import { lowReachedMs } from '../../meta/partition-record.ts';
import type { GroupSummary } from '../../meta/task-group.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import type { Stream } from '../../pd/stream/stream.ts';
import type { GroupCoordinator } from '../../pd/taskgroup/coordinator.ts';
import { type GroupFacts, groupProblems } from '../../pd/taskgroup/health.ts';
import { openPartitions } from '../../pd/taskgroup/partitions.ts';

/** What lags are measured against. A new leader that has yet to hear enough clocks goes by its own. */
export const lagTimeOf = (node: PdNode): number => Math.floor(node.processes.nowMs() ?? node.taskGroups.wallMs());

/** A store that lacks space has history deleted in every region that it holds a replica of. */
function spaceCutOf(node: PdNode, { range }: Stream): GroupFacts['spaceCut'] {
  const holds = (id: number): boolean =>
    node.placement.cluster.tree
      .overlaps(range)
      .some(({ region }) => region.peers.some(({ storeId }) => storeId === id));
  return [...node.streams.spaceCuts]
    .map(([storeId, beforeMs]) => ({ storeId, beforeMs }))
    .toSorted((a, b) => b.beforeMs - a.beforeMs)
    .find(({ storeId }) => holds(storeId));
}

export function summaryOf(node: PdNode, { group, liveMembers }: GroupCoordinator, nowMs: number): GroupSummary {
  const { name, createdMs, stream, brokers, config, generation, isRebalancing } = group.head;
  const checkpoints = [...group.checkpoints.values()];
  const open = openPartitions(group, node.taskGroups.parsed);
  const running = new Set(liveMembers.map(({ taskId }) => taskId));
  const phase = running.size === 0 ? 'empty' : isRebalancing ? 'rebalancing' : 'stable';
  const summary: GroupFacts['group'] = {
    name,
    createdMs,
    stream,
    brokers,
    config,
    state: open.some(({ state }) => state === 'FAILED') ? 'degraded' : phase,
    generation,
    members: [...liveMembers],
    partitions: open.length,
    unowned: open.filter(({ owner }) => !running.has(owner)).length,
    lagMs: Math.max(0, nowMs - (lowReachedMs(open) ?? nowMs)),
  };
  const source = node.streams.all.find((one) => one.name === stream);
  const problems = groupProblems({
    group: summary,
    open,
    taskFailure: taskFailureIn(checkpoints),
    stream: source,
    streams: node.streams.all,
    spaceCut: source && spaceCutOf(node, source),
    nowMs,
  });
  return { ...summary, problems };
}

/** In the order of their names. */
export const groupSummaries = (node: PdNode): GroupSummary[] =>
  node.taskGroups.all().map((coordinator) => summaryOf(node, coordinator, lagTimeOf(node)));
