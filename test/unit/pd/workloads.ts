/** Generates workloads for the model of PD, and checks what placement does under them. */
import { GIB, KIB, MIB } from '../../../src/base/units.ts';
import { createRng, type Rng } from '../../../src/env/rng.ts';
import { numbered } from '../../support/stubs.ts';
import { AffinityWorld, type Area, HOUR, type Load, MINUTE, STEP_MS } from './affinity-world.ts';
import { SMALL_REGIONS } from './world.ts';

/** A phase outlasts the hour for which the small affinities of the phase before it are held. */
const PHASE_MS = 90 * MINUTE;
/** Nothing may change in this last part of a phase. */
const REST_MS = 15 * MINUTE;
/** A store may be saturated, or a group fall behind, for this long. */
const RELIEF_MS = 10 * MINUTE;
/** Merges that begin this early in a phase were decided for the phase before it. */
const OVERHANG_MS = 2 * MINUTE;
/** Moves and splits can relieve every store if an even share of the load takes at most this much of a core. */
const EVEN_PERCENT_MAX = 75;

const INDEX: Area = [100_000, 200_000];
const IMAGES: Area = [200_000, 250_000];
const RECORDS: Area = [250_000, 350_000];
const TENANTS = numbered(3, (i): Area => [500_000 + i * 100_000, 600_000 + i * 100_000]);
const TABLE: Area = [950_000, 951_000];

/** A job in bursts runs for 80 s, and then for 20 s in every 100. A wave has a period of ten minutes. */
const RHYTHMS: Readonly<Record<'steady' | 'bursts' | 'waves', (ms: number) => number>> = {
  steady: () => 1,
  bursts: (ms) => Number(ms < 80_000 || ms % 100_000 === 60_000),
  waves: (ms) => 0.7 + 0.3 * Math.cos((2 * Math.PI * ms) / (10 * MINUTE)),
};

export interface Job extends Load {
  readonly rhythm?: keyof typeof RHYTHMS;
}

export interface Phase {
  readonly jobs: readonly Job[];
  readonly group?: AffinityWorld['group'];
  /** The records grow by this much as the phase begins. */
  readonly growthBytes?: number;
  /** PD gets a new leader this long after the phase has begun. */
  readonly restartMs?: number;
}

export interface Workload {
  readonly seed: number;
  readonly stores: number;
  readonly hasSlowCopies: boolean;
  readonly phases: readonly Phase[];
}

function drawPhase(rng: Rng, stores: number): Phase {
  const maybe = (chance: number, ...loads: Load[]): Job[] => {
    const rhythm = rng.pick(['steady', 'steady', 'bursts', 'waves'] as const);
    return rng.chance(chance) ? loads.map((load) => ({ ...load, rhythm })) : [];
  };
  const client = (): Pick<Load, 'kind'> => (rng.chance(0.4) ? { kind: 'tikv' } : {});
  const keysPerSecond = rng.pick([500, 2_000, 7_000]);
  const table: Load = rng.chance(0.6)
    ? { areas: [TABLE], keysPerSecond: 20_000 * stores }
    : { areas: [TABLE], keysPerSecond: 3_000 * stores, kind: 'put' };
  const ofTenants = { keysPerSecond: rng.pick([300, 1_000]), ...client() };
  return {
    jobs: [
      ...maybe(0.75, { areas: [INDEX, RECORDS], keysPerSecond, ...client() }),
      ...maybe(0.25, ...TENANTS.map((area): Load => ({ areas: [area, area], ...ofTenants }))),
      ...maybe(0.3, table),
      ...maybe(0.2, { areas: [IMAGES], keysPerSecond: rng.pick([40, 250]), valueBytes: MIB }),
      ...maybe(0.15, { areas: [[INDEX[0], RECORDS[1]]], keysPerSecond: rng.pick([10_000, 60_000]) }),
    ],
    group: rng.chance(0.3) ? { tasks: 4, changesPerTask: rng.pick([keysPerSecond / 4, 100_000]) } : undefined,
    growthBytes: rng.chance(0.1) ? 1.5 * GIB : 0,
    restartMs: rng.chance(0.3) ? STEP_MS * rng.below(30) : Infinity,
  };
}

export function drawWorkload(seed: number): Workload {
  const rng = createRng(seed);
  const stores = rng.pick([3, 4, 6, 9, 12]);
  return { seed, stores, hasSlowCopies: rng.chance(0.5), phases: numbered(2, () => drawPhase(rng, stores)) };
}

const minutesOf = (ms: number): string => `${Math.round(ms / MINUTE)} min`;

/** Runs one phase, and returns what the checks have found. */
function runPhase(world: AffinityWorld, { jobs, group, growthBytes = 0, restartMs }: Phase): string[] {
  const beganMs = world.time.nowMs;
  const found = new Map<string, string>();
  const strainedMs = new Map<string, number>();
  let firstStrainMs = Infinity;
  const note = (subject: string, isStrained: boolean, canBeRelieved: boolean): void => {
    // Relief for a moment does not count, because a wave brings that too.
    const ms = Math.max(0, (strainedMs.get(subject) ?? 0) + (isStrained && canBeRelieved ? STEP_MS : -STEP_MS));
    strainedMs.set(subject, ms);
    firstStrainMs = isStrained ? Math.min(firstStrainMs, world.time.nowMs) : firstStrainMs;
    if (ms > RELIEF_MS && !found.has('relief')) {
      found.set('relief', `${subject} is still overloaded after ${minutesOf(world.time.nowMs - beganMs)}`);
    }
  };
  [world.loads, world.group] = [jobs, group];
  world.data[2]!.bytes += growthBytes;
  const canSpread = world.evenDemand() <= EVEN_PERCENT_MAX;
  const canDeliver = group !== undefined && world.changesPerSecond() <= 0.6 * group.tasks * group.changesPerTask;
  for (let ms = 0; ms < PHASE_MS; ms += STEP_MS) {
    if (ms === restartMs) {
      world.restart();
    }
    const [operators, changes, lagMs] = [
      world.ended.length,
      world.changes.length,
      Math.max(0, ...world.lagsMs.values()),
    ];
    world.loads = jobs
      .map((job) => ({ ...job, keysPerSecond: job.keysPerSecond * RHYTHMS[job.rhythm ?? 'steady'](ms) }))
      .filter(({ keysPerSecond }) => keysPerSecond > 0);
    world.run(STEP_MS);
    const busiest = Math.max(...world.demand.values());
    note('a store', busiest >= 90, busiest >= 100 && canSpread);
    note('a task', Math.max(0, ...world.lagsMs.values()) > lagMs, canDeliver);
    const operator = world.ended[operators];
    const change = operator === undefined ? world.changes[changes]?.type : `${operator.maker}: ${operator.brief}`;
    if (ms >= PHASE_MS - REST_MS && change !== undefined) {
      found.set('rest', `placement still changes after ${minutesOf(ms)} (${change})`);
    }
  }
  const merges = world.changes.filter(({ type }) => type === 'merge');
  for (const split of world.changes.filter(({ type, atMs }) => type === 'split' && atMs > beganMs)) {
    // Nothing foresees a new workload, so it may undo older merges if it needs to.
    const isNeeded = split.cause === 'load' || split.atMs >= firstStrainMs || growthBytes > 0;
    const sinceMs = Math.max(split.atMs - HOUR, isNeeded ? beganMs + OVERHANG_MS : 0);
    // A store does not split at exactly the old key, so any nearby one counts.
    const nearby = split.place >= TABLE[0] && split.place < TABLE[1] ? 50 : 5_000;
    const merge = merges.findLast(
      ({ place, atMs }) => atMs > sinceMs && atMs < split.atMs && Math.abs(place - split.place) < nearby,
    );
    if (merge !== undefined && !found.has('boundary')) {
      const when = `after ${minutesOf(split.atMs - beganMs)}, ${minutesOf(split.atMs - merge.atMs)} after its merge`;
      found.set('boundary', `the boundary at ${merge.place} returned ${when}`);
    }
  }
  return [...found].map(([check, text]) => `${check}: ${text}`);
}

/** Returns the findings of the three checks `rest`, `boundary` and `relief`. */
export function runWorkload({ seed, stores, hasSlowCopies, phases }: Workload): string[] {
  // Real stores report several times in a step. If they seemed disconnected between steps, PD would never learn their speeds.
  const config = { ...SMALL_REGIONS, storeDisconnectedMs: 2 * STEP_MS };
  const world = new AffinityWorld(config, seed, stores);
  world.data.push(
    { area: INDEX, bytes: 128 * MIB },
    { area: IMAGES, bytes: 384 * MIB },
    { area: RECORDS, bytes: 512 * MIB },
    { area: [500_000, 900_000], bytes: GIB },
    { area: TABLE, bytes: 400 * KIB },
  );
  world.run(10 * MINUTE);
  world.roundsPerStep = hasSlowCopies ? 1 : world.roundsPerStep;
  return phases.flatMap((phase, i) => runPhase(world, phase).map((text) => `${text}, in phase ${i + 1}`));
}

const known = (stores: number, job: Job): Workload => ({
  seed: 1,
  stores,
  hasSlowCopies: true,
  phases: [{ jobs: [job] }],
});

/** Placement has failed under each of these. */
export const KNOWN_WORKLOADS: Readonly<Record<string, Workload>> = {
  'a small hot table on twelve stores': known(12, { areas: [TABLE], keysPerSecond: 240_000 }),
  'transactions in bursts': known(6, { areas: [INDEX, RECORDS], keysPerSecond: 2_000, rhythm: 'bursts' }),
  "TiKV's clients on four stores": known(4, { areas: [INDEX, RECORDS], keysPerSecond: 7_000, kind: 'tikv' }),
};
