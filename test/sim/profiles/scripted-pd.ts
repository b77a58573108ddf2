/** Draws the cases of the profiles with the scripted PD. They are cheap, so each can have a subject of its own. */
import { MIB } from '../../../src/base/units.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { DEFAULT_LEASE_MS } from '../../../src/raft/lease-length.ts';
import { drawMessageLimits, keyName, type SimCase, type SimConfig } from '../case.ts';
import { ADMINISTRATION } from '../nemesis/administrators.ts';
import {
  type Action,
  drawAction,
  drawActions,
  drawSchedule,
  type FaultKind,
  type FaultMix,
  inTimeOrder,
  type Weights,
} from '../nemesis/faults.ts';
import { drawStorage } from '../storage/draw.ts';

const REGION_WORK: Weights = {
  split: 6,
  merge: 7,
  transfer: 3,
  move: 4,
  joint: 1,
  learner: 2,
  'leave-joint': 2,
  retarget: 1,
  'check-hash': 1,
  'pd-step': 1,
};
const MACHINE_FAULTS: Weights = {
  crash: 3,
  'crash-point': 3,
  'crash-all': 0.5,
  stall: 1.5,
  suspend: 0.7,
  'wall-shape': 0.5,
  'disk-slow': 0.7,
  'disk-slow-reads': 0.4,
  'disk-stalls': 0.4,
  'disk-stuck': 0.4,
};
const LOSSY: Weights = { wipe: 2, rollback: 2, 'bit-flip': 3, 'log-loss': 2, 'files-damaged': 1 };
const NETWORK_FAULTS: Weights = {
  isolate: 2,
  'one-way': 1.5,
  bisect: 0.7,
  bridge: 0.5,
  ring: 0.5,
  clog: 1,
  swizzle: 0.7,
  bandwidth: 0.5,
  'drop-class': 2,
  'delay-class': 1,
  'capture-snapshots': 0.7,
  'old-mail': 1.5,
  'cut-pd': 1,
  'cut-clients': 0.5,
  'lose-replies': 0.5,
};
const SCHEDULING: Weights = { 'hold-apply': 1.5, 'hold-merge': 0.7, 'hold-install': 0.7 };

/** Five stores, three replicas, twenty regions: everything at once, without the rarer faults of machines and disks. */
const CHAOS: Weights = {
  ...REGION_WORK,
  split: 9,
  merge: 9,
  move: 9,
  transfer: 5,
  crash: 3,
  'crash-point': 2,
  isolate: 1,
  'one-way': 1,
  'drop-class': 2,
  'delay-class': 1,
  'old-mail': 1,
};
const CHAOS_ALWAYS: readonly FaultKind[] = ['split', 'merge', 'move', 'transfer', 'crash'];
const CHAOS_SHAPE = { meanActionMs: [30, 120], durationMs: 8_000, stores: [5] } as const;

interface ProfileSpec extends FaultMix {
  readonly durationMs: number;
  readonly stores: readonly number[];
}

const SPECS: Readonly<Record<string, ProfileSpec>> = {
  lite: {
    weights: {
      ...REGION_WORK,
      ...MACHINE_FAULTS,
      ...NETWORK_FAULTS,
      ...SCHEDULING,
      exile: 0.7,
      shatter: 1.5,
      depose: 1.5,
      rivals: 2,
      lag: 0.7,
    },
    meanActionMs: [80, 400],
    durationMs: 5_000,
    stores: [3, 3, 3, 4],
    always: ['split', 'merge', 'crash'],
  },
  'merge-storm': {
    weights: {
      ...REGION_WORK,
      ...SCHEDULING,
      exile: 2.5,
      'crash-point': 1.5,
      merge: 20,
      split: 18,
      retarget: 4,
      'hold-merge': 2,
      crash: 2,
      isolate: 1.5,
      'drop-class': 2,
      'delay-class': 1,
      'capture-snapshots': 1,
      'cut-pd': 1,
      'old-mail': 1,
      lag: 3,
      depose: 0.5,
    },
    meanActionMs: [20, 110],
    durationMs: 9_000,
    stores: [3, 4, 4, 5],
    always: ['split', 'merge', 'retarget'],
  },
  'move-storm': {
    weights: {
      ...REGION_WORK,
      ...SCHEDULING,
      exile: 3,
      'crash-point': 1.5,
      move: 14,
      learner: 4,
      split: 4,
      merge: 3,
      crash: 2,
      isolate: 1.5,
      'one-way': 1,
      'drop-class': 2,
      'capture-snapshots': 2,
      bandwidth: 1,
      'old-mail': 2,
      compact: 3,
      lag: 3,
      forsake: 4,
    },
    meanActionMs: [50, 200],
    durationMs: 8_000,
    stores: [4, 5, 5, 6],
    always: ['move', 'split'],
  },
  disk: {
    weights: {
      ...REGION_WORK,
      crash: 8,
      'crash-all': 3,
      'crash-point': 4,
      'disk-slow': 4,
      'disk-slow-reads': 2,
      'disk-stalls': 2,
      'disk-stuck': 2,
      'disk-error': 2,
      'hold-install': 1,
      isolate: 1,
    },
    meanActionMs: [80, 300],
    durationMs: 7_000,
    stores: [3, 4],
    always: ['crash', 'crash-all'],
  },
  clock: {
    weights: {
      transfer: 6,
      split: 2,
      merge: 2,
      stall: 8,
      suspend: 6,
      'clock-rate': 6,
      'wall-jump': 3,
      'wall-shape': 3,
      isolate: 6,
      'one-way': 4,
      crash: 1.5,
      clog: 2,
      'drop-class': 2,
      'lose-replies': 1,
      'cut-clients': 0.5,
      'restart-voter': 5,
      depose: 3,
      rivals: 1,
    },
    meanActionMs: [100, 400],
    durationMs: 9_000,
    stores: [3, 3, 5],
    always: ['isolate', 'stall', 'clock-rate'],
  },
  membership: {
    weights: {
      exile: 2,
      'crash-point': 1,
      move: 10,
      joint: 8,
      learner: 6,
      'leave-joint': 5,
      transfer: 4,
      split: 3,
      merge: 3,
      compact: 2,
      crash: 2.5,
      isolate: 2,
      'one-way': 1.5,
      'drop-class': 2,
      'old-mail': 2,
      'hold-apply': 1.5,
      rivals: 6,
      depose: 1,
      lag: 2,
      forsake: 2,
    },
    meanActionMs: [50, 200],
    durationMs: 8_000,
    stores: [3, 4, 5, 6],
    always: ['move', 'joint', 'learner'],
  },
  overload: {
    weights: {
      split: 3,
      merge: 4,
      transfer: 3,
      'disk-slow': 4,
      'disk-stalls': 2,
      bandwidth: 2,
      clog: 3,
      crash: 1,
      stall: 3,
      'hold-apply': 3,
    },
    meanActionMs: [150, 500],
    durationMs: 5_000,
    stores: [3, 4],
    always: ['disk-slow', 'hold-apply', 'split'],
  },
  lossy: {
    weights: { ...REGION_WORK, ...LOSSY, crash: 2, 'disk-error': 1, isolate: 1, 'drop-class': 1, 'crash-all': 0.3 },
    meanActionMs: [100, 400],
    durationMs: 10_000,
    stores: [3, 4, 4, 5],
    always: ['split', 'merge', 'rollback', 'bit-flip'],
  },
  disaster: {
    weights: { ...REGION_WORK, ...LOSSY, crash: 2, 'disk-error': 1, isolate: 1, 'crash-all': 0.5 },
    meanActionMs: [150, 500],
    durationMs: 6_000,
    stores: [3, 4, 5],
    always: ['wipe', 'rollback', 'bit-flip', 'log-loss'],
  },
  'unsafe-clock': {
    weights: { transfer: 6, split: 2, merge: 2, stall: 4, suspend: 4, 'clock-wild': 8, isolate: 8, 'one-way': 4 },
    meanActionMs: [100, 400],
    durationMs: 6_000,
    stores: [3, 3, 5],
    always: ['isolate', 'clock-wild', 'suspend'],
  },
  chaos: { ...CHAOS_SHAPE, weights: CHAOS, always: CHAOS_ALWAYS },
  // Logs of about ten entries: whoever was away needs a snapshot.
  'chaos-snapshots': {
    ...CHAOS_SHAPE,
    weights: { ...CHAOS, compact: 6, 'capture-snapshots': 3, 'hold-install': 2, isolate: 4 },
    always: [...CHAOS_ALWAYS, 'compact', 'isolate'],
  },
  // A placement service that is slow, goes away, and repeats what it ordered before.
  'chaos-orders': {
    ...CHAOS_SHAPE,
    weights: { ...CHAOS, 'repeat-order': 20, 'cut-pd': 8, retarget: 3 },
    always: [...CHAOS_ALWAYS, 'repeat-order', 'cut-pd'],
  },
  // Apply of one store or another stands still for long.
  'chaos-starved': {
    ...CHAOS_SHAPE,
    weights: { ...CHAOS, 'starve-apply': 8, 'hold-apply': 4, 'hold-merge': 2, 'hold-install': 1 },
    always: [...CHAOS_ALWAYS, 'starve-apply'],
  },
  // A store is away until all others have been replaced; see `nemesis/outlive.ts`.
  forgotten: {
    weights: { split: 6, merge: 7, transfer: 2, compact: 3, crash: 1, 'cut-pd': 1, 'old-mail': 1.5, ...SCHEDULING },
    meanActionMs: [100, 500],
    durationMs: 12_000,
    stores: [3],
    always: ['split', 'merge'],
  },
  // People rest, drain, take away, lock and reload regions while these are split, merged and moved.
  maintenance: {
    weights: {
      ...REGION_WORK,
      ...SCHEDULING,
      split: 8,
      merge: 10,
      crash: 4,
      'crash-all': 0.7,
      'crash-point': 3,
      compact: 3,
      isolate: 2,
      'one-way': 1,
      'drop-class': 2,
      'old-mail': 1.5,
      'cut-pd': 0.5,
      depose: 2,
      lag: 2,
      'disk-error': 1.5,
      'disk-slow-reads': 1.5,
    },
    meanActionMs: [60, 300],
    durationMs: 9_000,
    stores: [3, 3, 4, 5],
    always: ['split', 'merge', 'crash', 'transfer'],
  },
  // Few requests for many regions: most faults meet sleepers.
  idle: {
    weights: { ...REGION_WORK, ...MACHINE_FAULTS, ...NETWORK_FAULTS, ...SCHEDULING, exile: 2, depose: 1.5, lag: 1 },
    meanActionMs: [200, 900],
    durationMs: 14_000,
    stores: [3, 3, 4, 5],
    always: ['split', 'merge', 'crash', 'isolate'],
  },
  // Mostly reads of hibernating regions, so that faults hit leases that rest on the heartbeats of stores.
  leases: {
    weights: {
      transfer: 5,
      split: 3,
      merge: 4,
      move: 2,
      stall: 5,
      suspend: 3,
      'clock-rate': 5,
      'wall-jump': 1,
      isolate: 4,
      'one-way': 5,
      crash: 3,
      'restart-voter': 2,
      clog: 2,
      'drop-class': 2,
      'old-mail': 2,
      'hold-apply': 1,
      depose: 2,
    },
    meanActionMs: [400, 1_200],
    durationMs: 14_000,
    stores: [3, 3, 4, 5],
    always: ['one-way', 'stall', 'clock-rate', 'transfer', 'merge'],
  },
  // Few requests and many stalled links, so that late messages meet elections, and replicas that are still empty.
  stalls: {
    weights: { split: 8, merge: 2, learner: 8, move: 2, transfer: 2, stall: 1.5, 'capture-snapshots': 2, crash: 0.5 },
    meanActionMs: [60, 250],
    durationMs: 6_000,
    stores: [3, 4, 4],
    always: ['split', 'learner', 'stall'],
  },
  promises: {
    weights: {
      split: 2,
      merge: 2,
      move: 1,
      transfer: 2,
      stall: 2,
      'clock-rate': 5,
      crash: 2,
      'restart-voter': 4,
      clog: 2,
      'old-mail': 1,
    },
    meanActionMs: [500, 1_200],
    durationMs: 14_000,
    stores: [3, 3, 4, 5],
    always: ['clock-rate', 'stall', 'restart-voter'],
  },
  // Mostly plain puts, for sleepers and for regions that are awake: faults meet deputies with entries under way.
  deputies: {
    weights: { ...REGION_WORK, ...MACHINE_FAULTS, ...NETWORK_FAULTS, ...SCHEDULING, depose: 3, lag: 1, 'disk-slow': 2 },
    meanActionMs: [200, 900],
    durationMs: 9_000,
    stores: [3, 3, 4, 5],
    always: ['split', 'merge', 'crash', 'isolate'],
  },
  // The product's own storage layer, in short histories with many crashes.
  storage: {
    weights: {
      split: 3,
      merge: 3,
      transfer: 2,
      move: 2,
      compact: 3,
      crash: 8,
      'crash-all': 2,
      'crash-point': 2,
      'disk-stalls': 0.7,
      'disk-slow-reads': 2,
      'disk-stuck': 1,
      'disk-error': 2,
      isolate: 1.5,
      depose: 1,
    },
    meanActionMs: [100, 300],
    durationMs: 2_500,
    stores: [3, 3, 4],
    always: ['crash', 'split', 'compact'],
  },
  // People watch ranges, and go on where they stopped, while regions come and go.
  history: {
    weights: {
      ...REGION_WORK,
      ...SCHEDULING,
      split: 9,
      merge: 11,
      retarget: 2,
      exile: 1.5,
      crash: 4,
      'crash-all': 0.8,
      'crash-point': 3,
      suspend: 0.7,
      compact: 4,
      isolate: 2.5,
      'one-way': 1,
      'drop-class': 2,
      'capture-snapshots': 0.7,
      'old-mail': 1.5,
      'cut-pd': 1,
      'cut-clients': 0.5,
      'lose-replies': 0.5,
      depose: 1.5,
      lag: 2.5,
    },
    meanActionMs: [60, 300],
    durationMs: 8_000,
    stores: [3, 3, 4, 5],
    always: ['split', 'merge', 'move', 'crash'],
  },
};

export const SCRIPTED_PROFILES: readonly string[] = Object.keys(SPECS);

const STORAGE_FAULTS = {
  'log-slow': 1,
  'database-slow': 2,
  'disk-hangs': 0.2,
  'slow-handover': 3,
  'slow-reader': 4,
  'crash-starting': 1,
} as const satisfies Weights;
/** One of so many seeds of `storage` is about nothing but slow handovers. */
const HANDOVER_SEEDS = 5;
const UPKEEP_MEAN_MS: readonly [number, number] = [120, 700];
const CAPTURE_MEAN_MS: readonly [number, number] = [200, 1_500];
/** Clusters that are upgraded in the middle of the history. */
const UPGRADE_SHARE = 0.15;

/** The settings of the real PD and its clients, which these cases do not use. */
const WITHOUT_REAL_PD = {
  roles: [],
  readModes: [],
  splitKeys: 0,
  balance: false,
  automaticMerge: false,
  pdWriteDelayMs: [0, 0],
  storeDownMs: 0,
} as const;

/** Histories with crowds, and how many each has at most. */
const CROWDED_SHARE = 0.3;
const CROWDS_MAX = 4;

export function drawCase(profile: string, seed: number): SimCase {
  const spec = SPECS[profile]!;
  const rng = createRng(seed).fork(`case-${profile}`);
  const drawn = withGround(drawConfig(profile, spec, rng.fork('config')), rng.fork('ground'));
  const config = seed % 2 === 0 ? { ...drawn, hasDeputies: true } : drawn;
  const schedule = drawSchedule(spec, config.durationMs, rng.fork('nemesis'));
  const crowded = withCrowds(schedule, config, rng.fork('crowds'));
  const simCase: SimCase = { seed, profile, config, schedule: crowded };
  switch (profile) {
    case 'forgotten':
      return withOutliving(simCase, rng.fork('outlive'));
    case 'maintenance':
      return withUpkeep(simCase, rng.fork('upkeep'));
    case 'idle':
      return { ...simCase, config: withSleep(config, rng.fork('sleep')) };
    case 'leases': {
      const reading = { ...simCase, config: withStoreLeases(config, rng.fork('leases')) };
      return seed % 5 === 0 ? withUpkeep(reading, rng.fork('upkeep')) : reading;
    }
    case 'promises':
      return withResets({ ...simCase, schedule }, rng.fork('resets'));
    case 'stalls':
      return withManyStalls({ ...simCase, schedule }, rng.fork('stalls'));
    case 'deputies':
      return { ...simCase, config: withDeputies(config, rng.fork('deputies')) };
    case 'storage':
      return withStorage(simCase, rng.fork('storage'));
    case 'history':
      return withHistory(shaped(simCase, rng.fork('shape')), rng.fork('history'));
    default:
      return simCase;
  }
}

/** Of twenty seeds of `history` one is long, two are calm, and the others dense. */
const isLong = ({ seed }: SimCase): boolean => seed % 20 === 0;
const isCalm = ({ seed }: SimCase): boolean => seed % 10 === 5;

function shaped(simCase: SimCase, rng: Rng): SimCase {
  if (isLong(simCase)) {
    return simCase;
  }
  const dense = condensed(simCase, rng);
  return isCalm(simCase) ? calmed(dense, rng) : dense;
}

/** Regions stay unwritten for seconds while their leaders change: there watermarks come from leases. */
function calmed(simCase: SimCase, rng: Rng): SimCase {
  const config = { ...simCase.config, durationMs: 6_000, clients: 2, thinkMs: 700, splitAtStart: 2 };
  const weights = { transfer: 8, crash: 2, isolate: 1, depose: 1, 'cut-pd': 1, split: 1, merge: 1 };
  return { ...simCase, config, schedule: drawActions(weights, { meanActionMs: [200, 350] }, config.durationMs, rng) };
}

/**
 * A short history with little but what matters to watchers: clients mostly write, the layout changes often, faults end soon,
 * and regions sleep through the checks at rest.
 */
function condensed(simCase: SimCase, rng: Rng): SimCase {
  const config: SimConfig = {
    ...simCase.config,
    durationMs: rng.pick([1_500, 2_000, 3_000]),
    stores: rng.pick([3, 4, 4]),
    voters: 3,
    clients: rng.pick([2, 3]),
    thinkMs: rng.pick([30, 60]),
    reads: 0.1,
    lossChance: rng.pick([0, 0, 0.01, 0.05]),
    delayMs: [0.1, rng.pick([1, 3, 8])],
    writeDelayMs: [0.1, rng.pick([1, 1, 8])],
    consistencyCheckMs: 0,
    regionsMax: rng.pick([2, 3, 4]),
    hibernates: true,
  };
  const spec = SPECS['history']!;
  const weights = { ...spec.weights, split: 14, merge: 20, move: 1 };
  const faults = drawSchedule({ ...spec, weights, meanActionMs: [60, 160] }, config.durationMs, rng);
  const courses = drawActions({ 'miss-merge': 1, relocate: 1 }, { meanActionMs: [600, 1_800] }, config.durationMs, rng);
  const schedule = [...faults, ...courses].map((action) => ({ ...action, forMs: Math.ceil(action.forMs / 3) }));
  return { ...simCase, config, schedule };
}

/** People who watch, and regions that are recorded from some moment on. In half of the histories nothing is forgotten. */
function withHistory(simCase: SimCase, rng: Rng): SimCase {
  const { durationMs } = simCase.config;
  const levelAtMs = rng.chance(UPGRADE_SHARE) ? (rng.float() * durationMs) / 2 : 0;
  const kept = rng.chance(0.5)
    ? { retentionMs: 600_000, forMs: 0 }
    : { retentionMs: rng.pick([200, 800, 3_000]), forMs: rng.pick([800, 3_000, 10_000]) };
  const captures = drawActions({ capture: 1 }, { meanActionMs: CAPTURE_MEAN_MS }, durationMs, rng);
  const first = rng.below(simCase.config.keys);
  const stream = [keyName(first), keyName(first + 1 + rng.below(simCase.config.keys))] as const;
  const streamed = levelAtMs === 0 && rng.chance(0.5) ? { stream } : {};
  const timesAgree = levelAtMs === 0 && (rng.chance(0.5) || isCalm(simCase));
  const faults = simCase.schedule.filter(({ kind }) => !timesAgree || kind !== 'suspend');
  return {
    ...simCase,
    config: {
      ...simCase.config,
      levelAtMs,
      history: { ...kept, ...streamed, timesAgree, watchers: rng.pick([1, 2, 3]) },
    },
    schedule: inTimeOrder(faults, captures),
  };
}

/** Faults end soon, and regions hibernate through the checks at rest: both keep a history cheap. */
function withStorage(simCase: SimCase, rng: Rng): SimCase {
  const { durationMs } = simCase.config;
  const config: SimConfig = {
    ...simCase.config,
    storage: drawStorage(rng),
    levelAtMs: rng.chance(UPGRADE_SHARE) ? (rng.float() * durationMs) / 2 : 0,
    keys: 20,
    hotKeys: rng.pick([2, 4]),
    leaderReadShare: rng.pick([0.75, 1]),
    clients: rng.pick([3, 5]),
    thinkMs: rng.pick([15, 30]),
    valueBytes: 200,
    plainShare: rng.pick([0, 0.9]),
    lossChance: rng.pick([0, 0, 0.02]),
    lateChance: 0,
    delayMs: [0.1, rng.pick([1, 3])],
    writeDelayMs: [0.1, rng.pick([1, 1, 4])],
    consistencyCheckMs: 0,
    regionsMax: 3,
    liveness: 'heal',
    hibernates: true,
  };
  if (simCase.seed % HANDOVER_SEEDS === 0) {
    return withHandovers({ ...simCase, config }, rng);
  }
  const schedule = [...simCase.schedule, ...drawActions(STORAGE_FAULTS, { meanActionMs: [150, 400] }, durationMs, rng)]
    .filter(({ kind }) => kind !== 'crowd')
    .map((action) => ({ ...action, forMs: Math.ceil(action.forMs / 4) }));
  return { ...simCase, config, schedule: inTimeOrder(schedule) };
}

/**
 * Leaders change while the database or the log is slow, and little else happens. Crashes, log compaction and tiny segments all
 * make the log wait for the database, so that it never gets far ahead.
 */
function withHandovers(simCase: SimCase, rng: Rng): SimCase {
  const storage = drawStorage(rng);
  const config: SimConfig = {
    ...simCase.config,
    storage: { ...storage, limits: { ...storage.limits, segmentBytes: MIB, placesMax: 1_000, leadBytesMax: MIB } },
    levelAtMs: 0,
    clients: 2,
    leaderReadShare: 1,
    logGcThreshold: 200,
    logGcCountLimit: 500,
  };
  return {
    ...simCase,
    config,
    schedule: drawActions({ 'slow-handover': 1 }, { meanActionMs: [400, 600] }, config.durationMs, rng),
  };
}

function withSleep(config: SimConfig, rng: Rng): SimConfig {
  return {
    ...config,
    hibernates: true,
    levelAtMs: 0,
    thinkMs: rng.pick([400, 800, 1_500]),
    splitCheckMs: 300,
    consistencyCheckMs: rng.pick([0, 3_000]),
    regionsMax: 8,
    splitAtStart: 4,
  };
}

function withStoreLeases(config: SimConfig, rng: Rng): SimConfig {
  return {
    ...withSleep(config, rng),
    thinkMs: rng.pick([40, 100]),
    reads: rng.pick([0.9, 0.99]),
    leaderReadShare: rng.pick([0.97, 1]),
    plainShare: rng.pick([0, 0.9]),
    leaderLeaseMs: 800,
    logGcThreshold: 20,
    logGcCountLimit: 500,
    lossChance: rng.pick([0, 0, 0.02, 0.1]),
  };
}

function withResets(simCase: SimCase, rng: Rng): SimCase {
  const config: SimConfig = {
    ...withStoreLeases(simCase.config, rng),
    hibernates: rng.chance(0.5),
    leaderLeaseMs: DEFAULT_LEASE_MS,
    mixesTiming: rng.chance(0.75),
    liveness: 'heal',
  };
  const resets = drawActions({ reset: 1 }, { meanActionMs: [700, 2_500] }, config.durationMs, rng);
  return { ...simCase, config, schedule: inTimeOrder(simCase.schedule, resets) };
}

function withManyStalls(simCase: SimCase, rng: Rng): SimCase {
  const config: SimConfig = {
    ...withStoreLeases(simCase.config, rng),
    hibernates: rng.chance(0.5),
    clients: 2,
    thinkMs: 150,
    keys: 20,
    splitAtStart: 0,
    lossChance: 0,
    liveness: 'heal',
  };
  const stalls = drawActions({ 'stall-link': 1 }, { meanActionMs: [150, 600] }, config.durationMs, rng);
  return { ...simCase, config, schedule: inTimeOrder(simCase.schedule, stalls) };
}

function withDeputies(config: SimConfig, rng: Rng): SimConfig {
  return {
    ...config,
    hasDeputies: true,
    hibernates: rng.chance(0.6),
    levelAtMs: 0,
    plainShare: rng.pick([0.5, 0.95, 0.95]),
    thinkMs: rng.pick([10, 40, 150, 400]),
    reads: rng.pick([0.1, 0.3, 0.5]),
    lossChance: rng.pick([0, 0, 0, 0.01, 0.05]),
    maxSizePerMsgBytes: rng.pick([200, MIB, MIB, MIB]),
    logGcThreshold: rng.pick([5, 20, 200]),
    logGcCountLimit: Math.max(config.logGcCountLimit, rng.pick([0, 500])),
    splitCheckMs: 300,
    consistencyCheckMs: rng.pick([0, 3_000]),
  };
}

/** Early, so that there is time to replace everybody, and perhaps in the middle of a split or merge. */
function withOutliving(simCase: SimCase, rng: Rng): SimCase {
  const outlive: Action = { ...drawAction('outlive', 0, rng), atMs: 200 + rng.below(2_000) };
  return { ...simCase, schedule: inTimeOrder(simCase.schedule, [outlive]) };
}

/** People at work beside all faults. */
function withUpkeep(simCase: SimCase, rng: Rng): SimCase {
  const { durationMs } = simCase.config;
  const levelAtMs = rng.chance(UPGRADE_SHARE) ? (rng.float() * durationMs) / 2 : 0;
  const requests = drawActions(ADMINISTRATION, { meanActionMs: UPKEEP_MEAN_MS }, durationMs, rng);
  return {
    ...simCase,
    config: { ...simCase.config, levelAtMs, splitCheckMs: rng.pick([300, 1_000]) },
    schedule: inTimeOrder(simCase.schedule, requests),
  };
}

/** Positions and ids that a number of so many bits no longer holds. */
const EDGES: readonly number[] = [2 ** 17, 2 ** 31, 2 ** 32];
const EDGE_SHARE = 0.2;
/** The edge is crossed after so many entries, most often with crashes on both sides. */
const BEFORE_EDGE_MAX = 60;
const FIVE_VOTERS_SHARE = 0.5;

/** Some clusters are old, and some have five voters; drawn apart, so that the others stay as they were. */
function withGround(config: SimConfig, rng: Rng): SimConfig {
  const isOld = rng.chance(EDGE_SHARE);
  const startAt = rng.pick(EDGES) - 1 - rng.below(BEFORE_EDGE_MAX);
  const hasFive = config.stores >= 5 && rng.chance(FIVE_VOTERS_SHARE);
  return { ...config, ...(isOld ? { startAt } : {}), ...(hasFive ? { voters: 5 } : {}) };
}

/** Some histories have crowds of requests as well; drawn apart, so that the others stay as they were. */
function withCrowds(schedule: readonly Action[], config: SimConfig, rng: Rng): readonly Action[] {
  if (config.isOverBudget || !rng.chance(CROWDED_SHARE)) {
    return schedule;
  }
  const crowds = Array.from({ length: 1 + rng.below(CROWDS_MAX) }, () =>
    drawAction('crowd', Math.round(300 + rng.float() * (config.durationMs - 500)), rng),
  );
  return inTimeOrder(schedule, crowds);
}

function drawConfig(profile: string, spec: ProfileSpec, rng: Rng): SimConfig {
  const slowNet = rng.chance(0.2);
  const chaos = profile.startsWith('chaos');
  const logGcCountLimit =
    profile === 'chaos-snapshots' ? rng.pick([10, 12]) : chaos ? 500 : rng.pick([12, 20, 40, 500]);
  const busy = profile === 'overload';
  const storm = profile === 'merge-storm';
  const config: SimConfig = {
    world: 'cluster',
    pd: 'scripted',
    ...WITHOUT_REAL_PD,
    stores: rng.pick(spec.stores),
    keys: chaos ? 40 : rng.pick(storm ? [5, 8, 10, 14, 20] : [5, 6, 8, 10, 14]),
    clients: busy ? 24 : rng.pick(storm ? [2, 3, 4, 5] : [3, 4, 5, 6, 8]),
    durationMs: spec.durationMs,
    thinkMs: busy ? 4 : rng.pick(storm ? [25, 50, 100] : [15, 30, 60]),
    reads: rng.pick([0.25, 0.5, 0.7]),
    lossChance: rng.pick(chaos ? [0, 0.01, 0.05, 0.2] : [0, 0, 0.01, 0.05, 0.15]),
    duplicateChance: rng.pick([0, 0, 0.02, 0.2]),
    lateChance: rng.pick([0, 0, 0.005, 0.03]),
    delayMs: slowNet ? [1, rng.pick([30, 60])] : [0.1, rng.pick([1, 3, 8])],
    writeDelayMs: rng.pick([[0.1, 1] as const, [0.1, 1] as const, [0.5, 8] as const, [2, 30] as const]),
    logGcThreshold: rng.pick(profile === 'chaos-snapshots' ? [2, 3] : [3, 5, 20]),
    logGcCountLimit,
    mergeMaxLogGap: Math.min(logGcCountLimit - 1, rng.pick([2, 5, 10])),
    snapshotChunkBytes: rng.pick([64, 256, 4096]),
    proposalBatchOpsMax: rng.pick([1, 4, 1024]),
    mailboxLimit: busy ? 40 : 20_000,
    ...drawMessageLimits(rng.fork('limits')),
    leaderLeaseMs: rng.pick([90, DEFAULT_LEASE_MS, 800]),
    regionsMax: chaos ? 20 : rng.pick(storm ? [3, 5, 7] : [2, 4, 6]),
    valueBytes: rng.pick([0, 0, 0, 200]),
    oldMail: rng.pick([50, 500]),
    splitAtStart: chaos ? 10 + rng.below(10) : rng.below(storm ? 5 : 3),
    liveness: rng.pick(['heal', 'heal', 'core', 'gray'] as const),
    isBiased: rng.chance(0.6),
    isOverBudget: profile === 'disaster',
    isClockUnsafe: profile === 'unsafe-clock',
    // Who did not hear its leader for an election timeout lacks entries and wins nothing, unless there are none.
    ...(profile === 'clock' && rng.fork('idle').chance(0.6) ? { consistencyCheckMs: 0 } : {}),
  };
  // Two entries per slow write do not catch up with a backlog of hundreds in the time that liveness allows.
  return config.liveness === 'gray' ? { ...config, maxInflightMsgs: 256, maxSizePerMsgBytes: MIB } : config;
}
