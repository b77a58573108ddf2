/** The fast path executes committed entries as the apply FSM would, and writes their effects together with the apply state. */
import { withoutFirst } from '../../base/short-list.ts';
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import { decodeRaftCommand } from '../../codec/raft-records.ts';
import { RecordError } from '../../codec/record.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { revisionBits } from '../../meta/revision.ts';
import { type Entry, EntryType } from '../../raft/types.ts';
import { applyStates } from '../../storage/region-records.ts';
import { advance, withCommit } from '../log/apply-state.ts';
import type { FastPath, PendingEntry } from './fast-path.ts';
import { serveReads } from './reads.ts';
import {
  applyWrite,
  type Buffers,
  checkWrite,
  reasonToWait,
  type Write,
  type WriteExecutor,
  writeOf,
} from '../apply/write-entry.ts';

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

/** Executes the entries that are committed and durable here. Any entry that is not a simple write, or that would wait for the disk, causes a hand-over. */
export function executeCommitted(path: FastPath): void {
  const { ctx, regionId } = path;
  for (let next = path.pending[0]; next !== undefined && !path.isOver; next = path.pending[0]) {
    if (next.entry.index > Math.min(path.raft.committed, path.raft.stored)) {
      return;
    }
    const command = next.command ?? simpleWriteOf(next.entry, path.region);
    const write = command && writeOf(next.entry, command);
    const executor = executorOf(path);
    if (write === undefined || reasonToWait(executor, write, 0) !== undefined) {
      path.isStuck = true;
      ctx.router.wake(regionId);
      return;
    }
    path.pending = withoutFirst(path.pending);
    execute(path, next, executor, write);
  }
}

function executorOf(path: FastPath): WriteExecutor {
  const { ctx, region, recording, applyState } = path;
  const writes = path.waiting?.writes ?? path.newBuffer();
  const touches = (key: Uint8Array): boolean => path.unwritten.some((each) => each.touches([key]));
  const isDurable = applyState === path.durable;
  const pipeline: Buffers = {
    writes,
    applyState,
    readBytes: writes.readBytes,
    hasAdminResults: false,
    isDurable,
    touches,
    advance: ({ index, term }, maxRevision = applyState.maxRevision) => {
      pipeline.applyState = advance(withCommit(applyState, index, term), index, term, maxRevision);
    },
  };
  return { ctx, region, recording, pipeline };
}

function execute(path: FastPath, { entry, proposal }: PendingEntry, executor: WriteExecutor, write: Write): void {
  const { ctx, applyState: before, waiting } = path;
  const { index } = entry;
  ctx.cluster.notePassed(write.command.stamp?.nowMs ?? 0);
  const { writes } = executor.pipeline;
  const outcome = applyWrite(executor, write);
  const changes = path.recording?.takeUnpublished();
  const { applyState } = executor.pipeline;
  if (waiting === undefined) {
    path.waiting = { writes, applyState };
    writeSoon(path);
  } else {
    waiting.applyState = applyState;
  }
  if (index - path.durable.appliedIndex > ctx.config.mergeMaxLogGap) {
    // A region cannot merge while one of its replicas has twice this many entries to apply.
    ctx.hurryWrites();
  }
  ctx.failpoints.hit('deputy::after-execute', path.regionId);
  proposal?.complete(outcome);
  if (changes !== undefined) {
    ctx.meta.feeds.publish(path.regionId, {
      sinceTs: revisionBits(before.maxRevision),
      throughTs: revisionBits(applyState.maxRevision),
      changes,
    });
  }
}

/** Only one batch is written at a time. The next one is requested when the previous one is durable. */
export function writeSoon(path: FastPath): void {
  if (path.writing === undefined && path.waiting !== undefined) {
    path.ctx.writeLazily(
      (batch) => fill(path, batch),
      () => onWritten(path),
    );
  }
}

function fill(path: FastPath, batch: WriteBatch): void {
  const { waiting } = path;
  if (waiting !== undefined && !path.isOver) {
    path.writing = waiting;
    path.waiting = undefined;
    waiting.writes.drainTo(batch);
    applyStates.put(batch, path.regionId, waiting.applyState);
  }
}

function onWritten(path: FastPath): void {
  const { writing } = path;
  if (writing !== undefined && !path.isOver) {
    const { writes, applyState } = writing;
    path.writing = undefined;
    path.durable = applyState;
    path.keysWritten += writes.count;
    path.keysDeleted += writes.deletes;
    path.bytesWritten += writes.bytes;
    writeSoon(path);
    serveReads(path);
  }
}
