/** What the checkpoints of a task group say of one partition. Stored as JSON: keys are hex, timestamps decimal. */
import type { DeliveryFailure } from './delivery-failure.ts';
import { tsMs } from './timestamp.ts';

/** A task that waits less for its sink lags for another reason, such as an old lock. */
export const BUSY_TASK_PERCENT = 50;

export interface PartitionProgress {
  /** The sink has acknowledged everything up to this change. */
  readonly ts: string;
  readonly number: number;
  /** No change up to here is left. Moves while nothing is written, too. */
  readonly watermark: string;
  /** The key at which the initial scan goes on. */
  readonly scanFrom?: string | undefined;
  /** The cluster time at which the group was told to start, until its first page. In a quiet region the position is older. */
  readonly startMs?: number | undefined;
  /** The group was restored without its changes after this timestamp, and the sink has not got the `reset` record yet. */
  readonly lostAfter?: string | undefined;
  /** The share of its time in which the task has recently waited for the sink to take this partition's changes. */
  readonly busyPercent?: number | undefined;
  /** Some keys of its recent changes, while its task is mostly busy with it. It is empty if no key divides these changes. */
  readonly busyKeys?: readonly string[] | undefined;
  /** Why the position does not move. Read it with `asFailure`. */
  readonly failure?: DeliveryFailure | undefined;
}

export interface PartitionRecord {
  /** `FAILED`: the history behind its position is gone. */
  readonly state: 'OPEN' | 'FINISHED' | 'FAILED';
  readonly start: string;
  readonly end: string;
  readonly startTs: string;
  readonly parents: readonly string[];
  readonly children: readonly string[];
  /** The parent whose end created the record. */
  readonly namedBy?: string;
  readonly progress: PartitionProgress;
  /** Task id of the holder of the claim; empty if there is none. */
  readonly owner: string;
  /** Counts claims. An offer is good for one value of it. */
  readonly claimSeq: number;
  /** Claims made in the name of an earlier generation of the group are refused. */
  readonly generation: number;
}

const PREFIX = 'p/';

export const partitionKey = (token: string): string => PREFIX + token;

/** The partitions among the checkpoints of a group, by token. Entries that are none are left out. */
export function partitionRecords(
  entries: Iterable<{ readonly key: string; readonly value: string }>,
): Map<string, PartitionRecord> {
  const records = new Map<string, PartitionRecord>();
  for (const { key, value } of entries) {
    const record = key.startsWith(PREFIX) ? parsePartitionRecord(value) : undefined;
    if (record !== undefined) {
      records.set(key.substring(PREFIX.length), record);
    }
  }
  return records;
}

export function parsePartitionRecord(text: string): PartitionRecord | undefined {
  try {
    const record = JSON.parse(text) as PartitionRecord;
    const { start, end, startTs, progress, parents, children, owner } = record;
    const hasTimes = [startTs, progress.ts, progress.watermark].every((ts) => /^\d{1,20}$/.test(ts));
    const hasTexts = [start, end, owner].every((text) => typeof text === 'string');
    return hasTimes && hasTexts && Array.isArray(parents) && Array.isArray(children) ? record : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Every change up to this timestamp was acknowledged; undefined without partitions. Children are stored before their parent
 * counts as finished, so the unfinished ones always cover the stream.
 */
export function lowWatermark(records: Iterable<PartitionRecord>): bigint | undefined {
  let low: bigint | undefined;
  for (const { state, progress } of records) {
    const ts = BigInt(progress.watermark);
    if (state !== 'FINISHED' && (low === undefined || ts < low)) {
      low = ts;
    }
  }
  return low;
}

/** The cluster time that the lag of a partition counts from. Unlike the watermark, it is only an estimate. */
export const reachedMs = ({ progress: { watermark, startMs } }: PartitionRecord): number =>
  Math.max(tsMs(BigInt(watermark)), Number.isSafeInteger(startMs) ? (startMs as number) : 0);

/** The earliest {@link reachedMs}; undefined without partitions. */
export const lowReachedMs = (records: readonly PartitionRecord[]): number | undefined =>
  records.length === 0 ? undefined : records.reduce((low, record) => Math.min(low, reachedMs(record)), Infinity);
