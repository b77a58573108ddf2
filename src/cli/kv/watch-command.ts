/** `braid watch`: changes of a range as they happen, a line for each. */
import type { Command } from 'commander';
import { keyAfter } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { briefOf } from '../../client/core/errors.ts';
import type { Change } from '../../client/watch/decode-change.ts';
import type { Watch, WatchEvent, WatchOptions, WatchProgress } from '../../client/watch/typed-watch.ts';
import { ENCODINGS, type Encoding, FORMATS, type Format } from '../../taskgroup/sinks/format-names.ts';
import { type App, addCommand } from '../command.ts';
import { choice, flag, positive, revision } from '../common-options.ts';
import { moment } from '../ctl/moment.ts';
import { refuseEmptyBound } from '../empty-bounds.ts';
import { UsageError, refuseTogether } from '../failure.ts';
import type { ListShape } from '../output/printer.ts';
import { packageVersion } from '../package-version.ts';
import type { Session } from '../session.ts';
import { formatKey, showValue } from '../text-form.ts';
import { keyArgument, rangeArgument } from './arguments.ts';
import { expireAtOf } from './details.ts';

interface WatchFlags {
  readonly stream?: string;
  readonly initial?: true;
  readonly previous?: true;
  readonly since?: number;
  readonly earliest?: true;
  readonly after?: string;
  readonly revision?: bigint;
  readonly key?: string;
  readonly progress?: true;
  readonly resolved?: true;
  readonly positions?: true;
  readonly format?: Format;
  readonly encoding?: Encoding;
  readonly limit?: number;
}

type Seen = WatchEvent<Uint8Array, Uint8Array>;

const isProgress = (event: Seen): event is WatchProgress => event.type === 'synced' || event.type === 'progress';

const timestampOf = (event: Seen): string | undefined =>
  (isProgress(event) ? event.resolvedTs : event.commitTs)?.toString();

function changeShape(session: Session, flags: WatchFlags): ListShape<Seen> {
  const withPositions = hasPositions(flags);
  const { keyFormat, valueFormat } = session.options;
  const key = (event: Seen): string =>
    isProgress(event)
      ? ''
      : event.type === 'deleteRange'
        ? `${formatKey(event.key, keyFormat)}..${formatKey(event.end, keyFormat)}`
        : formatKey(event.key, keyFormat);
  const value = (change: Seen): string => (change.type === 'put' ? showValue(change.value, valueFormat).text : '');
  return {
    kind: 'ChangeList',
    columns: [
      { head: 'change', cell: ({ type }) => type },
      { head: 'key', cell: key },
      { head: 'value', cell: value },
      { head: 'revision', cell: (event) => String(event.revision), isWide: true },
      ...(flags.resolved ? [{ head: 'timestamp', cell: (event: Seen) => timestampOf(event) ?? '' }] : []),
      ...(withPositions ? [{ head: 'position', cell: ({ position }: Seen) => position ?? '' }] : []),
    ],
    toObject: (change) => ({
      type: change.type,
      ...(isProgress(change) ? {} : objectOf(session, change)),
      revision: String(change.revision),
      [isProgress(change) ? 'resolvedTs' : 'commitTs']: timestampOf(change),
      ...(withPositions ? { position: change.position } : {}),
    }),
    name: key,
    raw: (change) => `${change.type}\t${key(change)}\t${value(change)}\n`,
  };
}

function objectOf(session: Session, change: Change<Uint8Array, Uint8Array>): object {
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

function startOf({ since, earliest, after, revision: ts, initial }: WatchFlags): NonNullable<WatchOptions['from']> {
  const starts = [since, earliest, after, ts, initial].filter((one) => one !== undefined);
  if (starts.length > 1) {
    throw new UsageError(
      '--since, --earliest, --after, --revision and --initial cannot be used together',
      'choose one of them',
    );
  }
  return after ?? ts ?? (earliest === true ? 'earliest' : since === undefined ? 'now' : new Date(since));
}

async function watchedRange(
  session: Session,
  prefix: string | undefined,
  { stream, key }: WatchFlags,
): Promise<KeyRange> {
  if (key !== undefined) {
    if ((prefix ?? stream) !== undefined) {
      throw new UsageError('--key cannot be used together with PREFIX or --stream', 'omit one of them');
    }
    const start = keyArgument(session, key);
    return { start, end: keyAfter(start) };
  }
  if (stream === undefined) {
    refuseEmptyBound('PREFIX', prefix);
    return rangeArgument(session, undefined, undefined, prefix);
  }
  refuseTogether({ PREFIX: prefix, '--stream': stream });
  const { streams } = await session.admin();
  return (await streams.get(stream, session.limits())).range;
}

/** Each change by itself: people and programs wait for it. */
async function* blocks(
  watch: Watch<Uint8Array, Uint8Array>,
  { progress, resolved, limit = Number.POSITIVE_INFINITY }: WatchFlags,
): AsyncGenerator<readonly Seen[], void, undefined> {
  let left = limit;
  for await (const event of (progress ?? resolved) === true ? watch.events() : watch) {
    yield [event];
    if (!isProgress(event) && --left <= 0) {
      return;
    }
  }
}

const hasPositions = ({ positions, progress }: WatchFlags): boolean => positions ?? progress ?? false;

function stateNotes({ printer }: Session): NonNullable<WatchOptions['onState']> {
  let wasInterrupted = false;
  return (state, cause) => {
    const isInterrupted = state === 'reconnecting';
    if (isInterrupted || (wasInterrupted && state === 'connected')) {
      const text = isInterrupted ? `the watch is reconnecting: ${briefOf(cause)}` : 'the watch is connected again';
      // A closed standard error is no reason to stop printing changes.
      printer.note(text).catch(() => undefined);
    }
    wasInterrupted = isInterrupted;
  };
}

async function printRecords(
  session: Session,
  cluster: string,
  flags: WatchFlags,
  found: AsyncIterable<readonly Seen[]>,
): Promise<void> {
  const { formattedLine, progressLine, watchWarning } = await import('./watch-format.ts');
  const { format, encoding, stream = 'watch' } = flags;
  const values = flags.previous === true ? 'old+new' : 'new';
  const options = { format, encoding, stream, values, cluster, version: packageVersion() } as const;
  const warning = watchWarning(options);
  if (warning !== undefined) {
    await session.printer.note(`warning: ${warning}`);
  }
  for await (const changes of found) {
    const lines = changes.map((event) =>
      isProgress(event) ? progressLine(event) : formattedLine(event, options, hasPositions(flags)),
    );
    await session.io.stdout.write(lines.join(''));
  }
}

export function watchCommand(program: Command, app: App): Command {
  return addCommand<WatchFlags>(program, app, {
    usage: 'watch [prefix]',
    summary: 'Print changes as they happen',
    details:
      'Prints every committed change to the keys that start with PREFIX, or to all keys, until Ctrl-C. The changes of each key appear in commit order. The first watcher of a range turns recording on, and history is retained for 10 minutes after the last watcher leaves. Use --after to resume an interrupted watch. If a change of the watched keys may have been lost, the command fails instead of skipping it. While a region is unreachable, the command keeps trying and says so on standard error.',
    arguments: { prefix: 'key prefix to watch; defaults to all keys' },
    examples: [
      'braid watch user/',
      'braid watch order/ --initial -o jsonl',
      'braid watch order/ --progress -o jsonl',
      'braid watch --key config/mode --initial',
      'braid watch order/ --format debezium --encoding json',
      'braid watch --since 5m --limit 10',
    ],
    modes: ['table', 'wide', 'jsonl', 'raw', 'name'],
    options: [
      flag('--stream <name>', 'watch the keys of this stream, instead of PREFIX'),
      flag('--key <key>', 'watch this one key, instead of PREFIX'),
      flag('--initial', 'print the existing entries first'),
      flag('--since <moment>', 'start at this time: a duration ago such as 5m, or a time in ISO 8601').argParser(
        moment,
      ),
      flag('--earliest', 'start at the oldest retained change'),
      flag('--after <position>', 'resume after a position that --positions printed'),
      flag('--revision <number>', 'start after this revision').argParser(revision),
      flag('--positions', 'print a resume position with each change'),
      flag(
        '--progress',
        'as --positions, and also print "synced" after the initial entries, and "progress" while nothing changes',
      ),
      flag('--resolved', 'print "progress" with the timestamp up to which all transactions have been printed'),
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
      const range = await watchedRange(session, prefix, flags);
      const db = await session.db();
      const options: WatchOptions = {
        from: startOf(flags),
        initial: flags.initial ?? false,
        previous: flags.previous ?? false,
        resolved: flags.resolved ?? false,
        timeoutMs: session.options.timeout,
        signal: session.signal,
        onState: stateNotes(session),
      };
      const found = blocks(db.watch(range, options), flags);
      if ((flags.format ?? flags.encoding) === undefined) {
        await session.printer.stream(changeShape(session, flags), found, true);
      } else {
        await printRecords(session, String(db.admin().clusterId), flags, found);
      }
    },
  });
}
