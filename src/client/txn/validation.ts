/** Asks the stores whether what a transaction has read still holds at a later timestamp. */
import { equalBytes } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import type { Validate } from '../../codec/txn-request.ts';
import type { KeyError } from '../../meta/txn.ts';
import type { CallLimits } from '../core/call.ts';
import { BATCH_GROUPS_MAX } from '../core/defaults.ts';
import type { TxnCalls } from './calls.ts';
import type { ExpiringRead } from './read-set.ts';

/** Returns an error if a key or a range has changed, or is locked by a transaction that may commit in time. They may be in any regions. */
export async function validate(
  calls: TxnCalls,
  whole: Validate,
  lockWaitMs: number,
  limits: CallLimits,
): Promise<KeyError | undefined> {
  const options = { isStrict: true, lockWaitMs };
  let error: KeyError | undefined;
  const checkKeys = async (): Promise<void> => {
    const responses = await calls.sendForKeys(whole.keys, (keys) => ({ ...whole, keys, ranges: [] }), limits, options);
    error ??= responses.find((response) => response.type === 'failed')?.errors[0];
  };
  const checkPart = async (part: KeyRange): Promise<KeyRange> => {
    const { response, region } = await calls.sendToRegion({ ...whole, keys: [], ranges: [part] }, limits, options);
    error ??= response.type === 'failed' ? response.errors[0] : undefined;
    return region;
  };
  const checks = [checkKeys, ...whole.ranges.map((range) => () => calls.overRange(range, checkPart, () => limits))];
  for (let from = 0; from < checks.length; from += BATCH_GROUPS_MAX) {
    await Promise.all(checks.slice(from, from + BATCH_GROUPS_MAX).map((check) => check()));
  }
  return error;
}

/** Reads the keys again at a timestamp. Returns an error if one of them is locked, has another value, or has none. */
export async function compareValues(
  calls: TxnCalls,
  reads: readonly ExpiringRead[],
  ts: bigint,
  lockWaitMs: number,
  limits: CallLimits,
): Promise<KeyError | undefined> {
  const compare = async ({ key, value }: ExpiringRead): Promise<KeyError | undefined> => {
    const response = await calls.send({ type: 'get', ts, keys: [key] }, limits, { isStrict: true, lockWaitMs });
    if (response.type === 'failed') {
      return response.errors[0];
    }
    const [entry] = response.entries;
    if (entry === undefined) {
      return { type: 'commit-ts-expired', key, minCommitTs: 0n };
    }
    return entry.found === undefined || value === undefined || equalBytes(entry.found.value, value)
      ? entry.error
      : { type: 'conflict', reason: 'read-changed', key, conflictStartTs: 0n, conflictCommitTs: entry.found.commitTs };
  };
  return (await Promise.all(reads.map(compare))).find((error) => error !== undefined);
}
