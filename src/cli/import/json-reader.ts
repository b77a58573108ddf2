/**
 * Records of JSON: one object a line, or values over several lines (an array, or objects one after the other). A line
 * that is no object is refused alone. Where values span lines, a broken one leaves no way to tell where the next
 * begins, so the file is refused as a whole.
 */
import { shapeOf, stringEnd } from '../../base/json-shape.ts';
import { InputFileError, messageOf } from '../failure.ts';
import { compactJson, fieldsOf, isJsonSpace } from './json-text.ts';
import { BLOCK_CHARS_MAX, COLUMNS_MAX, JSON_DEPTH_MAX, JSON_PARTS_MAX } from './limits.ts';
import type { SourceLine } from './line-reader.ts';
import { type SourceRecord, rejected, tooComplex, tooLong } from './source-record.ts';
import { TextBuilder } from './text-builder.ts';

export type JsonForm = 'lines' | 'array' | 'values' | 'members';

const notJson = (line: number, reason: string): SourceRecord => rejected(line, 'NotJson', reason);

/** Which limit a row exceeds; undefined if none. */
function excessOf(text: string): string | undefined {
  if (text.length <= JSON_DEPTH_MAX) {
    return undefined;
  }
  const { depth, parts, fields } = shapeOf(text);
  if (depth > JSON_DEPTH_MAX) {
    return `more than ${JSON_DEPTH_MAX} levels of nesting`;
  }
  if (fields > COLUMNS_MAX) {
    return `more than ${COLUMNS_MAX} fields`;
  }
  return parts > JSON_PARTS_MAX ? `more than ${JSON_PARTS_MAX} values and names` : undefined;
}

/** One object from its text. */
export function jsonRecord(text: string, line: number): SourceRecord {
  const excess = excessOf(text);
  if (excess !== undefined) {
    return tooComplex(line, excess);
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    const odd = /[:[,]\s*(NaN|[-+]?Infinity|undefined|None|True|False)\b/.exec(text)?.[1];
    const hint = odd === undefined ? '' : ` (${odd} is not valid in JSON; write null or a string)`;
    return notJson(line, `not JSON: ${messageOf(error)}${hint}`);
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    return notJson(line, 'this is JSON, but not an object');
  }
  const { texts, twice } = fieldsOf(text);
  if (twice !== undefined) {
    return notJson(line, `the field ${JSON.stringify(twice)} appears twice`);
  }
  const object = value as Record<string, unknown>;
  if (text.length > BLOCK_CHARS_MAX) {
    // Nested values are only ever read as text, and would stay in memory while the next long row is parsed.
    for (const name of texts.keys()) {
      object[name] = typeof object[name] === 'object' ? null : object[name];
    }
  }
  return { type: 'object', line, object, texts, raw: text };
}

export class JsonLinesReader {
  *blocks(lines: readonly SourceLine[]): Generator<SourceRecord[], void, undefined> {
    const out: SourceRecord[] = [];
    for (const line of lines) {
      if (line.type === 'too-long') {
        out.push(tooLong(line.line));
        continue;
      }
      // Lines copied out of an array keep their commas.
      const text = line.text.trim().replace(/(?<=\}),$/, '');
      if (text !== '') {
        out.push(jsonRecord(text, line.line));
      }
    }
    yield out;
  }

  lastBlocks(): SourceRecord[][] {
    return [];
  }
}

/** Finds where each value of an array, or of a sequence, begins and ends. */
export class JsonValuesReader {
  readonly #isArray: boolean;
  readonly #valueCharsMax: number;
  /** `before` the first value, or the array, there may be lines of something else. */
  #state: 'before' | 'between' | 'after' = 'before';
  /** Text of the value that is read, without the line at hand. */
  #earlier: TextBuilder | undefined;
  #chars = 0;
  #startLine = 0;
  /** Open braces and brackets of the value; -1 for a number or word. */
  #depth = 0;
  #hasComma = true;

  constructor(isArray: boolean, valueCharsMax: number) {
    this.#isArray = isArray;
    this.#valueCharsMax = valueCharsMax;
  }

  *blocks(lines: readonly SourceLine[]): Generator<SourceRecord[], void, undefined> {
    const out: SourceRecord[] = [];
    for (const line of lines) {
      if (line.type === 'too-long') {
        throw this.#refusal(line.line, `line ${line.line} exceeds the maximum value size`);
      }
      // A whole array may be in one line.
      let rest = line.text;
      while ((rest = this.#takeLine(rest, line.line, out)) !== '') {
        yield out.splice(0);
      }
    }
    yield out;
  }

  lastBlocks(): SourceRecord[][] {
    const out: SourceRecord[] = [];
    if (this.#startLine > 0 && this.#depth < 0) {
      this.#finish('', out);
    }
    if (this.#startLine > 0) {
      throw this.#refusal(this.#startLine, `the value that begins in line ${this.#startLine} does not end`);
    }
    if (this.#state !== 'after' && this.#isArray) {
      throw this.#refusal(0, 'the array is not closed');
    }
    return [out];
  }

  /** @returns the rest of the line, if it stopped after a block of values */
  #takeLine(text: string, line: number, out: SourceRecord[]): string {
    if (this.#state === 'before') {
      const content = text.trim();
      if (content === '') {
        return '';
      }
      if (!content.startsWith(this.#isArray ? '[' : '{')) {
        out.push(jsonRecord(content, line));
        return '';
      }
      this.#state = this.#isArray ? 'before' : 'between';
    }
    let at = 0;
    // Where the text of the value under way begins in this line.
    let from = 0;
    while (at < text.length) {
      const code = text.charCodeAt(at);
      const char = text[at] as string;
      if (this.#startLine > 0) {
        if (this.#depth < 0) {
          if (char === ',' || char === ']' || isJsonSpace(code)) {
            this.#finish(text.substring(from, at), out);
          } else {
            at++;
          }
          continue;
        }
        if (char === '"') {
          at = stringEnd(text, at + 1);
          if (at < 0) {
            throw this.#refusal(line, `a quoted string in line ${line} does not end`);
          }
          continue;
        }
        at++;
        if (char === '{' || char === '[') {
          this.#depth++;
        } else if ((char === '}' || char === ']') && --this.#depth === 0) {
          this.#finish(text.substring(from, at), out);
        }
        continue;
      }
      if (at >= BLOCK_CHARS_MAX) {
        return text.substring(at);
      }
      if (isJsonSpace(code)) {
        at++;
      } else if (this.#state === 'before' && char === '[') {
        this.#state = 'between';
        at++;
      } else if (this.#state === 'between' && char === ',' && !this.#hasComma) {
        this.#hasComma = true;
        at++;
      } else if (this.#state === 'between' && char === ']' && this.#isArray) {
        this.#state = 'after';
        at++;
      } else if (this.#state !== 'between' || char === ',' || char === ']' || char === '}') {
        throw this.#refusal(line, `line ${line} has an unexpected ${JSON.stringify(char)}`);
      } else if (this.#isArray && !this.#hasComma) {
        throw this.#refusal(line, `in line ${line} a comma is missing between two values`);
      } else {
        this.#startLine = line;
        from = at;
        if (char === '"') {
          // A text is no object; it is passed over as a whole, and refused.
          const end = stringEnd(text, at + 1);
          if (end < 0) {
            throw this.#refusal(line, `a quoted string in line ${line} does not end`);
          }
          at = end;
          this.#finish(text.substring(from, at), out);
        } else if (char === '{' || char === '[') {
          this.#depth = 1;
          at++;
        } else {
          this.#depth = -1;
        }
      }
    }
    if (this.#startLine > 0) {
      const rest = text.substring(from);
      this.#earlier ??= new TextBuilder();
      this.#earlier.add(`${rest}\n`);
      this.#chars += rest.length + 1;
      if (this.#chars > this.#valueCharsMax) {
        const start = this.#startLine;
        throw this.#refusal(start, `the value that begins in line ${start} exceeds the maximum value size`);
      }
    }
    return '';
  }

  #finish(last: string, out: SourceRecord[]): void {
    const isSpread = this.#earlier !== undefined;
    const text = (this.#earlier?.toString() ?? '') + last;
    const record = jsonRecord(text, this.#startLine);
    // Line breaks and indentation are the file's, not the value's.
    out.push(record.type === 'object' && isSpread ? { ...record, raw: compactJson(text) } : record);
    this.#earlier = undefined;
    this.#chars = 0;
    this.#startLine = 0;
    this.#depth = 0;
    this.#hasComma = false;
  }

  #refusal(line: number, message: string): InputFileError {
    return new InputFileError(
      `${message}, so nothing after it can be read`,
      'check that the file is complete and valid JSON; with --format jsonl (one object per line), only the bad lines are refused',
      { details: { line } },
    );
  }
}
