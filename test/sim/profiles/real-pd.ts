/** What the profiles with the real PD share, and the cases of the `full` profiles, which make plain calls for a minute. */
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { DEFAULT_LEASE_MS } from '../../../src/raft/lease-length.ts';
import type { RaftstoreConfig } from '../../../src/region/config.ts';
import { CLIENT_ROLES, type ClientRole, drawMessageLimits, type SimCase, type SimConfig } from '../case.ts';
import { ADMINISTRATION } from '../nemesis/administrators.ts';
import { type Action, drawActions, drawSchedule, type FaultMix, inTimeOrder } from '../nemesis/faults.ts';

export type FullProfile = 'full' | 'full-maintenance' | 'full-history' | 'full-large';

/** What a profile chooses from. */
export interface Spec extends FaultMix {
  readonly stores: readonly number[];
  readonly clients: readonly number[];
  readonly thinkMs: readonly number[];
  readonly regionsMax: readonly number[];
}

const FULL: Spec = {
  // biome-ignore format: related kinds share a line
  weights: {
    split: 6, merge: 6, retarget: 2, transfer: 3, move: 4, learner: 2, 'remove-peer': 2, cancel: 1, switch: 0.5,
    crash: 3, 'crash-all': 0.4, 'crash-point': 2, stall: 1.5, 'clock-rate': 1, 'wall-jump': 0.7,
    'disk-slow': 0.8, 'disk-stalls': 0.4, 'disk-stuck': 0.4, 'disk-error': 0.6, wipe: 0.5, 'bit-flip': 0.5,
    'crash-pd': 1.5, 'stall-pd': 0.7, 'pd-clock-rate': 0.4, 'pd-wall-jump': 0.5, 'crash-everything': 0.2,
    'disk-slow-pd': 0.5, 'disk-error-pd': 0.3, 'cut-pd': 1, 'deaf-pd': 3, 'repeat-order': 1,
    isolate: 1.5, 'isolate-leader': 1.5, 'one-way': 1, bisect: 0.7, ring: 0.5, bridge: 0.5, swizzle: 0.5,
    clog: 0.7, reset: 1.5, 'swap-addresses': 1, 'old-mail': 1.5,
    'cut-clients': 0.7, 'lose-replies': 1, 'crash-client': 0.7,
    'hold-apply': 1, 'starve-apply': 0.5, 'hold-merge': 0.6, 'hold-install': 0.6,
  },
  meanActionMs: [300, 1_500],
  stores: [3, 3, 4, 5],
  always: ['split', 'merge', 'crash'],
  clients: [4, 6, 8],
  thinkMs: [60, 120, 200],
  regionsMax: [3, 5, 8],
};

/** Faults happen during this part of the sixty seconds. The rest is for healing and the last checks. */
const DURATION_MS = 50_000;
/** Most faults are short. Some last long enough for a log to be truncated, or for a store to count as lost. */
const FAULT_MS = [50, 200, 600, 1_500, 3_000, 8_000];
/** No fault comes before this time. */
export const CALM_MS = 300;

/** The limits of a region, scaled down so that a large one is cheap to simulate. */
export const SMALL_SPLIT_BYTES = 4_096;
export const SMALL_REGIONS: Pick<RaftstoreConfig, 'regionSplitSizeBytes' | 'regionMaxSizeBytes'> = {
  regionSplitSizeBytes: SMALL_SPLIT_BYTES,
  regionMaxSizeBytes: 1.5 * SMALL_SPLIT_BYTES,
};

export function drawFullCase(profile: FullProfile, seed: number): SimCase {
  const spec = profile === 'full-large' ? { ...FULL, stores: [4, 5] } : FULL;
  const rng = createRng(seed).fork(`case-${profile}`);
  const config = drawConfig(spec, rng.fork('config'));
  const weights = { ...ADMINISTRATION, 'pause-store': 3, migrate: 3, edit: 9 };
  const pace = { meanActionMs: [1_500, 1_500], faultMs: [500, 1_500, 3_000] } as const;
  const requests = profile === 'full-maintenance' ? drawActions(weights, pace, DURATION_MS, rng.fork('people')) : [];
  // Regions have neither states nor a history in a cluster that is never upgraded.
  const isUpgraded = profile === 'full-maintenance' || profile === 'full-history';
  return {
    seed,
    profile,
    config: isUpgraded ? { ...config, levelAtMs: seed % 4 === 0 ? DURATION_MS / 4 : 0 } : config,
    schedule: inTimeOrder(drawFaults(spec, config, rng.fork('nemesis')), requests),
  };
}

/** Adds a large region to every case of `full-large`, and to one seed in 16 of the other profiles. */
export const withLargeRegion = (drawn: SimCase): SimCase =>
  drawn.profile === 'full-large' || drawn.seed % 16 === 13 ? { ...drawn, config: scaled(drawn.config) } : drawn;

const scaled = (config: SimConfig): SimConfig => ({
  ...config,
  hasLargeRegion: true,
  splitKeys: 0,
  snapshotChunkBytes: Math.max(1_024, config.snapshotChunkBytes),
  raftstore: { ...SMALL_REGIONS, logGcSizeLimitBytes: SMALL_SPLIT_BYTES, splitCheckMs: 1_500 },
  placement: { regionMaxSizeBytes: SMALL_REGIONS.regionMaxSizeBytes, mergeSourceSizeMaxBytes: SMALL_SPLIT_BYTES / 4 },
});

export function drawFaults(spec: Spec, config: SimConfig, rng: Rng): Action[] {
  const faults = drawSchedule({ calmMs: CALM_MS, faultMs: FAULT_MS, ...spec }, config.durationMs, rng);
  if (!config.roles.includes('ttl')) {
    return faults;
  }
  // Cluster time withstands one wrong clock. More of them could be a majority of the processes that are up.
  const rightClocks = rng.fork('wrong clock').pick(['wall-jump', 'pd-wall-jump']);
  return faults
    .filter(({ kind }) => kind !== rightClocks)
    .map((one) => (one.kind === 'wall-jump' ? { ...one, a: 0 } : one));
}

export function drawConfig(spec: Spec, rng: Rng): SimConfig {
  const slowNet = rng.chance(0.2);
  const logGcCountLimit = rng.pick([12, 20, 40, 500]);
  const clients = rng.pick(spec.clients);
  // The first client always works on the hot registers; each other kind of work is left out half of the time.
  const others = CLIENT_ROLES.filter((role) => role === 'register' || rng.chance(0.5));
  const roles = Array.from({ length: clients }, (_, n): ClientRole => (n === 0 ? 'register' : rng.pick(others)));
  return {
    world: 'cluster',
    pd: 'real',
    stores: rng.pick(spec.stores),
    keys: rng.pick([5, 8, 12, 16]),
    clients,
    durationMs: DURATION_MS,
    thinkMs: rng.pick(spec.thinkMs),
    reads: rng.pick([0.25, 0.5, 0.7]),
    lossChance: rng.pick([0, 0, 0.01, 0.05]),
    duplicateChance: 0,
    lateChance: 0,
    delayMs: slowNet ? [1, rng.pick([20, 40])] : [0.1, rng.pick([1, 3, 8])],
    writeDelayMs: rng.pick([[0.1, 1] as const, [0.1, 1] as const, [0.5, 8] as const, [2, 20] as const]),
    logGcThreshold: rng.pick([3, 5, 20]),
    logGcCountLimit,
    mergeMaxLogGap: Math.min(logGcCountLimit - 1, rng.pick([2, 5, 10])),
    snapshotChunkBytes: rng.pick([256, 1024, 16_384]),
    proposalBatchOpsMax: rng.pick([1, 4, 1024]),
    mailboxLimit: 20_000,
    ...drawMessageLimits(rng.fork('limits')),
    leaderLeaseMs: rng.pick([90, DEFAULT_LEASE_MS, 800]),
    regionsMax: rng.pick(spec.regionsMax),
    valueBytes: 0,
    oldMail: rng.pick([50, 500]),
    splitAtStart: 0,
    liveness: 'heal',
    isBiased: false,
    isOverBudget: false,
    isClockUnsafe: false,
    roles,
    readModes: Array.from({ length: clients }, () => rng.pick(['leader', 'follower', 'mixed'] as const)),
    splitKeys: rng.pick([0, 0, 8, 20]),
    balance: rng.chance(0.5),
    automaticMerge: rng.chance(0.3),
    pdWriteDelayMs: rng.pick([[0.2, 2] as const, [1, 10] as const]),
    storeDownMs: rng.pick([8_000, 30_000]),
  };
}
