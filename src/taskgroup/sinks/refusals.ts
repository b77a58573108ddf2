/** What happens to a record that its destination refuses, and how messages name that record. */
import { AppError } from '../../base/app-error.ts';
import { arrayKeyText } from '../../base/array-key-text.ts';
import { escapeKey, toHex } from '../../base/bytes.ts';
import { hash64 } from '../../base/hash.ts';
import { formatCount } from '../../base/units.ts';
import { refusedRecord } from '../../meta/delivery-failure.ts';
import type { Sink, SinkRecord } from '../sink.ts';
import type { Formatted } from './outlet.ts';

const SHOWN_KEY_BYTES = 200;

export interface RefusalPolicy {
  readonly action: 'stop' | 'skip' | { readonly deadLetter: Pick<Sink, 'write'> & Partial<Sink> };
  /** The ids of records that are skipped instead of stopping the task. */
  readonly skipRecords: readonly string[];
  /** Called for each record that was skipped or sent to the dead-letter sink. */
  readonly onSkipped: (refusal: AppError) => void;
}

/** The id stays the same when the record is delivered again. A repeated initial scan has other revisions, so it uses the key. */
function idOf(record: SinkRecord): string {
  if (record.type !== 'change') {
    return record.type;
  }
  const { ts, number, key, isInitial } = record.change;
  return isInitial === true ? `initial/${toHex(hash64(key))}` : `${ts}/${number}`;
}

export function nameOf({ record, json }: Formatted): string {
  const size = `${formatCount(Buffer.byteLength(json))} bytes`;
  if (record.type !== 'change') {
    return `the ${record.type} record (revision ${record.ts}, ${size})`;
  }
  const { key, ts } = record.change;
  const head = key.subarray(0, SHOWN_KEY_BYTES);
  const shown = (arrayKeyText(head) ?? escapeKey(head)) + (key.length > SHOWN_KEY_BYTES ? '...' : '');
  return `the record of key ${shown} (revision ${ts}, ${size})`;
}

/** Resolves when delivery may continue after the record. @throws AppError that is not retryable, if the task must stop */
export async function handleRefusal(
  { action, skipRecords, onSkipped }: RefusalPolicy,
  one: Formatted,
  failure: AppError,
  signal: AbortSignal,
): Promise<void> {
  const { record, json } = one;
  const id = idOf(record);
  const refusal = `${nameOf(one)} was refused: ${failure.message}`;
  const details = record.type === 'change' ? { record: refusedRecord(record.change, Buffer.byteLength(json)) } : {};
  if (action === 'skip' || skipRecords.includes(id)) {
    onSkipped(new AppError(failure.code, `${refusal}; it was skipped`, { details }));
  } else if (action === 'stop') {
    const skipFlag = `--skip-records ${[...skipRecords, id].join(',')}`;
    throw new AppError(failure.code, refusal, {
      hint: `${failure.hint}; or restart the task with ${skipFlag} to continue without this record; --on-refused and --dead-letter handle all refused records`,
      details,
      cause: failure,
    });
  } else {
    await action.deadLetter.write([record], signal);
    onSkipped(new AppError(failure.code, `${refusal}; it was written to the dead-letter sink`, { details }));
  }
}
