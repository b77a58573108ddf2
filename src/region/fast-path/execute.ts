/** The fast path executes committed entries with the rules and the pipeline of the apply FSM. */
import { withoutFirst } from '../../base/short-list.ts';
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import { RecordError } from '../../codec/record.ts';
import type { Region } from '../../meta/region.ts';
import { type Entry, EntryType } from '../../raft/types.ts';
import type { WriteBuffer } from '../../storage/values.ts';
import { EntryReads } from '../jobs/entry-reads.ts';
import { withCommit } from '../log/apply-state.ts';
import type { FastPath, PendingEntry } from './fast-path.ts';
import { serveReads } from './reads.ts';
import { keysRead } from '../apply/keys-read.ts';
import { applyWrite, checkWrite, reasonToWait, uncachedOf, type Write, writeOf } from '../apply/write-entry.ts';

/** Puts, deletes, increments and their conditions. The buffer lets a condition see the writes that are not durable yet. */
export const isSimple = (op: WriteOp): boolean =>
  op.type === 'put' || op.type === 'delete' || op.type === 'check' || op.type === 'increment';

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

const commandOf = (path: FastPath, pending: PendingEntry): WriteCommand | undefined =>
  (pending.command ??= simpleWriteOf(pending.entry, path.region));

const isExecutable = ({ raft }: FastPath, { entry }: PendingEntry): boolean =>
  entry.index <= Math.min(raft.committed, raft.stored);

/** Starts to read the records of the pending entries. A read that begins at the append has usually ended at the commit. */
export function readPendingAhead(path: FastPath): void {
  const { ctx } = path;
  const startedIndex = path.entryReads?.startedIndex ?? 0;
  const records = path.pending.flatMap((pending) => {
    const command = pending.entry.index > startedIndex ? commandOf(path, pending) : undefined;
    return command === undefined ? [] : uncachedOf(path, keysRead(path, command));
  });
  if (records.length === 0) {
    return;
  }
  (path.entryReads ??= new EntryReads()).start(ctx.engine, records, path.raft.last, () => {
    if (!path.isOver && path.pending.some((pending) => isExecutable(path, pending))) {
      ctx.router.toReplica(path.regionId, { type: 'records-read' });
    }
  });
}

/** Executes the entries that are committed and durable here. One that is not a simple write, or must wait for more than its records, causes a hand-over. */
export function executeCommitted(path: FastPath): void {
  for (let next = path.pending[0]; next !== undefined && !path.isOver; next = path.pending[0]) {
    const isReadAhead = next.entry.index <= (path.entryReads?.endedIndex ?? 0);
    if (!isExecutable(path, next) || (!isReadAhead && next.entry.index <= (path.entryReads?.startedIndex ?? 0))) {
      return;
    }
    const command = commandOf(path, next);
    const write = command && writeOf(next.entry, command);
    const reason = write && reasonToWait(path, write, isReadAhead);
    if (reason?.type === 'uncached-records') {
      readPendingAhead(path);
      return;
    }
    if (write === undefined || reason !== undefined) {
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
