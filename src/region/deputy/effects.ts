/** A deputy executes committed entries as the applier would, and has their effects written with the apply state. */
import { withoutFirst } from '../../base/short-list.ts';
import type { WriteCommand, WriteOp } from '../../codec/command.ts';
import { decodeRaftCommand, encodeApplyState } from '../../codec/raft-records.ts';
import { RecordError } from '../../codec/record.ts';
import { applyStateKey } from '../../engine/keyspace.ts';
import type { WriteBatch } from '../../env/engine.ts';
import type { Region } from '../../meta/region.ts';
import { type Entry, EntryType } from '../../raft/types.ts';
import { checkEpochAtApply } from '../epoch.ts';
import { advance, withCommit } from '../log/apply-state.ts';
import { WriteBuffer } from '../write/buffer.ts';
import { executeWrite } from '../write/execute.ts';
import { checkOpsInRegion } from '../write/operations.ts';
import type { Deputy, Slip } from './deputy.ts';
import { serveReads } from './reads.ts';

/** It reads nothing, so it need not see what is on its way to the disk. */
export const isBlind = (op: WriteOp): boolean => op.type === 'put' || op.type === 'delete';

/** Undefined for an entry that the applier has to see. */
export function blindWriteOf({ type, data }: Entry, region: Region): WriteCommand | undefined {
  if (type !== EntryType.Normal || data.length === 0) {
    return undefined;
  }
  try {
    const command = decodeRaftCommand(data, true);
    const isBlindWrite = command.type === 'write' && command.ops.every(isBlind);
    return isBlindWrite && (checkEpochAtApply(command, region) ?? checkOpsInRegion(command.ops, region)) === undefined
      ? command
      : undefined;
  } catch (error) {
    if (error instanceof RecordError) {
      return undefined;
    }
    throw error;
  }
}

/** Executes what is committed and durable here. If it meets something else than blind writes, the replica is called. */
export function executeCommitted(deputy: Deputy): void {
  const { ctx, regionId } = deputy;
  for (let slip = deputy.slips[0]; slip !== undefined && !deputy.isOver; slip = deputy.slips[0]) {
    if (slip.entry.index > Math.min(deputy.committed, deputy.stored)) {
      return;
    }
    const command = slip.command ?? blindWriteOf(slip.entry, deputy.region);
    if (command === undefined || ctx.failpoints.hit('apply::before-write', regionId)?.type === 'pause') {
      deputy.isStuck = true;
      ctx.router.wake(regionId);
      return;
    }
    deputy.slips = withoutFirst(deputy.slips);
    execute(deputy, slip, command);
  }
}

function execute(deputy: Deputy, { entry, proposal }: Slip, command: WriteCommand): void {
  const { ctx, applyState: before, waiting } = deputy;
  const { index, term } = entry;
  ctx.cluster.notePassed(command.stamp?.nowMs ?? 0);
  const writes = waiting?.writes ?? new WriteBuffer(ctx.engine);
  const { results, firstTs, maxTs } = executeWrite(command, writes, before.maxTs);
  const applyState = advance(withCommit(before, index, term), index, term, maxTs);
  if (waiting === undefined) {
    deputy.waiting = { writes, applyState };
    writeSoon(deputy);
  } else {
    waiting.applyState = applyState;
  }
  if (index - deputy.durable.appliedIndex > ctx.config.mergeMaxLogGap) {
    // A region does not merge while a replica has twice as many to apply.
    ctx.hurryWrites();
  }
  ctx.failpoints.hit('deputy::after-execute', deputy.regionId);
  proposal?.complete({ type: 'write-applied', results, firstTs });
}

/** One batch at a time: the next is asked for when it is durable. */
export function writeSoon(deputy: Deputy): void {
  if (deputy.flying === undefined && deputy.waiting !== undefined) {
    deputy.ctx.writeLazily(
      (batch) => fill(deputy, batch),
      () => onWritten(deputy),
    );
  }
}

function fill(deputy: Deputy, batch: WriteBatch): void {
  const { waiting } = deputy;
  if (waiting !== undefined && !deputy.isOver) {
    deputy.flying = waiting;
    deputy.waiting = undefined;
    waiting.writes.drainTo(batch);
    batch.put(applyStateKey(deputy.regionId), encodeApplyState(waiting.applyState));
  }
}

function onWritten(deputy: Deputy): void {
  const { flying } = deputy;
  if (flying !== undefined && !deputy.isOver) {
    const { writes, applyState } = flying;
    deputy.flying = undefined;
    deputy.durable = applyState;
    deputy.keysWritten += writes.count;
    deputy.keysDeleted += writes.deletes;
    deputy.bytesWritten += writes.bytes;
    writeSoon(deputy);
    serveReads(deputy);
  }
}
