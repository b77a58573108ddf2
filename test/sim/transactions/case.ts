/**
 * Cases of the profile `transactions`. They run in the full world, but last only a few virtual seconds, with few keys and dense
 * faults, so that thousands of them are affordable.
 */
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { SimCase, SimConfig } from '../case.ts';
import { drawConfig, drawFaults, type Spec } from '../profiles/real-pd.ts';

export type WorkloadName = 'append' | 'bank' | 'phantom';

/** The keys `${prefix}0`, `${prefix}1` and so on, and the workload that uses them. */
export interface KeyGroup {
  readonly prefix: string;
  readonly workload: WorkloadName;
  /** The share of plain calls. If it is 1, no transaction touches these keys. */
  readonly plainShare: number;
}

/** A client uses the SDK, or acts as TiKV's optimistic or pessimistic clients do. */
export type Style = 'sdk' | 'tikv' | 'pessimistic';

/**
 * What the clients do for a while.
 *
 * - `mixed`: anything, and each client in its own style.
 * - `one-region`: all use the SDK, and no transaction needs timestamps unless it meets an obstacle. Regions can become plain.
 * - `blind`: all use the SDK, mostly for atomic writes across regions. Few of them read, so commits can drop old values.
 */
export type Load = 'mixed' | 'one-region' | 'blind';

export interface Phase {
  readonly load: Load;
  readonly untilMs: number;
}

export interface TxnConfig {
  readonly groups: readonly KeyGroup[];
  /** One for each client. */
  readonly styles: readonly Style[];
  /** Whether a watch with resolved timestamps follows all keys. */
  readonly isWatched: boolean;
  readonly historyMs: number;
  /** How far timestamps jump when PD gets a new leader. */
  readonly tsoWindowMs: number;
  /** During this time all calls are plain, so that regions stop versioning and later start again. */
  readonly lullMs: readonly [from: number, to: number];
  /** The load is mixed after the last of them. */
  readonly phases?: readonly Phase[];
  /** When a watch without resolved timestamps begins. */
  readonly lateWatchMs?: number | undefined;
  /** The chance, for each message of a client, that the client dies. */
  readonly deathChance: number;
  /** The chance that a request arrives again later. A third as many are delayed and reported as lost. */
  readonly repeatChance: number;
}

/** The main load of a history is one of these. */
const LOADS: readonly Load[] = ['mixed', 'mixed', 'one-region', 'one-region', 'one-region', 'blind'];
const DURATIONS_MS: Readonly<Record<Load, number>> = { mixed: 2_400, 'one-region': 4_500, blind: 2_400 };

const SPEC: Spec = {
  weights: {
    split: 7,
    merge: 7,
    // The world turns this into a merge whose target changes, so that the merge is rolled back.
    retarget: 3,
    transfer: 5,
    move: 4,
    crash: 2,
    'crash-all': 0.3,
    'crash-point': 1,
    stall: 1.5,
    'disk-slow': 1,
    'disk-stalls': 0.4,
    'disk-stuck': 0.5,
    'bit-flip': 0.7,
    'wall-jump': 0.3,
    'crash-pd': 1.5,
    'stall-pd': 0.7,
    'cut-pd': 0.7,
    'isolate-leader': 1.5,
    isolate: 0.7,
    'cut-clients': 0.5,
    clog: 0.3,
    reset: 1.5,
    'lose-replies': 1.5,
    'old-mail': 0.7,
    'hold-apply': 1.5,
    'starve-apply': 0.7,
    'hold-merge': 0.5,
    'hold-install': 0.3,
  },
  meanActionMs: [120, 260],
  faultMs: [30, 60, 120, 250, 500, 1_400],
  stores: [3, 3, 4],
  always: ['split', 'merge', 'retarget', 'transfer', 'move', 'crash-pd'],
  clients: [3, 3, 4],
  thinkMs: [60, 110],
  regionsMax: [3, 4, 5],
};

export const keysOf = ({ prefix }: KeyGroup, { keys }: SimConfig): string[] =>
  Array.from({ length: keys }, (_, n) => `${prefix}${n}`);

function drawTransactions(rng: Rng, clients: number, durationMs: number, load: Load): TxnConfig {
  const choices: WorkloadName[][] = [
    ['append'],
    ['append'],
    ['bank'],
    ['phantom'],
    ['append', 'bank'],
    ['bank', 'phantom'],
  ];
  // The phantom workload mostly needs scans, so it never is the only one of another load.
  const workloads = rng.pick(choices.filter(([first]) => load === 'mixed' || first !== 'phantom'));
  const groups = workloads.map((workload, n) => ({ prefix: `m${n}`, workload, plainShare: rng.pick([0.1, 0.3, 0.5]) }));
  const hasLull = rng.chance(0.25);
  return {
    groups: [...groups, { prefix: rng.pick(['a', 'z']), workload: 'append', plainShare: 1 }],
    styles: Array.from({ length: clients }, (_, n) =>
      n === 0 ? 'sdk' : n === 1 ? 'pessimistic' : rng.pick(['sdk', 'sdk', 'tikv', 'tikv', 'pessimistic'] as const),
    ),
    isWatched: rng.chance(0.3),
    historyMs: hasLull ? 300 : rng.pick([400, 700, 700, 1_500]),
    tsoWindowMs: rng.pick([200, 500, 3_000]),
    lullMs: hasLull ? [durationMs * 0.25, durationMs * (0.5 + 0.3 * rng.float())] : [0, rng.pick([0, 300])],
    deathChance: rng.pick([0.003, 0.01, 0.02]),
    repeatChance: rng.pick([0, 0.03, 0.1]),
  };
}

/** Alternates between a load and short mixed phases. The long phases leave a region the time to become plain under load. */
function drawPhases(rng: Rng, load: Load, durationMs: number): Partial<TxnConfig> {
  const phases: Phase[] = [{ load, untilMs: 400 + rng.below(900) }];
  for (let untilMs = phases[0]!.untilMs; untilMs < durationMs;) {
    untilMs += 150 + rng.below(250);
    phases.push({ load: 'mixed', untilMs });
    untilMs += 1_300 + rng.below(800);
    phases.push({ load, untilMs });
  }
  const lateWatchMs = rng.chance(0.3) ? durationMs * rng.pick([0.1 * rng.float(), 0.4 + 0.5 * rng.float()]) : undefined;
  return {
    phases,
    lateWatchMs,
    // A watch makes every transaction take a timestamp, and the locks of a dead client keep its regions versioned for seconds.
    isWatched: lateWatchMs === undefined && rng.chance(0.15),
    deathChance: rng.pick([0, 0.001, 0.005]),
    historyMs: 300,
    lullMs: [0, 0],
  };
}

export function drawTxnCase(seed: number, fixedDurationMs?: number): SimCase {
  const rng = createRng(seed).fork('case-transactions');
  const load = rng.fork('load').pick(LOADS);
  const durationMs = fixedDurationMs ?? DURATIONS_MS[load];
  const drawn = drawConfig(SPEC, rng.fork('config'));
  const transactions = {
    ...drawTransactions(rng.fork('transactions'), drawn.clients, durationMs, load),
    ...(load !== 'mixed' && drawPhases(rng.fork('phases'), load, durationMs)),
  };
  const base: SimConfig = {
    ...drawn,
    durationMs,
    transactions,
    keys: rng.pick([3, 4, 6]),
    roles: [],
    levelAtMs: 0,
    // A key takes about 160 bytes.
    writeMemoryBytes: rng.fork('memory').pick([0, 400, 1_000, 3_000, 2 ** 20, 2 ** 20]),
    // A region becomes plain after several collections, and PD orders each in its reply to a heartbeat.
    ...(load !== 'mixed' && { raftstore: { ...drawn.raftstore, storeHeartbeatMs: 100 } }),
    splitKeys: 0,
    splitAtStart: rng.pick([1, 2, 2]),
    automaticMerge: false,
    balance: false,
    // A commit takes a dozen messages in a row, so slow links and disks would leave too few transactions in a history.
    delayMs: [0.1, rng.pick([1, 3, 8])],
    writeDelayMs: [0.1, rng.pick([1, 1, 8])],
    maxSizePerMsgBytes: rng.chance(0.2) ? drawn.maxSizePerMsgBytes : 2 ** 20,
    lossChance: rng.pick([0, 0, 0.003]),
  };
  const config = { ...base, splitPoints: transactions.groups.flatMap((group) => keysOf(group, base)) };
  return { seed, profile: 'transactions', config, schedule: drawFaults(SPEC, config, rng.fork('nemesis')) };
}
