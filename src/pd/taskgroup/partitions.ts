/** Reads the partitions of task groups from their checkpoints. */
import { EMPTY_BYTES, fromHex } from '../../base/bytes.ts';
import { type PartitionRecord, partitionRecords, reachedMs } from '../../meta/partition-record.ts';
import type { Checkpoint } from '../../meta/task-group.ts';
import { tsMs } from '../../meta/timestamp.ts';
import type { BusyPartition } from '../cluster/busy-partitions.ts';
import type { GroupCoordinator } from './coordinator.ts';
import type { TaskGroup } from './state.ts';

/** Placement, the dashboard and monitors ask often, and most checkpoints have not changed since. */
export type ParsedCheckpoints = WeakMap<Checkpoint, readonly [token: string, PartitionRecord][]>;

/** A task reports what a new partition costs long before it has read this much of it. */
const MEASURED_MS = 60_000;

function allPartitions({ checkpoints }: TaskGroup, parsed: ParsedCheckpoints): [string, PartitionRecord][] {
  return [...checkpoints.values()].flatMap((checkpoint) =>
    parsed.getOrInsertComputed(checkpoint, () => [...partitionRecords([checkpoint])]),
  );
}

export const openPartitions = (group: TaskGroup, parsed: ParsedCheckpoints): PartitionRecord[] =>
  allPartitions(group, parsed).flatMap(([, record]) => (record.state === 'FINISHED' ? [] : [record]));

function busyPercentOf(record: PartitionRecord | undefined): number | undefined {
  const percent = record?.progress.busyPercent;
  return typeof percent === 'number' && percent > 0 ? percent : undefined;
}

/** More partitions help neither a single task nor a sink that fails. @param nowMs the cluster time */
export function busyPartitionsOf(
  { group, liveMembers }: Pick<GroupCoordinator, 'group' | 'liveMembers'>,
  nowMs: number,
  parsed: ParsedCheckpoints = new WeakMap(),
): BusyPartition[] {
  const tasks = liveMembers.length;
  const records = new Map(tasks < 2 ? [] : allPartitions(group, parsed));
  // Without this, every split and every merge would make a busy range look idle for a moment.
  const followsBusyParent = (record: PartitionRecord): boolean =>
    reachedMs(record) - tsMs(BigInt(record.startTs)) < MEASURED_MS &&
    record.parents.some((token) => busyPercentOf(records.get(token)) !== undefined);
  return [...records.values()].flatMap((record) => {
    const busyPercent = busyPercentOf(record);
    const isBusy = record.state === 'OPEN' && (busyPercent !== undefined || followsBusyParent(record));
    if (!isBusy || record.progress.failure !== undefined) {
      return [];
    }
    const range = { start: fromHex(record.start) ?? EMPTY_BYTES, end: fromHex(record.end) ?? EMPTY_BYTES };
    return [{ group: group.head.name, tasks, range, busyPercent, lagMs: nowMs - reachedMs(record) }];
  });
}
