/** Predicts which keys the execution of an entry reads. A wrong prediction costs only time. */
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import type { Executor } from '../changes/recorder.ts';
import { keysOfOp } from '../write/operations.ts';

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
