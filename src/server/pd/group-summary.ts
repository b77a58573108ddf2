/** Task groups at a glance, from what the placement service keeps of them: for lists, metrics and the dashboard. */
import { tsMs } from '../../meta/timestamp.ts';
import { lowWatermark, partitionRecords } from '../../meta/partition-record.ts';
import type { GroupSummary } from '../../meta/task-group.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import type { GroupCoordinator } from '../../pd/taskgroup/coordinator.ts';

/** What lags are measured against. A new leader that has yet to hear enough clocks goes by its own. */
export const lagTimeOf = (node: PdNode): number => Math.floor(node.processes.nowMs() ?? node.taskGroups.wallMs());

export function summaryOf({ group, liveMembers }: GroupCoordinator, nowMs: number): GroupSummary {
  const { name, createdMs, stream, brokers, config, generation, isRebalancing } = group.head;
  const open = [...partitionRecords(group.checkpoints.values()).values()].filter(({ state }) => state !== 'FINISHED');
  const running = new Set(liveMembers.map(({ taskId }) => taskId));
  const watermark = lowWatermark(open);
  const phase = running.size === 0 ? 'empty' : isRebalancing ? 'rebalancing' : 'stable';
  return {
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
    lagMs: watermark === undefined ? 0 : Math.max(0, nowMs - tsMs(watermark)),
  };
}

/** In the order of their names. */
export const groupSummaries = (node: PdNode): GroupSummary[] =>
  node.taskGroups.all().map((coordinator) => summaryOf(coordinator, lagTimeOf(node)));
