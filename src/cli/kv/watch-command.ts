/** `braid watch`: changes of a range as they happen, a line for each. */
import type { Command } from 'commander';
import type { KeyRange } from '../../base/key-range.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { Change, WatchOptions } from '../../client/watch/typed-watch.ts';
import { ENCODINGS, type Encoding, FORMATS, type Format } from '../../taskgroup/sinks/format-names.ts';
import { type App, addCommand } from '../command.ts';
import { choice, flag, positive } from '../common-options.ts';
import { moment } from '../ctl/moment.ts';
import { EXIT_DONE } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import type { ListShape } from '../output/printer.ts';
import { packageVersion } from '../package-version.ts';
import type { Session } from '../session.ts';
import { formatKey, showValue } from '../text-form.ts';
import { rangeArgument } from './arguments.ts';
import { expireAtOf } from './details.ts';

interface WatchFlags {
  readonly stream?: string;
  readonly initial?: true;
  readonly previous?: true;
  readonly since?: number;
  readonly earliest?: true;
  readonly after?: string;
  readonly positions?: true;
  readonly format?: Format;
  readonly encoding?: Encoding;
  readonly limit?: number;
}

type Seen = Change<Uint8Array, Uint8Array>;

function changeShape(session: Session, hasPositions: boolean): ListShape<Seen> {
  const { keyFormat, valueFormat } = session.options;
  const key = (change: Seen): string =>
    change.type === 'deleteRange'
      ? `${formatKey(change.key, keyFormat)}..${formatKey(change.end, keyFormat)}`
      : formatKey(change.key, keyFormat);
  const value = (change: Seen): string => (change.type === 'put' ? showValue(change.value, valueFormat).text : '');
  return {
    kind: 'ChangeList',
    columns: [
      { head: 'change', cell: ({ type }) => type },
      { head: 'key', cell: key },
      { head: 'value', cell: value },
      { head: 'revision', cell: ({ revision }) => String(revision), isWide: true },
      ...(hasPositions ? [{ head: 'position', cell: ({ position }: Seen) => position ?? '' }] : []),
    ],
    toObject: (change) => ({
      type: change.type,
      ...objectOf(session, change),
      revision: String(change.revision),
      ...(hasPositions ? { position: change.position } : {}),
    }),
    name: key,
    raw: (change) => `${change.type}\t${key(change)}\t${value(change)}\n`,
  };
}

function objectOf(session: Session, change: Seen): object {
  const { keyFormat, valueFormat } = session.options;
  const key = formatKey(change.key, keyFormat);
  const before = (previous: Uint8Array | undefined): object =>
    previous === undefined ? {} : { previous: showValue(previous, valueFormat).text };
  switch (change.type) {
    case 'put': {
      const { text, encoding } = showValue(change.value, valueFormat);
      return {
        key,
        value: text,
        encoding,
        expireAt: expireAtOf(change.expiresAt),
        ...before(change.previous),
        ...(change.isInitial ? { isInitial: true } : {}),
      };
    }
    case 'delete':
      return { key, cause: change.cause, ...before(change.previous) };
    case 'deleteRange':
      return { key, end: formatKey(change.end, keyFormat) };
  }
}

function startOf({ since, earliest, after, initial }: WatchFlags): NonNullable<WatchOptions['from']> {
  const starts = [since, earliest, after, initial].filter((one) => one !== undefined);
  if (starts.length > 1) {
    throw new UsageError('--since, --earliest, --after and --initial cannot be used together', 'choose one of them');
  }
  return after ?? (earliest === true ? 'earliest' : since === undefined ? 'now' : new Date(since));
}

async function watchedRange(
  session: Session,
  prefix: string | undefined,
  stream: string | undefined,
): Promise<KeyRange> {
  if (stream === undefined) {
    return rangeArgument(session, undefined, undefined, prefix);
  }
  if (prefix !== undefined) {
    throw new UsageError('PREFIX and --stream cannot be used together', 'omit one of them');
  }
  const { streams } = await session.admin();
  return (await streams.get(stream, session.limits())).range;
}

/** Each change by itself: people and programs wait for it. */
async function* blocks(
  db: Braid,
  range: KeyRange,
  options: WatchOptions,
  limit: number,
): AsyncGenerator<readonly Seen[], void, undefined> {
  let left = limit;
  for await (const change of db.watch(range, options)) {
    yield [change];
    left--;
    if (left <= 0) {
      return;
    }
  }
}

async function printRecords(
  session: Session,
  cluster: string,
  flags: WatchFlags,
  found: AsyncIterable<readonly Seen[]>,
): Promise<void> {
  const { formattedLine } = await import('./watch-format.ts');
  const { format, encoding, stream = 'watch', positions = false } = flags;
  const options = { format, encoding, stream, cluster, version: packageVersion() };
  for await (const changes of found) {
    await session.io.stdout.write(changes.map((change) => formattedLine(change, options, positions)).join(''));
  }
}

export function watchCommand(program: Command, app: App): Command {
  return addCommand<WatchFlags>(program, app, {
    usage: 'watch [prefix]',
    summary: 'Print changes as they happen',
    details:
      'Prints every committed change to the keys that start with PREFIX, or to all keys, until Ctrl-C. The changes of each key appear in commit order. The first watcher of a range turns recording on, and history is retained for 10 minutes after the last watcher leaves. Use --after to resume an interrupted watch. If the requested changes are no longer retained, the command fails instead of skipping them.',
    arguments: { prefix: 'key prefix to watch; defaults to all keys' },
    examples: [
      'braid watch user/',
      'braid watch order/ --initial -o jsonl',
      'braid watch order/ --positions -o jsonl',
      'braid watch order/ --format debezium --encoding json',
      'braid watch --since 5m --limit 10',
    ],
    modes: ['table', 'wide', 'jsonl', 'raw', 'name'],
    mode: 'table',
    options: [
      flag('--stream <name>', 'watch the keys of this stream, instead of PREFIX'),
      flag('--initial', 'print the existing entries first'),
      flag('--since <moment>', 'start at this time: a duration ago such as 5m, or a time in ISO 8601').argParser(
        moment,
      ),
      flag('--earliest', 'start at the oldest retained change'),
      flag('--after <position>', 'resume after a position that --positions printed'),
      flag('--positions', 'print a resume position with each change'),
      flag('--previous', 'include the previous value in changes from now on'),
      flag('--format <word>', `print JSON lines in a sink format, overriding -o: ${FORMATS.join(', ')}`).argParser(
        choice(FORMATS),
      ),
      flag('--encoding <word>', `encoding of keys and values with --format: ${ENCODINGS.join(', ')}`).argParser(
        choice(ENCODINGS),
      ),
      flag('--limit <count>', 'exit after this many changes').argParser(positive),
    ],
    task: ([prefix]) => `watch ${prefix === undefined ? 'changes' : prefix}`,
    run: async (session, [prefix], flags) => {
      const range = await watchedRange(session, prefix, flags.stream);
      const db = await session.db();
      const options: WatchOptions = {
        from: startOf(flags),
        initial: flags.initial ?? false,
        previous: flags.previous ?? false,
        timeoutMs: session.options.timeout,
        signal: session.signal,
      };
      const found = blocks(db, range, options, flags.limit ?? Number.POSITIVE_INFINITY);
      if ((flags.format ?? flags.encoding) === undefined) {
        await session.printer.stream(changeShape(session, flags.positions ?? false), found, true);
      } else {
        await printRecords(session, String(db.admin().clusterId), flags, found);
      }
      return EXIT_DONE;
    },
  });
}
