/** The flags that say what a run does, and the plan that they make. */
import { join, resolve } from 'node:path';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { formatDurationMs, parseDurationMs } from '../src/base/units.ts';
import { count, duration, positive, words } from '../src/cli/common-options.ts';
import { ROOT } from './cluster/programs.ts';
import { FAULTS } from './faults/catalogue.ts';
import { every, LIGHT_PLAN, type Plan, type PlannedFault } from './run/plan.ts';
import { obstacle } from './run/settle.ts';
import { WORKLOADS } from './workloads/catalogue.ts';

const KILL_EVERY_MS = 15_000;
/** What `--kill-pd` and `--kill-all` add strikes so much more seldom than the kill of a store. */
const SELDOM = 8;
const SDK_WORKLOADS = ['register', 'counter', 'batch', 'scan', 'delete-range', 'ttl'];

export interface ClusterFlags
  extends Pick<
    Plan,
    'seed' | 'stores' | 'placementMembers' | 'clients' | 'rate' | 'regionsMax' | 'network' | 'program' | 'old'
  > {
  readonly firstSuccess: number;
  readonly distance?: number;
  readonly lineRate: number;
  readonly set?: readonly string[];
  readonly dir: string;
}

export interface RunFlags extends ClusterFlags {
  readonly duration: number;
  readonly workload: readonly string[];
  readonly fault?: readonly string[];
  readonly every: number;
  readonly times: number;
  readonly assignments?: boolean;
  readonly largeRegion?: boolean;
  readonly killEvery?: number;
  readonly pauseEvery?: number;
  readonly maintenanceEvery?: number;
  readonly restartEvery?: number;
  readonly killPd?: boolean;
  readonly killAll?: boolean;
  readonly defect?: string;
  readonly recheck?: string;
  readonly again?: string;
}

const time = (text: string): number => (parseDurationMs(text) === 0 ? 0 : duration(text));

export const timeFlag = (name: string, description: string, defaultMs: number): Option =>
  new Option(`${name} <time>`, description).argParser(time).default(defaultMs, formatDurationMs(defaultMs));

/** Names of a catalogue, separated by commas. */
export const namesIn =
  (catalogue: readonly { readonly name: string; readonly needsCompiler?: boolean; readonly isOptIn?: boolean }[]) =>
  (text: string): readonly string[] => {
    const known = catalogue.map(({ name }) => name);
    const unknown = words(text).find((word) => word !== 'all' && !known.includes(word));
    if (unknown !== undefined) {
      throw new InvalidArgumentError(`There is no "${unknown}"; there are ${known.join(', ')}, or all.`);
    }
    const all = catalogue.filter((one) => one.needsCompiler !== true && one.isOptIn !== true).map(({ name }) => name);
    return [...new Set(words(text).flatMap((word) => (word === 'all' ? all : word)))];
  };

export const path = (text: string): string => resolve(text);

export const dirFlag = (): Option =>
  new Option('--dir <directory>', 'where runs are kept; must be on a disk')
    .argParser(path)
    .default(join(ROOT, '.tmp', 'jepsen'), '.tmp/jepsen');

export const addClusterFlags = (command: Command, defaults: Plan = LIGHT_PLAN): Command =>
  command
    .option('--stores <count>', 'stores; regions have three replicas', count(3, 9), defaults.stores)
    .option(
      '--placement-members <count>',
      'three at least where a fault needs them',
      count(1, 5),
      defaults.placementMembers,
    )
    .option('--clients <count>', 'clients', count(1, 12), defaults.clients)
    .option('--rate <count>', 'operations per second, as a goal', count(1, 5000), defaults.rate)
    .option('--regions-max <count>', 'no more are split off', count(2, 16), defaults.regionsMax)
    .option('--seed <number>', 'of everything drawn', count(0, 2 ** 31), defaults.seed)
    .addOption(
      timeFlag(
        '--first-success',
        'stuck if a region takes no write for so long after healing',
        defaults.firstSuccessMs,
      ),
    )
    .addOption(
      new Option('--network <kind>', 'auto: namespaces for root, if all faults of links are cuts')
        .choices(['auto', 'proxies', 'namespaces'])
        .default('auto'),
    )
    .option(
      '--distance <duration>',
      'the round trip to the last store and the last PD member; it needs proxies',
      duration,
    )
    .option('--line-rate <mebibytes>', 'what each line to them carries in a second', count(1, 1000), 3)
    .option('--set <setting=value>', 'for every store; may be repeated', (text, earlier: string[] | undefined) => [
      ...(earlier ?? []),
      text,
    ])
    .option('--program <file>', 'judge this package (.tgz) or main.js instead of the build', path)
    .option('--old <file>', 'the package or main.js that the fault "upgrade" begins with', path)
    .addOption(dirFlag());

export const addRunFlags = (command: Command): Command =>
  addClusterFlags(
    command
      .addOption(timeFlag('--duration', 'how long faults last, at least', 60_000))
      .addOption(
        new Option('--workload <names>', 'separated by commas, or all')
          .argParser(namesIn(WORKLOADS))
          .default(SDK_WORKLOADS, SDK_WORKLOADS.join()),
      )
      .option('--fault <names>', 'separated by commas, or all that can run here (default: kill)', namesIn(FAULTS))
      .addOption(timeFlag('--every', 'mean interval of each --fault', KILL_EVERY_MS))
      .option('--times <count>', 'continue until each fault has had an effect so often', positive, 1)
      .option('--assignments', 'Assignments merge and move Partitions of the keys in use')
      .option('--large-region', 'a region of fifty times the split size is merged, moved and split')
      .option('--kill-every <time>', 'mean interval of kill -9 of a store; 0s = never', time)
      .option('--pause-every <time>', 'of SIGSTOP of a store', time)
      .option('--maintenance-every <time>', 'in which a region rests, drains, goes away or is reloaded', time)
      .option('--restart-every <time>', 'of planned restarts of a store', time)
      .option('--kill-pd', 'PD is killed, too')
      .option('--kill-all', 'now and then everything is killed simultaneously')
      .addOption(new Option('--defect <name>', 'plant this defect in the product').conflicts('program'))
      .option('--recheck <directory>', 'only judge the record of this run again', path)
      .addOption(
        new Option('--again <directory>', 'carry out the plan of this run again').argParser(path).conflicts('recheck'),
      ),
    { ...LIGHT_PLAN, clients: 8, rate: 500, regionsMax: 6, firstSuccessMs: 10_000 },
  );

export function basePlan(flags: ClusterFlags): Plan {
  const { seed, stores, placementMembers, clients, rate, regionsMax, network, program, old } = flags;
  return {
    ...LIGHT_PLAN,
    seed,
    stores,
    placementMembers,
    clients,
    rate,
    regionsMax,
    network,
    program,
    old,
    firstSuccessMs: flags.firstSuccess,
    distance:
      flags.distance === undefined
        ? undefined
        : { roundTripMs: flags.distance, bytesPerSecond: flags.lineRate * 2 ** 20 },
    settings: flags.set ?? [],
  };
}

function faultsOf(flags: RunFlags): PlannedFault[] {
  const seldomMs = SELDOM * (flags.killEvery ?? flags.every);
  const intervals = new Map(every(flags.every, flags.fault ?? ['kill']).map(({ name, everyMs }) => [name, everyMs]));
  const own = {
    kill: flags.killEvery,
    pause: flags.pauseEvery,
    maintenance: flags.maintenanceEvery,
    restart: flags.restartEvery,
    'kill-pd': flags.killPd === true ? seldomMs : undefined,
    'kill-all': flags.killAll === true ? seldomMs : undefined,
  };
  for (const [name, everyMs] of Object.entries(own)) {
    if (everyMs === 0) {
      intervals.delete(name);
    } else if (everyMs !== undefined) {
      intervals.set(name, everyMs);
    }
  }
  return [...intervals].map(([name, everyMs]) => ({ name, everyMs }));
}

/** Of all faults those are left out that cannot run, with a remark. One that was asked for by name makes the run invalid. */
export function planOf(flags: RunFlags, say: (line: string) => void): Plan {
  const plan = {
    ...basePlan(flags),
    workloads: flags.workload,
    faults: faultsOf(flags),
    faultsMs: flags.duration,
    times: flags.times,
    hasAssignments: flags.assignments,
    hasLargeRegion: flags.largeRegion,
    defect: flags.defect,
  };
  const unfit =
    flags.fault?.length === FAULTS.length ? plan.faults.filter(({ name }) => obstacle(plan, name) !== undefined) : [];
  unfit.forEach(({ name }) => say(`left out: ${obstacle(plan, name)}`));
  return { ...plan, faults: plan.faults.filter((fault) => !unfit.includes(fault)) };
}
