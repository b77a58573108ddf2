/** The one list of what can happen to a simulated cluster, and how a seed draws a schedule from it. */
import type { Rng } from '../../../src/env/rng.ts';

/**
 * Each kind works with either PD, unless its comment names one. The order decides what a seed draws, so add new kinds at the end.
 * A kind that a PD lacks fails the history.
 */
// biome-ignore format: related kinds share a line
export const FAULT_KINDS = [
  // Requests about regions. Those from `joint` on, except `learner` and `retarget`, are steps of the scripted PD.
  'split', 'merge', 'transfer', 'move', 'joint', 'learner', 'leave-joint', 'compact', 'retarget',
  'exile', 'check-hash', 'pd-step',
  // Machines and their clocks.
  'crash', 'crash-all', 'crash-point', 'stall',
  'clock-rate', 'clock-wild', 'wall-jump', 'wall-shape', 'suspend',
  // Disks that lose nothing. A stuck disk hangs until its machine restarts.
  'disk-slow', 'disk-slow-reads', 'disk-stalls', 'disk-stuck', 'disk-error',
  // Disks that lose something. The real PD has only `wipe` and `bit-flip`.
  'wipe', 'rollback', 'bit-flip', 'log-loss', 'files-damaged',
  // The network. Those from `bandwidth` to `capture-snapshots` strike single messages, which needs the scripted PD.
  'isolate', 'one-way', 'bisect', 'bridge', 'ring', 'clog', 'swizzle',
  'bandwidth', 'drop-class', 'delay-class', 'capture-snapshots',
  'old-mail', 'cut-pd', 'cut-clients', 'lose-replies',
  // Steps of a store that are held back, and commands of PD that arrive again.
  'hold-apply', 'hold-merge', 'hold-install', 'starve-apply', 'repeat-order',
  // Sequences of faults, with the scripted PD.
  'shatter', 'depose', 'rivals', 'restart-voter', 'lag', 'forsake',
  'crowd', 'outlive', 'capture', 'miss-merge', 'relocate',
  // What administrators do. The last three need the real PD.
  'pause', 'drain', 'take-away', 'resume', 'lock', 'reload', 'pause-store', 'migrate', 'edit',
  // The product's own storage layer, with the scripted PD.
  'log-slow', 'database-slow', 'disk-hangs', 'slow-handover', 'slow-reader', 'crash-starting',
  // Links and connections. The last three need the real PD.
  'stall-link', 'reset', 'isolate-leader', 'cut-pair', 'slow-link', 'swap-addresses',
  // The processes of the real PD and of its clients, and requests that only it takes.
  'crash-pd', 'stall-pd', 'suspend-pd', 'transfer-pd', 'deaf-pd', 'pd-clock-rate', 'pd-wall-jump',
  'disk-slow-pd', 'disk-error-pd', 'crash-everything', 'crash-client',
  'remove-peer', 'cancel', 'switch',
  // Only the profile `unhealed` has these.
  'set-replicas', 'set-rule', 'label', 'drain-store',
] as const;
export type FaultKind = (typeof FAULT_KINDS)[number];

/** One thing that the nemesis does. The numbers choose among what exists at that moment. */
export interface Action<Kind extends string = FaultKind> {
  readonly atMs: number;
  readonly kind: Kind;
  readonly a: number;
  readonly b: number;
  readonly c: number;
  /** How long a fault lasts. */
  readonly forMs: number;
}

export type Weights = Partial<Record<FaultKind, number>>;

/** How often things happen, and for how long. */
export interface Pace {
  /** Each history draws the mean time between two actions from this range. */
  readonly meanActionMs: readonly [number, number];
  /** The typical durations of faults. */
  readonly faultMs?: readonly number[];
  /** No action comes before this time. */
  readonly calmMs?: number;
}

export interface FaultMix extends Pace {
  readonly weights: Weights;
  /** The kinds that no history leaves out. Each other kind is left out of half of them. */
  readonly always: readonly FaultKind[];
}

const FAULT_MS = [30, 150, 600, 1_500, 3_000];
const CALM_MS = 200;

const between = (rng: Rng, [low, high]: readonly [number, number]): number => low + rng.float() * (high - low);

export const drawAction = <Kind extends string>(kind: Kind, atMs: number, rng: Rng): Action<Kind> => ({
  atMs,
  kind,
  a: rng.u32(),
  b: rng.u32(),
  c: rng.u32(),
  forMs: 0,
});

export const inTimeOrder = <A extends { readonly atMs: number }>(...lists: (readonly A[])[]): A[] =>
  lists.flat().sort((x, y) => x.atMs - y.atMs);

export function drawSchedule(mix: FaultMix, durationMs: number, rng: Rng): Action[] {
  const weights: Weights = {};
  // The later kinds take a draw only if the mix has them, so that a new kind changes no other schedule.
  for (const kind of FAULT_KINDS.filter((one, at) => at < FAULT_KINDS.indexOf('crowd') || one in mix.weights)) {
    const weight = mix.weights[kind] ?? 0;
    if ((mix.always.includes(kind) || rng.chance(0.5)) && weight > 0) {
      weights[kind] = weight * between(rng, [0.5, 1.5]);
    }
  }
  return drawActions(weights, mix, durationMs, rng);
}

/** Draws actions of all these kinds, each as often as its weight says. */
export function drawActions(weights: Weights, pace: Pace, durationMs: number, rng: Rng): Action[] {
  const meanMs = between(rng, pace.meanActionMs);
  const kinds = Object.entries(weights) as [FaultKind, number][];
  return drawTimed(kinds, { calmMs: CALM_MS, faultMs: FAULT_MS, ...pace, meanMs }, durationMs, rng);
}

export function drawTimed<Kind extends string>(
  kinds: readonly (readonly [Kind, number])[],
  { calmMs, meanMs, faultMs }: Required<Omit<Pace, 'meanActionMs'>> & { readonly meanMs: number },
  durationMs: number,
  rng: Rng,
): Action<Kind>[] {
  const total = kinds.reduce((sum, [, weight]) => sum + weight, 0);
  const actions: Action<Kind>[] = [];
  for (let atMs = calmMs + rng.float() * meanMs; atMs < durationMs; atMs += rng.float() * 2 * meanMs) {
    let left = rng.float() * total;
    const [kind] = kinds.find(([, weight]) => (left -= weight) < 0) ?? kinds[0]!;
    const action = drawAction(kind, Math.round(atMs * 10) / 10, rng);
    actions.push({ ...action, forMs: Math.round(rng.pick(faultMs) * (0.5 + rng.float())) });
  }
  return actions;
}
