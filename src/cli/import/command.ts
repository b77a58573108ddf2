/** `braid import`: its flags, and what they say about the file. */
import { extname } from 'node:path';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { type App, addCommand } from '../command.ts';
import { choice, count, flag, positive, words } from '../common-options.ts';
import type { ExitCode } from '../exit-code.ts';
import { UsageError, refuseTogether } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { parseKey } from '../text-form.ts';
import { delimiterNamed } from './delimiter.ts';
import { encodingNamed } from './encoding.ts';
import { type FormatFlags, keyColumnFormat } from './format-flags.ts';
import { parseKeyColumn } from './key-columns.ts';
import { LINE_BYTES_MAX } from './limits.ts';
import type { LineEnd } from './line-reader.ts';
import { IMPORT_FORMATS, type ImportFormat } from './record-reader.ts';
import { requireOneRawColumn, VALUE_FORMS, type ValueForm } from './row-mapper.ts';
import { type DuplicatePolicy, runImport } from './run.ts';
import { noKeyColumn } from './json-members.ts';
import { refuseTableOptions } from './recognise.ts';

export interface ImportFlags {
  readonly format?: ImportFormat;
  readonly keyColumn?: string;
  readonly keyColumns?: readonly string[];
  readonly keyPrefix: string;
  readonly valueColumns?: readonly string[];
  readonly valueAs: ValueForm;
  readonly encoding?: string;
  readonly lineEnd?: LineEnd;
  readonly delimiter?: string;
  readonly quote?: string;
  readonly trim?: boolean;
  readonly header?: boolean;
  readonly headerRow?: number;
  readonly allowShortRows?: true;
  /** Takes the place of the common flag of that name. */
  readonly columns?: readonly string[];
  readonly onDuplicate: DuplicatePolicy;
  readonly batch: number;
  readonly concurrency: number;
  readonly rejects?: string;
  readonly dryRun?: true;
  readonly print?: true;
}

const BATCH_ROWS_DEFAULT = 256;
const BATCH_ROWS_MAX = 4096;
const CONCURRENCY_DEFAULT = 8;
const CONCURRENCY_MAX = 256;

export function registerImportCommand(program: Command, app: App): void {
  const command: Command = addCommand<ImportFlags>(program, app, {
    usage: 'import <file>',
    summary: 'Import the rows of a CSV, TSV or JSON file, or of a dump',
    details: [
      'One column is the key, or several make up an array key. The value is the whole row as a JSON object, unless --value-columns or --value-as is given.',
      'With --format json and no --key-column, each member of one JSON object is an entry. A string is stored as its text, unless --value-as is given, and any other value as JSON.',
      'The delimiter and the header are detected and reported on stderr, and flags override them. Text is UTF-8, or UTF-16 with a byte order mark, unless --encoding is given.',
      'The whole file is checked before anything is stored. An ambiguous file is refused, and the error names the flag that resolves it.',
      'With --format rows, the command reads the output of "braid offline dump" and "braid scan" with -o jsonl or -o csv, and restores keys, values and times to live.',
      'The output of "etcdctl get --prefix \'\' -w json" and "consul kv export" is recognized, and its base64 is decoded. A response of Consul\'s HTTP API needs --format consul.',
      '--key-format hex, base64 or auto decodes the key column.',
      'FILE may be - for stdin and may be compressed with gzip.',
      'A row with the wrong number of columns, an empty key, or an oversized key or value is refused with its line number. The other rows are stored, and the exit code is 2.',
      'If several rows have the same key and different values, the file is refused, unless --on-duplicate is given.',
      'Rows are written in batches that are not atomic. If an import is interrupted, run it again.',
    ].join(' '),
    arguments: { file: 'path, or - for stdin' },
    examples: [
      'braid import packages.tsv --key-column package',
      'braid import users.csv --key-column id --dry-run',
      'braid import packages.tsv.gz --columns package,version,section,size,description --key-column package --key-prefix pkg:',
      'braid import users.csv --key-column 1 --header --value-columns name,email',
      'braid import old.csv --key-column id --encoding windows-1250 --delimiter semicolon --header-row 4',
      'braid import issues.csv --key-columns tenant,id:integer',
      'braid import events.jsonl --key-column id --concurrency 16',
      'consul kv export | braid import -',
      'braid scan -o jsonl | braid import - --format rows --pd other:2379',
    ],
    modes: COMMON_MODES,
    options: [
      flag(
        '--format <format>',
        `${IMPORT_FORMATS.join(', ')}; by default detected from the file extension, then from the content`,
      ).argParser(choice(IMPORT_FORMATS)),
      flag(
        '--key-column <column>',
        'name or number (from 1) of the key column, or the key field of a JSON object, which may be nested, as in Item.id.S; not used with dumps or with one object of keys and values',
      ),
      flag(
        '--key-columns <columns>',
        'columns of an array key, separated by commas; each is a string, unless :integer, :bigint, :float or :boolean follows it',
      )
        .argParser(words)
        .conflicts('keyColumn'),
      flag(
        '--key-prefix <prefix>',
        'prefix added to every key; after an array, the key column is one more element',
      ).default(''),
      flag('--value-columns <columns>', 'columns of the value, separated by commas; by default all').argParser(words),
      flag(
        '--value-as <form>',
        'json: an object with the columns; raw: the text of the only value column, or the unchanged row; base64, hex: the bytes that the only value column encodes',
      )
        .default('json')
        .argParser(choice(VALUE_FORMS)),
      flag(
        '--encoding <name>',
        'encoding of a file without a byte order mark, for example windows-1252 or shift_jis; the default is utf-8',
      ),
      flag('--line-end <end>', 'lf (includes Windows CRLF) or cr (classic Mac OS); detected by default').argParser(
        choice(['lf', 'cr'] as const),
      ),
      flag(
        '--delimiter <text>',
        'column delimiter: literal text, or comma, semicolon, tab, pipe, space; detected by default',
      ),
      flag(
        '--quote <character>',
        'quote character, or none; the default is ", but tab-separated text with quoted fields needs this flag',
      ).argParser(quote),
      flag('--trim', 'remove spaces around fields'),
      flag('--no-trim', 'keep all spaces'),
      flag('--allow-short-rows', 'accept rows that lack their last columns, and read those as empty'),
      flag(
        '--header',
        'the first line holds the column names; by default, the header is the line with the name of the key column',
      ),
      flag('--no-header', 'the first line is a row'),
      flag('--header-row <line>', 'number of the line with the column names; lines above it are skipped').argParser(
        positive,
      ),
      // Without an environment twin: BRAID_COLUMNS means the columns of tables.
      new Option('--columns <names>', 'column names for a file without a header line, separated by commas').argParser(
        words,
      ),
      flag(
        '--on-duplicate <policy>',
        'for rows with the same key: fail refuses the file, last stores the last one, refuse stores the first and refuses the others',
      )
        .default('fail')
        .argParser(choice(['last', 'refuse', 'fail'] as const)),
      flag('--batch <rows>', 'rows per request').default(BATCH_ROWS_DEFAULT).argParser(count(1, BATCH_ROWS_MAX)),
      flag('--concurrency <requests>', 'number of requests in flight')
        .default(CONCURRENCY_DEFAULT)
        .argParser(count(1, CONCURRENCY_MAX)),
      flag('--rejects <file>', 'write every refused row to this file, as JSON lines'),
      flag('--dry-run', 'check every row, show the first entries and store nothing'),
      flag('--print', 'with --dry-run: print every entry as a JSON line that --format rows can read'),
    ],
    isExport: (_, flags) => flags.print === true,
    task: ([file]) => `import ${file}`,
    run: (session, [file], flags) => importFile(session, file as string, flags, formatsOf(command, session, flags)),
  });
}

function formatsOf(command: Command, { options }: Session, flags: ImportFlags): FormatFlags {
  if (command.getOptionValueSource('valueFormat') === 'cli' && flags.dryRun !== true) {
    throw new UsageError(
      '--value-format applies only to the values that a dry run prints',
      'to decode a column, pass --value-as base64 or --value-as hex',
    );
  }
  return {
    key: command.getOptionValueSource('keyFormat') === 'cli' ? options.keyFormat : undefined,
    hasValueAs: command.getOptionValueSource('valueAs') !== 'default',
  };
}

/** One character, or none. */
function quote(text: string): string {
  if (text === 'none' || text === '') {
    return '';
  }
  if (text.length !== 1 || /[\s\p{L}\p{N}]/u.test(text)) {
    throw new InvalidArgumentError('Write one character, for example --quote "\'", or none.');
  }
  return text;
}

const isForeign = (format: ImportFormat | undefined): boolean => format === 'etcd' || format === 'consul';

/** The format a file name ends in, `.gz` aside; undefined when it says none. */
export function formatOfName(file: string): ImportFormat | undefined {
  const ending = extname(file.replace(/\.gz$/i, '')).replace('.', '').toLowerCase();
  if (ending === 'ndjson') {
    return 'jsonl';
  }
  return ending === 'tab' ? 'tsv' : IMPORT_FORMATS.find((format) => format === ending && !isForeign(format));
}

function importFile(session: Session, file: string, flags: ImportFlags, formats: FormatFlags): Promise<ExitCode> {
  const { valueColumns, valueAs, header, headerRow, delimiter } = flags;
  const keyColumns = flags.keyColumns?.map(parseKeyColumn);
  const keyColumn = flags.keyColumn ?? keyColumns?.[0]?.name;
  // Here --key-format describes the file, so it does not apply to the prefix.
  const keyPrefix = parseKey(flags.keyPrefix, 'text');
  if (keyColumns !== undefined && keyColumnFormat(formats) !== undefined) {
    throw new UsageError(
      '--key-format decodes one column, so it cannot be used with --key-columns',
      'omit one of them',
    );
  }
  const named = formatOfName(file);
  const format = flags.format ?? named;
  if (format === 'jsonl' || format === 'json' || isForeign(format)) {
    refuseTableOptions(flags);
  }
  if (
    (format === 'rows' || isForeign(format)) &&
    (keyColumn !== undefined || valueColumns !== undefined || valueAs !== 'json')
  ) {
    throw new UsageError(
      `the ${format} format already defines the key and the value`,
      'omit --key-column, --key-columns, --value-columns and --value-as',
    );
  }
  const wantsValue = valueColumns === undefined ? valueAs === 'json' : valueAs === 'raw' && valueColumns[0] === 'value';
  const mayBeDump =
    flags.format === undefined &&
    !['csv', 'tsv', 'rows'].includes(named ?? '') &&
    keyColumns === undefined &&
    (keyColumn ?? 'key') === 'key' &&
    wantsValue;
  const mayBeMembers = (keyColumn ?? valueColumns) === undefined && flags.format === 'json';
  if (format !== 'rows' && !isForeign(format) && !mayBeDump && !mayBeMembers && keyColumn === undefined) {
    throw noKeyColumn();
  }
  refuseTogether({ '--no-header': header === false, '--header-row': headerRow });
  if (flags.print === true && flags.dryRun !== true) {
    throw new UsageError('--print shows entries instead of storing them', 'add --dry-run, or omit --print');
  }
  if (!mayBeMembers) {
    requireOneRawColumn({ valueAs, valueColumns });
  }
  return runImport(session, {
    file,
    reading: {
      ...flags,
      formatOfName: named,
      mayBeDump,
      mayBeMembers,
      keyColumn,
      keyColumns,
      encoding: flags.encoding === undefined ? undefined : encodingNamed(flags.encoding),
      delimiter: delimiter === undefined ? undefined : delimiterNamed(delimiter),
      recordCharsMax: LINE_BYTES_MAX,
    },
    mapping: { keyColumn: keyColumn ?? '', keyColumns, keyPrefix, valueColumns, valueAs },
    formats,
    onDuplicate: flags.onDuplicate,
    batch: flags.batch,
    concurrency: flags.concurrency,
    rejects: flags.rejects,
    isDryRun: flags.dryRun === true,
    isPrinting: flags.print === true,
  });
}
