/**
 * The rules for applying a write entry, which the apply FSM and the fast path share. Both call `reasonToWait`, and then
 * `applyWrite` in the same turn if there is no reason. Otherwise the apply FSM waits. The fast path waits only for records,
 * and hands over for any other reason.
 * These are plain functions, because each nested generator would add about a tenth to the cost of a small entry.
 */
import type { KeyRange } from '../../base/key-range.ts';
import { NO_ITEMS } from '../../base/short-list.ts';
import { runSteps, type Steps } from '../../base/steps.ts';
import { MIB } from '../../base/units.ts';
import { standsForRemoval, type WriteCommand, type WriteOp } from '../../codec/command.ts';
import type { RegionError } from '../../codec/region-error.ts';
import type { NeededRecord } from '../../env/engine.ts';
import { isPartial, watchedUntilOf } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import type { Entry } from '../../raft/types.ts';
import { CommandKeys } from '../../storage/command-keys.ts';
import { areCold, countOf, type KeysRead, uncachedRecords } from '../../storage/read-ahead.ts';
import { ReplacedValues } from '../../storage/replaced-values.ts';
import { type Executor, executeObserved } from '../changes/recorder.ts';
import { isOutOfSpace } from '../maintenance/room.ts';
import type { EntryOutcome } from '../messages.ts';
import { copiesValues } from '../write/cost.ts';
import type { WriteResult } from '../write/execute.ts';
import { checkOpsInRegion, deletedRanges } from '../write/operations.ts';
import { checkEpochAtApply } from './admin-commands.ts';
import { isSmallTransaction, keysRead, NO_KEYS } from './keys-read.ts';
import type { Pipeline } from './pipeline.ts';
import { staleCommand } from '../refusal.ts';
import { committedIds } from '../write/recent-writes.ts';

/** An entry that replaces more is a large write. A region also waits for the disk when its unwritten entries have read more. */
const REPLACED_BYTES_MAX: number = 2 * MIB;
/** An entry with more keys is a large write. */
const ENTRY_KEYS_MAX = 2048;
/** Execution in steps would gain little for so few keys. */
const FEW_KEYS = 2;

export interface WriteExecutor extends Executor {
  readonly pipeline: Pipeline;
}

/** A write whose epoch and keys fit the region. {@link reasonToWait} stores here what it has read for the execution. */
export interface Write {
  readonly entry: Entry;
  readonly command: WriteCommand;
  /** The keys that the execution reads. */
  keys: KeysRead;
  /** It is set in a versioned region. */
  commandKeys: CommandKeys | undefined;
  replaced: ReplacedValues | undefined;
}

export type WaitReason =
  | { readonly type: 'failpoint' | 'earlier-entries' | 'disk-full' | 'large-write' }
  | { readonly type: 'uncached-records'; readonly records: readonly NeededRecord[] }
  | { readonly type: 'range-deletion'; readonly ranges: readonly KeyRange[] };

/** Returns the error with which all replicas refuse a write, because the region has changed since it was proposed. */
export const checkWrite = (command: WriteCommand, region: Region): RegionError | undefined =>
  checkEpochAtApply(command, region) ?? checkOpsInRegion(command.ops, region) ?? checkCommits(command, region);

/** A watch may have begun after the leader admitted a commit, and must not receive a transaction without its commit timestamp. */
const checkCommits = ({ stamp }: WriteCommand, { capture, versioning }: Region): RegionError | undefined =>
  stamp?.commits !== undefined &&
  stamp.commitTimestamps === undefined &&
  versioning === undefined &&
  watchedUntilOf(capture) > stamp.nowMs
    ? staleCommand()
    : undefined;

export function writeOf(entry: Entry, command: WriteCommand): Write {
  return { entry, command, keys: NO_KEYS, commandKeys: undefined, replaced: undefined };
}

/** Returns why a write cannot be applied in this turn. Call it again after each wait, because any condition may have changed. */
export function reasonToWait(executor: WriteExecutor, write: Write, isReadAhead: boolean): WaitReason | undefined {
  const { ctx, region, pipeline } = executor;
  if (ctx.failpoints.hit('apply::before-write', region.id)?.type === 'pause') {
    return { type: 'failpoint' };
  }
  // The recorder reads the recorded ranges from the engine, and an admin command of the pending batch may have added some.
  if ((pipeline.hasAdminResults && isPartial(region.capture)) || pipeline.readBytes > REPLACED_BYTES_MAX) {
    return { type: 'earlier-entries' };
  }
  write.keys = keysRead(executor, write.command);
  write.commandKeys ??= region.versioning && new CommandKeys();
  if (countOf(write.keys) > 0 && isOutOfSpace(region, ctx.cluster, ctx.storeId) && copiesValues(region)) {
    return { type: 'disk-full' };
  }
  return (isReadAhead ? undefined : reasonToReadAhead(executor, write)) ?? reasonToUsePages(executor, write);
}

/** Many cold reads could block the store beyond an election timeout, and the records of transactions cost less in one call. */
function reasonToReadAhead(executor: WriteExecutor, { command, keys, commandKeys }: Write): WaitReason | undefined {
  const isWanted = isSmallTransaction(command, keys) || areCold(executor.ctx.engine, keys);
  const records = isWanted ? uncachedOf(executor, keys, commandKeys) : NO_ITEMS;
  return records.length > 0 ? { type: 'uncached-records', records } : undefined;
}

export const uncachedOf = (
  { ctx, region, pipeline }: WriteExecutor,
  keys: KeysRead,
  commandKeys: CommandKeys | undefined = region.versioning && new CommandKeys(),
): readonly NeededRecord[] => uncachedRecords(ctx.engine, keys, commandKeys, pipeline);

/** Range deletions and large writes read their pages from the engine, so all earlier entries must be durable. */
function reasonToUsePages(executor: WriteExecutor, write: Write): WaitReason | undefined {
  const ranges = deletedRanges(write.command.ops);
  if (ranges.length === 0 && readReplaced(executor, write)) {
    return undefined;
  }
  if (!executor.pipeline.isDurable) {
    return { type: 'earlier-entries' };
  }
  return ranges.length > 0 ? { type: 'range-deletion', ranges } : { type: 'large-write' };
}

const changesValues = (op: WriteOp): boolean =>
  op.type !== 'txn' ||
  op.command.type === 'commit' ||
  op.command.type === 'resolve' ||
  (op.command.type === 'prewrite' && op.command.isOnePhase);

export const mayCopyValues = (region: Region, ops: readonly WriteOp[]): boolean =>
  (region.versioning ?? region.capture) !== undefined && ops.some(changesValues);

/** Reads the values that a write replaces, if their size matters. Returns false if the write is too large for one turn. */
function readReplaced(executor: Executor, write: Write): boolean {
  const { ctx, region } = executor;
  const { keys } = write;
  const { ops } = write.command;
  if (Math.max(ops.length, countOf(keys)) > ENTRY_KEYS_MAX) {
    return false;
  }
  if (countOf(keys) - keys.states.length <= FEW_KEYS || !mayCopyValues(region, ops)) {
    return true;
  }
  // A prewrite that only locks its keys does not read their values.
  const changed = ops.every(changesValues)
    ? keys
    : keysRead(executor, { ...write.command, ops: ops.filter(changesValues) });
  if (countOf(changed) - changed.states.length <= FEW_KEYS) {
    return true;
  }
  const replaced = new ReplacedValues(ctx.engine);
  write.replaced = replaced.load(changed.values, changed.expiries, REPLACED_BYTES_MAX) ? replaced : undefined;
  return write.replaced !== undefined;
}

/** Returns the steps that execute a write into the pending buffer. Call {@link finishWrite} after the last one. */
export function startWrite(executor: WriteExecutor, { command, commandKeys, replaced }: Write): Steps<WriteResult> {
  const { writes, applyState } = executor.pipeline;
  writes.replaced = replaced;
  writes.commandKeys = commandKeys;
  return executeObserved(executor, command, writes, applyState.maxRevision);
}

export function finishWrite({ ctx, region, pipeline }: WriteExecutor, write: Write, result: WriteResult): EntryOutcome {
  const { stamp } = write.command;
  const ids = stamp?.commits === undefined ? NO_ITEMS : committedIds(stamp, result);
  if (ids.length > 0) {
    pipeline.writes.addCommitIds(region.range.start, { revision: result.firstRevision, ids });
    // A leader that did not know the cluster time has stamped its entry with 0.
    ctx.meta.lastCommits.noteApplied(region.id, ctx.clock.monoMs(), stamp?.nowMs || Infinity);
  }
  if (
    region.versioning === undefined &&
    (pipeline.writes.hasFoundExpired || write.command.ops.some(standsForRemoval))
  ) {
    ctx.meta.plainExpiries.note(region.id, stamp?.nowMs || (ctx.cluster.passedMs() ?? 0));
  }
  pipeline.writes.hasFoundExpired = false;
  pipeline.writes.replaced = undefined;
  pipeline.writes.commandKeys = undefined;
  pipeline.advance(write.entry, result.maxRevision);
  ctx.recentWrites.note(write.command, result);
  return { type: 'write-applied', results: result.results, firstRevision: result.firstRevision };
}

export const applyWrite = (executor: WriteExecutor, write: Write): EntryOutcome =>
  finishWrite(executor, write, runSteps(startWrite(executor, write)));
