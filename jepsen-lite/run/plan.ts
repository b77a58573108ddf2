/** Everything that decides what a run does. It is kept as `plan.json`, from which `--again` repeats the run. */
import { RunFailure } from './verdict.ts';

export interface PlannedFault {
  readonly name: string;
  /** Mean time from one strike to the next. */
  readonly everyMs: number;
}

export interface Plan {
  readonly seed: number;
  readonly workloads: readonly string[];
  readonly faults: readonly PlannedFault[];
  /** Faults last at least so long, and until each has had an effect `times` times. */
  readonly faultsMs: number;
  readonly times: number;
  /** Within which every region must take a write once all faults are over. */
  readonly firstSuccessMs: number;
  readonly stores: number;
  readonly placementMembers: number;
  readonly clients: number;
  /** Operations per second of all clients together, as a goal. */
  readonly rate: number;
  readonly regionsMax: number;
  /** Assignments merge and move Partitions during the faults. */
  readonly hasAssignments?: boolean | undefined;
  /** A Partition of fifty times the split size is merged, moved and split during the faults. */
  readonly hasLargeRegion?: boolean | undefined;
  readonly network: 'auto' | 'direct' | 'proxies' | 'namespaces';
  /** The last store and the last of several PD members are up to this round trip away, on lines of at least this rate. */
  readonly distance?: { readonly roundTripMs: number; readonly bytesPerSecond: number } | undefined;
  /** `section.key=value` for every store. */
  readonly settings: readonly string[];
  /** A packed package or the `main.js` of a build; default: the build of this repository. */
  readonly program?: string | undefined;
  /** The same, for the version that an upgrade begins with. */
  readonly old?: string | undefined;
  /** Name of a defect that is planted in the product. */
  readonly defect?: string | undefined;
}

export const REPLICAS = 3;

/** For a machine that has other things to do, too. */
export const LIGHT_PLAN: Plan = {
  seed: 1,
  workloads: ['register'],
  faults: [],
  faultsMs: 0,
  times: 1,
  firstSuccessMs: 60_000,
  stores: 4,
  placementMembers: 1,
  clients: 5,
  rate: 50,
  regionsMax: 4,
  network: 'auto',
  settings: [],
};

export const every = (everyMs: number, names: readonly string[]): PlannedFault[] =>
  names.map((name) => ({ name, everyMs }));

/** @throws RunFailure */
export function named<T extends { readonly name: string }>(kind: string, catalogue: readonly T[], name: string): T {
  const found = catalogue.find((one) => one.name === name);
  if (found === undefined) {
    throw new RunFailure('invalid', `there is no ${kind} ${name}; "npm run jepsen -- list" shows all`);
  }
  return found;
}
