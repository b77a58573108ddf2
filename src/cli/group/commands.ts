/** `braid group`: looking at task groups and changing them. Running a task has a file of its own. */
import type { Command } from 'commander';
import type { GroupDescription } from '../../client/group/groups.ts';
import type { GroupStart } from '../../client/group/options.ts';
import { type App, addCommand } from '../command.ts';
import { flag, reasonFlag } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { between } from '../watch.ts';
import { createCommand, setCommand } from './config-commands.ts';
import { STARTS, runCommand, startPoint } from './run-command.ts';
import { GROUP_SHAPE, MESSAGE_SHAPE, descriptionOf, outcomeOf } from './shapes.ts';

interface Access {
  readonly kafka?: string;
}

interface Watched extends Access {
  readonly watch?: true;
}

interface Confirmed {
  readonly yes?: true;
  readonly dryRun?: true;
}

type Flag = ReturnType<typeof flag>;

const NAME = { name: 'name of the group' } as const;

const accessFlag = (): Flag =>
  flag('--kafka <address>', 'for a group on Kafka: the broker URL, if the brokers need a certificate or a password');

const confirmFlags = (): Flag[] => [
  flag('--dry-run', 'show what would happen without changing anything'),
  flag('--yes', 'do not ask for confirmation'),
  reasonFlag(),
];

export function registerGroupCommands(program: Command, app: App): void {
  const group = program
    .command('group')
    .summary('Consume a stream with a group of tasks that share its partitions')
    .description(
      'Run and manage task groups. The tasks of a group share the partitions of a stream and take over when one fails.',
    );
  runCommand(group, app);
  createCommand(group, app);
  setCommand(group, app);
  listCommand(group, app);
  describeCommand(group, app);
  logCommand(group, app);
  resetCommand(group, app);
  evictCommand(group, app);
  dropCommand(group, app);
}

function listCommand(group: Command, app: App): void {
  addCommand(group, app, {
    usage: 'list',
    summary: 'List groups with their state, tasks, lag and problems',
    examples: ['braid group list', 'braid group list --where state=degraded -w'],
    isList: true,
    isWatchable: true,
    task: () => 'list groups',
    run: async (session) => {
      await session.printer.list(GROUP_SHAPE, await (await session.admin()).groups.list(session.limits()));
    },
  });
}

/** Each call has the whole of `--timeout`; if the user has named one, the watching ends with it too. */
function watchLimits(session: Session): ReturnType<Session['limits']> {
  return { timeoutMs: session.options.timeout, signal: session.watchSignal() };
}

function describeCommand(group: Command, app: App): void {
  addCommand<Watched>(group, app, {
    usage: 'describe <name>',
    summary: 'Show a group: problems, generation, epoch, leader, tasks, partition owners, lag and open offers',
    details: 'Use -o wide to include finished partitions that the group still tracks.',
    arguments: NAME,
    examples: ['braid group describe orders', 'braid group describe orders -w'],
    modes: COMMON_MODES,
    isQuestion: true,
    options: [
      flag('-w, --watch', 'print the group again whenever it changes, until Ctrl-C or --timeout'),
      accessFlag(),
    ],
    task: ([name]) => `describe group ${name}`,
    run: async (session, [name = ''], { kafka, watch }) => {
      const { groups } = await session.admin();
      const { printer, options, io } = session;
      const print = (found: GroupDescription): Promise<void> =>
        printer.single(descriptionOf(found, printer.mode === 'wide'));
      if (watch !== true) {
        return print(await groups.describe(name, { ...session.limits(), kafka }));
      }
      let shown = '';
      for await (const found of groups.follow(name, { ...watchLimits(session), kafka })) {
        const text = JSON.stringify(printer.mode === 'name' ? name : found);
        if (text !== shown) {
          await io.stdout.write(between(options, io.stdout, shown === ''));
          await print(found);
          shown = text;
        }
      }
    },
  });
}

function logCommand(group: Command, app: App): void {
  addCommand<Watched>(group, app, {
    usage: 'log <name>',
    summary: 'Print the messages of the sync topic: answers, epochs, offers and picks',
    arguments: NAME,
    examples: ['braid group log orders -w', 'braid group log orders -o jsonl'],
    modes: ['table', 'jsonl'],
    isQuestion: true,
    options: [flag('-w, --watch', 'follow new messages until Ctrl-C or --timeout'), accessFlag()],
    task: ([name]) => `read the sync topic of group ${name}`,
    run: async (session, [name = ''], { kafka, watch }) => {
      const { groups } = await session.admin();
      const limits = watch === true ? watchLimits(session) : session.limits();
      const pages = groups.messages(name, { ...limits, kafka, follow: watch === true });
      await session.printer.stream(MESSAGE_SHAPE, pages, true);
    },
  });
}

/** Carries out what cannot be undone, once the user has agreed to `plan`. */
async function confirmed(
  session: Session,
  flags: Confirmed,
  { name, plan, outcome }: { readonly name: string; readonly plan: string; readonly outcome: string },
  change: (limits: { readonly timeoutMs: number; readonly signal: AbortSignal }) => Promise<void>,
): Promise<void> {
  await (await session.admin()).groups.get(name, session.limits());
  if (flags.dryRun === true) {
    await session.printer.note(plan);
  } else {
    await confirmByName(session, plan, name, flags.yes);
    // The time that the user took to answer is not the cluster's.
    await change({ timeoutMs: session.options.timeout, signal: session.signal });
  }
  await session.printer.single(outcomeOf(name, flags.dryRun === true ? 'unchanged' : outcome));
}

function resetCommand(group: Command, app: App): void {
  addCommand<Confirmed & Access & { readonly to: GroupStart }>(group, app, {
    usage: 'reset <name>',
    summary: 'Set the position at which a stopped group resumes',
    details:
      'The reset is refused while tasks are running, or if the history from that position is no longer retained.',
    arguments: NAME,
    examples: ['braid group reset orders --to earliest', 'braid group reset orders --to 15m --yes'],
    modes: COMMON_MODES,
    options: [
      flag('--to <start>', STARTS).argParser(startPoint).makeOptionMandatory(),
      ...confirmFlags(),
      accessFlag(),
    ],
    task: ([name]) => `reset group ${name}`,
    run: (session, [name = ''], flags) => {
      const plan = `Group ${name} will lose its positions, so changes may be delivered again or skipped.`;
      return confirmed(session, flags, { name, plan, outcome: 'reset' }, async (limits) =>
        (await session.admin()).groups.reset(name, flags.to, { ...limits, kafka: flags.kafka }),
      );
    },
  });
}

function evictCommand(group: Command, app: App): void {
  addCommand<Access>(group, app, {
    usage: 'evict <name> <task>',
    summary: 'Evict a task, so that the other tasks take over its partitions immediately',
    details: 'A task that is still running rejoins with a new id.',
    arguments: { ...NAME, task: 'task id or member id, as "group describe" shows them' },
    examples: ['braid group evict orders m-3', 'braid group evict orders m-3 --reason "its machine is gone"'],
    modes: COMMON_MODES,
    options: [reasonFlag(), accessFlag()],
    task: ([name, task]) => `evict ${task} from group ${name}`,
    run: async (session, [name = '', task = ''], { kafka }) => {
      await (await session.admin()).groups.evict(name, task, { ...session.limits(), kafka });
      await session.printer.single(outcomeOf(name, 'evicted'));
    },
  });
}

function dropCommand(group: Command, app: App): void {
  addCommand<Confirmed & Access & { readonly keepTopics?: true }>(group, app, {
    usage: 'drop <name>',
    summary: 'Remove a stopped group with its positions and topics',
    arguments: NAME,
    examples: ['braid group drop orders', 'braid group drop orders --keep-topics --yes'],
    modes: COMMON_MODES,
    options: [
      ...confirmFlags(),
      accessFlag(),
      flag('--keep-topics', 'for a group on Kafka: do not contact its brokers'),
    ],
    task: ([name]) => `drop group ${name}`,
    run: (session, [name = ''], flags) => {
      const plan = `Group ${name} and its positions will be removed, and history will no longer be retained for it.`;
      const options = { kafka: flags.kafka, keepTopics: flags.keepTopics === true };
      return confirmed(session, flags, { name, plan, outcome: 'dropped' }, async (limits) =>
        (await session.admin()).groups.drop(name, { ...limits, ...options }),
      );
    },
  });
}
