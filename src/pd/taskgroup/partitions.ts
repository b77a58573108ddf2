/** Reads the partitions of task groups from their checkpoints. */
import { EMPTY_BYTES, fromHex } from '../../base/bytes.ts';
import { type PartitionRecord, partitionRecords, reachedMs } from '../../meta/partition-record.ts';
import type { Checkpoint } from '../../meta/task-group.ts';
import type { BusyPartition } from '../cluster/busy-partitions.ts';
import type { GroupCoordinator } from './coordinator.ts';
import type { TaskGroup } from './state.ts';

/** Placement, the dashboard and monitors ask often, and most checkpoints have not changed since. */
export type ParsedCheckpoints = WeakMap<Checkpoint, readonly PartitionRecord[]>;

export function openPartitions({ checkpoints }: TaskGroup, parsed: ParsedCheckpoints): PartitionRecord[] {
  const recordsIn = (checkpoint: Checkpoint): readonly PartitionRecord[] => {
    const records = parsed.get(checkpoint) ?? [...partitionRecords([checkpoint]).values()];
    parsed.set(checkpoint, records);
    return records;
  };
  return [...checkpoints.values()].flatMap(recordsIn).filter(({ state }) => state !== 'FINISHED');
}

/** More partitions help neither a single task nor a sink that fails. @param nowMs the cluster time */
export function busyPartitionsOf(
  { group, liveMembers }: Pick<GroupCoordinator, 'group' | 'liveMembers'>,
  nowMs: number,
  parsed: ParsedCheckpoints = new WeakMap(),
): BusyPartition[] {
  const tasks = liveMembers.length;
  return (tasks < 2 ? [] : openPartitions(group, parsed)).flatMap((record) => {
    const { busyPercent, failure } = record.progress;
    if (record.state !== 'OPEN' || failure !== undefined || typeof busyPercent !== 'number' || busyPercent <= 0) {
      return [];
    }
    const range = { start: fromHex(record.start) ?? EMPTY_BYTES, end: fromHex(record.end) ?? EMPTY_BYTES };
    return [{ group: group.head.name, tasks, range, busyPercent, lagMs: nowMs - reachedMs(record) }];
  });
}
