/** The fast path executes committed entries with the rules and the pipeline of the apply FSM. */
import { withoutFirst } from '../../base/short-list.ts';
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import { RecordError } from '../../codec/record.ts';
import type { Region } from '../../meta/region.ts';
import { type Entry, EntryType } from '../../raft/types.ts';
import type { WriteBuffer } from '../../storage/values.ts';
import { withCommit } from '../log/apply-state.ts';
import type { FastPath, PendingEntry } from './fast-path.ts';
import { serveReads } from './reads.ts';
import { applyWrite, checkWrite, reasonToWait, type Write, writeOf } from '../apply/write-entry.ts';

/** Puts, deletes and their conditions. The buffer lets a condition see the writes that are not durable yet. */
export const isSimple = (op: WriteOp): boolean => op.type === 'put' || op.type === 'delete' || op.type === 'check';

/** Decodes an entry that consists of simple writes. Returns undefined for an entry that needs the apply FSM. */
export function simpleWriteOf({ type, data }: Entry, region: Region): WriteCommand | undefined {
  if (type !== EntryType.Normal || data.length === 0) {
    return undefined;
  }
  try {
    const command = decodeRaftCommand(data, true);
    const isSimpleWrite = command.type === 'write' && command.ops.every(isSimple);
    return isSimpleWrite && checkWrite(command, region) === undefined ? command : undefined;
  } catch (error) {
    if (error instanceof RecordError) {
      return undefined;
    }
    throw error;
  }
}

/** Executes the entries that are committed and durable here. One that is not a simple write, or must wait, causes a hand-over. */
export function executeCommitted(path: FastPath): void {
  for (let next = path.pending[0]; next !== undefined && !path.isOver; next = path.pending[0]) {
    if (next.entry.index > Math.min(path.raft.committed, path.raft.stored)) {
      return;
    }
    const command = next.command ?? simpleWriteOf(next.entry, path.region);
    const write = command && writeOf(next.entry, command);
    if (write === undefined || reasonToWait(path, write, 0) !== undefined) {
      path.isStuck = true;
      path.ctx.router.wake(path.regionId);
      return;
    }
    path.pending = withoutFirst(path.pending);
    execute(path, write, next);
  }
}

function execute(path: FastPath, write: Write, { entry, proposal }: PendingEntry): void {
  const { ctx, pipeline } = path;
  ctx.cluster.notePassed(write.command.stamp?.nowMs ?? 0);
  pipeline.applyState = withCommit(pipeline.applyState, entry.index, entry.term);
  const outcome = applyWrite(path, write);
  if (proposal !== undefined) {
    pipeline.addAnswer(proposal, outcome);
  }
  ctx.failpoints.hit('deputy::after-execute', path.regionId);
  pipeline.submitPlain(path.recording);
  if (entry.index - pipeline.durable.appliedIndex > ctx.config.mergeMaxLogGap) {
    // A region cannot merge while one of its replicas has twice this many entries to apply.
    ctx.hurryWrites();
  }
}

export function onDurable(path: FastPath, writes: WriteBuffer): void {
  path.keysWritten += writes.count;
  path.keysDeleted += writes.deletes;
  path.bytesWritten += writes.bytes;
  serveReads(path);
}
