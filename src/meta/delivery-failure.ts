/**
 * Why a task group does not deliver. Tasks store this as JSON among the checkpoints, which PD keeps for both backends,
 * so a failure stays visible after the task that met it has exited.
 */
import { escapeKey } from '../base/bytes.ts';
import type { Checkpoint } from './task-group.ts';

/** A sink names the record that its destination refuses in `details.record` of its error. */
export interface RefusedRecord {
  /** With `\xNN` escapes. A long key is cut, and then ends with `...`. */
  readonly key: string;
  readonly revision: string;
  readonly sizeBytes: number;
}

export interface DeliveryFailure {
  /** What fails: writing to the sink, reading the stream, or starting or running the task as a whole. */
  readonly source: 'sink' | 'stream' | 'task';
  readonly taskID: string;
  readonly message: string;
  readonly hint?: string | undefined;
  /** Unix time of the first failure in a row, by the clock of the task. */
  readonly sinceMs: number;
  readonly record?: RefusedRecord | undefined;
}

/** The checkpoint that says why a task last failed to start or exited. */
export const TASK_FAILURE_KEY = 'failure';

/** Every partition of a group can store a failure, and the checkpoints of all groups share one limit. */
const TEXT_CHARS_MAX = 512;
/** The latest time that JavaScript can print. */
const DATE_MS_MAX = 8.64e15;

export const shortened = (text: string): string =>
  text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX)}...` : text;

/** @param sizeBytes the size of the record as it was offered to the destination */
export const refusedRecord = (
  { key, ts }: { readonly key: Uint8Array; readonly ts: bigint },
  sizeBytes: number,
): RefusedRecord => ({ key: shortened(escapeKey(key)), revision: String(ts), sizeBytes });

export function asRefusedRecord(value: unknown): RefusedRecord | undefined {
  const { key, revision, sizeBytes } = (value ?? {}) as Partial<RefusedRecord>;
  return typeof key === 'string' && typeof revision === 'string' && typeof sizeBytes === 'number'
    ? { key, revision, sizeBytes }
    : undefined;
}

/** Any client can write checkpoints, and a malformed one must not break the status of the cluster. */
export function asFailure(value: unknown): DeliveryFailure | undefined {
  const { source, taskID, message, hint, sinceMs, record } = (value ?? {}) as Partial<DeliveryFailure>;
  const isKnown = source === 'sink' || source === 'stream' || source === 'task';
  const isTime = typeof sinceMs === 'number' && sinceMs >= 0 && sinceMs <= DATE_MS_MAX;
  return isKnown && isTime && typeof taskID === 'string' && typeof message === 'string'
    ? {
        source,
        taskID,
        message,
        hint: typeof hint === 'string' ? hint : undefined,
        sinceMs,
        record: asRefusedRecord(record),
      }
    : undefined;
}

/** The failure of a task counts until any other checkpoint is written: the group has then worked again, or was reset. */
export function taskFailureIn(checkpoints: readonly Checkpoint[]): DeliveryFailure | undefined {
  const entry = checkpoints.find(({ key }) => key === TASK_FAILURE_KEY);
  if (entry === undefined || checkpoints.some(({ version }) => version > entry.version)) {
    return undefined;
  }
  try {
    return asFailure(JSON.parse(entry.value));
  } catch {
    return undefined;
  }
}
