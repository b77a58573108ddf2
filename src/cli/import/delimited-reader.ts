/**
 * Records of text with columns. A field that begins with a quote ends at the next single quote and may hold delimiters,
 * doubled quotes and line ends; everywhere else a quote is a character like any other. A record whose quotes do not
 * pair up is refused with its first line alone, and its other lines are read again: one forgotten quote does not
 * swallow the rest of the file.
 */
import { BLOCK_CHARS_MAX, COLUMNS_MAX } from './limits.ts';
import { LINE_END_TEXT, type LineEnd, type SourceLine } from './line-reader.ts';
import { type SourceRecord, badLine, isFence, tooComplex } from './source-record.ts';
import { TextBuilder } from './text-builder.ts';

/** How columns are written. */
export interface Dialect {
  /** One or more characters. */
  readonly delimiter: string;
  /** Empty when quotes are characters like any other. */
  readonly quote: string;
  /** Spaces around a field that do not belong to it; those inside quotes always do. */
  readonly trim: 'none' | 'start' | 'both';
  readonly lineEnd: LineEnd;
  /** The text stands in a code fence, whose lines are no rows. */
  readonly isFenced: boolean;
  /** Nobody said what quotes are: {@link DelimitedReader.quotes} collects what speaks for either. */
  readonly isQuoteGuessed: boolean;
  /** Characters of one record over several lines beyond which its opening quote is taken for a mistake. */
  readonly recordCharsMax: number;
}

/** What quotes in a file speak for, to tell whether they are quotes at all. */
export interface QuoteEvidence {
  /** Fields in quotes that had to be: they hold a delimiter, a doubled quote or a line end. */
  needed: number;
  /** Fields in quotes that would say the same without them. */
  bare: number;
  bareLine: number;
  /** Fields that begin with a quote and are no quoted text. */
  broken: number;
  brokenLine: number;
  /** Fields with words and without quotes, those of the first row aside. */
  plainWords: number;
  /** The first record over several lines of which each would be a whole row by itself; 0 without one. */
  rowsInQuotesLine: number;
}

/** How spaces stand before fields that are neither the first of their row nor quoted. */
export interface SpaceEvidence {
  spaced: number;
  tight: number;
  tightLine: number;
}

export const QUOTE = '"';

/** A quoted field may span so many lines; beyond that its opening quote is taken for a mistake. */
const LINES_PER_RECORD_MAX = 10_000;

const isNumeric = (text: string): boolean => /^[-+\d.,\s%]*$/.test(text);

/** At most one field more than a row may have. */
const split = (text: string, delimiter: string): string[] => text.split(delimiter, COLUMNS_MAX + 1);

const tooManyColumns = (line: number): SourceRecord => tooComplex(line, `more than ${COLUMNS_MAX} columns`);

function withoutReturns(text: string): string {
  let end = text.length;
  while (text[end - 1] === '\r') {
    end--;
  }
  return text.substring(0, end);
}

/** The fields of one record, line by line. */
class FieldScanner {
  readonly #dialect: Dialect;
  readonly #quotes: QuoteEvidence;
  fields: string[] = [];
  /** Text of a quoted field that goes on in the next line. */
  #open: string | undefined;
  #isNeeded = false;

  constructor(dialect: Dialect, quotes: QuoteEvidence) {
    this.#dialect = dialect;
    this.#quotes = quotes;
  }

  /** The field that goes on in the next line has a carriage return at the end of this one. */
  keepReturn(returns: string): void {
    this.#open += returns;
  }

  /** Takes the next line of the record: it ends there, goes on, or is none. */
  take(text: string, line: number): 'done' | 'open' | 'broken' {
    const { delimiter, quote, trim, lineEnd } = this.#dialect;
    let at = 0;
    let isInside = this.#open !== undefined;
    if (isInside) {
      this.#open += LINE_END_TEXT[lineEnd];
      this.#isNeeded = true;
    }
    for (;;) {
      if (!isInside) {
        let start = at;
        while (text.charCodeAt(start) === 0x20 && !delimiter.startsWith(' ')) {
          start++;
        }
        if (!text.startsWith(quote, start)) {
          const end = text.indexOf(delimiter, at);
          const field = end < 0 ? text.substring(at) : text.substring(at, end);
          if (!isNumeric(field)) {
            this.#quotes.plainWords++;
          }
          this.#add(trimmed(field, trim));
          if (end < 0) {
            return 'done';
          }
          at = end + delimiter.length;
          continue;
        }
        at = start + quote.length;
        this.#open = '';
        this.#isNeeded = false;
      }
      isInside = false;
      const end = this.#insideEnd(text, at);
      if (end < 0) {
        return 'open';
      }
      let after = end;
      if (!text.startsWith(delimiter, after)) {
        while (text.charCodeAt(after) === 0x20) {
          after++;
        }
      }
      if (after < text.length && !text.startsWith(delimiter, after)) {
        return 'broken';
      }
      const field = this.#open as string;
      this.#open = undefined;
      if (this.#isNeeded || field.includes(delimiter)) {
        this.#quotes.needed++;
      } else if (field !== '') {
        this.#quotes.bare++;
        this.#quotes.bareLine ||= line;
      }
      this.#add(field);
      if (after >= text.length) {
        return 'done';
      }
      at = after + delimiter.length;
    }
  }

  /** Of a record with too many fields, only the end is looked for. */
  #add(field: string): void {
    if (this.fields.length <= COLUMNS_MAX) {
      this.fields.push(field);
    }
  }

  /** Adds quoted text up to its closing quote and returns what is behind that; -1 if the line has none. */
  #insideEnd(text: string, from: number): number {
    const { quote } = this.#dialect;
    let at = from;
    let before: TextBuilder | undefined;
    for (;;) {
      const end = text.indexOf(quote, at);
      if (end < 0 || !text.startsWith(quote, end + quote.length)) {
        this.#open += (before?.toString() ?? '') + text.substring(at, end < 0 ? text.length : end);
        return end < 0 ? -1 : end + quote.length;
      }
      this.#isNeeded = true;
      before ??= new TextBuilder();
      before.add(text.substring(at, end + quote.length));
      at = end + 2 * quote.length;
    }
  }
}

function trimmed(field: string, trim: Dialect['trim']): string {
  switch (trim) {
    case 'none':
      return field;
    case 'start':
      return field.replace(/^ +/, '');
    case 'both':
      return field.trim();
  }
}

export class DelimitedReader {
  readonly #dialect: Dialect;
  #isFirst = true;
  readonly quotes: QuoteEvidence = {
    needed: 0,
    bare: 0,
    bareLine: 0,
    broken: 0,
    brokenLine: 0,
    plainWords: 0,
    rowsInQuotesLine: 0,
  };
  readonly spaces: SpaceEvidence = { spaced: 0, tight: 0, tightLine: 0 };
  /** The record whose last quote is still open. */
  #open:
    | { readonly scanner: FieldScanner; readonly lines: { line: number; text: string }[]; chars: number }
    | undefined;

  constructor(dialect: Dialect) {
    this.#dialect = dialect;
  }

  /** All records at once, for the few lines at the head of a file. */
  take(lines: readonly SourceLine[]): SourceRecord[] {
    return [...this.blocks(lines)].flat();
  }

  end(): SourceRecord[] {
    return [...this.lastBlocks()].flat();
  }

  *blocks(lines: readonly SourceLine[]): Generator<SourceRecord[], void, undefined> {
    let out: SourceRecord[] = [];
    let chars = 0;
    // Lines of a broken record that are looked at again, the next one last.
    const again: SourceLine[] = [];
    for (let next = 0, line = lines[next++]; line !== undefined; line = again.pop() ?? lines[next++]) {
      this.#takeLine(line, out, again);
      chars += line.type === 'line' ? line.text.length : 0;
      if (chars >= BLOCK_CHARS_MAX) {
        yield out;
        [out, chars] = [[], 0];
      }
    }
    yield out;
  }

  /** What is left at the end of the file. */
  *lastBlocks(): Generator<SourceRecord[], void, undefined> {
    while (this.#open !== undefined) {
      const out: SourceRecord[] = [];
      const rest: SourceLine[] = [];
      this.#giveUp('a quote is opened in this line and never closed', out, rest);
      yield out;
      yield* this.blocks(rest.toReversed());
    }
  }

  #takeLine(line: SourceLine, out: SourceRecord[], again: SourceLine[]): void {
    const open = this.#open;
    if (line.type === 'bad') {
      if (open === undefined) {
        out.push(badLine(line.line, line.problem));
      } else {
        again.push(line);
        this.#giveUp('a quote is opened in this line and never closed', out, again);
      }
      return;
    }
    const { quote, delimiter, lineEnd, trim, isFenced, isQuoteGuessed, recordCharsMax } = this.#dialect;
    const { text: whole, line: number } = line;
    // Windows ends lines with both; inside quotes the carriage return belongs to the value.
    const text = lineEnd === 'lf' ? withoutReturns(whole) : whole;
    if (open === undefined && (quote === '' || !text.includes(quote))) {
      const fields = split(text, delimiter);
      if (fields.length > COLUMNS_MAX) {
        out.push(tooManyColumns(number));
        return;
      }
      if (isBlank(fields) || (isFenced && isFence(text))) {
        return;
      }
      if (trim === 'start') {
        this.#countSpaces(fields, number);
      }
      if (isQuoteGuessed) {
        this.#countWords(text, fields, number);
      }
      this.#isFirst = false;
      out.push({
        type: 'fields',
        line: number,
        fields: trim === 'none' ? fields : fields.map((field) => trimmed(field, trim)),
        raw: text,
      });
      return;
    }
    this.#isFirst = false;
    const record = open ?? { scanner: new FieldScanner(this.#dialect, this.quotes), lines: [], chars: 0 };
    record.lines.push({ line: number, text: whole });
    record.chars += whole.length + 1;
    // Whether the line ends the record is not known yet: one that goes on keeps its carriage return.
    const isLast = this.#endsHere(record.scanner, text, whole, number);
    if (isLast === 'open') {
      this.#open = record;
      if (record.lines.length >= LINES_PER_RECORD_MAX || record.chars > recordCharsMax) {
        this.#giveUp('a quote is opened in this line and not closed for too long', out, again);
      }
      return;
    }
    this.#open = record;
    if (isLast === 'broken') {
      const way = text.includes(`\\${quote}`)
        ? `; escape quotes inside a field by doubling them, not as \\${quote}`
        : '';
      this.#giveUp(`there is more text after a closing quote${way}`, out, again);
      return;
    }
    this.#open = undefined;
    const { fields } = record.scanner;
    const first = record.lines[0] as { readonly line: number };
    if (fields.length > COLUMNS_MAX) {
      out.push(tooManyColumns(first.line));
    } else if (!isBlank(fields)) {
      if (
        record.lines.length > 1 &&
        record.lines.every((part) => split(part.text, delimiter).length === fields.length)
      ) {
        this.quotes.rowsInQuotesLine ||= first.line;
      }
      const raw = record.lines.map((part) => part.text).join(LINE_END_TEXT[lineEnd]);
      out.push({
        type: 'fields',
        line: first.line,
        fields,
        raw: raw.substring(0, raw.length - (whole.length - text.length)),
      });
    }
  }

  #endsHere(scanner: FieldScanner, text: string, whole: string, line: number): 'done' | 'open' | 'broken' {
    const outcome = scanner.take(text, line);
    if (outcome === 'open' && whole !== text) {
      scanner.keepReturn(whole.substring(text.length));
    }
    return outcome;
  }

  /** Refuses the first line of the open record; the others are read again. */
  #giveUp(reason: string, out: SourceRecord[], again: SourceLine[]): void {
    const [first, ...rest] = this.#open?.lines ?? [];
    this.#open = undefined;
    this.quotes.broken++;
    this.quotes.brokenLine ||= first?.line ?? 0;
    if (first !== undefined) {
      out.push({ type: 'reject', reject: { line: first.line, code: 'BadQuoting', reason } });
    }
    again.push(...rest.toReversed().map((part): SourceLine => ({ type: 'line', ...part })));
  }

  /** Of a line that is read without quotes: what would speak for them, and against. */
  #countWords(text: string, fields: readonly string[], line: number): void {
    if (this.#dialect.quote === '' && text.includes(QUOTE)) {
      // A field that goes on in the next line would be hard to tell from a quote that is a letter; it counts as one.
      if (new FieldScanner({ ...this.#dialect, quote: QUOTE }, this.quotes).take(text, line) !== 'done') {
        this.quotes.broken++;
        this.quotes.brokenLine ||= line;
      }
    } else if (!this.#isFirst && this.quotes.plainWords === 0) {
      this.quotes.plainWords += fields.filter((field) => !isNumeric(field)).length;
    }
  }

  #countSpaces(fields: readonly string[], line: number): void {
    for (let i = 1; i < fields.length; i++) {
      const field = fields[i] as string;
      if (field.startsWith(' ')) {
        this.spaces.spaced++;
      } else if (field !== '') {
        this.spaces.tight++;
        this.spaces.tightLine ||= line;
      }
    }
  }
}

/** A row without any text: an empty line, or delimiters alone, as spreadsheets leave them below a table. */
const isBlank = (fields: readonly string[]): boolean =>
  (fields[0] as string).trim() === '' && fields.every((field) => field.trim() === '');
