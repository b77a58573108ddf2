/**
 * Prints what a command found: data to stdout in the chosen mode, remarks to stderr. Commands describe their data once
 * (columns for people, an object for machines) and never look at the mode.
 */
import { closestName } from '../../client/core/options.ts';
import { type CliIo, ReaderGoneError } from '../io.ts';
import { UsageError } from '../failure.ts';
import { type Document, JsonListWriter, YamlListWriter, toJson, toJsonLine, toYaml } from './document.ts';
import type { OutputMode } from './mode.ts';
import { type Condition, filterRows, findColumn, sortRows, withFields } from './select.ts';
import { type Cells, type Column, TableLayout, WIDTH_SAMPLE_ROWS, cellsOf, formatTable } from './table.ts';

export interface PrinterOptions {
  readonly output: OutputMode;
  readonly headers: boolean;
  /** Heads of the columns to show, in this order; undefined shows the usual ones. */
  readonly columns: readonly string[] | undefined;
  /** Column or field to sort by; a leading minus reverses. */
  readonly sortBy: string | undefined;
  /** Only rows for which all of these hold. Only lists have this flag and the next two. */
  readonly where?: readonly Condition[];
  /** At most so many rows; undefined shows all. */
  readonly limit?: number | undefined;
  /** Only these fields of each row; undefined shows the usual ones. */
  readonly fields?: readonly string[] | undefined;
  /** No remarks on stderr; errors are printed all the same. */
  readonly quiet: boolean;
}

/** How one kind of list looks. */
export interface ListShape<R> {
  /** For example `StoreList`. */
  readonly kind: string;
  readonly columns: readonly Column<R>[];
  readonly toObject: (row: R) => object;
  /** For the mode `name`. */
  readonly name?: (row: R) => string;
  /** For the modes `raw` and `csv`, line feeds included. */
  readonly raw?: (row: R) => string | Uint8Array;
}

/** One named value of a single thing. */
export interface Field {
  readonly name: string;
  /** A field without a value is not shown. */
  readonly value: string | number | undefined;
  readonly isWide?: boolean;
}

/** A table below the fields of a single thing. */
export interface Section {
  readonly title: string;
  readonly text: (hasHead: boolean) => string;
  readonly cells?: () => Cells;
}

export const section = <R>(title: string, columns: readonly Column<R>[], rows: readonly R[]): Section => ({
  title,
  text: (hasHead) => formatTable(columns, rows, hasHead),
  cells: () => cellsOf(title, columns, rows),
});

/** Returns undefined if there are no rows, so that the section is not shown. */
export const sectionIfAny = <R>(
  title: string,
  columns: readonly Column<R>[],
  rows: readonly R[],
): Section | undefined => (rows.length === 0 ? undefined : section(title, columns, rows));

export interface Single {
  readonly document: Document;
  readonly fields: readonly Field[];
  readonly sections?: readonly (Section | undefined)[];
  /** For the modes `name` and `raw`. */
  readonly name?: string;
  readonly raw?: string | Uint8Array;
}

const FIELD_COLUMNS: readonly Column<Field>[] = [
  { head: 'field', cell: (field) => field.name },
  { head: 'value', cell: (field) => field.value ?? '' },
];

export class Printer {
  readonly #io: CliIo;
  readonly #options: PrinterOptions;

  constructor(io: CliIo, options: PrinterOptions) {
    this.#io = io;
    this.#options = options;
  }

  get mode(): OutputMode {
    return this.#options.output;
  }

  /** A remark for people, ending in a line feed. */
  async note(text: string): Promise<void> {
    if (!this.#options.quiet) {
      await this.#io.stderr.write(`${text}\n`);
    }
  }

  /** Whether rows are chosen or ordered here, so that all of them must be known first. */
  get isChoosy(): boolean {
    return (this.#options.where ?? []).length > 0 || this.#options.sortBy !== undefined;
  }

  /**
   * The rows that `--where` leaves. With `isPart` they are some rows of a list that goes on: a field
   * that they all lack may be there in later ones.
   */
  chosen<R>(shape: ListShape<R>, rows: readonly R[], isPart = false): readonly R[] {
    return filterRows(shape, rows, this.#options.where ?? [], isPart);
  }

  /** `tail` adds fields to the document of the whole list. */
  async list<R>(given: ListShape<R>, rows: readonly R[], tail: Readonly<Record<string, unknown>> = {}): Promise<void> {
    const { output: mode, sortBy, limit, fields } = this.#options;
    const chosen = this.chosen(given, rows);
    const sorted = (sortBy === undefined ? chosen : sortRows(given, chosen, sortBy)).slice(0, limit);
    const shape = fields === undefined ? given : { ...given, ...withFields(given, rows, fields) };
    switch (mode) {
      case 'table':
      case 'wide':
        await this.#tables([section('', this.#shownColumns(shape.columns), sorted)]);
        break;
      case 'json':
        await this.text(toJson({ kind: shape.kind, items: sorted.map(shape.toObject), ...tail }));
        break;
      case 'yaml':
        await this.text(toYaml({ kind: shape.kind, items: sorted.map(shape.toObject), ...tail }));
        break;
      default:
        for (const part of unframedRows(mode, shape, sorted)) {
          await this.text(part);
        }
    }
  }

  /**
   * Prints while the blocks still come; memory does not grow with their number. Returns how many rows there were.
   * @param isLive the next block may take long: tables do not wait for more rows to find their widths
   */
  async stream<R>(shape: ListShape<R>, blocks: AsyncIterable<readonly R[]>, isLive = false): Promise<number> {
    const { output: mode, headers: hasHead } = this.#options;
    if (this.#options.sortBy !== undefined) {
      throw new UsageError('streamed output cannot be sorted', 'omit --sort-by, or pipe the output to sort');
    }
    const Writer = mode === 'json' ? JsonListWriter : mode === 'yaml' ? YamlListWriter : undefined;
    const writer = Writer && new Writer(shape.kind);
    const isTable = mode === 'table' || mode === 'wide';
    const table = isTable ? new TableLayout(this.#shownColumns(shape.columns), hasHead) : undefined;
    let sample: R[] | undefined = [];
    let count = 0;
    if (writer !== undefined) {
      await this.#out(writer.head());
    }
    for await (const rows of blocks) {
      count += rows.length;
      if (writer !== undefined) {
        await this.#out(rows.map((row) => writer.row(shape.toObject(row))).join(''));
      } else if (table === undefined) {
        for (const part of unframedRows(mode, shape, rows)) {
          await this.#out(part);
        }
      } else if (sample === undefined) {
        await this.#out(table.block(rows));
      } else {
        sample.push(...rows);
        if (isLive || sample.length >= WIDTH_SAMPLE_ROWS) {
          await this.#out(table.block(sample));
          sample = undefined;
        }
      }
    }
    if (writer !== undefined) {
      await this.#out(writer.end());
    } else if (table !== undefined && sample !== undefined) {
      await this.#out(table.block(sample));
    }
    return count;
  }

  async single(thing: Single): Promise<void> {
    const { mode } = this;
    switch (mode) {
      case 'json':
        return this.text(toJson(thing.document));
      case 'yaml':
        return this.text(toYaml(thing.document));
      case 'jsonl':
        return this.text(toJsonLine(thing.document));
      case 'name':
        return this.text(`${thing.name ?? ''}\n`);
      case 'csv':
      case 'raw':
        return this.text(thing.raw ?? '');
      case 'table':
      case 'wide': {
        const fields = thing.fields.filter(({ value, isWide }) => value !== undefined && (mode === 'wide' || !isWide));
        const sections = thing.sections?.filter((one) => one !== undefined) ?? [];
        return this.#tables([section('', FIELD_COLUMNS, fields), ...sections]);
      }
    }
  }

  /**
   * Prints a result. If the reader has gone, the command continues, so that its exit code still says what happened. Only
   * {@link stream} ends a command when the reader goes away, because there printing is all of its work.
   */
  async text(data: string | Uint8Array): Promise<void> {
    await this.#out(data).catch((error: unknown) => {
      if (!(error instanceof ReaderGoneError)) {
        throw error;
      }
    });
  }

  /** The first has no title. */
  #tables(sections: readonly Section[]): Promise<void> {
    const { headers: hasHead } = this.#options;
    const { onTable } = this.#io;
    let text = '';
    for (const [i, part] of sections.entries()) {
      if (onTable !== undefined && part.cells !== undefined) {
        onTable(part.cells());
      } else {
        text += `${i === 0 ? '' : `\n${hasHead ? `${part.title}:\n` : ''}`}${part.text(hasHead)}`;
      }
    }
    return this.text(text);
  }

  #out(data: string | Uint8Array): Promise<void> {
    return this.#io.stdout.write(data);
  }

  #shownColumns<R>(all: readonly Column<R>[]): readonly Column<R>[] {
    const wanted = this.#options.columns;
    if (wanted === undefined) {
      return all.filter((column) => this.#options.output === 'wide' || column.isWide !== true);
    }
    return wanted.map((head) => requireColumn(all, head, '--columns'));
  }
}

/** Returns the output of rows in the modes that print nothing around them: `jsonl`, `name`, `csv` and `raw`. */
function unframedRows<R>(mode: OutputMode, shape: ListShape<R>, rows: readonly R[]): (string | Uint8Array)[] {
  if (mode === 'jsonl') {
    return [rows.map((row) => toJsonLine(shape.toObject(row))).join('')];
  }
  return mode === 'name'
    ? [rows.map((row) => `${shape.name?.(row) ?? ''}\n`).join('')]
    : rows.map((row) => shape.raw?.(row) ?? '');
}

function requireColumn<R>(all: readonly Column<R>[], head: string, flag: string): Column<R> {
  const found = findColumn(all, head);
  if (found === undefined) {
    const heads = all.map((column) => column.head);
    const closest = closestName(head, heads);
    throw new UsageError(
      `${flag}: there is no column ${JSON.stringify(head)}`,
      closest === undefined ? `columns: ${heads.join(', ')}` : `did you mean ${closest}? columns: ${heads.join(', ')}`,
    );
  }
  return found;
}
