/** The refused records that the tasks of a group have skipped or sent to a dead-letter sink. Stored as JSON among its checkpoints. */
import { asFailure, type DeliveryFailure } from './delivery-failure.ts';

export interface SkippedRecords {
  readonly count: number;
  readonly last: DeliveryFailure;
}

export const SKIPPED_KEY = 'skipped';

export function skippedIn(
  checkpoints: readonly { readonly key: string; readonly value: string }[],
): SkippedRecords | undefined {
  try {
    const { count, last } = JSON.parse(
      checkpoints.find(({ key }) => key === SKIPPED_KEY)?.value ?? '{}',
    ) as Partial<SkippedRecords>;
    const failure = asFailure(last);
    return typeof count === 'number' && failure !== undefined ? { count, last: failure } : undefined;
  } catch {
    return undefined;
  }
}
