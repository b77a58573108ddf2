/** Reads the partitions of task groups from their checkpoints. */
import { EMPTY_BYTES, fromHex } from '../../base/bytes.ts';
import { sumOf } from '../../base/sum.ts';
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

function measuredPercent({ progress: { busyPercent } }: PartitionRecord): number {
  return typeof busyPercent === 'number' && busyPercent > 0 ? busyPercent : 0;
}

const keysOf = ({ progress: { busyKeys } }: PartitionRecord): Uint8Array[] | undefined =>
  Array.isArray(busyKeys) ? busyKeys.flatMap((key) => fromHex(String(key)) ?? []) : undefined;

/** Without this estimate, every split and every merge would make a busy range look idle for a moment. */
function inheritedPercent(record: PartitionRecord, all: ReadonlyMap<string, PartitionRecord>): number {
  const isNew = reachedMs(record) - tsMs(BigInt(record.startTs)) < MEASURED_MS;
  const parents = isNew ? record.parents.flatMap((token) => all.get(token) ?? []) : [];
  // A parent that is still open counts for itself.
  return sumOf(parents, (parent) =>
    parent.state === 'FINISHED' ? measuredPercent(parent) / Math.max(1, parent.children.length) : 0,
  );
}

/** More partitions help neither a single task nor a sink that fails. @param nowMs the cluster time */
export function busyPartitionsOf(
  { group, liveMembers }: Pick<GroupCoordinator, 'group' | 'liveMembers'>,
  nowMs: number,
  parsed: ParsedCheckpoints = new WeakMap(),
): BusyPartition[] {
  const tasks = liveMembers.length;
  const records = new Map(tasks < 2 ? [] : allPartitions(group, parsed));
  return [...records.values()].flatMap((record) => {
    const measured = measuredPercent(record);
    const busyPercent = measured || inheritedPercent(record, records);
    if (record.state !== 'OPEN' || record.progress.failure !== undefined || busyPercent === 0) {
      return [];
    }
    const range = { start: fromHex(record.start) ?? EMPTY_BYTES, end: fromHex(record.end) ?? EMPTY_BYTES };
    return [
      {
        group: group.head.name,
        tasks,
        range,
        busyPercent,
        isEstimate: measured === 0,
        keys: keysOf(record),
        isScanning: record.progress.scanFrom !== undefined,
        lagMs: nowMs - reachedMs(record),
      },
    ];
  });
}
