/** What a replica does with the results of applied entries: they arrive after their batch is durable, in log order. */
import { unreachable } from '../base/assert.ts';
import { concernsReaders } from './changes/feeds.ts';
import { onChangePeerApplied } from './membership/change.ts';
import { onSplitApplied } from './split/propose.ts';
import { onHashComputed, onHashVerified } from './consistency/compare.ts';
import { onCaptureApplied } from './changes/capture.ts';
import { onHistoryDropped } from './changes/retention.ts';
import { onMaintenanceApplied } from './maintenance/change.ts';
import { onCommitMergeApplied } from './merge/commit.ts';
import { onPrepareMergeApplied } from './merge/prepare.ts';
import { onRollbackMergeApplied } from './merge/rollback.ts';
import type { ApplyResult, ExecResult } from './messages.ts';
import { acknowledgeApplied } from './handle-ready.ts';
import { evictCache } from './log/evict.ts';
import { onCompactLogApplied } from './log/compaction.ts';
import { retryHeld } from './retry-held.ts';
import { countWritten } from './report/heartbeat.ts';
import type { Replica } from './replica.ts';
import { attendReload, noteReread } from './maintenance/duties.ts';
import { onVersioningApplied } from './txn/switching.ts';
import { applyRenewals } from './freshness/freshness.ts';

export function onApplied(replica: Replica, result: ApplyResult): void {
  const { life } = replica.ending;
  if (result.peerId !== replica.peer.id || life.type === 'destroying' || life.type === 'dead') {
    return;
  }
  if (result.applyState.appliedIndex < replica.appliedIndex) {
    // A hash that was still being computed when a snapshot replaced the data that it is of.
    return;
  }
  if (life.type === 'removing') {
    // What apply did before it stopped is on disk: a child born from a split lives on its own, and only the range this
    // replica still has may be cleaned. Once apply has stopped nothing may come back into the store map.
    if (!life.applyStopped) {
      const firstIndex = replica.storage.firstIndex();
      replica.storage.applyState = result.applyState;
      for (const exec of result.results) {
        onExecResult(replica, exec, firstIndex);
      }
    }
    return;
  }
  const truncatedBefore = replica.storage.applyState.truncatedIndex;
  // As it was before a CompactLog in this very batch: a membership change below that is still news to the core.
  const firstIndex = replica.storage.firstIndex();
  replica.storage.applyState = result.applyState;
  countWritten(replica, result.keysWritten, result.bytesWritten);
  replica.size.noteWritten(result.bytesWritten, result.keysDeleted, result.keysWritten);
  for (const exec of result.results) {
    onExecResult(replica, exec, firstIndex);
  }
  if (result.results.some(concernsReaders)) {
    // Whoever reads the history of the region may find its end there, or the region elsewhere.
    replica.ctx.meta.feeds.wake(replica.regionId);
  }
  if (result.applyState.truncatedIndex > truncatedBefore) {
    onCompactLogApplied(replica, result.applyState.truncatedIndex);
  }
  replica.epochChecker?.applied(replica.appliedIndex);
  acknowledgeApplied(replica);
  evictCache(replica);
  retryHeld(replica);
  if (result.results.length > 0) {
    attendReload(replica);
  }
}

function onExecResult(replica: Replica, exec: ExecResult, firstIndex: number): void {
  applyRenewals(replica, replica.appliedIndex);
  switch (exec.type) {
    case 'change-peer':
      onChangePeerApplied(replica, exec.index, exec.confChange, exec.region, exec.applied, firstIndex);
      return;
    case 'split':
      onSplitApplied(replica, exec.derived, exec.regions, exec.skipped);
      return;
    case 'prepare-merge':
      onPrepareMergeApplied(replica, exec.region, exec.state);
      return;
    case 'commit-merge':
      onCommitMergeApplied(replica, exec.region, exec.source);
      return;
    case 'rollback-merge':
      onRollbackMergeApplied(replica, exec.region);
      return;
    case 'compact-log':
      return;
    case 'set-maintenance':
      onMaintenanceApplied(replica, exec.region);
      return;
    case 'set-versioning':
      onVersioningApplied(replica, exec.region, exec.isQuick);
      return;
    case 'set-capture':
      onCaptureApplied(replica, exec.region);
      return;
    case 'drop-history':
      onHistoryDropped(replica, exec.region, exec.dropped, exec.shortened);
      return;
    case 'compute-hash':
      noteReread(replica, exec.read);
      onHashComputed(replica, exec.index, exec.hash, exec.read);
      return;
    case 'verify-hash':
      onHashVerified(replica, exec.index, exec.matched, exec.isUnclear);
      return;
    default:
      unreachable(exec);
  }
}
