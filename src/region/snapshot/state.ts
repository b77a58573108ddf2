/**
 * What a replica remembers of snapshots that come and go. Read this file first.
 *
 * ```text
 * leader                                              follower that lacks entries the leader has deleted
 *   core asks for a snapshot        offer.ts
 *   ─ gen-snapshot ─► applier       generate.ts   freezes what it has applied
 *   ◄─ snapshot-generated ─
 *   core sends MsgSnap ─ chunks ─►  send.ts           receive.ts   stages them beside the data
 *   ◄──────────── snapshot-sent ──                    ─ snapshot-received ─► accept.ts   is the range free, does Raft take it?
 *                                                     one batch: log and descriptor of the snapshot   replace.ts
 *                                                     ─ persisted ─►         accept.ts
 *                                                     staged data move in    install.ts
 *                                                     ─ snapshot-installed ─► accept.ts   applies again
 *   keeps its log meanwhile         catch-up.ts       reports its progress
 * ```
 */
import type { Region } from '../../meta/region.ts';
import type { Snapshot } from '../../raft/types.ts';
import type { StagedSnapshot } from '../messages.ts';
import type { Copy } from './copy.ts';

/** A snapshot of another leader on its way into this replica. */
export type Installing =
  | { readonly type: 'none' }
  /** Stepped into Raft; its ready is not taken yet. */
  | { readonly type: 'accepted'; readonly region: Region; readonly staged: StagedSnapshot }
  | {
      readonly type: 'persisting';
      readonly region: Region;
      readonly staged: StagedSnapshot;
      readonly oldRegion: Region;
      /** What clients may still believe of the keys; on disk with the same batch. */
      readonly former: readonly Region[];
      /** Noted with the same batch; to be started once it is durable. */
      readonly cleanTasks: readonly number[];
    }
  | { readonly type: 'installing'; readonly region: Region; readonly staged: StagedSnapshot };

/** A snapshot of this replica for a follower. */
export type Generating =
  | { readonly type: 'none' }
  /** The core asked for one; the task leaves behind this round's apply task. */
  | { readonly type: 'wanted'; readonly toPeer: number }
  | { readonly type: 'waiting'; readonly requestId: number; readonly toPeer: number }
  | { readonly type: 'ready'; readonly toPeer: number; readonly snapshot: Snapshot };

/** What other subjects may see. */
export interface SnapshotsView {
  readonly installing: Installing;
  readonly generating: Generating;
  /** The followers that are catching up, by store. `catch-up.ts` maintains them. */
  readonly copies: ReadonlyMap<number, Copy> | undefined;
  /** The last snapshot that a store has refused. It outlives its copy, because each attempt is a new one. */
  readonly refused: { readonly storeId: number; readonly reason: string; readonly atMs: number } | undefined;
}

const NONE = { type: 'none' } as const;

export class Snapshots implements SnapshotsView {
  installing: Installing = NONE;
  generating: Generating = NONE;
  copies: Map<number, Copy> | undefined;
  refused: SnapshotsView['refused'];
  nextRequestId = 1;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_SNAPSHOTS: SnapshotsView = Object.freeze(new Snapshots());

/** The state to write to; for this folder alone. */
export function snapshotsOf(replica: { snapshots: SnapshotsView }): Snapshots {
  if (replica.snapshots === NO_SNAPSHOTS) {
    replica.snapshots = new Snapshots();
  }
  return replica.snapshots as Snapshots;
}
