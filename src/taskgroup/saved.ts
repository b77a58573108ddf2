/** A group as a backup holds it, and the checkpoints with which it begins again. */
import { type PartitionRecord, lowWatermark, partitionKey, partitionRecords } from '../meta/partition-record.ts';
import type { CheckpointEntry } from './checkpoint-store.ts';
import type { GroupConfig } from './config.ts';
import { findStream, firstCheckpoints, INIT_KEY, initValue } from './origin.ts';
import type { GroupOrigin } from './task-options.ts';

export interface SavedGroup {
  readonly name: string;
  readonly stream: string;
  /** Empty unless it is coordinated through Kafka. */
  readonly brokers: string;
  readonly config: Partial<GroupConfig>;
  /** By token. A group that has not begun has none. */
  readonly partitions: Readonly<Record<string, PartitionRecord>>;
}

/**
 * `position`: the changes after the saved positions. `now`: the changes from now on. `initial`: a `reset` record and every
 * entry, then the changes from now on.
 */
export type RestoredStart = 'position' | 'now' | 'initial';

/** Leaves out what belongs to the running tasks: their claims, their failures, and the state of the Kafka backend. */
export const savedPartitions = (entries: readonly CheckpointEntry[]): SavedGroup['partitions'] =>
  Object.fromEntries(
    [...partitionRecords(entries)].map(([token, record]) => [
      token,
      { ...record, owner: '', claimSeq: 0, generation: 0, progress: { ...record.progress, failure: undefined } },
    ]),
  );

/** By key. Empty for a group that has not begun, whose first task then decides where it does. */
export async function restoredCheckpoints(
  { stream, partitions }: SavedGroup,
  start: RestoredStart,
  source: GroupOrigin['source'],
  nowMs: number,
): Promise<Map<string, string>> {
  const watermark = lowWatermark(Object.values(partitions));
  if (watermark === undefined) {
    return new Map();
  }
  if (start === 'position') {
    const records = Object.entries(partitions);
    return new Map(records.map(([token, record]) => [partitionKey(token), JSON.stringify(record)])).set(
      INIT_KEY,
      initValue(stream),
    );
  }
  const origin: GroupOrigin = { source, stream, from: { type: 'now' }, initial: start === 'initial', startMs: nowMs };
  return firstCheckpoints(origin, await findStream(origin), 0, start === 'initial' ? watermark : undefined);
}
