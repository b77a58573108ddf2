/** `braid ctl scheduler`: lists, pauses and configures the checkers and schedulers of PD. */
import type { Command, Option } from 'commander';
import type { AdminClient } from '../../client/admin/admin.ts';
import type { SchedulerChanged, SchedulerInfo, SchedulerParameter } from '../../client/admin/schedulers.ts';
import { type App, addCommand } from '../command.ts';
import {
  count,
  span,
  type ExpectVersionFlag,
  expectedVersion,
  expectVersionFlag,
  flag,
  reasonFlag,
} from '../common-options.ts';
import { UsageError, didYouMean } from '../failure.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { parameterText, parseParameter, rangeText } from './parameter-text.ts';
import { SWITCH_SHAPE, timeText } from './shapes.ts';
import { resolveStore } from './store-name.ts';

interface ChangeFlags {
  readonly dryRun?: true;
  readonly expectVersion?: number;
}

const SCHEDULER_SHAPE: ListShape<SchedulerInfo & { readonly switchVersion?: number | undefined }> = {
  kind: 'SchedulerList',
  columns: [
    { head: 'name', cell: (one) => one.name },
    { head: 'kind', cell: (one) => one.kind },
    { head: 'state', cell: stateText },
    { head: 'stores', cell: (one) => one.storeIds.join(',') },
    { head: 'changed', cell: changedText },
    { head: 'version', cell: (one) => one.version, align: 'right', isWide: true },
    { head: 'switch version', cell: (one) => one.switchVersion ?? '', align: 'right', isWide: true },
    { head: 'idle because', cell: (one) => one.idleReason },
    { head: 'what', cell: (one) => one.description },
  ],
  toObject: ({ offUntilUnixMs, state, parameters, ...rest }) => ({
    ...rest,
    state,
    enabled: state === 'on',
    offUntil: timeText(offUntilUnixMs),
    parameters: parameters.map(parameterObject),
  }),
  name: (one) => one.name,
};

const PARAMETER_SHAPE: ListShape<SchedulerParameter> = {
  kind: 'SchedulerConfig',
  columns: [
    { head: 'parameter', cell: (one) => one.name },
    { head: 'value', cell: (one) => parameterText(one.value, one.unit), align: 'right' },
    { head: 'default', cell: (one) => parameterText(one.default, one.unit), align: 'right' },
    { head: 'range', cell: rangeText },
    { head: 'unit', cell: (one) => one.unit },
    { head: 'what', cell: (one) => one.description },
  ],
  toObject: parameterObject,
  name: (one) => one.name,
};

function parameterObject(one: SchedulerParameter): Record<string, unknown> {
  return { ...one, isDefault: one.value === one.default };
}

function stateText({ state, offUntilUnixMs }: SchedulerInfo): string {
  const until = state === 'off' && offUntilUnixMs !== undefined ? ` until ${timeText(offUntilUnixMs) ?? ''}` : '';
  return `${state === 'not-added' ? 'not added' : state}${until}`;
}

/** Parameters that are not as by default. */
function changedText({ parameters }: SchedulerInfo): string {
  return parameters
    .filter((one) => one.value !== one.default)
    .map((one) => `${one.name}=${parameterText(one.value, one.unit)}`)
    .join(' ');
}

/** @throws UsageError with the closest name */
async function findScheduler(admin: AdminClient, session: Session, name: string): Promise<SchedulerInfo> {
  const all = await admin.schedulers.list(session.limits());
  const found = all.find((one) => one.name === name);
  if (found === undefined) {
    const names = all.map((one) => one.name);
    const hint = didYouMean(name, names) ?? 'list them: braid ctl scheduler list';
    throw new UsageError(`there is no scheduler ${JSON.stringify(name)}`, hint);
  }
  return found;
}

const dryRunFlag = (): Option => flag('--dry-run', 'show what would change without changing anything');
const versionFlag = (): Option =>
  flag(
    '--expect-version <version>',
    'refuse unless it has this version (see "list -o wide"); for evict-leader with a store, the version of the store\'s settings',
  ).argParser(count(0, Number.MAX_SAFE_INTEGER));

/** Switching on and off has a count of its own, apart from the version of the parameters. */
const switchVersionFlag = (): Option =>
  expectVersionFlag('its switch (see the SWITCH VERSION column of "list -o wide")');

const changeOptions = (session: Session, { dryRun, expectVersion }: ChangeFlags) => ({
  ...session.limits(),
  dryRun: dryRun ?? false,
  expectVersion,
});

async function noteOutcome(
  session: Session,
  { changed, scheduler }: SchedulerChanged,
  isDryRun: boolean,
): Promise<void> {
  if (!changed) {
    await session.printer.note('nothing to do: the requested state is already in effect');
  }
  await session.printer.note(
    isDryRun ? 'dry run: nothing was changed' : `${scheduler.name} has version ${scheduler.version}`,
  );
}

export function schedulerCommands(ctl: Command, app: App): void {
  const scheduler = ctl
    .command('scheduler')
    .summary('Pause, resume and configure automatic repairs, merges and balancing')
    .description('Manage the checkers and schedulers that PD runs automatically. Each can be paused and configured.');
  switchedCommands(scheduler, app);
  presenceCommands(scheduler, app);
  configCommand(scheduler, app);
}

/** Lists, pauses and resumes. The noun scheduler stands for checkers, too. */
function switchedCommands(group: Command, app: App): void {
  addCommand<object>(group, app, {
    usage: 'list',
    isList: true,
    summary: 'List checkers and schedulers with their state',
    examples: ['braid ctl scheduler list', 'braid ctl scheduler list -o json'],
    isWatchable: true,
    task: () => 'list schedulers',
    run: async (session) => {
      const admin = await session.admin();
      const [found, switches] = await Promise.all([
        admin.schedulers.list(session.limits()),
        admin.switches(session.limits()),
      ]);
      const versions = new Map(switches.map(({ name, version }) => [name, version]));
      await session.printer.list(
        SCHEDULER_SHAPE,
        found.map((one) => ({ ...one, switchVersion: versions.get(one.name) })),
      );
    },
  });
  const setSwitch = async (
    session: Session,
    name: string,
    enabled: boolean,
    how: ExpectVersionFlag & { readonly for?: number },
  ): Promise<void> => {
    const admin = await session.admin();
    const options = { ...session.limits(), ...expectedVersion(how), offMs: how.for };
    await session.printer.list(SWITCH_SHAPE, [await admin.setSwitch(name, enabled, options)]);
  };
  addCommand<ExpectVersionFlag & { readonly for?: number }>(group, app, {
    usage: 'pause <name>',
    summary: 'Pause a checker or scheduler, optionally for a limited time',
    details: 'The pause persists across restarts. Operators that are already running continue.',
    arguments: { name: 'name, as shown by "list"' },
    examples: ['braid ctl scheduler pause balance-region --for 30m', 'braid ctl scheduler pause merge-checker'],
    options: [
      flag('--for <time>', 'resume automatically after this time').argParser(span),
      reasonFlag(),
      switchVersionFlag(),
    ],
    task: ([name]) => `pause ${name}`,
    run: (session, [name], options) => setSwitch(session, name as string, false, options),
  });
  addCommand<ExpectVersionFlag>(group, app, {
    usage: 'resume <name>',
    summary: 'Resume a checker or scheduler',
    arguments: { name: 'name, as shown by "list"' },
    examples: ['braid ctl scheduler resume balance-region', 'braid ctl scheduler resume balance-region -o json'],
    options: [reasonFlag(), switchVersionFlag()],
    task: ([name]) => `resume ${name}`,
    run: (session, [name], options) => setSwitch(session, name as string, true, options),
  });
}

/** Adds and removes. */
function presenceCommands(group: Command, app: App): void {
  for (const verb of ['add', 'remove'] as const) {
    addCommand<ChangeFlags & { readonly store?: string }>(group, app, {
      usage: `${verb} <name>`,
      summary: verb === 'add' ? 'Add a scheduler' : 'Remove a scheduler',
      details:
        verb === 'add'
          ? 'grant-leader, shuffle-leader, shuffle-region and random-merge run only after they are added. For other schedulers, this command undoes a removal. grant-leader and evict-leader take a store. The change persists across restarts.'
          : 'The scheduler creates no operators until it is added again. Operators that are already running continue. With --store, grant-leader or evict-leader stops acting on that store only. To stop a scheduler temporarily, pause it.',
      arguments: { name: 'name, as shown by "braid ctl scheduler list"' },
      examples: [`braid ctl scheduler ${verb} grant-leader --store 2`, `braid ctl scheduler ${verb} shuffle-leader`],
      options: [
        flag('--store <store>', 'store (id or name) that the scheduler acts on'),
        dryRunFlag(),
        versionFlag(),
        reasonFlag(),
      ],
      task: ([name]) => `${verb} the scheduler ${name}`,
      run: async (session, [name], flags) => {
        const admin = await session.admin();
        const options = {
          ...changeOptions(session, flags),
          ...(flags.store === undefined ? {} : { storeId: await resolveStore(session, flags.store) }),
        };
        const found = await findScheduler(admin, session, name as string);
        const changed = await admin.schedulers[verb](found.name, options);
        await session.printer.list(SCHEDULER_SHAPE, [changed.scheduler]);
        await noteOutcome(session, changed, options.dryRun);
      },
    });
  }
}

interface ConfigFlags extends ChangeFlags {
  /** True without a name: all of them. */
  readonly reset?: string | true;
}

/** Shows parameters, or sets some: all that are given, or none. */
function configCommand(group: Command, app: App): void {
  addCommand<ConfigFlags>(group, app, {
    usage: 'config <name> [settings...]',
    isList: true,
    summary: 'Show or set the parameters of a scheduler',
    details:
      'Without arguments, shows all parameters. Changes apply immediately and atomically, and persist across leader changes and restarts.',
    arguments: {
      name: 'name, as shown by "braid ctl scheduler list"',
      settings: 'parameter=value, with a unit where it has one: limit=4, interval=2s, min-rate=4MiB',
    },
    examples: [
      'braid ctl scheduler config balance-leader',
      'braid ctl scheduler config balance-leader tolerance=3 limit=2 --reason "night load"',
      'braid ctl scheduler config balance-leader --reset limit',
    ],
    options: [
      flag('--reset [parameter]', 'reset a parameter to its default; without a name, reset all parameters'),
      dryRunFlag(),
      versionFlag(),
      reasonFlag(),
    ],
    task: ([name, ...settings]) => `${settings.length === 0 ? 'show or reset the parameters of' : 'configure'} ${name}`,
    run: async (session, [name, ...settings], flags) => {
      const admin = await session.admin();
      const found = await findScheduler(admin, session, name as string);
      const { reset } = flags;
      if (settings.length === 0 && reset === undefined) {
        refuseIdleFlags(flags);
        return showConfig(session, found);
      }
      const values = parseSettings(found, settings);
      const options = {
        ...changeOptions(session, flags),
        ...(reset === undefined ? {} : { reset: reset === true ? ('all' as const) : [parameterOf(found, reset).name] }),
      };
      const changed = await admin.schedulers.configure(found.name, values, options);
      await showConfig(session, changed.scheduler);
      await noteOutcome(session, changed, options.dryRun);
    },
  });
}

/** A flag for a change that is not asked for is a slip of whoever typed it. */
function refuseIdleFlags({ dryRun, expectVersion }: ConfigFlags): void {
  if (dryRun === true || expectVersion !== undefined) {
    throw new UsageError('there is nothing to change', 'give parameter=value, or --reset');
  }
}

async function showConfig(session: Session, { name, version, parameters }: SchedulerInfo): Promise<void> {
  await session.printer.list(PARAMETER_SHAPE, parameters, { name, version });
  if (parameters.length === 0) {
    await session.printer.note(`${name} has no parameters`);
  }
}

function parseSettings(scheduler: SchedulerInfo, settings: readonly string[]): Readonly<Record<string, number>> {
  const values: Record<string, number> = {};
  for (const setting of settings) {
    const at = setting.indexOf('=');
    if (at < 1) {
      throw new UsageError(`${JSON.stringify(setting)} is not a setting`, 'write parameter=value, for example limit=4');
    }
    const parameter = parameterOf(scheduler, setting.slice(0, at));
    if (Object.hasOwn(values, parameter.name)) {
      throw new UsageError(`${parameter.name} is given twice`, 'give it once');
    }
    values[parameter.name] = parseParameter(parameter, setting.slice(at + 1));
  }
  return values;
}

function parameterOf({ name, parameters }: SchedulerInfo, word: string): SchedulerParameter {
  const found = parameters.find((one) => one.name === word);
  if (found === undefined) {
    const known = parameters.map((one) => one.name);
    const list = known.length === 0 ? 'it has none' : `it has ${known.join(', ')}`;
    throw new UsageError(`${name} has no parameter ${JSON.stringify(word)}`, didYouMean(word, known) ?? list);
  }
  return found;
}
