/** What a store says about one of its replicas to people and tools. */
import type { Fence } from '../codec/store-record.ts';
import type { Region } from '../meta/region.ts';
import type { FinishedCheck } from '../region/consistency/check.ts';
import type { Replica } from '../region/replica.ts';

/** One region's line in `RaftStore.status`. */
export interface RegionStatus {
  readonly region: Region;
  readonly peerId: number;
  readonly role: string;
  readonly term: number;
  readonly leaderPeerId: number;
  readonly appliedIndex: number;
  readonly commitIndex: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly state: 'normal' | 'merging' | 'installing' | 'uninitialized' | 'leaving';
  readonly isAsleep: boolean;
  readonly approximateSizeBytes: number;
  readonly approximateKeys: number;
  /** Set when the replica's data differ from the others': it serves nothing. */
  readonly fence: Fence | undefined;
  /** The latest comparison of all replicas that this one led. */
  readonly check: FinishedCheck | undefined;
}

export function regionStatus(replica: Replica): RegionStatus {
  const { node } = replica;
  return {
    region: replica.region,
    peerId: replica.peer.id,
    role: replica.role,
    term: node.term,
    leaderPeerId: replica.lead,
    appliedIndex: replica.appliedIndex,
    commitIndex: node.committed,
    firstIndex: node.firstIndex,
    lastIndex: node.lastIndex,
    state: stateOf(replica),
    isAsleep: replica.hibernation.isHibernating,
    approximateSizeBytes: replica.size.storedBytes,
    approximateKeys: replica.size.keys,
    fence: replica.fence,
    check: replica.consistency.finished,
  };
}

export function stateOf(replica: Replica): RegionStatus['state'] {
  if (!replica.isActive) {
    return 'leaving';
  }
  if (!replica.isInitialized) {
    return 'uninitialized';
  }
  if (replica.snapshots.installing.type !== 'none') {
    return 'installing';
  }
  return replica.merge.pending === undefined ? 'normal' : 'merging';
}
