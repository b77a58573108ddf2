/** Brings a stored change summary up to date from the entries of the Raft log that were applied after it was stored. */
import { runSteps } from '../../base/steps.ts';
import type { WriteCommand, LoggedOp } from '../../codec/command.ts';
import type { Engine } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { asRevision, nextRevision } from '../../meta/revision.ts';
import { readEntry } from '../../storage/raft-log.ts';
import { checkEpochAtApply } from '../apply/admin-commands.ts';
import { decodePayload } from '../apply/payload.ts';
import type { WriteTarget } from '../../storage/values.ts';
import { executeWrite } from '../write/execute.ts';
import { checkOpsInRegion, keysOfOp } from '../write/operations.ts';
import type { LogSpan } from './summaries.ts';

/** The log does not say whether a condition held, so every key that an operation names counts as written. */
function asWrites(op: LoggedOp): readonly LoggedOp[] {
  if (op.type === 'delete-range') {
    return [op];
  }
  const mayChange = op.type !== 'txn' || ['prewrite', 'commit', 'resolve'].includes(op.command.type);
  return mayChange ? keysOfOp(op).map((key) => ({ type: 'delete', key })) : [];
}

function withPlainWrites(command: WriteCommand): WriteCommand {
  const { stamp } = command;
  const writes = command.ops.map(asWrites);
  let at = 0;
  const requests = stamp?.requests.map((count) => writes.slice(at, (at += count)).flat().length) ?? [];
  return { ...command, ops: writes.flat(), ...(stamp && { stamp: { nowMs: stamp.nowMs, requests } }) };
}

/**
 * Passes the keys of the writes to `target`, with their revisions. Admin commands in this span were refused, changed
 * only the members or were SetCapture, because any other would have stored the summary.
 */
export function replayLog(engine: Engine, region: Region, span: LogSpan, target: WriteTarget): void {
  let maxRevision = asRevision(span.throughTs);
  for (let index = span.index + 1; index <= span.lastIndex; index++) {
    const entry = readEntry(engine, region.id, index);
    if (entry === undefined) {
      return;
    }
    const payload = decodePayload(entry);
    const command = payload.type === 'command' ? payload.command : undefined;
    if (command === undefined || checkEpochAtApply(command, region) !== undefined) {
      continue;
    }
    if (command.type === 'write' && checkOpsInRegion(command.ops, region) === undefined) {
      ({ maxRevision } = runSteps(executeWrite(withPlainWrites(command), target, maxRevision)));
    } else if (command.type === 'admin' && command.command.type === 'set-capture') {
      maxRevision = nextRevision(maxRevision, command.stamp?.nowMs);
      target.beginCommit?.(maxRevision);
    }
  }
}
