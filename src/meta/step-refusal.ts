/**
 * Why a store did not carry out a step of an operator: one word for every reason, with what it means for the plan and
 * what to do next. The store's leader reports its last refusal with its region; the placement service attaches it to
 * the operator. Nothing was changed by a refused step, except perhaps with `OutcomeUnknown`.
 */
import type { RegionEpoch } from './region.ts';

/**
 * `lasting`: as long as the region's epoch stays as it is the same step is refused again, so the plan cannot succeed.
 * `passing`: the obstacle goes away by itself; the step is sent again.
 */
export type RefusalOutlook = 'lasting' | 'passing';

interface RefusalWord {
  readonly outlook: RefusalOutlook;
  /** What to do next, for people. */
  readonly hint: string;
}

const passing = (hint: string): RefusalWord => ({ outlook: 'passing', hint });
const lasting = (hint: string): RefusalWord => ({ outlook: 'lasting', hint });

const SOON = 'it is retried automatically';
/** Found before a merge begins (`NotNeighbours`) or when its target takes over the range (`NotSiblings`). */
const NO_COMMON_BORDER = lasting('merge adjacent regions one at a time; list the regions to see their boundaries');

export type StepRefusalCode =
  | 'NotLeader'
  | 'RegionNotFound'
  | 'NotInitialized'
  | 'InstallingSnapshot'
  | 'Merging'
  | 'ApplyNotCaughtUp'
  | 'CommandInFlight'
  | 'LeaderTransferring'
  | 'EpochNotMatch'
  | 'EntryTooLarge'
  | 'ProposalDropped'
  | 'Overtaken'
  | 'OutcomeUnknown'
  | 'Refused'
  | 'JointState'
  | 'MergeWithItself'
  | 'NotNeighbours'
  | 'NotSiblings'
  | 'PeersNotAligned'
  | 'TargetNotHere'
  | 'TargetBehind'
  | 'TargetChanged'
  | 'PeerDown'
  | 'PeerNeedsSnapshot'
  | 'PeerUnknown'
  | 'LogGapTooLarge'
  | 'PeerBehindSnapshot'
  | 'AdminInLogGap'
  | 'EntriesTooLarge'
  | 'BadSplitKeys'
  | 'NoSplitKeys'
  | 'SplitKeyOutOfRange'
  | 'SplitKeysNotIncreasing'
  | 'NothingToSplit'
  | 'SplitRunning'
  | 'NoIds'
  | 'BadIds'
  | 'PeerCountMismatch'
  | 'DuplicateRegionId'
  | 'RemovesLeader'
  | 'ConfChangePending'
  | 'WouldLoseQuorum'
  | 'WouldLackLog'
  | 'InJointState'
  | 'NotInJointState'
  | 'PeerNotFound'
  | 'VoterRemovedInJoint'
  | 'PeerOnOtherStore'
  | 'StoreHasPeer'
  | 'RoleUnchanged'
  | 'DuplicateChange'
  | 'NoVoterLeft'
  | 'CompactBeyondApplied'
  | 'UnknownPeer'
  | 'NotAVoter'
  | 'SnapshotPending'
  | 'TargetLags'
  | 'TransferNotStarted'
  | 'ReplicaDamaged'
  | 'MaintenanceConflict'
  | 'MaintenanceLocked'
  | 'MaintenanceDiffers'
  | 'MaintenanceUnchanged'
  | 'MaintenanceUnavailable'
  | 'InvalidTransition';

/** Every word, grouped by the command it belongs to; `braid ctl explain code` explains each. */
export const STEP_REFUSALS: Readonly<Record<StepRefusalCode, RefusalWord>> = {
  // Of any command.
  NotLeader: passing('wait until the region has a leader; the step is retried there'),
  RegionNotFound: passing('locate the keys of the region: it may have been merged or moved away'),
  NotInitialized: passing('wait until the replica has received its first snapshot'),
  InstallingSnapshot: passing(SOON),
  Merging: passing('wait until the merge of the region is committed or rolled back'),
  ApplyNotCaughtUp: passing(SOON),
  CommandInFlight: passing(SOON),
  LeaderTransferring: passing(SOON),
  EpochNotMatch: passing('check the region: it changed after the step was planned'),
  EntryTooLarge: lasting('split or move less in one step'),
  ProposalDropped: passing(SOON),
  Overtaken: passing(SOON),
  OutcomeUnknown: passing('check the region: the change may have been applied'),
  Refused: passing('see the message'),
  // Merges, at the source.
  JointState: lasting('wait until the membership change has finished, then request the merge again'),
  MergeWithItself: lasting('choose an adjacent region as the target'),
  NotNeighbours: NO_COMMON_BORDER,
  NotSiblings: NO_COMMON_BORDER,
  PeersNotAligned: lasting('request the merge again; the peers of the source are aligned first'),
  TargetNotHere: passing('wait until the target has a replica on every store of the source'),
  TargetBehind: passing(SOON),
  TargetChanged: lasting('check the target, and request the merge again if you still need it'),
  // Lasting: a merge that waited would keep the placement service from replacing the very replica it waits for.
  PeerDown: lasting('restart the store or wait until its replica is replaced, then request the merge again'),
  PeerNeedsSnapshot: passing('wait until the replica has its snapshot'),
  PeerUnknown: passing('wait until every replica has reported its position'),
  LogGapTooLarge: passing('wait until the slowest replica has caught up; check its store if it does not'),
  PeerBehindSnapshot: passing(SOON),
  AdminInLogGap: passing(SOON),
  EntriesTooLarge: passing('wait until the slowest replica has caught up; check its store if it does not'),
  // Splits.
  BadSplitKeys: lasting('choose keys inside the region, in order'),
  NoSplitKeys: lasting('choose keys inside the region, in order'),
  SplitKeyOutOfRange: lasting('choose keys inside the region, in order'),
  SplitKeysNotIncreasing: lasting('choose keys inside the region, in order'),
  NothingToSplit: lasting('a region needs at least two keys to be split in the middle; give a split key instead'),
  SplitRunning: passing('wait until the current split has finished'),
  NoIds: passing('check that the stores can reach PD'),
  BadIds: passing(SOON),
  PeerCountMismatch: passing(SOON),
  DuplicateRegionId: passing(SOON),
  // Membership changes.
  RemovesLeader: passing('transfer the leadership to another store first'),
  ConfChangePending: passing(SOON),
  WouldLoseQuorum: passing('restart the unreachable stores before you change more replicas'),
  WouldLackLog: passing('wait until the lagging replicas have been restored from snapshots'),
  InJointState: lasting('wait until the current membership change has finished'),
  NotInJointState: lasting('check the region: the membership change has already finished'),
  PeerNotFound: lasting('check the peers of the region'),
  VoterRemovedInJoint: lasting('demote the voter first'),
  PeerOnOtherStore: lasting('check the peers of the region'),
  StoreHasPeer: lasting('check the peers of the region: a store can hold only one replica of it'),
  RoleUnchanged: lasting('check the peers of the region: they are already as requested'),
  DuplicateChange: lasting('change each store at most once in one step'),
  NoVoterLeft: lasting('add a voter before you remove the last one'),
  CompactBeyondApplied: passing(SOON),
  // Leadership.
  UnknownPeer: lasting('check the peers of the region'),
  NotAVoter: lasting('promote the learner first, or choose a voter'),
  SnapshotPending: passing('wait until the replica has its snapshot'),
  TargetLags: passing('wait until the replica has caught up; check its store if it does not'),
  TransferNotStarted: passing(SOON),
  ReplicaDamaged: passing('wait until the corrupt replica has been replaced: braid ctl check'),
  // Maintenance.
  MaintenanceConflict: lasting('check the current state of the region: braid ctl maintenance status'),
  MaintenanceLocked: passing(
    'wait until the lock holder has finished, or release the lock: braid ctl maintenance unlock [--force]',
  ),
  MaintenanceDiffers: lasting('put both regions in the same state first: braid ctl maintenance status'),
  MaintenanceUnchanged: lasting('nothing to do: the region is already in the requested state'),
  MaintenanceUnavailable: lasting('resume the region first: braid ctl maintenance resume'),
  InvalidTransition: lasting('resume the region first: braid ctl maintenance resume'),
};

/** The step as the placement service sends it; `commit-merge` stands for the target's part of a merge. */
export type RefusedStep =
  'change-peer' | 'change-peer-joint' | 'transfer-leader' | 'merge' | 'commit-merge' | 'split' | 'set-maintenance';

export const REFUSED_STEPS: readonly RefusedStep[] = [
  'change-peer',
  'change-peer-joint',
  'transfer-leader',
  'merge',
  'commit-merge',
  'split',
  'set-maintenance',
];

/** A store's last refusal, as it travels to the placement service. */
export interface StepRefusal {
  readonly step: RefusedStep;
  /** A {@link StepRefusalCode}, or a word of a newer store. */
  readonly code: string;
  readonly message: string;
  readonly hint: string;
  readonly outlook: RefusalOutlook;
  /** The region's epoch on the store when it refused. */
  readonly epoch: RegionEpoch;
}

export function stepRefusal(
  step: RefusedStep,
  code: StepRefusalCode,
  message: string,
  epoch: RegionEpoch,
): StepRefusal {
  const { outlook, hint } = STEP_REFUSALS[code];
  return { step, code, message, hint, outlook, epoch };
}
