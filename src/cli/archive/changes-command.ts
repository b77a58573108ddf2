/** `braid archive changes`: finds the moment of an accident. */
import type { Command } from 'commander';
import { archivedChanges, type ListedChange } from '../../backup/archive/changes.ts';
import { isoTime } from '../../base/iso-time.ts';
import { openLocation } from '../../objectstore/location.ts';
import { type LocationFlags, locationFlags } from '../backup/location-flags.ts';
import { type App, addCommand } from '../command.ts';
import { choice, flag, positive } from '../common-options.ts';
import { EXIT_DONE, type ExitCode } from '../exit-code.ts';
import { refuseTogether } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { formatEnd, formatKey, formatStart, parseKey, showValue } from '../text-form.ts';
import { exactTime } from './time.ts';

const TYPE_NAMES = { put: 'put', delete: 'delete', expire: 'expire', 'delete-range': 'deleteRange' } as const;
/** A table shows only the beginning of a value. */
const VALUE_CHARS_SHOWN = 60;

interface ChangesFlags extends LocationFlags {
  readonly key?: string;
  readonly prefix?: string;
  readonly since?: number;
  readonly until?: number;
  readonly type?: (typeof TYPE_NAMES)[keyof typeof TYPE_NAMES];
  readonly limit?: number;
}

export function registerChangesCommand(archive: Command, app: App): void {
  addCommand<ChangesFlags>(archive, app, {
    usage: 'changes <archive>',
    summary: 'List the archived changes of a key or prefix, each with the time that restores the state before it',
    details: [
      'Pass that time to "braid restore --to". Range deletions are listed if they cover a selected key, once for each region.',
      'A time is ISO 8601 with a zone, or a duration before now on the clock of this machine. This command does not need a cluster.',
    ].join(' '),
    arguments: { archive: 'a directory, or s3://BUCKET/PATH' },
    examples: [
      'braid archive changes /mnt/backup/braid --prefix shop/ --since 1h --type deleteRange',
      'braid archive changes /mnt/backup/braid --key shop/order/17 -o jsonl',
    ],
    modes: COMMON_MODES,
    options: [
      flag('--key <key>', 'only this key'),
      flag('--prefix <key>', 'only keys with this prefix'),
      flag('--since <time>', 'only changes at or after this time').argParser(exactTime),
      flag('--until <time>', 'only changes at or before this time').argParser(exactTime),
      flag('--type <type>', `only changes of one type: ${Object.values(TYPE_NAMES).join(', ')}`).argParser(
        choice(Object.values(TYPE_NAMES)),
      ),
      flag('--limit <count>', 'stop after this many changes').argParser(positive),
      ...locationFlags(),
    ],
    task: ([location]) => `list the changes in ${location}`,
    run: (session, [location], flags) => listChanges(session, location as string, flags),
  });
}

async function listChanges(session: Session, location: string, flags: ChangesFlags): Promise<ExitCode> {
  refuseTogether({ '--key': flags.key, '--prefix': flags.prefix });
  const [key, prefix] = [flags.key, flags.prefix].map((text) =>
    text === undefined ? undefined : parseKey(text, session.options.inputKeyFormat),
  );
  const store = await openLocation(location, flags);
  const changes = archivedChanges(store, {
    key,
    prefix,
    sinceMs: flags.since,
    untilMs: flags.until,
    signal: session.signal,
  });
  async function* blocks(): AsyncGenerator<readonly ListedChange[], void, undefined> {
    let left = flags.limit ?? Infinity;
    for await (const change of changes) {
      if (flags.type === undefined || flags.type === TYPE_NAMES[change.type]) {
        yield [change];
        if (--left === 0) {
          return;
        }
      }
    }
  }
  if ((await session.printer.stream(changeShape(session), blocks())) === 0) {
    await session.printer.note('the archive has no such change');
  }
  return EXIT_DONE;
}

function changeShape({ options: { keyFormat, valueFormat } }: Session): ListShape<ListedChange> {
  const restoreTo = ({ restoreToMs }: ListedChange): string | null =>
    restoreToMs === undefined ? null : isoTime(restoreToMs);
  const shortValue = ({ value }: ListedChange): string => {
    const text = value === undefined ? '' : showValue(value, valueFormat).text;
    return text.length > VALUE_CHARS_SHOWN ? `${text.slice(0, VALUE_CHARS_SHOWN)}…` : text;
  };
  return {
    kind: 'ArchivedChangeList',
    columns: [
      { head: 'time', cell: ({ timeMs }) => isoTime(timeMs) },
      { head: 'restore to', cell: (change) => restoreTo(change) ?? '-' },
      { head: 'change', cell: ({ type }) => TYPE_NAMES[type] },
      {
        head: 'key',
        cell: ({ key, end }) =>
          end === undefined
            ? formatKey(key, keyFormat)
            : `${formatStart(key, keyFormat)}..${formatEnd(end, keyFormat)}`,
      },
      { head: 'value', cell: shortValue },
      { head: 'revision', cell: ({ revision }) => String(revision), isWide: true },
    ],
    toObject: (change) => {
      const shown = change.value && showValue(change.value, valueFormat);
      return {
        time: isoTime(change.timeMs),
        restoreTo: restoreTo(change),
        type: TYPE_NAMES[change.type],
        key: formatKey(change.key, keyFormat),
        end: change.end && formatKey(change.end, keyFormat),
        value: shown?.text,
        encoding: shown?.encoding,
        revision: String(change.revision),
      };
    },
  };
}
