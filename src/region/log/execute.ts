/** Executes CompactLog. */
import type { AdminCommand } from '../../codec/command.ts';
import { type AdminResult, type AdminInput, applied, refusedBy } from '../apply/admin-execution.ts';
import { truncate } from './apply-state.ts';

export function execCompactLog(
  input: AdminInput,
  command: Extract<AdminCommand, { type: 'compact-log' }>,
): AdminResult {
  const { applyState } = input;
  if (input.isMerging || command.index <= applyState.truncatedIndex + 1) {
    // While merging the entries from minIndex on must stay: CommitMerge may have to carry them.
    return applied(input, {});
  }
  if (command.index > applyState.appliedIndex || command.term === 0) {
    return refusedBy({
      code: 'CompactBeyondApplied',
      message: `cannot compact the log up to ${command.index} (term ${command.term}), applied is ${applyState.appliedIndex}`,
    });
  }
  return applied(input, {
    applyState: truncate(applyState, command.index, command.term),
    result: { type: 'compact-log', truncatedIndex: command.index, truncatedTerm: command.term },
  });
}
