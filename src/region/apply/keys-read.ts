/** Predicts which keys the execution of an entry reads. A wrong prediction costs only time. */
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import type { Entry } from '../../raft/types.ts';
import type { Executor } from '../changes/recorder.ts';
import { keysOfOp } from '../write/operations.ts';
import { decodePayload } from './payload.ts';

/** The transactions that are read ahead together have at most this many keys, and entries of at most this size. */
const AHEAD_KEYS_MAX = 128;
const AHEAD_ENTRY_BYTES_MAX = 65_536;

export function keysRead({ region, recording }: Executor, { ops, stamp }: WriteCommand): readonly Uint8Array[] {
  const keepsOldValues = region.versioning !== undefined && stamp?.dropsOldValues !== true;
  const coverage = region.capture && recording?.coverageOf(region);
  const reads = (op: WriteOp): boolean => {
    switch (op.type) {
      case 'put':
        return keepsOldValues || (coverage !== undefined && (op.expireAtMs !== 0 || coverage.includes(op.key)));
      case 'delete':
        return region.versioning !== undefined || coverage !== undefined;
      default:
        return op.type !== 'delete-range';
    }
  };
  const keys: Uint8Array[] = [];
  for (const op of ops) {
    if (reads(op)) {
      keysOfOp(op).forEach((key) => keys.push(key));
    }
  }
  return keys;
}

export const isSmallTransaction = ({ ops }: WriteCommand, keys: readonly Uint8Array[]): boolean =>
  keys.length <= AHEAD_KEYS_MAX && ops[0]?.type === 'txn';

/** Returns the keys that the small transactions from an offset on will read, and the number of their entries. */
export function keysReadNext(
  executor: Executor,
  entries: readonly Entry[],
  offset: number,
): { readonly keys: readonly Uint8Array[]; readonly count: number } {
  const keys: Uint8Array[] = [];
  let count = 0;
  for (; keys.length < AHEAD_KEYS_MAX && count < AHEAD_KEYS_MAX; count++) {
    const command = smallWriteIn(entries[offset + count]);
    const next = command === undefined ? [] : keysRead(executor, command);
    if (command === undefined || !isSmallTransaction(command, next)) {
      break;
    }
    keys.push(...next);
  }
  return { keys, count };
}

function smallWriteIn(entry: Entry | undefined): WriteCommand | undefined {
  try {
    const payload =
      entry !== undefined && entry.data.length <= AHEAD_ENTRY_BYTES_MAX ? decodePayload(entry) : undefined;
    return payload?.type === 'command' && payload.command.type === 'write' ? payload.command : undefined;
  } catch {
    // The execution of the entry reports this.
    return undefined;
  }
}
