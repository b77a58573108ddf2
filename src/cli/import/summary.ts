/** What an import tells at its end, and how it prints entries that a dry run does not store. */
import { sectionIfAny } from '../output/printer.ts';
import type { Column } from '../output/table.ts';
import { showValue, formatAge, formatCount, formatKey } from '../text-form.ts';
import { toJsonLine } from '../output/document.ts';
import type { Session } from '../session.ts';
import type { Loader } from './loader.ts';
import type { Row } from './row-mapper.ts';
import type { Reject, RejectCode } from './source-record.ts';

/** Rejected rows kept for the summary; all of them go to `--rejects`. */
const REJECTS_KEPT_MAX = 1000;
/** Of those, shown to people. */
const REJECTS_SHOWN_MAX = 50;
/** Entries that a dry run shows. */
export const ENTRIES_SHOWN_MAX = 5;
const VALUE_CHARS_MAX = 120;

/** Counts what becomes of the rows. */
export class Tally {
  rows = 0;
  rejected = 0;
  /** Rows that were skipped because another one with the same key is stored. */
  replaced = 0;
  lastLine = 0;
  readonly byCode: Map<RejectCode, number> = new Map();
  readonly kept: Reject[] = [];

  reject(reject: Reject): void {
    this.rejected++;
    this.byCode.set(reject.code, (this.byCode.get(reject.code) ?? 0) + 1);
    if (this.kept.length < REJECTS_KEPT_MAX) {
      this.kept.push(reject);
    }
  }
}

export interface Ending {
  readonly file: string;
  readonly tally: Tally;
  readonly loader: Pick<Loader, 'writtenRows' | 'writtenBytes'>;
  readonly expired: number;
  /** Rows that `--if-absent` has skipped. */
  readonly existing?: number;
  readonly elapsedMs: number;
  readonly isDryRun: boolean;
  readonly isComplete: boolean;
  /** The first entries of a dry run. */
  readonly entries: readonly Row[];
}

/** An entry as `--format rows` reads it. */
export function entryOf(session: Session, { key, value, expireAtMs }: Row): object {
  const { text, encoding } = showValue(value, session.options.valueFormat);
  const expireAt = expireAtMs === undefined ? undefined : new Date(expireAtMs).toISOString();
  return { key: formatKey(key, session.options.keyFormat), value: text, encoding, expireAt };
}

export const entryLine = (session: Session, row: Row): string => toJsonLine(entryOf(session, row));

const entryColumns = ({ options }: Session): readonly Column<Row>[] => [
  { head: 'key', cell: ({ key }) => formatKey(key, options.keyFormat) },
  { head: 'value', cell: ({ value }) => cut(showValue(value, options.valueFormat).text) },
];

const REJECT_COLUMNS: readonly Column<Reject>[] = [
  { head: 'line', cell: ({ line }) => line, align: 'right' },
  { head: 'code', cell: ({ code }) => code },
  { head: 'reason', cell: ({ reason }) => reason },
];

export async function printSummary(session: Session, ending: Ending): Promise<void> {
  const { file, tally, loader, expired, existing, elapsedMs, isDryRun, isComplete, entries } = ending;
  const rowsPerSecond = elapsedMs > 0 ? Math.round((loader.writtenRows / elapsedMs) * 1000) : 0;
  const byCode = [...tally.byCode].toSorted(([, a], [, b]) => b - a);
  const shown = tally.kept.slice(0, REJECTS_SHOWN_MAX);
  await session.printer.single({
    document: {
      kind: 'ImportSummary',
      file,
      dryRun: isDryRun,
      complete: isComplete,
      rows: tally.rows,
      stored: isDryRun ? 0 : loader.writtenRows,
      refused: tally.rejected,
      replaced: tally.replaced,
      expired,
      existing,
      storedBytes: isDryRun ? 0 : loader.writtenBytes,
      elapsedMs: Math.round(elapsedMs),
      rowsPerSecond,
      refusedByCode: Object.fromEntries(byCode),
      refusedRows: tally.kept,
      refusedRowsLeftOut: tally.rejected - tally.kept.length,
      ...(isDryRun ? { wouldStore: loader.writtenRows, entries: entries.map((row) => entryOf(session, row)) } : {}),
    },
    fields: [
      { name: 'rows', value: formatCount(tally.rows) },
      { name: isDryRun ? 'would store' : 'stored', value: formatCount(loader.writtenRows) },
      { name: 'refused', value: formatCount(tally.rejected) },
      { name: 'replaced', value: tally.replaced === 0 ? undefined : formatCount(tally.replaced) },
      { name: 'expired', value: expired === 0 ? undefined : formatCount(expired) },
      { name: 'existing', value: existing && formatCount(existing) },
      { name: 'time', value: formatAge(elapsedMs) },
      { name: 'rows per second', value: formatCount(rowsPerSecond) },
    ],
    sections: [
      sectionIfAny(
        loader.writtenRows > entries.length
          ? `Entries, the first ${entries.length} (all of them with --print)`
          : 'Entries',
        entryColumns(session),
        entries,
      ),
      sectionIfAny(
        tally.rejected > shown.length
          ? `Refused rows, the first ${shown.length} (all of them with --rejects FILE)`
          : 'Refused rows',
        REJECT_COLUMNS,
        shown,
      ),
    ],
  });
}

const cut = (text: string): string => (text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)}…` : text);
