/** One import from the flags to the exit code: read the file and check it, store its rows, tell what became of them. */
import { EMPTY_BYTES } from '../../base/bytes.ts';
import { KIB, MIB } from '../../base/units.ts';
import { BoundaryLease } from '../../client/admin/boundary-lease.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../../client/core/defaults.ts';
import { BraidError } from '../../client/core/errors.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { WaitEndedError } from '../ending.ts';
import { EXIT_DONE, EXIT_INTERRUPTED, EXIT_PARTLY, type ExitCode, exitCodeOf } from '../exit-code.ts';
import { InputFileError, UsageError } from '../failure.ts';
import { TableGuard } from '../kv/table-guard.ts';
import { ProgressLine } from '../output/progress.ts';
import type { Session } from '../session.ts';
import { regionLimitsOf, splitRegions } from '../../client/admin/split-ahead.ts';
import { formatCount, formatNumberOf } from '../text-form.ts';
import { type CheckedFile, type Mapper, checkFile } from './check.ts';
import { DumpedRowMapper } from './dumped-row.ts';
import { ForeignDumpMapper } from './foreign-dumps.ts';
import { type FormatFlags, formatRemark, keyColumnFormat } from './format-flags.ts';
import { LoadStoppedError, Loader } from './loader.ts';
import type { Reading, ReadingOptions } from './recognise.ts';
import { RejectFile } from './reject-file.ts';
import { type MapperOptions, type Row, RowMapper } from './row-mapper.ts';
import { type ImportSource, openSource } from './source.ts';
import type { Reject } from './source-record.ts';
import { Tally, printSummary } from './summary.ts';
import { type ClusterTime, LOCAL_TIME, clusterTime, showing, writerTo } from './writer.ts';

/** `refuse` refuses a row whose key came before, `fail` the file. */
export type DuplicatePolicy = 'last' | 'refuse' | 'fail';

export interface ImportJob {
  readonly file: string;
  readonly reading: ReadingOptions;
  readonly mapping: Omit<MapperOptions, 'keyBytesMax' | 'entryBytesMax' | 'keyFormat'>;
  readonly formats: FormatFlags;
  readonly onDuplicate: DuplicatePolicy;
  readonly batch: number;
  readonly concurrency: number;
  readonly rejects: string | undefined;
  readonly isDryRun: boolean;
  /** A dry run prints every entry instead of a summary. */
  readonly isPrinting: boolean;
}

const BATCH_BYTES_MAX: number = 512 * KIB;
/** A smaller import is over before splits would pay off. */
const SPLIT_AHEAD_FROM_BYTES: number = 8 * MIB;

export async function runImport(session: Session, job: ImportJob): Promise<ExitCode> {
  let db: Braid | undefined;
  let time = LOCAL_TIME;
  // Before the file is read: nobody wants to learn after minutes that the cluster is not there.
  const connect = async (): Promise<void> => {
    if (!job.isDryRun) {
      db = await session.db();
      time = job.reading.format === 'rows' ? await clusterTime(session) : time;
    }
  };
  await using source = await beforeStoring(session, openSource(session.io, job.file, connect));
  await using rejectFile = job.rejects === undefined ? undefined : await RejectFile.open(job.rejects, job.file);
  await using lease = new BoundaryLease();
  const mapperOf = mappersOf(session, job, time.now());
  const guard = db && new TableGuard(db.with({ timeoutMs: session.options.timeout }));
  const checked = await beforeStoring(session, check(session, source, job, mapperOf, guard));
  if (!job.isDryRun && checked.sample.totalBytes >= SPLIT_AHEAD_FROM_BYTES) {
    await beforeStoring(session, splitAhead(session, checked, lease));
  }
  return await load(session, { job, checked, rejectFile, db, time });
}

/** Ctrl-C this early leaves nothing behind, and says so. */
async function beforeStoring<T>(session: Session, step: Promise<T>): Promise<T> {
  try {
    return await step;
  } catch (error) {
    throw session.signal.aborted ? new WaitEndedError('interrupted before anything was stored') : error;
  }
}

/** Both readings of the file must agree on which rows have expired. */
function mappersOf(session: Session, job: ImportJob, nowMs: number): (reading: Reading) => Mapper {
  const limits = { keyBytesMax: KEY_BYTES_MAX, entryBytesMax: ENTRY_BYTES_MAX };
  const { keyPrefix } = job.mapping;
  const keyFormat = session.options.inputKeyFormat;
  const valueAs = job.formats.hasValueAs === true ? job.mapping.valueAs : 'raw';
  const ofMembers = { keyColumn: 'key', valueAs, valueColumns: valueAs === 'json' ? undefined : ['value'] };
  const ofTable = { ...job.mapping, ...limits, keyFormat: keyColumnFormat(job.formats) };
  return ({ format, layout, jsonForm }) =>
    format === 'rows'
      ? new DumpedRowMapper({ ...limits, keyPrefix, keyFormat, nowMs, layout })
      : format === 'etcd' || format === 'consul'
        ? new ForeignDumpMapper(format, { ...limits, keyPrefix, nowMs })
        : new RowMapper({ ...ofTable, ...(jsonForm === 'members' && ofMembers) }, layout);
}

async function check(
  session: Session,
  source: ImportSource,
  job: ImportJob,
  mapperOf: (reading: Reading) => Mapper,
  guard: TableGuard | undefined,
): Promise<CheckedFile> {
  const progress = new ProgressLine(session.io.stderr, session.options.quiet);
  let checked: CheckedFile;
  try {
    checked = await checkFile(source, {
      ...job.reading,
      mapperOf,
      onProgress: async (rows, block) => {
        session.signal.throwIfAborted();
        await guard?.checkKeys(
          block.filter((mapped) => mapped.type === 'row').map(({ row }) => row.key),
          'write',
        );
        await progress.update(() => ({
          done: source.readBytes,
          total: source.sizeBytes,
          unit: 'rows',
          count: rows,
          remark: 'checking, nothing is stored yet',
        }));
      },
    });
  } finally {
    await progress.clear();
  }
  const { reading, duplicates, rows, rejected, spacedKeys } = checked;
  const remarks = [
    source.sizeBytes > 0 ? reading.remark : undefined,
    reading.layout?.remark,
    formatRemark(job.formats, reading),
    checked.mapper instanceof ForeignDumpMapper ? checked.mapper.remark : undefined,
  ];
  for (const remark of remarks.filter((text) => text !== undefined)) {
    await session.printer.note(remark);
  }
  if (spacedKeys > 0) {
    await session.printer.note(
      `${formatNumberOf(spacedKeys, 'key')} with a leading or trailing space; --trim removes it`,
    );
  }
  if (rows + rejected === 0) {
    await session.printer.note(source.sizeBytes === 0 ? 'the file is empty' : 'the file has no rows');
  }
  const { example } = duplicates;
  if (example !== undefined) {
    const what = `the keys are not unique: ${formatNumberOf(duplicates.count, 'duplicate')}, first in lines ${example.line} and ${example.againLine}`;
    if (job.onDuplicate === 'fail') {
      throw new InputFileError(
        what,
        'choose a unique --key-column, or keep one row of each key with --on-duplicate last or --on-duplicate refuse',
      );
    }
    await session.printer.note(
      `${what}; ${job.onDuplicate === 'last' ? 'the last row with a key is stored' : 'the first row with a key is stored, the others are refused'} (--on-duplicate)`,
    );
  }
  return checked;
}

/** The rows are stored even if this fails, for example because the client's role may not split regions. */
async function splitAhead(session: Session, { sample }: CheckedFile, lease: BoundaryLease): Promise<void> {
  try {
    const admin = await session.admin();
    const limits = await regionLimitsOf(admin, session.limits());
    await splitRegions(
      admin,
      {
        start: EMPTY_BYTES,
        bordersFor: (range) => sample.bordersFor(range, limits),
        reason: 'import of a large file',
        lease,
        onNotSpread: (warning) => session.io.stderr.write(`warning: ${warning}\n`),
      },
      session.limits(),
    );
  } catch (error) {
    if (!(error instanceof BraidError) || session.signal.aborted) {
      throw error;
    }
  }
}

interface LoadParts {
  readonly job: ImportJob;
  readonly checked: CheckedFile;
  readonly rejectFile: RejectFile | undefined;
  /** Undefined in a dry run. */
  readonly db: Braid | undefined;
  readonly time: ClusterTime;
}

async function load(session: Session, parts: LoadParts): Promise<ExitCode> {
  const { job, checked, rejectFile, db, time } = parts;
  const { mapper } = checked;
  const { file, isDryRun, isPrinting } = job;
  const tally = new Tally();
  const onReject = (reject: Reject): void => {
    tally.reject(reject);
    rejectFile?.add(reject);
  };
  const entries: Row[] = [];
  const output = new AbortController();
  const loader = new Loader({
    write:
      db === undefined
        ? showing(session, entries, isPrinting, (error) => output.abort(error))
        : writerTo(db, session, time),
    batchRowsMax: job.batch,
    batchBytesMax: BATCH_BYTES_MAX,
    // Printed in the order of the file.
    concurrency: isDryRun ? 1 : job.concurrency,
    onReject,
  });
  const progress = new ProgressLine(session.io.stderr, session.options.quiet);
  const tick = (): Promise<void> =>
    progress.update(() => ({
      done: loader.writtenRows + tally.rejected + tally.replaced,
      total: checked.rows + checked.rejected,
      unit: 'rows',
      count: loader.writtenRows,
      remark: tally.rejected === 0 ? '' : `${formatCount(tally.rejected)} refused`,
    }));
  let failure: unknown;
  try {
    await storeRows(session, parts, loader, tally, onReject, async () => {
      output.signal.throwIfAborted();
      await tick();
    });
  } catch (error) {
    failure = error;
  }
  try {
    await loader.finish();
  } catch (error) {
    failure ??= error;
  }
  await progress.clear();
  output.signal.throwIfAborted();
  const expired = loader.expiredRows + (mapper instanceof DumpedRowMapper ? mapper.expired : 0);
  if (expired > 0) {
    await session.printer.note(`${formatNumberOf(expired, 'expired row')} skipped`);
  }
  if (mapper.repeatedHeaders > 0) {
    await session.printer.note(`${formatNumberOf(mapper.repeatedHeaders, 'repetition')} of the header skipped`);
  }
  if (isPrinting) {
    for (const { line, code, reason } of tally.kept) {
      await session.printer.note(`line ${line} is refused: ${reason} (${code})`);
    }
  } else {
    const { elapsedMs } = progress;
    const isComplete = failure === undefined;
    await printSummary(session, { file, tally, loader, expired, elapsedMs, isDryRun, isComplete, entries });
  }
  // The summary must say what was stored, even if this fails.
  await rejectFile?.flush();
  if (failure === undefined) {
    return tally.rejected === 0 ? EXIT_DONE : EXIT_PARTLY;
  }
  if (session.signal.aborted) {
    await session.printer.note(
      `interrupted after line ${tally.lastLine}, ${formatNumberOf(loader.writtenRows, 'row')} stored; run the import again to store the rest`,
    );
    return EXIT_INTERRUPTED;
  }
  if (loader.writtenRows === 0 || failure instanceof UsageError) {
    throw failure instanceof LoadStoppedError ? failure.cause : failure;
  }
  await session.io.stderr.write(
    `error: the import of ${file} stopped after line ${tally.lastLine}\nwhy:   ${reasonOf(failure)}\nnext:  run it again when the cluster is healthy; rows that are already stored are overwritten\n`,
  );
  return exitCodeOf(failure) === 1 ? EXIT_PARTLY : exitCodeOf(failure);
}

async function storeRows(
  session: Session,
  { job, checked }: LoadParts,
  loader: Loader,
  tally: Tally,
  onReject: (reject: Reject) => void,
  tick: () => Promise<void>,
): Promise<void> {
  const { duplicates } = checked;
  // Numbered as when the file was checked.
  let number = -1;
  for await (const block of checked.mappedRows()) {
    for (const mapped of block) {
      session.signal.throwIfAborted();
      tally.rows++;
      if (mapped.type === 'reject') {
        tally.lastLine = mapped.reject.line;
        onReject(mapped.reject);
        continue;
      }
      const { row } = mapped;
      tally.lastLine = row.line;
      number++;
      if (job.onDuplicate === 'refuse' && duplicates.isRepeated(number)) {
        const first = duplicates.firstLineOf(number);
        const where = first === undefined ? 'an earlier line' : `line ${first}`;
        onReject({ line: row.line, code: 'DuplicateKey', reason: `the key was already in ${where}` });
      } else if (duplicates.isCopy(number) || (job.onDuplicate === 'last' && duplicates.isReplaced(number))) {
        tally.replaced++;
      } else {
        await loader.add(row);
      }
    }
    await tick();
  }
}

const reasonOf = (failure: unknown): string => {
  const cause = failure instanceof LoadStoppedError ? failure.cause : failure;
  return cause instanceof Error ? cause.message.replace(/\s*\n\s*/g, '; ') : String(cause);
};
