/**
 * Plans `braid offline unsafe-recover`. The functions here are pure, and decide from what the directories of the surviving stores
 * contain.
 *
 * A region is lost when so many of its voters were on lost stores that no majority is left, in either half of a joint
 * configuration. The surviving replica with the greatest (last term, last index) continues as the only voter: by Raft's election
 * rule its log has everything that any survivor knows to be committed. The other survivors are left unchanged. They have no
 * majority without the lost replicas, and PD replaces them.
 *
 * Entries after the applied index count as committed from then on. However, those that change the membership or the range were
 * proposed for the old members: their epoch check would refuse them, and after a range change every later write as well. A log with
 * a range change after the applied index is therefore only marked as committed. The store applies it at its next start, and a
 * second run works on the resulting regions.
 */
import { compareBytes } from '../base/bytes.ts';
import { rangeCovers, rangesOverlap } from '../base/key-range.ts';
import type { AdminType } from '../codec/command.ts';
import type { StoreIdent } from '../codec/store-record.ts';
import { findPeerOnStore, formatRegion, isVoterRole, type Peer, type Region } from '../meta/region.ts';
import { isLive, lastPosition, type RegionFacts } from '../storage/store-content.ts';
import { isGivenUp, type PendingTakeover, type Surviving } from './takeover.ts';
import { checkRegion } from './verify-store.ts';

/** Admin commands that change a region's range; every later entry of the log builds on them. */
export const RANGE_CHANGES: ReadonlySet<AdminType> = new Set([
  'batch-split',
  'prepare-merge',
  'commit-merge',
  'rollback-merge',
]);

/** The content of one surviving store's directory. */
export interface Survivor {
  readonly directory: string;
  readonly ident: StoreIdent;
  readonly regions: readonly RegionFacts[];
  /** For each region with entries after the applied index, the types of the admin commands among those entries. */
  readonly tails: ReadonlyMap<number, ReadonlySet<AdminType>>;
  /** For the same regions, the merges among those commands, in log order. */
  readonly takeovers: ReadonlyMap<number, readonly PendingTakeover[]>;
  /** The regions that an earlier run reduced to a single voter. */
  readonly recovered: ReadonlySet<number>;
}

export type RecoverRefusal =
  /** A store that is not lost also has a replica, but its directory was not given. */
  | 'DirectoryMissing'
  /** The replica's records contradict each other. */
  | 'Damaged'
  /** The data of every survivor was found to differ from that of the other replicas. */
  | 'Fenced'
  /** Another replica here owns some of the keys at a later version. */
  | 'Overtaken'
  /** PrepareMerge was applied, and the target may absorb the data. */
  | 'MergePrepared';

export type RecoverAction =
  /** The replica continues as the only voter. */
  | { readonly type: 'recover'; readonly after: Region }
  /** The store has to start once before the region can be recovered; see the comment at the top of this file. */
  | {
      readonly type: 'start-first';
      readonly reason: string;
      readonly commitsLog: boolean;
      /** The last entry to mark as committed, if that is not the end of the log. */
      readonly commitsTo?: { readonly index: number; readonly term: number };
    }
  | { readonly type: 'refused'; readonly code: RecoverRefusal; readonly reason: string; readonly remedy: string };

export interface RegionPlan {
  readonly region: Region;
  readonly chosen: Survivor;
  readonly facts: RegionFacts;
  /** Undefined only for a corrupt replica. */
  readonly peer: Peer | undefined;
  /** The number of entries that take effect but are not applied yet, including those that were not known to be committed. */
  readonly unappliedEntries: number;
  readonly lostPeers: readonly Peer[];
  /** The other surviving replicas, which were not chosen. */
  readonly others: readonly { readonly storeId: number; readonly lastTerm: number; readonly lastIndex: number }[];
  readonly action: RecoverAction;
}

export interface RecoverPlan {
  readonly regions: readonly RegionPlan[];
  /** The number of live regions in the directories that still have a majority. */
  readonly healthy: number;
}

interface Replica {
  readonly survivor: Survivor;
  readonly facts: RegionFacts & { readonly local: NonNullable<RegionFacts['local']> };
}

/** Whether no majority of voters is left. In a joint configuration, losing it in one half is enough. */
export function lostMajority({ peers }: Region, lost: ReadonlySet<number>): boolean {
  const isShort = (half: readonly Peer[]): boolean =>
    half.filter(({ storeId }) => !lost.has(storeId)).length * 2 <= half.length;
  return (
    isShort(peers.filter(({ role }) => role === 'voter' || role === 'incoming-voter')) ||
    isShort(peers.filter(({ role }) => role === 'voter' || role === 'demoting-voter'))
  );
}

/** Orders replicas by how up to date they are, the most up to date first. */
function byKnowledge(a: Replica, b: Replica): number {
  const [x, y] = [lastPosition(a.facts), lastPosition(b.facts)];
  return (
    y.term - x.term ||
    y.index - x.index ||
    (b.facts.apply?.appliedIndex ?? 0) - (a.facts.apply?.appliedIndex ?? 0) ||
    a.survivor.ident.storeId - b.survivor.ident.storeId
  );
}

/**
 * Returns the region with `survivor` as its only voter. Every removed peer and every change of role counts as one membership
 * change, as if they had been made one by one. Both epoch counters are then raised by `ahead`.
 */
export function soleVoterRegion(region: Region, survivor: Peer, ahead: number): Region {
  const changes = region.peers.length - 1 + (survivor.role === 'voter' ? 0 : 1);
  return {
    ...region,
    peers: [{ ...survivor, role: 'voter' }],
    epoch: {
      confVer: region.epoch.confVer + Math.max(1, changes) + ahead,
      version: region.epoch.version + ahead,
    },
  };
}

export interface PlanOptions {
  readonly lostStores: ReadonlySet<number>;
  /** The amount by which epochs are raised in addition to the membership changes. */
  readonly epochAhead: number;
}

export function planRecovery(survivors: readonly Survivor[], options: PlanOptions): RecoverPlan {
  const live = survivors.flatMap((survivor) =>
    survivor.regions.filter(isLive).map((facts): Replica => ({ survivor, facts })),
  );
  const replicas = Map.groupBy(live, ({ facts }): number => facts.id);
  // The most up-to-date replica of each region supplies its descriptor.
  const best = [...replicas.values()].map((all) => all.toSorted(byKnowledge)[0] as Replica);
  const survivingOf = (id: number): readonly Surviving[] =>
    (replicas.get(id) ?? []).map(({ survivor, facts }) => ({ storeId: survivor.ident.storeId, facts }));
  // The data of a merged region now belongs to another region here. Its remaining replicas elsewhere are removed automatically.
  const merged = new Set(
    survivors.flatMap(({ regions }) =>
      regions
        .filter(({ state, local }) => state === 'tombstone' && local?.mergeState !== undefined)
        .map(({ id }) => id),
    ),
  );
  const plans: RegionPlan[] = [];
  for (const { survivor, facts } of best) {
    const { region } = facts.local;
    // The region was recovered before, but PD did not accept it, so its epoch is raised once more.
    const isRaised = options.epochAhead > 0 && survivor.recovered.has(region.id) && region.peers.length === 1;
    if (merged.has(region.id) || (!isRaised && !lostMajority(region, options.lostStores))) {
      continue;
    }
    const ordered = (replicas.get(facts.id) ?? []).toSorted(byKnowledge);
    plans.push(planRegion(ordered, { best, survivors, survivingOf }, options));
  }
  const takers = takersOf(best, survivingOf);
  const settled = plans.map((plan) => afterTaker(afterTarget(plan, plans, best), takers));
  return {
    regions: settled.toSorted((a, b) => compareBytes(a.region.range.start, b.region.range.start)),
    healthy: best.length - settled.length,
  };
}

/** Returns the action of a region that waits for a start of its store, without a change of its log. */
const startFirst = (reason: string): RecoverAction => ({ type: 'start-first', reason, commitsLog: false });

interface Known {
  readonly best: readonly Replica[];
  readonly survivors: readonly Survivor[];
  readonly survivingOf: (region: number) => readonly Surviving[];
}

function planRegion(
  ordered: readonly Replica[],
  { best, survivors, survivingOf }: Known,
  { lostStores, epochAhead }: PlanOptions,
): RegionPlan {
  const chosen = (ordered.find(({ facts }) => facts.fence === undefined) ?? ordered[0]) as Replica;
  const { survivor, facts } = chosen;
  const { region } = facts.local;
  const peer = findPeerOnStore(region, survivor.ident.storeId as Peer['storeId']);
  const base = {
    region,
    chosen: survivor,
    facts,
    peer,
    unappliedEntries: Math.max(0, lastPosition(facts).index - (facts.apply?.appliedIndex ?? 0)),
    lostPeers: region.peers.filter(({ storeId }) => lostStores.has(storeId)),
    others: ordered
      .filter((one) => one !== chosen)
      .map((one) => ({
        storeId: one.survivor.ident.storeId,
        lastTerm: lastPosition(one.facts).term,
        lastIndex: lastPosition(one.facts).index,
      })),
  };
  const refused = (code: RecoverRefusal, reason: string, remedy: string): RegionPlan => ({
    ...base,
    action: { type: 'refused', code, reason, remedy },
  });
  const given = new Set(survivors.map(({ ident }) => ident.storeId));
  const unseen = [...new Set(region.peers.map(({ storeId }) => storeId))].filter(
    (id) => !given.has(id) && !lostStores.has(id),
  );
  if (unseen.length > 0) {
    return refused(
      'DirectoryMissing',
      `store ${unseen.join(', ')} also has a replica, which may be more up to date`,
      'pass its directory as well, or list it in --lost-stores if it is lost',
    );
  }
  const [problem] = checkRegion(facts, survivor.ident.storeId);
  if (problem !== undefined || peer === undefined) {
    return refused(
      'Damaged',
      problem?.detail ?? 'the replica does not list its own store',
      `see "braid offline verify ${survivor.directory}"; save its rows with "braid offline dump ${survivor.directory} --region ${region.id}"`,
    );
  }
  if (facts.fence !== undefined) {
    return refused(
      'Fenced',
      'its data was found to differ from the other replicas',
      `save its rows with "braid offline dump ${survivor.directory} --region ${region.id}" and review them`,
    );
  }
  const newer = best.find(
    ({ facts: other }) =>
      other.id !== region.id &&
      rangesOverlap(other.local.region.range, region.range) &&
      other.local.region.epoch.version > region.epoch.version,
  );
  if (newer !== undefined) {
    return refused(
      'Overtaken',
      `${formatRegion(newer.facts.local.region)} on store ${newer.survivor.ident.storeId} owns some of its keys at a later version`,
      `save its rows with "braid offline dump ${survivor.directory} --region ${region.id}" and import those that are missing`,
    );
  }
  if (facts.state === 'applying') {
    return { ...base, action: startFirst('a snapshot is being installed in it') };
  }
  const changes = [...(survivor.tails.get(region.id) ?? [])].filter((type) => RANGE_CHANGES.has(type));
  const dead = survivor.takeovers
    .get(region.id)
    ?.find((one) => isGivenUp(one, survivor.ident.storeId, survivingOf(one.sourceId)));
  // A merge that the source has abandoned needs no start first, because the raised epoch makes the region refuse it.
  if (changes.length > 0 && dead?.isFirstChange !== true) {
    return {
      ...base,
      action: {
        type: 'start-first',
        reason: `its log holds a ${changes.join(' and a ')} that is not applied yet`,
        commitsLog: true,
        ...(dead === undefined ? {} : { commitsTo: dead.before }),
      },
    };
  }
  return { ...base, action: { type: 'recover', after: soleVoterRegion(region, peer, epochAhead) } };
}

/**
 * Adjusts the plan of a merge source. It may be recovered only if its target has not absorbed it and never will. That holds if the
 * target is recovered too: this raises the target's epoch, so the target refuses the merge and the source rolls it back
 * automatically. It also holds, with the same effect, if the target's membership has changed since and its range has not.
 */
function afterTarget(plan: RegionPlan, plans: readonly RegionPlan[], best: readonly Replica[]): RegionPlan {
  const merge = plan.facts.local?.mergeState;
  if (plan.action.type !== 'recover' || plan.facts.state !== 'merging' || merge === undefined) {
    return plan;
  }
  const target = plans.find(({ region }) => region.id === merge.target.id);
  if (target?.action.type === 'recover' && !rangeCovers(target.region.range, plan.region.range)) {
    return plan;
  }
  const known = best.find(({ facts }) => facts.id === merge.target.id)?.facts.local.region.epoch;
  // CommitMerge needs exactly the epoch the merge was prepared for, and would have raised the version.
  if (known?.version === merge.target.epoch.version && known.confVer > merge.target.epoch.confVer) {
    return plan;
  }
  if (target?.action.type === 'start-first') {
    return {
      ...plan,
      action: startFirst(`it is being merged into region ${merge.target.id}, which has to start first`),
    };
  }
  const { directory, ident } = plan.chosen;
  return {
    ...plan,
    action: {
      type: 'refused',
      code: 'MergePrepared',
      reason: `it is being merged into region ${merge.target.id}, which may absorb its data or may have done so`,
      remedy: `start the store and let region ${merge.target.id} elect a leader on store ${ident.storeId}, which then absorbs the data; or save its rows with "braid offline dump ${directory} --region ${plan.region.id}"`,
    },
  };
}

/** Maps each merge source to the target region whose log contains the CommitMerge that absorbs it. */
function takersOf(
  best: readonly Replica[],
  survivingOf: Known['survivingOf'],
): ReadonlyMap<number, { readonly target: number; readonly storeId: number }> {
  return new Map(
    best.flatMap(({ survivor, facts }) =>
      (survivor.takeovers.get(facts.id) ?? [])
        .filter((one) => !isGivenUp(one, survivor.ident.storeId, survivingOf(one.sourceId)))
        .map((one) => [one.sourceId, { target: facts.id, storeId: survivor.ident.storeId }] as const),
    ),
  );
}

/** Leaves a source unchanged until the target has applied the CommitMerge in its log that absorbs the source. */
function afterTaker(plan: RegionPlan, takers: ReturnType<typeof takersOf>): RegionPlan {
  const taker = takers.get(plan.region.id);
  if (taker === undefined || plan.action.type === 'refused') {
    return plan;
  }
  const reason = `the log of region ${taker.target} on store ${taker.storeId} absorbs it, so that region has to start first`;
  return { ...plan, action: startFirst(reason) };
}

/** Formats the number of voters on lost stores and the total number of voters, such as "2 of 3". */
export const lostVoters = ({ region, lostPeers }: RegionPlan): string =>
  `${lostPeers.filter(({ role }) => isVoterRole(role)).length} of ${region.peers.filter(({ role }) => isVoterRole(role)).length}`;
