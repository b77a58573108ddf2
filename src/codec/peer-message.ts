/** Messages between stores about one region, in domain form. `peer-wire.ts` maps them to braid.peer.v1 frames. */
import type { KeyRange } from '../base/key-range.ts';
import type { RegionId } from '../base/ids.ts';
import type { Peer, Region, RegionEpoch } from '../meta/region.ts';
import type { Message } from '../raft/types.ts';
import type { KnownSize } from './size-record.ts';

export type PeerMessageBody =
  | { readonly type: 'raft'; readonly message: Message }
  /** "You are no longer a member." With `mergeTarget`: "your region was merged into that region." */
  | { readonly type: 'gc'; readonly mergeTarget: Region | undefined }
  /** A replica that has not heard from a leader for long asks whether it is still a member. */
  | { readonly type: 'check-stale-peer' }
  | { readonly type: 'check-stale-peer-response'; readonly region: Region }
  /** A source follower has seen for good that its merge (PrepareMerge at `commit`) cannot succeed. */
  | { readonly type: 'want-rollback-merge'; readonly commit: number }
  /** To the leader: what the sender's data and descriptor hash to right behind this log index. */
  | { readonly type: 'hash-report'; readonly index: number; readonly hash: Uint8Array; readonly read?: HashedData }
  /** From the leader: no heartbeats come while its log ends at `index` and its store sends pulses of this life. */
  | { readonly type: 'sleep'; readonly term: number; readonly index: number; readonly life: number }
  /** It belongs to no region. A store that cannot reach PD says so, and each store that can answers. */
  | { readonly type: 'pd-reach'; readonly reachesPd: boolean }
  | StoreLivenessBody
  | SizeReport
  | CopyProgressBody
  | FreshnessRequest
  | FreshnessReply
  /** It belongs to no region. `ReplicaReads` in `peer.proto` describes the fields. */
  | { readonly type: 'replica-reads'; readonly regions: RegionReads[] }
  /** Start ticking and campaign if there is no leader. */
  | { readonly type: 'wake-up' };

/** It belongs to no region. `Freshness` in `peer.proto` describes the fields. */
interface FreshnessBody<Type> {
  readonly type: Type;
  readonly incarnation: number;
  readonly askedAtMs: number;
  readonly regions: RegionPosition[];
}

export type FreshnessRequest = FreshnessBody<'freshness-request'>;
export type FreshnessReply = FreshnessBody<'freshness-reply'>;

export interface RegionReads {
  readonly regionId: number;
  readonly keys: number;
  readonly bytes: number;
  readonly samples: Uint8Array[];
}

export interface RegionPosition {
  readonly regionId: number;
  readonly version: number;
  readonly index: number;
}

/** A store-to-store heartbeat, which belongs to no region. `Pulse` in `peer.proto` describes the fields. */
export interface StoreLivenessBody {
  readonly type: 'pulse';
  readonly life: number;
  readonly asks: boolean;
  readonly dozes: boolean;
  readonly sentAtMs: number;
  readonly promiseMs?: number | undefined;
  readonly support?: Support | undefined;
  readonly health?: { readonly heldMs: number; readonly lateMs: number; readonly hasShed: boolean } | undefined;
}

/** The answer to the last heartbeat of the receiver, with the promises that the sender's followers give to its leaders. */
export interface Support {
  readonly heardLife: number;
  readonly heardSentAtMs: number;
  readonly fromVersion: number;
  readonly toVersion: number;
  readonly changes: PromiseChange[];
  readonly knownVersion: number;
  readonly promiseMs?: number | undefined;
}

export interface PromiseChange {
  readonly regionId: number;
  /** 0 withdraws the promise. */
  readonly term: number;
}

/** To a new leader: the size of the region as of the sender's applied index. */
export interface SizeReport extends KnownSize {
  readonly type: 'size-report';
  readonly appliedIndex: number;
}

/** The phases in the order of their numbers on the wire. */
export const COPY_PHASES = ['receiving', 'installing', 'replaying', 'installed'] as const;

/** To the leader, from a follower that is catching up. `CopyProgress` in `peer.proto` describes the fields. */
export interface CopyProgressBody {
  readonly type: 'copy-progress';
  readonly phase: (typeof COPY_PHASES)[number];
  readonly index: number;
  readonly bytes: number;
  readonly sizeBytes: number;
}

/** How much data a hash covers. */
export interface HashedData {
  readonly keys: number;
  readonly sizeBytes: number;
}

export interface PeerMessage {
  readonly regionId: RegionId;
  readonly from: Peer;
  readonly to: Peer;
  /** Epoch of the sender's region; 0:0 from an uninitialized peer. */
  readonly epoch: RegionEpoch;
  /** Range of the sender's region, only on messages that may create a peer (votes, heartbeats, first appends). */
  readonly range: KeyRange | undefined;
  readonly body: PeerMessageBody;
}
