/**
 * Records of text with columns. A field that begins with a quote ends at the next single quote and may hold delimiters,
 * doubled quotes and line ends; everywhere else a quote is a character like any other. A record whose quotes do not
 * pair up is refused with its first line alone, and its other lines are read again: one forgotten quote does not
 * swallow the rest of the file.
 */
import { InputFileError } from '../failure.ts';
import { BLOCK_CHARS_MAX, COLUMNS_MAX } from './limits.ts';
import { LINE_END_TEXT, type LineEnd, type SourceLine } from './line-reader.ts';
import { type SourceRecord, rejected, tooComplex, tooLong } from './source-record.ts';
import { TextBuilder } from './text-builder.ts';

/** How columns are written. */
export interface Dialect {
  /** One or more characters. */
  readonly delimiter: string;
  /** Empty when quotes are characters like any other. */
  readonly quote: string;
  /** Whether spaces around a field are removed. Those inside quotes always stay. */
  readonly trim: boolean;
  readonly lineEnd: LineEnd;
  /** Some programs quote tab-separated text and others do not, so the user must say what a leading quote means. */
  readonly isQuoteAmbiguous: boolean;
  /** Characters of one record over several lines beyond which its opening quote is taken for a mistake. */
  readonly recordCharsMax: number;
}

export const QUOTE = '"';

/** A quoted field may span so many lines; beyond that its opening quote is taken for a mistake. */
const LINES_PER_RECORD_MAX = 10_000;

/** At most one field more than a row may have. */
const split = (text: string, delimiter: string): string[] => text.split(delimiter, COLUMNS_MAX + 1);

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
  fields: string[] = [];
  /** Text of a quoted field that goes on in the next line. */
  #open: string | undefined;

  constructor(dialect: Dialect) {
    this.#dialect = dialect;
  }

  /** The field that goes on in the next line has a carriage return at the end of this one. */
  keepReturn(returns: string): void {
    this.#open += returns;
  }

  /** Takes the next line of the record: it ends there, goes on, or is none. */
  take(text: string): 'done' | 'open' | 'broken' {
    const { delimiter, quote, trim, lineEnd } = this.#dialect;
    let at = 0;
    let isInside = this.#open !== undefined;
    if (isInside) {
      this.#open += LINE_END_TEXT[lineEnd];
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
          this.#add(trim ? field.trim() : field);
          if (end < 0) {
            return 'done';
          }
          at = end + delimiter.length;
          continue;
        }
        at = start + quote.length;
        this.#open = '';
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
      this.#add(this.#open as string);
      this.#open = undefined;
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
      before ??= new TextBuilder();
      before.add(text.substring(at, end + quote.length));
      at = end + 2 * quote.length;
    }
  }
}

export class DelimitedReader {
  readonly #dialect: Dialect;
  /** The record whose last quote is still open. */
  #open:
    | { readonly scanner: FieldScanner; readonly lines: { line: number; text: string }[]; chars: number }
    | undefined;

  constructor(dialect: Dialect) {
    this.#dialect = dialect;
  }

  /** All records at once, for the few lines at the head of a file. */
  readAll(lines: readonly SourceLine[]): SourceRecord[] {
    return [...this.blocks(lines), ...this.lastBlocks()].flat();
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
    if (line.type === 'too-long') {
      if (open === undefined) {
        out.push(tooLong(line.line));
      } else {
        again.push(line);
        this.#giveUp('a quote is opened in this line and never closed', out, again);
      }
      return;
    }
    const { quote, delimiter, lineEnd, trim, isQuoteAmbiguous, recordCharsMax } = this.#dialect;
    const { text: whole, line: number } = line;
    // Windows ends lines with both; inside quotes the carriage return belongs to the value.
    const text = lineEnd === 'lf' ? withoutReturns(whole) : whole;
    if (isQuoteAmbiguous && (text.startsWith(QUOTE) || text.includes(delimiter + QUOTE))) {
      throw new InputFileError(
        `a field in line ${number} begins with a quote, which may enclose the value or be part of it`,
        `pass --quote '"' if quotes enclose values, as spreadsheets write them, or --quote none to keep them`,
      );
    }
    if (open === undefined && (quote === '' || !text.includes(quote))) {
      const fields = split(text, delimiter);
      addRow(out, number, trim ? fields.map((field) => field.trim()) : fields, text);
      return;
    }
    const record = open ?? { scanner: new FieldScanner(this.#dialect), lines: [], chars: 0 };
    record.lines.push({ line: number, text: whole });
    record.chars += whole.length + 1;
    this.#open = record;
    const outcome = record.scanner.take(text);
    if (outcome === 'open') {
      record.scanner.keepReturn(whole.substring(text.length));
      if (record.lines.length >= LINES_PER_RECORD_MAX || record.chars > recordCharsMax) {
        this.#giveUp('a quote is opened in this line and not closed for too long', out, again);
      }
      return;
    }
    if (outcome === 'broken') {
      const way = text.includes(`\\${quote}`)
        ? `; escape quotes inside a field by doubling them, not as \\${quote}`
        : '; pass --quote none if quotes are ordinary characters';
      this.#giveUp(`there is more text after a closing quote${way}`, out, again);
      return;
    }
    this.#open = undefined;
    const first = record.lines[0] as { readonly line: number };
    const raw = record.lines.map((part) => part.text).join(LINE_END_TEXT[lineEnd]);
    addRow(out, first.line, record.scanner.fields, raw.substring(0, raw.length - (whole.length - text.length)));
  }

  /** Refuses the first line of the open record; the others are read again. */
  #giveUp(reason: string, out: SourceRecord[], again: SourceLine[]): void {
    const [first, ...rest] = this.#open?.lines ?? [];
    this.#open = undefined;
    if (first !== undefined) {
      out.push(rejected(first.line, 'BadQuoting', reason));
    }
    again.push(...rest.toReversed().map((part): SourceLine => ({ type: 'line', ...part })));
  }
}

/** Skips a row without any text, such as the delimiters that spreadsheets leave below a table. */
function addRow(out: SourceRecord[], line: number, fields: readonly string[], raw: string): void {
  if (fields.length > COLUMNS_MAX) {
    out.push(tooComplex(line, `more than ${COLUMNS_MAX} columns`));
  } else if (fields.some((field) => field.trim() !== '')) {
    out.push({ type: 'fields', line, fields, raw });
  }
}
