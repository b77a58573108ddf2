/** `braid table …`: the flags and help of the commands for tables. */
import { Command, type Option } from 'commander';
import { ANY } from '../../client/kv/array-key.ts';
import { all } from '../../client/kv/ranges.ts';
import type { IndexDescription } from '../../table/index.ts';
import { type App, addCommand } from '../command.ts';
import { choice, flag, positive, words } from '../common-options.ts';
import { refuseEmptyBound } from '../empty-bounds.ts';
import { refuseTogether } from '../failure.ts';
import { registerImportCommand } from '../import/command.ts';
import { keyArgument, rangeArgument } from '../kv/arguments.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { ListShape } from '../output/printer.ts';
import { isArrayText, parsePattern } from './arguments.ts';
import { CELL_TYPES } from './cells.ts';
import { type CheckFlags, checkTables, stateOf } from './check.ts';
import { exportTable } from './export.ts';
import { importTable, type TableImportFlags } from './import.ts';
import { indexRange, type OrderFlags, type QueryFlags, queryIndex, scanTable } from './show.ts';
import { type CodecFlags, codecFlags, matchingTables, openTable } from './stored-table.ts';

const TABLE = 'prefix of the table, such as ["shop", "acme", "orders"]';
const SHOWING =
  'The first 1,000 records decide the columns, and further fields appear in the column _other. A record that cannot be read is reported on stderr, and the exit code is 2. The timeout applies to each page.';

const orderFlags = (): Option[] => [
  flag('--limit <count>', 'maximum number of records').argParser(positive),
  flag('--reverse', 'print in descending order'),
];

interface Listed {
  readonly table: string;
  readonly records: number;
  readonly keyCodec: string | undefined;
  readonly valueCodec: string | undefined;
  readonly indexes: readonly IndexDescription[];
}

const LIST_SHAPE: ListShape<Listed> = {
  kind: 'TableList',
  columns: [
    { head: 'table', cell: ({ table }) => table },
    { head: 'records', cell: ({ records }) => records, align: 'right' },
    { head: 'key', cell: ({ keyCodec }) => keyCodec ?? '' },
    { head: 'value', cell: ({ valueCodec }) => valueCodec ?? '' },
    { head: 'indexes', cell: ({ indexes }) => indexes.map((index) => `${index.slot}:${stateOf(index)}`).join(',') },
  ],
  toObject: (row) => ({ ...row, indexes: row.indexes.map((index) => ({ ...index, state: stateOf(index) })) }),
  name: ({ table }) => table,
};

export function registerTableCommands(program: Command, app: App): void {
  const summary = 'List, query, import, export and check tables with indexes';
  const parent = program.command('table').summary(summary).description(`${summary}.`);
  addReads(parent, app);
  addTransfers(parent, app);
  addChanges(parent, app);
}

function addReads(parent: Command, app: App): void {
  addCommand(parent, app, {
    usage: 'list <pattern>',
    summary: 'List the tables that match a pattern, with their indexes',
    details: 'JSON and YAML output include the fields of each index.',
    arguments: { pattern: 'array in which * matches any one element' },
    examples: [`braid table list '["shop", *, "orders"]'`, `braid table list '[*]' -o json`],
    isList: true,
    task: () => 'list tables',
    run: async (session, [pattern = '']) => {
      const rows: Listed[] = [];
      for await (const { name, records, description } of matchingTables(session, parsePattern(pattern), {})) {
        const { codecs, indexes = [] } = description ?? {};
        const { keys } = await records.count(all());
        rows.push({ table: name, records: keys, keyCodec: codecs?.key, valueCodec: codecs?.value, indexes });
      }
      await session.printer.list(LIST_SHAPE, rows);
    },
  });
  addCommand<CodecFlags & OrderFlags & { readonly prefix?: string }>(parent, app, {
    usage: 'scan <table> [start] [end]',
    summary: 'Print the records of a table in key order, with one column for each field',
    details: SHOWING,
    arguments: { table: TABLE, start: 'first key', end: 'end of the range, exclusive' },
    examples: [
      `braid table scan '["users"]' --limit 20`,
      String.raw`braid table scan '["orders"]' --prefix '\["ann"]' --reverse --columns _key,total`,
    ],
    options: [
      flag('--prefix <prefix>', 'scan the keys with this prefix, instead of START and END'),
      ...orderFlags(),
      ...codecFlags(),
    ],
    task: ([name]) => `scan table ${name}`,
    run: async (session, [name = '', start, end], flags) => {
      refuseEmptyBound('--prefix', flags.prefix);
      refuseEmptyBound('END', end);
      const keys = rangeArgument(session, start, end, flags.prefix);
      const table = await openTable(session, name, flags);
      const bounds = flags.prefix === undefined ? [keys.start, keys.end] : [keys.start];
      bounds.filter(({ length }) => length > 0).forEach((bound) => table.requireKey(bound));
      return scanTable(session, table, keys, flags);
    },
  });
  addCommand<CodecFlags & QueryFlags>(parent, app, {
    usage: 'query <table> <index> [elements]',
    summary: 'Print the records that an index lists under a key or in a range',
    details: `ELEMENTS, --from and --to are arrays, or one text without brackets. Write a date as ISO text or as milliseconds. The flags continue ELEMENTS. If the index has several versions, the latest is used. ${SHOWING}`,
    arguments: { table: TABLE, index: 'name of the index', elements: 'first elements of the index key; omit for all' },
    examples: [
      `braid table query '["users"]' email ann@example.com`,
      `braid table query '["packages"]' size games --from '[1000]' --to '[2000]' --count`,
      `braid table query '["packages"]' title --text-prefix real --limit 10`,
    ],
    options: [
      flag('--text-prefix <text>', 'beginning of the next element, which must be text'),
      flag('--from <elements>', 'start of the range, inclusive'),
      flag('--to <elements>', 'end of the range, exclusive'),
      flag('--count', 'print only the number of entries'),
      ...orderFlags(),
      ...codecFlags(),
    ],
    task: ([name, index]) => `query index ${index} of table ${name}`,
    run: async (session, [name = '', index = '', elements], flags) => {
      refuseTogether({ '--count': flags.count, '--limit': flags.limit });
      const keys = indexRange(elements, flags);
      return queryIndex(session, await openTable(session, name, flags), { name: index, keys }, flags);
    },
  });
}

/** Returns the flags of `braid import` that describe a file, so that both commands read files alike. */
function fileFlags(app: App): Option[] {
  const shared =
    /^--(value-columns|encoding|line-end|delimiter|quote|(no-)?trim|allow-short-rows|(no-)?header|header-row|columns|on-duplicate|rejects)$/;
  const program = new Command();
  registerImportCommand(program, { ...app, isTyped: () => true });
  return program.commands.flatMap(({ options }) => options.filter(({ long = '' }) => shared.test(long)));
}

function addTransfers(parent: Command, app: App): void {
  addCommand<TableImportFlags>(parent, app, {
    usage: 'import <table> <file>',
    summary: 'Import the rows of a CSV, TSV or JSON file as records, through the indexes',
    details: [
      'Files are read as by "braid import", and are checked before anything is stored.',
      'A column is text unless --types gives it a type. An empty cell of any other type is an absent field.',
      'A date is an ISO date, or an ISO time with an offset; JSON stores it as ISO text, and MessagePack as a date.',
      'A row is refused with its line number if a cell does not have its type, if it violates a unique index, or if an index cannot hold it. The other rows are stored, and the exit code is 2.',
      "Records do not pass through the application's schema. They are written in batches, so run an interrupted import again.",
    ].join(' '),
    arguments: { table: TABLE, file: 'path, or - for stdin' },
    examples: [
      `braid table import '["users"]' users.csv --key-column id --types age:integer,joined:date`,
      `braid table import '["orders"]' orders.jsonl --key-columns customer,number:integer`,
      `braid table export '["users"]' | braid table import '["copy"]' - --from-export --create --key-codec text --value-codec json`,
    ],
    modes: COMMON_MODES,
    options: [
      flag('--key-column <column>', 'column or field of the key, if the keys of the table are text'),
      flag('--key-columns <columns>', 'columns of the key as NAME or NAME:TYPE, if the keys of the table are arrays')
        .argParser(words)
        .conflicts('keyColumn'),
      flag('--types <columns>', `NAME:TYPE, separated by commas; the types are ${CELL_TYPES.join(', ')}`).argParser(
        (text, before: readonly string[] | undefined) => [...(before ?? []), ...words(text)],
      ),
      flag('--from-export', 'read the output of "braid table export", with its keys, types and expiry times'),
      flag('--if-absent', 'keep existing records instead of replacing them'),
      flag('--create', 'create the table without indexes if there is none; needs --key-codec and --value-codec'),
      ...codecFlags(),
      flag('--format <format>', 'csv, tsv, jsonl or json; detected by default').argParser(
        choice(['csv', 'tsv', 'jsonl', 'json']),
      ),
      ...fileFlags(app),
    ],
    task: ([name, file]) => `import ${file} into table ${name}`,
    run: (session, [name = '', file = ''], flags) => importTable(session, name, file, flags),
  });
  addCommand<CodecFlags>(parent, app, {
    usage: 'export <table>',
    summary: 'Print all records of a table as JSON Lines or CSV',
    details: [
      '"braid table import --from-export" reads both forms, including expiry times.',
      'JSON Lines keeps every record byte for byte, and uses base64 where JSON cannot.',
      'CSV is safe to open in a spreadsheet. Its header has the types, as in size:integer, and it is refused unless every record is an object of JSON values.',
      'The export is not a snapshot, and has no index definitions. The timeout applies to each page.',
    ].join(' '),
    arguments: { table: TABLE },
    examples: [`braid table export '["users"]' > users.jsonl`, `braid table export '["users"]' -o csv > users.csv`],
    modes: ['jsonl', 'csv'],
    options: codecFlags(),
    isExport: () => true,
    task: ([name]) => `export table ${name}`,
    run: async (session, [name = ''], flags) => exportTable(session, await openTable(session, name, flags)),
  });
}

function addChanges(parent: Command, app: App): void {
  addCommand<CodecFlags & CheckFlags>(parent, app, {
    usage: 'check <table>',
    summary: 'Compare the indexes of tables with their records, and repair them',
    details:
      'The tables stay in use. The exit code is 5 if a problem remains or an index is not ready. Duplicate and invalid records cannot be repaired, so replace or delete them. The timeout applies to each batch.',
    arguments: { table: `${TABLE}, or a pattern` },
    examples: [`braid table check '["shop", *, "orders"]'`, `braid table check '["users"]' --index email --repair`],
    modes: COMMON_MODES,
    options: [
      flag('--index <name>', 'check only this index'),
      flag('--repair', 'add missing entries, delete stray ones and correct their expiry times'),
      ...codecFlags(),
    ],
    task: ([name]) => `check table ${name}`,
    run: async (session, [name = ''], flags) => {
      const pattern = isArrayText(name) ? parsePattern(name) : [];
      const tables = pattern.includes(ANY)
        ? await Array.fromAsync(matchingTables(session, pattern, flags))
        : [await openTable(session, name, flags)];
      return checkTables(session, tables, flags);
    },
  });
  addCommand<CodecFlags>(parent, app, {
    usage: 'delete <table> <key>',
    summary: 'Delete a record and its index entries',
    details: 'Deleting an absent record is not an error.',
    arguments: { table: TABLE, key: 'key of the record' },
    examples: [`braid table delete '["users"]' ann`, String.raw`braid table delete '["orders"]' '\["ann",7]'`],
    modes: COMMON_MODES,
    options: codecFlags(),
    task: ([name, key]) => `delete ${key} from table ${name}`,
    run: async (session, [name = '', text = ''], flags) => {
      const id = keyArgument(session, text);
      const table = await openTable(session, name, flags);
      const [key, existed] = [table.keyText(table.requireKey(id)), await table.records.has(id)];
      await table.write(existed ? [{ id, value: undefined }] : []);
      await session.printer.single({
        document: { kind: 'RecordDeletion', table: table.name, key, deleted: existed },
        fields: [
          { name: 'key', value: key },
          { name: 'deleted', value: existed ? 'yes' : 'no, there is no such record' },
        ],
      });
    },
  });
}
