/**
 * Executes BatchSplit: the descriptors of all parts and the apply states of the children in one batch, and the claim on the
 * children that this store creates.
 */
import { assert } from '../../base/assert.ts';
import type { AdminCommand } from '../../codec/command.ts';
import { isPartial } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import { nextRevision, revisionBits } from '../../meta/revision.ts';
import { raftStates } from '../../storage/raft-log.ts';
import { applyStates, putNormal, regionStates } from '../../storage/region-records.ts';
import { type AdminResult, type AdminInput, applied, committed, refusedBy } from '../apply/admin-execution.ts';
import { type Applying, durable } from '../apply/waits.ts';
import { splitHistory } from '../changes/boundary.ts';
import type { StoreContext } from '../context.ts';
import { initialApplyState } from '../log/storage.ts';
import { putRedirect } from '../redirect/records.ts';
import { splitRegion } from './split-region.ts';
import { handFenceOn } from '../consistency/fence-record.ts';

/**
 * Decides which children this store creates. A child's peer may already exist here, created by a message of a
 * store that split earlier, or may even have been removed and added again. Memory is asked before disk, because a
 * destroy that runs concurrently writes its tombstone while it still holds the slot in memory.
 */
function claimChildren(ctx: StoreContext, parent: Region, myPeerId: number, children: readonly Region[]): Set<number> {
  const position = parent.peers.findIndex((peer) => peer.id === myPeerId);
  assert(position >= 0, 'a split is applied by a peer that is not a member', { region: parent.id, myPeerId });
  const skipped = new Set<number>();
  const replacing = new Set<number>();
  for (const child of children) {
    const { id: childPeerId } = child.peers[position] as Region['peers'][number];
    const pending = ctx.claims.of(child.id);
    if (pending === undefined) {
      ctx.claims.forSplit(child.id, childPeerId);
    } else if (pending.peerId === childPeerId && !pending.isSplitting && pending.hasSnapshot !== true) {
      ctx.claims.forSplit(child.id, childPeerId);
      replacing.add(child.id);
    } else {
      ctx.log.warn(
        { region: parent.id, child: child.id, pending: pending.peerId },
        'split skips a child that is being created',
      );
      skipped.add(child.id);
    }
  }
  for (const child of children) {
    if (skipped.has(child.id)) {
      continue;
    }
    const existing = regionStates.read(ctx.engine, child.id);
    if (existing === undefined) {
      const { id: childPeerId } = child.peers[position] as Region['peers'][number];
      const promised = raftStates.read(ctx.engine, child.id)?.peerId ?? 0;
      if (promised > childPeerId) {
        // Removed here and added again, which this store learned before it died: the newer replica waits for its data.
        ctx.claims.release(child.id);
        ctx.log.warn({ region: parent.id, child: child.id, promised }, 'split skips a child that was replaced');
        skipped.add(child.id);
      }
      continue;
    }
    if (replacing.has(child.id)) {
      ctx.abort(`region ${child.id} has a record although its uninitialized peer was still waiting to be replaced`);
    }
    ctx.claims.release(child.id);
    ctx.log.warn(
      { region: parent.id, child: child.id, state: existing.state },
      'split skips a child that existed before',
    );
    skipped.add(child.id);
  }
  return skipped;
}

export function* execSplit(
  input: AdminInput,
  command: Extract<AdminCommand, { type: 'batch-split' }>,
): Applying<AdminResult> {
  const split = splitRegion(input.region, command.children);
  if (split.type === 'refused') {
    return refusedBy(split.refusal);
  }
  // The children inherit the recorded ranges, which are read from the engine.
  if (isPartial(input.region.capture)) {
    yield* durable(input);
  }
  const { ctx, batch } = input;
  const sketched = split.regions.filter((region) => region.id !== input.region.id);
  const skipped = claimChildren(ctx, input.region, input.peerId, sketched);
  const revision = nextRevision(input.applyState.maxRevision, input.stamp?.nowMs);
  const regions = splitHistory(
    input,
    input.region,
    split.regions,
    revisionBits(revision),
    ({ id }) => !skipped.has(id),
  );
  const derived = regions.at(-1) as Region;
  const children = regions.slice(0, -1);
  // One batch: a crash before it repeats the whole command, one after it finds all parts.
  putNormal(batch, derived);
  putRedirect(batch, input.region, derived.id);
  const cleanTasks: number[] = [];
  for (const child of children) {
    if (skipped.has(child.id)) {
      cleanTasks.push(ctx.workers.addCleanTask(batch, child.range));
      continue;
    }
    putNormal(batch, child);
    handFenceOn(input, input.region, child);
    applyStates.put(batch, child.id, initialApplyState(revision));
  }
  return applied(input, {
    ...committed(input, revision),
    region: derived,
    regions,
    cleanTasks,
    result: { type: 'split', derived, regions, skipped },
  });
}
