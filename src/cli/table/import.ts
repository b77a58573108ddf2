/** Checks a whole file, and then writes its rows in their order through the indexes of a table. */
import { all } from '../../client/kv/ranges.ts';
import { table as declare, UniqueViolationError } from '../../table/index.ts';
import { EXIT_DONE, EXIT_PARTLY, type ExitCode } from '../exit-code.ts';
import { InputFileError, refuseTogether, UsageError } from '../failure.ts';
import { type CheckedFile, checkFile } from '../import/check.ts';
import { formatOfName, type ImportFlags } from '../import/command.ts';
import { delimiterNamed } from '../import/delimiter.ts';
import { encodingNamed } from '../import/encoding.ts';
import { parseKeyColumn } from '../import/key-columns.ts';
import { LINE_BYTES_MAX } from '../import/limits.ts';
import { RejectFile } from '../import/reject-file.ts';
import type { Row } from '../import/row-mapper.ts';
import { type ImportSource, openSource } from '../import/source.ts';
import type { Reject } from '../import/source-record.ts';
import { printSummary, Tally } from '../import/summary.ts';
import { clusterTime, LOCAL_TIME } from '../import/writer.ts';
import { ProgressLine } from '../output/progress.ts';
import type { Session } from '../session.ts';
import { formatNumberOf } from '../text-form.ts';
import { KEY_COLUMN, parseTypedColumn } from './cells.ts';
import { RecordMapper, type RecordMapping } from './record-mapper.ts';
import { type CodecFlags, KEY_CODECS, openTable, type StoredTable, valueCodecOf } from './stored-table.ts';

export interface TableImportFlags extends ImportFlags, CodecFlags {
  readonly types?: readonly string[];
  readonly fromExport?: true;
  readonly ifAbsent?: true;
  readonly create?: true;
}

const BATCH_ROWS = 1000;
const CREATE_HINT =
  'create it with table.migrate() in the application, or pass --create, --key-codec and --value-codec';

function mappingOf({ keyCodec, valueCodec, typedKey, records }: StoredTable, flags: TableImportFlags): RecordMapping {
  const isExport = flags.fromExport === true;
  const described = flags.keyColumn ?? flags.keyColumns ?? flags.valueColumns ?? flags.types;
  refuseTogether({ '--from-export': isExport, 'the flags that describe columns': described });
  refuseTogether({ '--no-header': flags.header === false, '--header-row': flags.headerRow });
  if (!isExport && (keyCodec === 'array' ? flags.keyColumns : flags.keyColumn) === undefined) {
    const how = keyCodec === 'array' ? '--key-columns, such as tenant,id:integer' : '--key-column';
    throw new UsageError(
      `the key codec of the table is ${keyCodec}, and no flag says where such a key is`,
      `pass ${how}, or --from-export for the output of "braid table export"`,
    );
  }
  // A column has one type, in the key and in the record.
  const types = new Map(flags.types?.map(parseTypedColumn));
  const keyColumns = flags.keyColumns?.map((word) =>
    parseKeyColumn(types.has(word) && !word.includes(':') ? `${word}:${types.get(word)}` : word),
  );
  for (const { name, type } of keyColumns ?? []) {
    if (type !== (types.get(name) ?? type)) {
      throw new UsageError(
        `--key-columns and --types give ${JSON.stringify(name)} different types`,
        'omit one of them',
      );
    }
    if (type !== 'string') {
      types.set(name, type);
    }
  }
  const keyColumn = flags.keyColumn ?? keyColumns?.[0]?.name ?? KEY_COLUMN;
  const prefixBytes = records.internals.prefix.length;
  return {
    keyCodec,
    valueCodec,
    isExport,
    keyColumn,
    keyColumns,
    valueColumns: flags.valueColumns,
    types,
    typedKey,
    prefixBytes,
  };
}

async function check(
  session: Session,
  source: ImportSource,
  file: string,
  mapping: RecordMapping,
  flags: TableImportFlags,
): Promise<CheckedFile> {
  const progress = new ProgressLine(session.io.stderr, session.options.quiet);
  const checked = await checkFile(source, {
    ...flags,
    keyColumn: mapping.keyColumn,
    keyColumns: mapping.keyColumns,
    formatOfName: formatOfName(file),
    encoding: flags.encoding === undefined ? undefined : encodingNamed(flags.encoding),
    delimiter: flags.delimiter === undefined ? undefined : delimiterNamed(flags.delimiter),
    recordCharsMax: LINE_BYTES_MAX,
    mapperOf: ({ format, layout }) => {
      if (format === 'rows' || format === 'etcd' || format === 'consul') {
        throw new UsageError(`a table cannot import the format ${format}`, 'pass --format csv, tsv, jsonl or json');
      }
      refuseTogether({ '--types': flags.types, 'a JSON file': layout === undefined });
      // An empty file has no columns that the types could name.
      return new RecordMapper(source.sizeBytes === 0 ? { ...mapping, types: new Map() } : mapping, layout);
    },
    onProgress: (count) => {
      session.signal.throwIfAborted();
      const remark = 'checking, nothing is stored yet';
      return progress.update(() => ({ done: source.readBytes, total: source.sizeBytes, unit: 'rows', count, remark }));
    },
  }).finally(() => progress.clear());
  await session.printer.note(checked.reading.remark);
  const { count, example } = checked.duplicates;
  if (example !== undefined && flags.onDuplicate === 'fail') {
    throw new InputFileError(
      `the keys are not unique: ${formatNumberOf(count, 'duplicate')}, first in lines ${example.line} and ${example.againLine}`,
      'keep one row of each key with --on-duplicate last or --on-duplicate refuse',
    );
  }
  return checked;
}

async function create({ name, view, keyCodec, valueCodec }: StoredTable): Promise<void> {
  if ((await view.scan(all(), { limit: 1, keysOnly: true }).toArray()).length > 0) {
    throw new UsageError(`${name} is not a table, but has keys`, 'give the table a prefix of its own');
  }
  await declare(view, { key: KEY_CODECS[keyCodec], value: valueCodecOf(valueCodec), indexes: {} }).migrate();
}

async function load(
  session: Session,
  table: StoredTable,
  { file, checked, rejects }: { file: string; checked: CheckedFile; rejects: RejectFile | undefined },
  flags: TableImportFlags,
): Promise<ExitCode> {
  const [tally, loader, { duplicates }] = [new Tally(), { writtenRows: 0, writtenBytes: 0 }, checked];
  const progress = new ProgressLine(session.io.stderr, session.options.quiet);
  const options = { ifAbsent: flags.ifAbsent, batchSize: BATCH_ROWS };
  const { now } = flags.fromExport === true ? await clusterTime(session).catch(() => LOCAL_TIME) : LOCAL_TIME;
  let [number, expired, existing] = [-1, 0, 0];
  /** Stores rows, and returns the refusals. */
  const store = async (rows: readonly Row[]): Promise<Reject[]> => {
    const records = rows.map(({ key, value, expireAtMs }) => ({ id: key, value, expireAtMs }));
    // A call that fails may have committed some of its transactions.
    session.hasChanged = true;
    return (await table.write(records, options)).flatMap((outcome, i): Reject[] => {
      const { line, key, value } = rows[i] as Row;
      if (typeof outcome !== 'string') {
        const code = outcome instanceof UniqueViolationError ? 'UniqueViolation' : 'NotIndexable';
        return [{ line, code, reason: outcome.message }];
      }
      existing += outcome === 'exists' ? 1 : 0;
      loader.writtenRows += outcome === 'written' ? 1 : 0;
      loader.writtenBytes += outcome === 'written' ? key.length + value.length : 0;
      return [];
    });
  };
  let isComplete = false;
  try {
    for await (const block of checked.mappedRows()) {
      const [rows, refused]: [Row[], Reject[]] = [[], []];
      for (const mapped of block) {
        number += mapped.type === 'row' ? 1 : 0;
        if (mapped.type === 'reject') {
          refused.push(mapped.reject);
        } else if (flags.onDuplicate === 'refuse' && duplicates.isRepeated(number)) {
          refused.push({
            line: mapped.row.line,
            code: 'DuplicateKey',
            reason: 'the key was already in an earlier line',
          });
        } else if (duplicates.isCopy(number) || (flags.onDuplicate === 'last' && duplicates.isReplaced(number))) {
          tally.replaced++;
        } else if ((mapped.row.expireAtMs ?? Infinity) <= now()) {
          expired++;
        } else {
          rows.push(mapped.row);
        }
      }
      for (const reject of [...refused, ...(await store(rows))].toSorted((a, b) => a.line - b.line)) {
        tally.reject(reject);
        rejects?.add(reject);
      }
      tally.rows += block.length;
      const total = checked.rows + checked.rejected;
      await progress.update(() => ({ done: tally.rows, total, unit: 'rows', count: loader.writtenRows, remark: '' }));
    }
    isComplete = true;
  } finally {
    await progress.clear();
    const { elapsedMs } = progress;
    const ending = { file, tally, loader, expired, elapsedMs, isDryRun: false, isComplete, entries: [] };
    await printSummary(session, { ...ending, ...(flags.ifAbsent && { existing }) });
    if (!isComplete) {
      await session.printer.note('the import has stopped, and may have stored more rows than it counted; run it again');
    }
    await rejects?.flush();
  }
  return tally.rejected === 0 ? EXIT_DONE : EXIT_PARTLY;
}

export async function importTable(
  session: Session,
  tableText: string,
  file: string,
  flags: TableImportFlags,
): Promise<ExitCode> {
  const table = await openTable(session, tableText, flags, CREATE_HINT);
  const mapping = mappingOf(table, flags);
  await using source = await openSource(session.io, file);
  const checked = await check(session, source, file, mapping, flags);
  await using rejects = flags.rejects === undefined ? undefined : await RejectFile.open(flags.rejects, file);
  if (table.description === undefined) {
    await create(table);
  }
  return await load(session, table, { file, checked, rejects }, flags);
}
