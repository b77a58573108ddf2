/** Predicts which keys the execution of an entry reads. A missing key costs time, and its value escapes the limit on memory. */
import { NO_ITEMS, withItem } from '../../base/short-list.ts';
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import type { Prewrite, TxnCommand } from '../../codec/txn-command.ts';
import type { Entry } from '../../raft/types.ts';
import { countOf, type KeysRead } from '../../storage/read-ahead.ts';
import type { Executor } from '../changes/recorder.ts';
import { readTsOf } from '../txn/write-time.ts';
import { keysOfOp } from '../write/operations.ts';
import { decodePayload } from './payload.ts';

/** The entries that are read ahead together have about this many keys, and each has at most this size. */
const AHEAD_KEYS_MAX = 128;
const AHEAD_ENTRY_BYTES_MAX = 65_536;

export const NO_KEYS: KeysRead = Object.freeze({ values: [], expiries: [], states: [] });

/** The leader's own timestamp is never above the limit, but those of the request and of its keys may be. */
const mayCommitAfter = ({ isOnePhase, startTs, minCommitTs, forUpdateTs }: Prewrite, ts: bigint): boolean =>
  isOnePhase && (startTs >= ts || minCommitTs > ts || forUpdateTs !== undefined);

/**
 * Whether a command reads values besides key states. A prewrite that only locks its keys reads their values ahead for the commit,
 * unless no reader needs old values at the moment.
 */
function readsValues(command: TxnCommand, isRecorded: boolean, unreadThroughTs: bigint = 0n): boolean {
  switch (command.type) {
    case 'prewrite':
      return (
        isRecorded ||
        unreadThroughTs === 0n ||
        readTsOf(command) !== undefined ||
        mayCommitAfter(command, unreadThroughTs)
      );
    case 'commit':
    case 'resolve':
      return isRecorded || command.commitTs > unreadThroughTs;
    default:
      return command.type === 'pessimistic-lock';
  }
}

function listOf(op: WriteOp, { region, recording }: Executor, { stamp }: WriteCommand): keyof KeysRead | undefined {
  const { versioning, capture } = region;
  if (op.type === 'txn') {
    return readsValues(op.command, capture !== undefined, stamp?.unreadThroughTs) ? 'values' : 'states';
  }
  if (op.type !== 'put' && op.type !== 'delete') {
    return op.type === 'delete-range' ? undefined : 'values';
  }
  if (versioning !== undefined && (op.type === 'delete' || stamp?.dropsOldValues !== true)) {
    return 'values';
  }
  const coverage = capture && recording?.coverageOf(region);
  if (coverage === undefined || (op.old !== undefined && capture?.keepsPrevious !== true)) {
    return undefined;
  }
  if (coverage.includes(op.key)) {
    return capture?.keepsPrevious === true ? 'values' : 'expiries';
  }
  return op.type === 'delete' || op.expireAtMs !== 0 ? 'expiries' : undefined;
}

export function keysRead(executor: Executor, command: WriteCommand): KeysRead {
  let keys: Record<keyof KeysRead, readonly Uint8Array[]> | undefined;
  for (let i = 0; i < command.ops.length; i++) {
    const op = command.ops[i] as WriteOp;
    const name = listOf(op, executor, command);
    if (name !== undefined) {
      keys ??= { values: NO_ITEMS, expiries: NO_ITEMS, states: NO_ITEMS };
      keys[name] = keysOfOp(op).reduce(withItem, keys[name]);
    }
  }
  return keys ?? NO_KEYS;
}

export const isSmallTransaction = ({ ops }: WriteCommand, keys: KeysRead): boolean =>
  ops[0]?.type === 'txn' && countOf(keys) <= AHEAD_KEYS_MAX;

export interface WriteAhead {
  readonly command: WriteCommand;
  readonly keys: KeysRead;
}

/** Returns the small writes from an offset on, with the keys that each will read. */
export function writesAhead(executor: Executor, entries: readonly Entry[], offset: number): WriteAhead[] {
  const found: WriteAhead[] = [];
  for (let count = 0; count < AHEAD_KEYS_MAX && found.length < AHEAD_KEYS_MAX;) {
    const command = smallWriteIn(entries[offset + found.length]);
    const keys = command && keysRead(executor, command);
    if (command === undefined || keys === undefined || countOf(keys) > AHEAD_KEYS_MAX) {
      break;
    }
    found.push({ command, keys });
    count += countOf(keys);
  }
  return found;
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
