/**
 * Executes PrepareMerge, CommitMerge and RollbackMerge: the records of the regions in one batch with everything before them.
 * Every replica comes to the same result, from entry and disk alone.
 */
import { assert } from '../../base/assert.ts';
import type { AdminCommand } from '../../codec/command.ts';
import type { MergeState } from '../../codec/store-record.ts';
import { laterRevision, nextRevision, revisionBits } from '../../meta/revision.ts';
import { type Region, regionsEqual } from '../../meta/region.ts';
import { applyStates, putNormal, putRegion, regionStates } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied, committed, refusedBy } from '../apply/admin-execution.ts';
import { type Applying, durable, message } from '../apply/waits.ts';
import { mergeHistory } from '../changes/boundary.ts';
import { putRedirect } from '../redirect/records.ts';
import { askToCatchUp } from './catch-up.ts';
import { beforePrepare, extendByMerge, prepareMergeRegion, rollbackMergeRegion } from './descriptors.ts';
import { handFenceOn } from '../consistency/fence-record.ts';

type CommitMerge = Extract<AdminCommand, { type: 'commit-merge' }>;

/** The source is frozen. */
export function execPrepareMerge(
  input: AdminInput,
  command: Extract<AdminCommand, { type: 'prepare-merge' }>,
): AdminResult {
  const { ctx, applyState, batch, entry } = input;
  const firstIndex = applyState.truncatedIndex + 1;
  if (command.minIndex < firstIndex) {
    return ctx.abort(
      `region ${input.region.id} compacted its log up to ${applyState.truncatedIndex}, but a merge needs entries from ${command.minIndex}`,
    );
  }
  assert(!input.isMerging, 'PrepareMerge passed its epoch check while merging', { region: input.region.id });
  assert(
    command.minIndex <= entry.index && command.target.id !== input.region.id,
    'PrepareMerge has no valid gap or target',
    {
      region: input.region.id,
      minIndex: command.minIndex,
      target: command.target.id,
    },
  );
  const region = prepareMergeRegion(input.region);
  const revision = nextRevision(applyState.maxRevision, input.stamp?.nowMs);
  const state: MergeState = {
    minIndex: command.minIndex,
    target: command.target,
    commit: entry.index,
    maxRevision: revision,
  };
  putRegion(batch, { state: 'merging', region, mergeState: state });
  return applied(input, {
    ...committed(input, revision),
    region,
    isMerging: true,
    result: { type: 'prepare-merge', region, state },
  });
}

/** The target takes the source's range over, once the source on this store is complete. */
export function* execCommitMerge(input: AdminInput, command: CommitMerge): Applying<AdminResult> {
  const { ctx, region: target } = input;
  const { source, commit, entries } = command;
  const extended = extendByMerge(target, source);
  if (extended.type === 'refused') {
    return refusedBy(extended.refusal);
  }
  assert(!input.isMerging, 'CommitMerge passed its epoch check on a frozen target', { region: target.id });
  assert(
    entries.every(({ index }, i) => index === commit - entries.length + 1 + i),
    'the entries of CommitMerge do not lead up to PrepareMerge',
    { source: source.id, commit, first: entries[0]?.index, count: entries.length },
  );
  yield* durable(input);
  askToCatchUp(ctx, { targetId: target.id, source, commit, entries });
  const { sourceId } = yield* message('released');
  if (sourceId !== source.id) {
    return ctx.abort(`region ${target.id} waits for source ${source.id}, but source ${sourceId} released it`);
  }
  return absorbSource(input, command, extended.region);
}

/** The applier of the source has stopped, so its records on disk are final. */
function absorbSource(input: AdminInput, command: CommitMerge, extended: Region): AdminResult {
  const { ctx, batch, region: target } = input;
  const { source, commit } = command;
  const state = regionStates.read(ctx.engine, source.id);
  if (state?.state !== 'merging' || state.mergeState?.commit !== commit || !regionsEqual(state.region, source)) {
    return ctx.abort(
      `source ${source.id} of a merge into region ${target.id} is not in the state the merge was decided on`,
    );
  }
  // Nothing after PrepareMerge moves the source's timestamps, so they are the same wherever the merge is applied.
  const sourceMaxRevision = applyStates.read(ctx.engine, source.id)?.maxRevision;
  if (sourceMaxRevision !== command.sourceMaxRevision) {
    return ctx.abort(
      `source ${source.id} has committed up to ${sourceMaxRevision}, but its merge into region ${target.id} was decided at ${command.sourceMaxRevision}`,
    );
  }
  // One batch: the target owns the source's keys exactly when the source is gone. The tombstone names the target as it
  // was before: whoever asks later what became of the source compares epochs with that.
  const revision = nextRevision(laterRevision(input.applyState.maxRevision, sourceMaxRevision), input.stamp?.nowMs);
  handFenceOn(input, source, target);
  const region = mergeHistory(input, target, source, extended, revisionBits(revision));
  putNormal(batch, region);
  for (const before of [target, source, beforePrepare(source)]) {
    putRedirect(batch, before, target.id);
  }
  putRegion(batch, {
    state: 'tombstone',
    region: source,
    mergeState: { ...state.mergeState, target },
  });
  return applied(input, {
    ...committed(input, revision),
    region,
    result: { type: 'commit-merge', index: input.entry.index, region, source },
  });
}

/** The source goes on as if nothing had been. */
export function* execRollbackMerge(
  input: AdminInput,
  command: Extract<AdminCommand, { type: 'rollback-merge' }>,
): Applying<AdminResult> {
  yield* durable(input);
  const { ctx, batch } = input;
  const state = regionStates.read(ctx.engine, input.region.id);
  if (state?.state !== 'merging' || state.mergeState?.commit !== command.commit || !input.isMerging) {
    return ctx.abort(`region ${input.region.id} rolls back the merge at ${command.commit} without being in it`);
  }
  const region = rollbackMergeRegion(input.region);
  putNormal(batch, region);
  for (const before of [input.region, beforePrepare(input.region)]) {
    putRedirect(batch, before, region.id);
  }
  return applied(input, {
    ...committed(input, nextRevision(input.applyState.maxRevision, input.stamp?.nowMs)),
    region,
    isMerging: false,
    result: { type: 'rollback-merge', region, commit: command.commit },
  });
}
