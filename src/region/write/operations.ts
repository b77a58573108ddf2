/** What can be said of the operations of a write without executing them. */
import { isEmptyRange, rangeContains, rangeCovers, type KeyRange } from '../../base/key-range.ts';
import type { WriteOp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { Region } from '../../meta/region.ts';
import { keyNotInRegion } from '../refusal.ts';
import { keysOfCommand, type Mutation, type TxnCommand } from '../../codec/txn-command.ts';
import { NO_ITEMS, withItem } from '../../base/short-list.ts';

/** Returns the single keys that an operation reads or writes. A range deletion has none. */
export function keysOfOp(op: WriteOp): readonly Uint8Array[] {
  if (op.type === 'delete-range') {
    return NO_ITEMS;
  }
  return op.type === 'txn' ? keysOfCommand(op.command) : [op.key];
}

const addKeyBytes = (sum: number, key: Uint8Array): number => sum + key.length + 16;
const keyBytes = (keys: readonly Uint8Array[]): number => keys.reduce(addKeyBytes, 0);
const addMutationBytes = (sum: number, { key, value }: Mutation): number => addKeyBytes(sum, key) + value.length;

function commandBytes(command: TxnCommand): number {
  if (command.type === 'prewrite') {
    const { primary, mutations, reads, secondaries } = command;
    return primary.length + mutations.reduce(addMutationBytes, 0) + keyBytes(reads) + keyBytes(secondaries);
  }
  const bytes = keyBytes(keysOfCommand(command));
  return command.type === 'pessimistic-lock' ? bytes + command.primary.length + keyBytes(command.absentKeys) : bytes;
}

/** About what an operation adds to an entry. */
export function opBytes(op: WriteOp): number {
  switch (op.type) {
    case 'put':
      return op.key.length + op.value.length + 16;
    case 'compare-and-swap':
      return op.key.length + op.value.length + (op.expected?.length ?? 0) + 32;
    case 'delete-range':
      return op.range.start.length + op.range.end.length + 16;
    case 'check':
      return op.key.length + (op.expects.type === 'value' ? op.expects.value.length : 0) + 32;
    case 'increment':
    case 'touch':
      return op.key.length + 32;
    case 'delete':
    case 'expire':
      return op.key.length + 16;
    case 'txn':
      return commandBytes(op.command) + 64;
  }
}

/**
 * Key and values of a write that stores one value, perhaps on a condition; undefined for other writes. Limits go by this,
 * so that whatever could be stored can be stored again on a condition, as a restore does it.
 */
export function singleValueBytes(ops: readonly WriteOp[]): number | undefined {
  const [first] = ops;
  const last = ops.at(-1);
  if (first?.type === 'txn' && first.command.type === 'prewrite') {
    const { mutations, reads, secondaries } = first.command;
    const [only] = mutations;
    return only && mutations.length + reads.length + secondaries.length === 1
      ? only.key.length + only.value.length
      : undefined;
  }
  const isGuarded = ops.length === 2 && first?.type === 'check' && first.expects.type !== 'value';
  if (last?.type === 'put' && (ops.length === 1 || isGuarded)) {
    return last.key.length + last.value.length;
  }
  return last?.type === 'compare-and-swap' && ops.length === 1
    ? last.key.length + last.value.length + (last.expected?.length ?? 0)
    : undefined;
}

const firstOutside = (range: KeyRange, keys: readonly Uint8Array[]): Uint8Array | undefined =>
  keys.find((key) => !rangeContains(range, key));

/** The first key or range that the region does not own; undefined if it owns all. */
export function checkOpsInRegion(ops: readonly WriteOp[], region: Region): RegionError | undefined {
  const { range } = region;
  for (let i = 0; i < ops.length; i++) {
    const op = ops[i] as WriteOp;
    if (op.type === 'delete-range') {
      if (!rangeCovers(range, op.range)) {
        return keyNotInRegion(op.range.start, region);
      }
    } else if (op.type === 'txn') {
      const outside = firstOutside(range, keysOfCommand(op.command));
      if (outside !== undefined) {
        return keyNotInRegion(outside, region);
      }
    } else if (!rangeContains(range, op.key)) {
      return keyNotInRegion(op.key, region);
    }
  }
  return undefined;
}

const withDeletedRange = (ranges: readonly KeyRange[], op: WriteOp): readonly KeyRange[] =>
  op.type === 'delete-range' && !isEmptyRange(op.range) ? withItem(ranges, op.range) : ranges;

/** The ranges that the entry deletes, without empty ones. */
export const deletedRanges = (ops: readonly WriteOp[]): readonly KeyRange[] => ops.reduce(withDeletedRange, NO_ITEMS);

const addOpBytes = (sum: number, op: WriteOp): number => sum + opBytes(op);

export const opsBytes = (ops: readonly WriteOp[]): number => ops.reduce(addOpBytes, 0);
