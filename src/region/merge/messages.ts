/**
 * Two neighbouring regions become one: the **source** disappears, the **target** takes its keys over. Read this file first.
 *
 * Both are Raft groups with logs of their own, and live on the same stores. The target's log gets a point, CommitMerge, at
 * which every replica takes over the source on its own store, in one batch. Until then that source must have applied all
 * it ever will. What happens on each store, at its own pace:
 *
 * ```text
 *  source replica           source applier           target replica           target applier
 *   │ PrepareMerge (prepare.ts) │                       │                        │
 *   │ ── apply ────────────────▶│ state merging on disk │                        │
 *   │◀───────────────── applied │                       │                        │
 *   │ frozen; looks at the target again and again (schedule.ts)                  │
 *   │ ── propose-commit-merge ─────────────────────────▶│ if it leads: CommitMerge (commit.ts)
 *   │                           │                       │ ── apply ─────────────▶│ first pass: waits
 *   │◀───────────────────────────────────────────────────────────── catch-up-logs │
 *   │ completes its log, applies up to PrepareMerge (catch-up.ts)                │
 *   │ ── release-target ───────▶│ flushes, stops        │                        │
 *   │                           ✝ ── released ──────────────────────────────────▶│ second pass: one batch
 *   │                                                   │◀─────────────── applied │ (execute.ts)
 *   │◀───────────────────────────────────── merge-result │ owns the range         │
 *   ✝ gone, its data stay
 * ```
 *
 * If the target changes before CommitMerge takes effect, a quorum of the source's voters sees that and rolls back
 * (rollback.ts). A store that was away for long gets a snapshot of the target, which takes its source along
 * (`snapshot/accept.ts`). `docs/internals/merge.md` explains why this is safe.
 */
import type { RegionId } from '../../base/ids.ts';
import type { AdminCommand } from '../../codec/command.ts';
import type { MergeState } from '../../codec/store-record.ts';
import type { Peer, Region, RegionEpoch } from '../../meta/region.ts';
import type { Entry } from '../../raft/types.ts';

/** What the target on a store needs of the source there before CommitMerge can take effect. */
export interface CatchUpLogs {
  readonly targetId: RegionId;
  readonly source: Region;
  /** Log index of the source's PrepareMerge: everything up to it must be applied. */
  readonly commit: number;
  /** Entries that the source may lack here; they came with CommitMerge. */
  readonly entries: readonly Entry[];
}

/**
 * How a merge ended for the source on this store: by the target's log, by its snapshot (first the applier of the source
 * stops, then the target's batch makes it a tombstone), or the source is left over from before the target's snapshot.
 */
export type MergeResultKind = 'target-log' | 'target-snapshot-step1' | 'target-snapshot-step2' | 'stale';

/** To a replica. */
export type MergeMsg =
  /** To a source, from itself: time to look at the target again. */
  | { readonly type: 'check-merge' }
  /** To a target, from the source on this store: propose CommitMerge if you lead; no answer. */
  | {
      readonly type: 'propose-commit-merge';
      readonly expectedEpoch: RegionEpoch;
      readonly targetPeerId: number;
      readonly command: Extract<AdminCommand, { type: 'commit-merge' }>;
    }
  /** To a source, from the applier of the target. */
  | { readonly type: 'catch-up-logs'; readonly request: CatchUpLogs }
  /** To a source, from the target. */
  | {
      readonly type: 'merge-result';
      readonly targetRegionId: RegionId;
      readonly targetPeer: Peer;
      readonly kind: MergeResultKind;
    };

/** To an applier. */
export type MergeTask =
  /** To that of a source, from its replica: everything up to PrepareMerge is applied. Flush, stop, release the target. */
  | { readonly type: 'release-target'; readonly request: CatchUpLogs }
  /** To that of a target: this source is complete, and nobody writes to its records any more. CommitMerge goes on. */
  | { readonly type: 'released'; readonly sourceId: RegionId };

/** What a replica hears of applied commands. */
export type MergeExecuted =
  | { readonly type: 'prepare-merge'; readonly region: Region; readonly state: MergeState }
  | { readonly type: 'commit-merge'; readonly index: number; readonly region: Region; readonly source: Region }
  | { readonly type: 'rollback-merge'; readonly region: Region; readonly commit: number };
