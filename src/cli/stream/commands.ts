/** `braid stream …`: ranges whose changes are kept while nobody listens. */
import { type Command, InvalidArgumentError } from 'commander';
import type { StreamSummary } from '../../client/admin/streams.ts';
import { type App, addCommand } from '../command.ts';
import { choice, flag, reasonFlag, span } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import { moment } from '../ctl/moment.ts';
import { refuseEmptyBound } from '../empty-bounds.ts';
import { UsageError } from '../failure.ts';
import { rangeArgument } from '../kv/arguments.ts';
import { detailsSingle, listedShape, streamShape, streamSingle, wasOpenAt } from './shapes.ts';

interface CreateFlags {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
  readonly values?: StreamSummary['values'];
  readonly retention?: number;
  readonly maxRetention?: number;
}

const ONE_STREAM = { arguments: { name: 'name of the stream' } } as const;

function onePrefix(text: string, before: string | undefined): string {
  if (before !== undefined) {
    throw new InvalidArgumentError('A stream covers one key range, so create one for each prefix.');
  }
  return text;
}

export function registerStreamCommands(program: Command, app: App): void {
  const summary = 'Manage streams, which retain the changes of a range for later reading';
  const stream = program.command('stream').summary(summary).description(`${summary}.`);
  addCreate(stream, app);
  addCommand(stream, app, {
    usage: 'list',
    summary: 'List streams',
    examples: ['braid stream list', 'braid stream list -o json'],
    isList: true,
    isWatchable: true,
    task: () => 'list streams',
    run: async (session) => {
      const { streams } = await session.admin();
      const all = await streams.list(session.limits());
      await session.printer.list(streamShape(session.options.keyFormat, all), all);
    },
  });
  addCommand(stream, app, {
    ...ONE_STREAM,
    usage: 'show <name>',
    summary: 'Show a stream with its partitions, lag and retained bytes',
    details:
      'The lag of a partition is the age of its watermark, which is about one second in an idle region. The lag of a pin is the lag that its consumer last reported, plus the time since that report.',
    examples: ['braid stream show orders', 'braid stream show orders -o json'],
    isQuestion: true,
    isWatchable: true,
    task: ([name]) => `show stream ${name}`,
    run: async (session, [name = '']) => {
      const { streams } = await session.admin();
      await session.printer.single(
        detailsSingle(await streams.show(name, session.limits()), session.options.keyFormat),
      );
    },
  });
  addPartitions(stream, app);
  addDrop(stream, app);
}

function addPartitions(stream: Command, app: App): void {
  addCommand<{ readonly at?: number }>(stream, app, {
    ...ONE_STREAM,
    usage: 'partitions <name>',
    summary: 'List the partitions of a stream and the regions that hold them',
    details:
      'The list comes from the latest region reports to PD. It is available while stores are down, and may be a few seconds old.',
    examples: ['braid stream partitions orders -o wide', 'braid stream partitions orders --at 5m'],
    options: [
      flag(
        '--at <moment>',
        'only partitions that were open at this time: a duration ago such as 5m, or a time in ISO 8601',
      ).argParser(moment),
    ],
    isList: true,
    isWatchable: true,
    task: ([name]) => `list the partitions of stream ${name}`,
    run: async (session, [name = ''], { at }) => {
      const { streams } = await session.admin();
      const all = await streams.partitions(name, session.limits());
      await session.printer.list(
        listedShape(session.options.keyFormat),
        all.filter((partition) => at === undefined || wasOpenAt(partition, at)),
      );
    },
  });
}

function addCreate(stream: Command, app: App): void {
  addCommand<CreateFlags>(stream, app, {
    ...ONE_STREAM,
    usage: 'create <name>',
    summary: 'Create a stream',
    details:
      "The command is idempotent, and returns when every region in the range is recording changes. History uses at most a tenth of a store's disk; above that, the oldest changes are deleted early.",
    examples: [
      'braid stream create orders --prefix order/ --retention 24h --values old+new',
      'braid stream create everything --retention 1h',
    ],
    options: [
      flag('--prefix <key>', 'key prefix of the stream; defaults to all keys').argParser(onePrefix),
      flag('--start <key>', 'first key of the range'),
      flag('--end <key>', 'end of the range, exclusive'),
      flag('--values <which>', 'what consumers receive: keys, new (default) or old+new').argParser(
        choice(['keys', 'new', 'old+new']),
      ),
      flag('--retention <duration>', 'how long changes are retained (default: 24h)').argParser(span),
      flag(
        '--max-retention <duration>',
        'how long changes are retained for a lagging consumer (default: 7d)',
      ).argParser(span),
      reasonFlag(),
    ],
    task: ([name]) => `create stream ${name}`,
    run: async (session, [name = ''], { prefix, start, end, values, retention, maxRetention }) => {
      if (prefix !== undefined && (start ?? end) !== undefined) {
        throw new UsageError('--prefix cannot be used with --start or --end', 'give a prefix or a range');
      }
      refuseEmptyBound('--prefix', prefix);
      refuseEmptyBound('--end', end);
      const range = rangeArgument(session, start, end, prefix);
      const { streams } = await session.admin();
      const created = await streams.create(name, {
        ...session.limits(),
        range,
        values,
        retentionMs: retention,
        maxRetentionMs: maxRetention,
      });
      await session.printer.note(`stream ${name} is recording; read it with: braid watch --stream ${name} --earliest`);
      await session.printer.single(streamSingle(created, session.options.keyFormat));
    },
  });
}

function addDrop(stream: Command, app: App): void {
  addCommand<{ readonly yes?: true; readonly dryRun?: true }>(stream, app, {
    ...ONE_STREAM,
    usage: 'drop <name>',
    summary: 'Remove a stream and its retained changes',
    details: 'The entries are not affected. Changes that a watcher or another stream needs are kept.',
    examples: ['braid stream drop orders', 'braid stream drop orders --yes'],
    options: [
      flag('--dry-run', 'show what would be removed without removing it'),
      flag('--yes', 'do not ask for confirmation'),
      reasonFlag(),
    ],
    task: ([name]) => `drop stream ${name}`,
    run: async (session, [name = ''], { yes, dryRun }) => {
      const { streams } = await session.admin();
      const found = await streams.get(name, session.limits());
      const holders = found.pins.map(({ holder }) => holder).join(', ');
      const plan = `Stream ${name} and its retained changes will be removed${holders === '' ? '' : `; it is read by ${holders}`}.`;
      if (dryRun !== true) {
        await confirmByName(session, plan, name, yes);
        await streams.drop(name, session.limits());
      }
      await session.printer.note(dryRun === true ? `dry run: ${plan}` : `stream ${name} was dropped`);
      await session.printer.single(streamSingle(found, session.options.keyFormat));
    },
  });
}
