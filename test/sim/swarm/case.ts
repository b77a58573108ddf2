/** Cases of the profile `swarm`. Each seed enables its own subset of the calls, their options, the faults and the small limits. */
import { LIMITS } from '../../../scripts/sim-limits.js';
import { KIB, MIB } from '../../../src/base/units.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { SimCase, SimConfig } from '../case.ts';
import { drawConfig, drawFaults, type Spec } from '../profiles/real-pd.ts';
import { CALLS } from './calls.ts';
import { OPTIONS, type Habits } from './user.ts';
import { LASTING_FAULTS, type LastingFault } from './progress.ts';
import { WATCHES } from './watches.ts';
import type { StorageConfig } from '../storage/level-machine.ts';

export interface SwarmConfig {
  readonly users: readonly (Habits & { readonly calls: readonly string[] })[];
  readonly limits: Readonly<Record<string, number>>;
  /** Some links between servers get a delay of up to this in one direction. */
  readonly distanceMs: number;
  /** Whether regions have one voter and two learners. */
  readonly hasLearners: boolean;
  /** Whether PD's leader changes before the first call, so that timestamps are ahead of the time. */
  readonly hasJumped: boolean;
  /** Whether the clients are users with rights to their keys only, beside an administrator who writes other keys. */
  readonly isLimited: boolean;
  /** What follows the random faults. */
  readonly ending: LastingFault | 'cost';
}

const SPEC: Spec = {
  weights: {
    split: 5,
    merge: 5,
    retarget: 1,
    transfer: 3,
    move: 3,
    learner: 1,
    'remove-peer': 1,
    cancel: 0.5,
    crash: 1.5,
    'crash-point': 1,
    'crash-everything': 0.1,
    stall: 1,
    'disk-slow': 1.5,
    'transfer-pd': 2,
    'crash-pd': 0.8,
    'stall-pd': 0.8,
    'cut-pd': 0.8,
    'disk-slow-pd': 0.5,
    'deaf-pd': 0.5,
    'cut-pair': 4,
    'slow-link': 4,
    'isolate-leader': 1,
    reset: 1.5,
    'lose-replies': 1.5,
    'old-mail': 0.7,
    'repeat-order': 0.7,
    'hold-apply': 1.5,
    'hold-merge': 0.5,
    'hold-install': 0.3,
  },
  meanActionMs: [200, 900],
  faultMs: [60, 120, 250, 500, 1_000, 2_500],
  stores: [3, 3, 4],
  always: ['split', 'merge'],
  clients: [6, 7],
  thinkMs: [0],
  regionsMax: [3, 4],
};

const WATCHING = [...Object.keys(WATCHES), 'lock', 'election'];
const ENDINGS = [...LASTING_FAULTS, 'cost'] as const;
/** Reads are cheap, and a wrong state may last for only a few milliseconds, so some clients do nothing else. */
const OBSERVERS = 2;
/** A quarter of the histories leave out these calls and the watches, so that their small transactions meet plain regions. */
const VERSIONING = ['transaction', 'writeMany', 'snapshot', 'backup', 'lock', 'tryLock', 'election', 'lease'];
const DURATION_MS = 3_000;
const STORAGE: StorageConfig = {
  limits: { segmentBytes: 64 * KIB, zerosAheadBytes: 4 * KIB },
  cacheBytes: 200_000,
  delays: { log: [0, 0], database: [0, 0] },
};

function drawUsers(rng: Rng, count: number, mayWatch: boolean): SwarmConfig['users'] {
  const share = rng.pick([0.15, 0.3, 0.6]);
  let calls = Object.keys(CALLS).filter((name) => rng.chance(share) && (mayWatch || !WATCHING.includes(name)));
  // Most rules concern a writer, a reader, a transaction and an expiry, so these are enabled more often.
  calls.push(
    'put',
    rng.pick(['get', 'getMany', 'scan']),
    ...['transaction', 'smallTransaction', 'touch', 'getMany'].filter(() => rng.chance(0.7)),
  );
  if (rng.fork('plain').chance(0.25)) {
    calls = [...calls.filter((name) => !VERSIONING.includes(name) && !(name in WATCHES)), 'smallTransaction'];
  }
  const options = OPTIONS.filter((name) => rng.chance(name === 'ttlMs' || name === 'read' ? 0.8 : 0.6));
  // A watch occupies its client for long, so only the first client has any.
  const brief = calls.filter((name) => !(name in WATCHES));
  const users = Array.from({ length: count - OBSERVERS }, (_, n) => ({
    calls: n === 0 ? calls : [rng.pick(brief), ...brief.filter(() => rng.chance(0.5))],
    options,
    ttlMs: rng.pick([40, 80, 150, 400, 1_000, 2_500]),
    timeoutMs: rng.pick([150, 600, 1_500, 3_000]),
    thinkMs: rng.pick([5, 20, 60]),
    chasing: rng.pick([0, 0.3]),
    distanceMs: rng.pick([0, 0, 5, 40]),
  }));
  const observer = {
    ...users[0]!,
    calls: ['get', 'get', 'getMany'],
    timeoutMs: 600,
    thinkMs: 8,
    distanceMs: 0,
    chasing: 0.8,
  };
  // Like a cache, one client may do nothing but write and renew values with a very short TTL.
  if (calls.includes('touch')) {
    const renewing = { calls: ['put', 'touch', 'touch', 'touch'], ttlMs: 100, thinkMs: 2, distanceMs: 0 };
    users[1] = { ...users[1]!, ...renewing, options: [...options, 'ttlMs'] };
  }
  return [...users, ...Array.from({ length: OBSERVERS }, () => observer)];
}

export function drawSwarmCase(seed: number): SimCase {
  const rng = createRng(seed).fork('case-swarm');
  const drawn = drawConfig(SPEC, rng.fork('config'));
  const ending = ENDINGS[seed % ENDINGS.length]!;
  const smallShare = rng.pick([0, 0.2, 0.6]);
  const small = LIMITS.filter((name) => rng.fork(name).chance(smallShare));
  const keys = rng.pick([3, 4, 6]);
  const config: SimConfig = {
    ...drawn,
    // A distant replica has the capacity for the load only with the product's windows.
    ...((ending === 'distant store' || ending === 'slow store') && {
      maxSizePerMsgBytes: MIB,
      maxInflightMsgs: 256,
      snapshotChunkBytes: 16 * KIB,
    }),
    ...(ending === 'slow store' && { stores: 4, logGcCountLimit: rng.pick([20, 500]) }),
    ...(ending === 'distant store' && { mergeMaxLogGap: 2 }),
    // Only the product's own storage layer has tombstones.
    ...(ending === 'cost' && { storage: STORAGE }),
    durationMs: DURATION_MS,
    pdMembers: 3,
    keys,
    splitPoints: Array.from({ length: keys }, (_, n) => `k${n}`),
    roles: [],
    levelAtMs: 0,
    splitKeys: ending === 'cost' || ending === 'slow store' || ending === 'distant store' ? 0 : rng.pick([0, 4]),
    splitAtStart: rng.pick([1, 2, 3]),
    delayMs: [0.1, rng.pick([1, 3, 8])],
    writeDelayMs: [0.1, rng.pick([1, 1, 8])],
    lossChance: rng.pick([0, 0, 0.003]),
    storeDownMs: 600_000,
    // The count of costs needs expired values that no sweep or watch has removed.
    expiryCheckMs: rng.pick([ending === 'cost' ? 600_000 : 500, 600_000, 600_000]),
    transactions: {
      groups: [],
      styles: [],
      lullMs: [0, 0],
      isWatched: rng.chance(0.15) && ending !== 'cost',
      historyMs: rng.pick([700, 1_500]),
      // Timestamps jump by an hour after a recovery of PD.
      tsoWindowMs: rng.pick([500, 5_000, 5_000, 3_600_000]),
      deathChance: rng.pick([0, 0, 0, 0.002]),
      repeatChance: rng.pick([0, 0, 0.05]),
    },
    swarm: {
      users: drawUsers(rng.fork('users'), drawn.clients, ending !== 'cost'),
      limits: Object.fromEntries(small.map((name) => [name, 1 + rng.fork(`size of ${name}`).below(3)])),
      distanceMs: rng.pick([0, 20, 20, 60, 150]),
      hasLearners: rng.chance(0.15),
      hasJumped: rng.chance(0.5),
      isLimited: rng.fork('limited').chance(0.5),
      ending,
    },
  };
  const schedule = drawFaults(SPEC, config, rng.fork('nemesis'));
  // The same fault strikes again while the cluster recovers from it.
  const again = schedule
    .filter(() => rng.chance(0.15))
    .map((one) => ({ ...one, atMs: one.atMs + one.forMs + rng.below(200) }));
  return { seed, profile: 'swarm', config, schedule: [...schedule, ...again].toSorted((x, y) => x.atMs - y.atMs) };
}
