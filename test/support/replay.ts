/**
 * Which cases a test looks at, and the line that repeats a failure.
 *
 * Tests that look at many cases (seeds, faults of a sweep, cases of a property) ask here which ones, and say here which
 * one they are at. `replay-line.ts` adds to every failure the command that runs the same case again; that command,
 * `scripts/replay.js`, tells its choice in the variable `TEST_REPLAY`. The other variables are those that the manual
 * names.
 */
import type { Choice } from '../../scripts/replay-choice.js';
import { bySoak } from './depth.ts';

const { env } = process;
const choice = JSON.parse(env['TEST_REPLAY'] ?? '{}') as Choice;

export const IS_REPLAY: boolean = env['TEST_REPLAY'] !== undefined;

function whole(name: string, min = 0): number | undefined {
  const text = env[name];
  if (text === undefined) {
    return undefined;
  }
  const value = Number(text);
  if (text.trim() === '' || !Number.isSafeInteger(value) || value < min) {
    throw new Error(`${name} must be a whole number, not "${text}"`);
  }
  return value;
}

/** What the running test is at. */
let current: Choice = {};
/** More or fewer cases of a property than usual. */
let askedRuns: number | undefined;

/** The part of the line that names the case. */
export const currentCase = (): Choice => ({
  ...current,
  ...(askedRuns === undefined ? {} : { runs: askedRuns }),
  ...(choice.defect === undefined ? {} : { defect: choice.defect }),
});

/** Says which case the test looks at from here on. */
export function lookAt(next: Choice): void {
  current = next;
}

export interface Seeds {
  readonly first: number;
  readonly count: number;
  /** Somebody asked for these seeds: they need not reach everything that the usual ones reach together. */
  readonly isChosen: boolean;
}

/** The seeds to run: `count` from `first` on, unless others were asked for. */
export function seedsOf(
  count: number,
  options: { readonly first?: number; readonly firstVariable?: string; readonly countVariable?: string } = {},
): Seeds {
  const { first = 1, firstVariable, countVariable } = options;
  const askedFirst = choice.seed ?? (firstVariable === undefined ? undefined : whole(firstVariable));
  const askedCount = choice.runs ?? (countVariable === undefined ? undefined : whole(countVariable));
  return {
    first: askedFirst ?? first,
    count: askedCount ?? (choice.seed === undefined ? count : 1),
    isChosen: askedFirst !== undefined || askedCount !== undefined,
  };
}

/** Runs `body` for one seed after the other. */
export async function forSeeds({ first, count }: Seeds, body: (seed: number) => Promise<void> | void): Promise<void> {
  for (let seed = first; seed < first + count; seed++) {
    lookAt({ seed });
    await body(seed);
  }
  // What fails from here on is a matter of all of them.
  lookAt({ seed: first, runs: count });
}

/** How many cases a property checks: `count` in the soak suite and a fifth of it in CI. */
export function runsOf(count: number, variable?: string): number {
  askedRuns = choice.runs ?? (variable === undefined ? undefined : whole(variable));
  return askedRuns ?? bySoak(Math.ceil(count / 5), count);
}

/** The seed of properties: `standard`, unless another one was asked for; undefined for a new one each time. */
export function propertySeed(standard: number): number | undefined {
  return (
    choice.seed ?? (env['FC_SEED'] === 'random' ? undefined : (whole('FC_SEED', Number.MIN_SAFE_INTEGER) ?? standard))
  );
}

/**
 * The faults of a sweep to run, out of `total`: every so many, or the one that was asked for. `SIM_STRIDE=1` runs all,
 * `SIM_PART=2/5` a fifth of them.
 */
export async function forFaults(
  total: number,
  options: { readonly stride: number; readonly seed?: number },
  body: (fault: number) => Promise<void> | void,
): Promise<void> {
  const stride = whole('SIM_STRIDE') ?? options.stride;
  const [part, parts] = (env['SIM_PART'] ?? '1/1').split('/').map(Number) as [number, number];
  if (!(stride >= 1 && part >= 1 && part <= parts)) {
    throw new Error('SIM_STRIDE must be at least 1, and SIM_PART like 2/5');
  }
  if (choice.fault !== undefined && choice.fault >= total) {
    throw new Error(`there is no fault ${choice.fault}: this sweep has ${total}, numbered from 0`);
  }
  let ran = 0;
  for (let fault = choice.fault ?? (part - 1) * stride; fault < total; fault += stride * parts) {
    lookAt({ ...(options.seed === undefined ? {} : { seed: options.seed }), fault });
    await body(fault);
    ran++;
    if (choice.fault !== undefined) {
      return;
    }
  }
  if (stride === 1) {
    process.stderr.write(`${ran} of ${total} faults\n`);
  }
}
