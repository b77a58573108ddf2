/** Where a group begins: its first partitions, stored in one write with the mark that it has begun. */
import { AppError } from '../base/app-error.ts';
import { toHex } from '../base/bytes.ts';
import type { PartitionStart, StreamInfo } from '../changestream/index.ts';
import { type PartitionRecord, partitionKey } from '../meta/partition-record.ts';
import type { CheckpointStore } from './checkpoint-store.ts';
import type { GroupOrigin } from './task-options.ts';

export const INIT_KEY = 'init';
export const initValue = (stream: string): string => JSON.stringify({ stream });

export const noSuchStream = (name: string): AppError =>
  new AppError('InvalidArgument', `there is no stream ${name}`, {
    hint: '"braid stream list" shows the streams, and "braid stream create" creates one',
  });

export async function findStream({ source, stream }: GroupOrigin): Promise<StreamInfo> {
  const info = await source.stream(stream);
  if (info === undefined) {
    throw noSuchStream(stream);
  }
  return info;
}

export function newRecord({ partition, after, parents }: PartitionStart, scans = false): PartitionRecord {
  const [start, ts] = [toHex(partition.start), String(after.ts)];
  return {
    state: 'OPEN',
    start,
    end: toHex(partition.end),
    startTs: String(partition.openTs),
    parents,
    children: [],
    progress: { ts, number: after.number, watermark: ts, scanFrom: scans ? start : undefined },
    owner: '',
    claimSeq: 0,
    generation: 0,
  };
}

/**
 * The checkpoints of a group that has read nothing yet, by key.
 * @param lostAfter for a restored group whose sink lacks the changes after this timestamp
 */
export async function firstCheckpoints(
  { source, from, initial, startMs }: GroupOrigin,
  info: StreamInfo,
  generation: number,
  lostAfter?: bigint,
): Promise<Map<string, string>> {
  const roots = await source.roots(info, from);
  if (roots === 'gap') {
    throw new AppError('Gap', `stream ${info.name} does not retain all changes since the requested time`, {
      hint: 'start at a later time, at the earliest retained change, or now',
    });
  }
  const entries = roots.map((root) => {
    const record = newRecord(root, initial);
    const progress = { ...record.progress, startMs, lostAfter: lostAfter?.toString() };
    return [partitionKey(root.partition.token), JSON.stringify({ ...record, progress, generation })] as const;
  });
  return new Map(entries).set(INIT_KEY, initValue(info.name));
}

/** Does nothing if the group has begun. Of two leaders that try, one wins. */
export async function beginGroup(
  checkpoints: CheckpointStore,
  origin: GroupOrigin,
  info: StreamInfo,
  generation: number,
): Promise<void> {
  if ((await checkpoints.read([INIT_KEY])).length === 0) {
    const first = await firstCheckpoints(origin, info, generation);
    await checkpoints.write([[...first].map(([key, value]) => ({ key, value, expect: 0 }))]);
  }
}
