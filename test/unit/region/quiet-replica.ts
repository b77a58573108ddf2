/** A replica at rest with ten applied entries, for tests that break one condition at a time. Its leader is the peer 11. */
import { FEATURE_LEVEL } from '../../../src/meta/feature-level.ts';
import type { Peer } from '../../../src/meta/region.ts';
import { asRevision } from '../../../src/meta/revision.ts';
import { Coverages } from '../../../src/region/changes/coverage.ts';
import { History } from '../../../src/region/changes/state.ts';
import { DEFAULT_RAFTSTORE_CONFIG } from '../../../src/region/config.ts';
import { StoreLiveness } from '../../../src/region/hibernation/liveness.ts';
import { Hibernation } from '../../../src/region/hibernation/state.ts';
import { initialApplyState } from '../../../src/region/log/storage.ts';
import type { Replica } from '../../../src/region/replica.ts';
import { Report } from '../../../src/region/report/state.ts';
import { NO_SPLITS } from '../../../src/region/split/state.ts';
import { type Partly, patch, someRegion, stub } from '../../support/stubs.ts';

export type ReplicaChange = Partly<Replica>;

export interface QuietReplica {
  readonly replica: Replica;
  /** The arguments of each call that the replica's parts have received, by the name of the method. */
  readonly calls: Readonly<Record<string, unknown[][] | undefined>>;
  /** Advances the store's ticks, which begin at 100. These stores are heard in each. */
  readonly pass: (ticks: number, heard?: readonly number[], incarnation?: number) => void;
}

export function quietReplica(role: 'leader' | 'follower', changes: ReplicaChange = {}): QuietReplica {
  const calls: Record<string, unknown[][]> = {};
  const noting = (...names: string[]): object =>
    Object.fromEntries(names.map((name) => [name, (...args: unknown[]) => void (calls[name] ??= []).push(args)]));
  const [region, isLeader] = [someRegion(), role === 'leader'];
  const peer = region.peers[isLeader ? 0 : 1] as Peer;
  const config = {
    ...DEFAULT_RAFTSTORE_CONFIG,
    tickMs: 100,
    heartbeatTicks: 2,
    electionTicks: 10,
    hibernateFromRegions: 5,
    abnormalLeaderMissingMs: 100_000,
    pdHeartbeatMs: 10_000,
    splitCheckMs: 1_000,
    maintenanceTickMs: 500,
    regionSplitSizeBytes: 16_000,
    logGcSizeLimitBytes: 32_000,
    logGcThreshold: 50,
    logGcCountLimit: 90,
  };
  const liveness = new StoreLiveness({
    storeId: peer.storeId,
    incarnation: 7,
    config,
    leaseClock: { nowMs: () => 0 },
    regions: () => 5,
    send: ({ to }) => void (calls['storeHeartbeat'] ??= []).push([to.storeId]),
  });
  const pass: QuietReplica['pass'] = (ticks, heard = isLeader ? [2, 3] : [1, 3], life = 7) => {
    for (let i = 0; i < ticks; i++) {
      liveness.tick();
      heard.forEach((store) =>
        liveness.hear(store, { type: 'pulse', life, asks: false, dozes: true, sentAtMs: 0, support: undefined }),
      );
    }
  };
  pass(100);
  const views = region.peers.map(({ id }) => ({
    id,
    match: 10,
    committed: 10,
    recentActive: id !== peer.id,
    state: 'replicate',
  }));
  const replica = stub<Replica>({
    ...noting('send', 'broadcast'),
    region,
    regionId: region.id,
    peer,
    isLeader,
    mayPropose: isLeader,
    lead: 11,
    appliedIndex: 10,
    isActive: true,
    isInitialized: true,
    splits: { ...NO_SPLITS },
    isMerging: false,
    isSplitting: false,
    leaderPeer: () => region.peers[0],
    findPeer: (id: number) => region.peers.find((one) => one.id === id),
    hibernation: new Hibernation(0),
    history: new History(),
    report: new Report(),
    merge: {},
    writes: { collected: [], proposed: [] },
    snapshots: { installing: { type: 'none' } },
    held: { count: 0 },
    reads: { pending: [] },
    proposals: { ...noting('takeAll', 'add'), count: 0, all: [] },
    progress: { ...noting('passTo', 'commit'), handedTo: 10 },
    driver: { ...noting('abandon'), isIdle: true, isOnlyAppending: true, afterSteadyState: () => 77 },
    contacts: { ...noting('noteHeard'), silentMs: () => 1_000, heardMs: () => 500 },
    lease: { ...noting('renew'), isValid: () => true },
    size: {
      ...noting('noteWritten'),
      bytes: 1,
      storedBytes: 1,
      written: 0,
      staleAfterBytes: Infinity,
      hasShrunk: false,
    },
    storage: {
      ...noting('noteAppended'),
      cache: noting('evictTo'),
      lastIndex: () => 10,
      firstIndex: () => 6,
      logSize: { bytes: 0 },
      applyState: { ...initialApplyState(asRevision(1n)), appliedIndex: 10, commitIndex: 10 },
    },
    node: {
      ...noting('fold', 'advanceTicks', 'restartElectionTimer', 'syncWith', 'whenApplied'),
      term: 6,
      lead: 11,
      lastIndex: 10,
      committed: 10,
      matchedByAll: 10,
      pendingConfIndex: 10,
      leadTransferee: 0,
      isJoint: false,
      isSteady: true,
      hasReady: () => false,
      appliedInTerm: () => true,
      ticksToNextEvent: () => 2,
      progress: () => views,
      slice: () => [],
    },
    ctx: {
      ...noting('flushWrites', 'hurryWrites', 'writeLazily'),
      config,
      liveness,
      rng: { float: () => 0.26 },
      clock: { ...noting('setTimer'), monoMs: () => liveness.now * 100 },
      leaseClock: { nowMs: () => 0, sinceMs: () => 3 },
      cluster: { ...noting('notePassed'), featureLevel: FEATURE_LEVEL, nowMs: () => 50_000, fullStores: [] },
      router: noting('toReplica', 'wake'),
      recentWrites: { note: () => {} },
      memories: { of: () => undefined, noteAnswered: () => {} },
      transport: noting('send'),
      failpoints: noting('hit'),
      workers: noting('deleteHistory', 'collectVersions'),
      meta: {
        regions: { ...noting('set'), size: 5 },
        feeds: { isAwaited: () => false },
        coverages: new Coverages(),
        counters: { maintenance: noting('noteRefused'), stages: { commit: noting('observe') } },
      },
    },
  });
  return { replica: patch(replica, changes), calls, pass };
}

/** Work that excludes both hibernation and the fast path. */
export const BUSY_STATES: readonly ReplicaChange[] = [
  { isInitialized: false },
  { fence: {} },
  { isMerging: true },
  { isSplitting: true },
  { snapshots: { installing: { type: 'any' as never } } },
  { held: { count: 1 } },
  { reads: { pending: [{}] } },
  { proposals: { count: 1 } },
  { progress: { handedTo: 9 } },
  { txn: { open: [{}] } },
];
