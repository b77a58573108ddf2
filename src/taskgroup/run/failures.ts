/** Turns the errors of a task into the failures that it stores for the operator. */
import { AppError } from '../../base/app-error.ts';
import { asRefusedRecord, type DeliveryFailure, shortened, TASK_FAILURE_KEY } from '../../meta/delivery-failure.ts';
import type { CheckpointStore } from '../checkpoint-store.ts';

export function failureOf(
  source: DeliveryFailure['source'],
  taskID: string,
  error: unknown,
  sinceMs: number,
): DeliveryFailure {
  const known = error instanceof AppError ? error : undefined;
  return {
    source,
    taskID,
    message: shortened(error instanceof Error ? error.message : String(error)),
    hint: known?.hint && shortened(known.hint),
    sinceMs: Math.floor(sinceMs),
    record: asRefusedRecord(known?.details['record']),
  };
}

/** Stores why a task cannot start or has exited. It tries once and never rejects, because the task reports the error too. */
export async function storeTaskFailure(
  checkpoints: CheckpointStore,
  taskID: string,
  error: unknown,
  sinceMs: number,
): Promise<void> {
  const value = JSON.stringify(failureOf('task', taskID, error, sinceMs));
  await checkpoints
    .read([TASK_FAILURE_KEY])
    .then(([before]) => checkpoints.write([[{ key: TASK_FAILURE_KEY, expect: before?.version ?? 0, value }]]))
    .catch(() => undefined);
}
