/**
 * `braid scan`. What programs read carries the expiry of entries that have one, so that the output can be imported again
 * without losing it; people ask for it with `--details`.
 */
import type { Command } from 'commander';
import { EMPTY_BYTES, utf8 } from '../../base/bytes.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { SCAN_PAGE_MAX } from '../../client/core/defaults.ts';
import type { Braid } from '../../client/kv/kv.ts';
import type { DetailedEntry, KeyValue, ScanOptions } from '../../client/kv/kv-types.ts';
import { type App, addCommand } from '../command.ts';
import { count, flag, positive } from '../common-options.ts';
import { refuseEmptyBound } from '../empty-bounds.ts';
import { UsageError } from '../failure.ts';
import { DATA_MODES, isMachineMode } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import type { Session } from '../session.ts';
import { formatKey, formatNumberOf, showValue } from '../text-form.ts';
import { rangeArgument } from './arguments.ts';
import { CSV_START, csvCell, csvLine } from './csv-rows.ts';
import { detailsFlag, detailsOf, expireAtOf } from './details.ts';
import { type ReadFlags, readFlags, readingDb } from './read-flags.ts';

interface ScanFlags extends ReadFlags {
  readonly prefix?: string;
  readonly limit?: number;
  readonly keysOnly?: true;
  readonly reverse?: true;
  readonly pageSize?: number;
  readonly details?: true;
}

/** Details are there if they were asked for and the stores know them. */
type Entry = KeyValue<Uint8Array, Uint8Array | undefined> & Partial<DetailedEntry<Uint8Array, unknown>>;

function entryShape(session: Session, keysOnly: boolean, hasDetails: boolean): ListShape<Entry> {
  const { keyFormat, valueFormat } = session.options;
  const key = (entry: Entry): string => formatKey(entry.key, keyFormat);
  const value = (entry: Entry): { text: string; encoding: string } =>
    entry.value === undefined ? { text: '', encoding: 'none' } : showValue(entry.value, valueFormat);
  const keyColumn = { head: 'key', cell: key };
  const detailColumns: ListShape<Entry>['columns'] = hasDetails
    ? [
        { head: 'revision', cell: ({ revision }) => (revision === undefined ? '' : String(revision)) },
        { head: 'expires', cell: ({ expireAtMs }) => expireAtOf(expireAtMs) ?? '' },
      ]
    : [];
  const known = (entry: Entry): object =>
    hasDetails
      ? detailsOf({ ...entry, revision: entry.revision, expireAtMs: entry.expireAtMs })
      : { expireAt: expireAtOf(entry.expireAtMs) };
  return {
    kind: keysOnly ? 'KeyList' : 'EntryList',
    columns: keysOnly
      ? [keyColumn, ...detailColumns]
      : [
          keyColumn,
          { head: 'value', cell: (entry) => value(entry).text },
          ...detailColumns,
          { head: 'size', cell: (entry) => entry.value?.length ?? 0, align: 'right', isWide: true },
        ],
    toObject: (entry) => {
      if (keysOnly) {
        return { key: key(entry), ...known(entry) };
      }
      const shown = value(entry);
      return { key: key(entry), value: shown.text, encoding: shown.encoding, ...known(entry) };
    },
    name: key,
    raw: (entry) =>
      keysOnly ? `${key(entry)}\n` : Buffer.concat([utf8(`${key(entry)}\t`), entry.value ?? utf8(''), utf8('\n')]),
  };
}

/** Prints the header, and returns the function that formats a row. */
async function beginCsv(session: Session, keysOnly: boolean, hasDetails: boolean): Promise<(entry: Entry) => string> {
  const cells: Record<string, (entry: Entry) => string> = {
    key: ({ key }) => csvCell(key),
    ...(!keysOnly && { value: ({ value }: Entry) => csvCell(value ?? EMPTY_BYTES) }),
    ...((!keysOnly || hasDetails) && { expireAt: ({ expireAtMs }: Entry) => expireAtOf(expireAtMs) ?? '' }),
    ...(hasDetails && { revision: ({ revision }: Entry) => csvCell(utf8(String(revision ?? ''))) }),
  };
  if (session.options.headers) {
    await session.printer.text(CSV_START + csvLine(Object.keys(cells)));
  }
  return (entry) => csvLine(Object.values(cells).map((cell) => cell(entry)));
}

function requireCsvFlags({ options }: Session): void {
  if (options.keyFormat !== 'text' || options.valueFormat !== 'auto') {
    throw new UsageError(
      'CSV output always has keys and values as escaped text',
      'omit --key-format and --value-format',
    );
  }
}

type Block = readonly Entry[];

async function* blocksOf(
  db: Braid,
  range: KeyRange,
  options: ScanOptions<Uint8Array>,
  hasDetails: boolean,
): AsyncGenerator<Block, void, undefined> {
  const scan = hasDetails ? db.scan(range, { ...options, details: true }) : db.scan(range, options);
  for await (const { entries } of scan.pages()) {
    yield entries;
  }
}

export function scanCommand(program: Command, app: App): Command {
  return addCommand<ScanFlags>(program, app, {
    usage: 'scan [start] [end]',
    summary: 'Print the entries of a range in key order',
    details:
      'START is inclusive and END is exclusive; omit them for an unbounded range. Every key that exists throughout the scan is printed exactly once. The timeout applies to each page. JSON, YAML and CSV output include expiry times, and "braid import - --format rows" reads JSON lines and CSV back. CSV is safe to open in a spreadsheet.',
    arguments: { start: 'first key', end: 'end of the range, exclusive' },
    examples: [
      'braid scan --prefix user: --limit 20',
      'braid scan a b --keys-only -o jsonl',
      'braid scan --reverse --limit 1',
      'braid scan --prefix session: -o jsonl | braid import - --format rows --context other',
    ],
    modes: [...DATA_MODES, 'name', 'csv'],
    options: [
      flag('--prefix <prefix>', 'scan the keys with this prefix, instead of START and END'),
      flag('--limit <count>', 'maximum number of entries').argParser(positive),
      flag('--keys-only', 'do not read values'),
      flag('--reverse', 'scan in descending key order'),
      flag('--page-size <count>', 'entries per request').argParser(count(1, SCAN_PAGE_MAX)),
      detailsFlag(),
      ...readFlags(),
    ],
    task: ([start, end]) =>
      `scan ${start === undefined ? 'the range' : `from ${start}${end === undefined ? '' : ` to ${end}`}`}`,
    run: async (session, [start, end], flags) => {
      refuseEmptyBound('--prefix', flags.prefix);
      refuseEmptyBound('END', end);
      const range = rangeArgument(session, start, end, flags.prefix);
      const keysOnly = flags.keysOnly ?? false;
      const hasDetails = flags.details ?? false;
      const isCsv = session.printer.mode === 'csv';
      if (isCsv) {
        requireCsvFlags(session);
      }
      const db = await readingDb(session, flags);
      const options: ScanOptions<Uint8Array> = {
        keysOnly,
        reverse: flags.reverse ?? false,
        // A scan may take long; what must not take long is each of its pages.
        timeoutMs: session.options.timeout,
        limit: flags.limit,
        pageSize: flags.pageSize,
      };
      const isExpirySaid = !keysOnly && (isCsv || isMachineMode(session.printer.mode));
      const blocks = blocksOf(db, range, options, hasDetails || isExpirySaid);
      const csv = isCsv && { raw: await beginCsv(session, keysOnly, hasDetails) };
      const found = await session.printer.stream({ ...entryShape(session, keysOnly, hasDetails), ...csv }, blocks);
      if (found === 0) {
        await session.printer.note('no entries in the range');
      } else if (session.io.stdout.isTerminal) {
        await session.printer.note(formatNumberOf(found, 'entry', 'entries'));
      }
    },
  });
}
