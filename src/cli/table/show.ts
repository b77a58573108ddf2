/** Prints the records of a range or of an index, with one column for each field. */
import { utf8 } from '../../base/bytes.ts';
import { displayJson } from '../../base/display-json.ts';
import type { KeyRange } from '../../base/key-range.ts';
import { readableKey } from '../../base/readable-key.ts';
import { utf8Codec } from '../../client/kv/codecs.ts';
import type { BadEntry } from '../../client/kv/kv-types.ts';
import { all, from, range, textPrefix, within } from '../../client/kv/ranges.ts';
import { EXIT_DONE, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import { messageOf, refuseTogether } from '../failure.ts';
import { compactJson, fieldsOf } from '../import/json-text.ts';
import type { Column } from '../output/table.ts';
import type { Session } from '../session.ts';
import { formatKey } from '../text-form.ts';
import { parseElements } from './arguments.ts';
import { KEY_COLUMN } from './cells.ts';
import { type StoredTable, valueCodecOf } from './stored-table.ts';

export interface OrderFlags {
  readonly limit?: number;
  readonly reverse?: true;
}

export interface QueryFlags extends OrderFlags {
  readonly textPrefix?: string;
  readonly from?: string;
  readonly to?: string;
  readonly count?: true;
}

/** A record as JSON text, or the reason why it cannot be read. */
interface Shown {
  readonly id: Uint8Array;
  readonly text?: string;
  readonly error?: string;
  readonly indexKey?: string;
}

type ShownRow = Shown & { readonly fields: ReadonlyMap<string, string> };

interface Block {
  readonly rows: ShownRow[];
  readonly isLast: boolean;
}

/** The records of the first block decide the columns. A block ends at either limit. */
const BLOCK_ROWS = 1000;
const BLOCK_CHARS = 4_000_000;
const FIELD_COLUMNS_MAX = 200;
/** The column of a record that is not an object. */
const VALUE_COLUMN = '_value';

async function* blocksOf(records: AsyncIterable<Shown>): AsyncGenerator<Block, undefined> {
  let [rows, chars] = [[] as ShownRow[], 0];
  for await (const shown of records) {
    if (rows.length >= BLOCK_ROWS || chars >= BLOCK_CHARS) {
      yield { rows, isLast: false };
      [rows, chars] = [[], 0];
    }
    const { text = '{}' } = shown;
    rows.push({ ...shown, fields: text.startsWith('{') ? fieldsOf(text).texts : new Map([[VALUE_COLUMN, text]]) });
    chars += text.length;
  }
  yield { rows, isLast: true };
}

/** As in all documents of the command line, an integer beyond 2^53 becomes a decimal string. */
const documentOf = (text: string): unknown =>
  JSON.parse(text, (_, value: unknown, { source = '' }: { source?: string } = {}) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? source : value,
  );

async function printRecords(session: Session, table: StoredTable, records: AsyncIterable<Shown>): Promise<ExitCode> {
  const blocks = blocksOf(records);
  const first = (await blocks.next()).value as Block;
  const found = new Set(first.rows.flatMap(({ fields }) => [...fields.keys()]));
  const names = new Set(found.values().take(FIELD_COLUMNS_MAX));
  const { inputKeyFormat } = session.options;
  const key = ({ id }: Shown): string =>
    inputKeyFormat === 'text' ? table.keyText(id) : formatKey(id, inputKeyFormat);
  const cellOf = (text = ''): string => (/^"[^"]/.test(text) ? (JSON.parse(text) as string) : text);
  const others = ({ fields }: ShownRow): string =>
    Array.from(fields, ([name, text]) => (names.has(name) ? '' : `${JSON.stringify(name)}:${text}`))
      .filter(Boolean)
      .join(',');
  const columns: Column<ShownRow>[] = [
    { head: KEY_COLUMN, cell: key },
    ...Array.from(names, (name) => ({
      head: readableKey(utf8(name)),
      cell: ({ fields }: ShownRow) => cellOf(fields.get(name)),
    })),
    ...(first.isLast && names.size === found.size ? [] : [{ head: '_other', cell: others }]),
    ...(first.rows[0]?.indexKey ? [{ head: '_index', cell: (row: Shown) => row.indexKey ?? '', isWide: true }] : []),
  ];
  const toObject = (row: Shown): object => ({
    key: key(row),
    indexKey: row.indexKey && documentOf(row.indexKey),
    record: row.text && documentOf(row.text),
    error: row.error,
  });
  let code = EXIT_DONE;
  async function* reported(): AsyncGenerator<ShownRow[]> {
    for (let block: Block | undefined = first; block !== undefined; block = (await blocks.next()).value) {
      for (const row of block.rows.filter(({ error }) => error !== undefined)) {
        code = EXIT_PARTLY;
        await session.io.stderr.write(`the record ${key(row)} cannot be read: ${row.error}\n`);
      }
      yield block.rows;
    }
  }
  if ((await session.printer.stream({ kind: 'RecordList', columns, toObject, name: key }, reported())) === 0) {
    await session.printer.note('no records were found');
  }
  return code;
}

export function scanTable(session: Session, table: StoredTable, keys: KeyRange, flags: OrderFlags): Promise<ExitCode> {
  const codec = valueCodecOf(table.valueCodec, 'nearest');
  const shown = (id: Uint8Array, bytes: Uint8Array): Shown => {
    try {
      const value = codec.decode(bytes);
      return {
        id,
        text: table.valueCodec === 'json' ? compactJson(utf8Codec.decode(bytes).trim()) : displayJson(value),
      };
    } catch (error) {
      return { id, error: messageOf(error) };
    }
  };
  async function* records(): AsyncGenerator<Shown> {
    for await (const { key, value } of table.records.scan(keys, { limit: flags.limit, reverse: flags.reverse })) {
      yield shown(key, value);
    }
  }
  return printRecords(session, table, records());
}

/** The bounds and the text prefix continue the leading elements. */
export function indexRange(leading: string | undefined, flags: QueryFlags): KeyRange {
  refuseTogether({ '--text-prefix': flags.textPrefix, '--from or --to': flags.from ?? flags.to });
  const [parts, start, end] = [leading, flags.from, flags.to].map((text) =>
    text === undefined ? undefined : parseElements(text),
  );
  if (flags.textPrefix !== undefined) {
    return textPrefix([...(parts ?? []), flags.textPrefix]);
  }
  if (parts !== undefined) {
    return within(parts, { from: start, to: end });
  }
  const rest = start === undefined ? all() : from(start);
  return end === undefined ? rest : range(rest.start, end);
}

export async function queryIndex(
  session: Session,
  table: StoredTable,
  { name, keys }: { name: string; keys: KeyRange },
  flags: QueryFlags,
): Promise<ExitCode> {
  const latest = table.versionsOf(name).at(-1);
  if (latest === undefined) {
    throw table.noSuchIndex(name);
  }
  const index = table.index(latest, 'bigint');
  if (flags.count === true) {
    const entries = await index.count(keys);
    const fields = [{ name: 'entries', value: entries }];
    await session.printer.single({ document: { kind: 'IndexCount', entries }, fields, name: String(entries) });
    return EXIT_DONE;
  }
  async function* records(): AsyncGenerator<Shown> {
    const bad: Shown[] = [];
    const onBadEntry = ({ key, error }: BadEntry): void => void bad.push({ id: key, error: error.message });
    for await (const found of index.scan(keys, { limit: flags.limit, reverse: flags.reverse, onBadEntry })) {
      yield* bad.splice(0);
      yield { id: found.key, text: displayJson(found.value), indexKey: displayJson(found.indexKey) };
    }
    yield* bad;
  }
  return printRecords(session, table, records());
}
