/** Reads a file that is one JSON object of keys and values. Each member becomes a record with the fields `key` and `value`. */
import { stringEnd } from '../../base/json-shape.ts';
import { InputFileError, UsageError } from '../failure.ts';
import { jsonRecord } from './json-reader.ts';
import { compactJson } from './json-text.ts';
import { BLOCK_CHARS_MAX } from './limits.ts';
import type { SourceLine } from './line-reader.ts';
import type { SourceRecord } from './source-record.ts';
import { TextBuilder } from './text-builder.ts';

export const noKeyColumn = (): UsageError =>
  new UsageError(
    'no key column was given',
    'specify it with --key-column, or pass --format rows for the output of "braid scan" or "braid offline dump", or --format json for one object of keys and values',
  );

export const ambiguousObject = (): UsageError =>
  new UsageError(
    'no key column was given, and the JSON object may hold either keys and values, or rows',
    'pass --format json to store each member as an entry; for rows, pass --key-column, and extract a nested array first, as in jq .features FILE; pass --format rows for the output of "braid scan -o jsonl"',
  );

const refusal = (line: number, message: string, hint = 'check that the file is complete and valid JSON'): Error =>
  new InputFileError(message, hint, { details: { line } });

function memberRecord(text: string, line: number): SourceRecord {
  const record = jsonRecord(`{${text}}`, line);
  if (record.type !== 'object') {
    return record;
  }
  const [key, value] = [...record.texts][0] as [string, string];
  const texts = new Map(Object.entries({ key: JSON.stringify(key), value }));
  return { type: 'object', line, object: {}, texts, raw: compactJson(value) };
}

export class JsonMembersReader {
  readonly #charsMax: number;
  #state: 'before' | 'inside' | 'after' = 'before';
  /** Open braces and brackets within the current member. */
  #depth = 0;
  /** The current member, with its text from earlier lines. */
  #member: { readonly line: number; readonly earlier: TextBuilder; chars: number } | undefined;

  constructor(charsMax: number) {
    this.#charsMax = charsMax;
  }

  *blocks(lines: readonly SourceLine[]): Generator<SourceRecord[], void, undefined> {
    const out: SourceRecord[] = [];
    for (const one of lines) {
      if (one.type === 'too-long') {
        throw refusal(one.line, `line ${one.line} is too long`, 'write each member of the object on its own line');
      }
      yield* this.#takeLine(one.text, one.line, out);
    }
    yield out;
  }

  lastBlocks(): SourceRecord[][] {
    if (this.#state === 'inside') {
      throw refusal(0, 'the object is not closed');
    }
    return [];
  }

  *#takeLine(text: string, line: number, out: SourceRecord[]): Generator<SourceRecord[], void, undefined> {
    let [from, blockFrom] = [0, 0];
    for (let at = 0; at < text.length; at++) {
      const char = text[at] as string;
      if (char.trim() === '') {
        continue;
      }
      if (this.#state === 'after' || this.#state === 'before') {
        if (this.#state === 'after' || char !== '{') {
          // Several objects are rows, which need a key column.
          throw /[{,]/.test(char) ? noKeyColumn() : refusal(line, `line ${line} has text outside the object`);
        }
        this.#state = 'inside';
      } else if (this.#depth === 0 && (char === ',' || char === '}')) {
        if (this.#member !== undefined) {
          out.push(memberRecord(this.#member.earlier.toString() + text.substring(from, at), this.#member.line));
        }
        this.#member = undefined;
        this.#state = char === '}' ? 'after' : 'inside';
        if (at - blockFrom >= BLOCK_CHARS_MAX) {
          blockFrom = at;
          yield out.splice(0);
        }
      } else {
        from = this.#member === undefined ? at : from;
        this.#member ??= { line, earlier: new TextBuilder(), chars: 0 };
        this.#depth += '{['.includes(char) ? 1 : '}]'.includes(char) ? -1 : 0;
        at = char === '"' ? stringEnd(text, at + 1) - 1 : at;
        if (at < 0 || this.#depth < 0) {
          throw refusal(line, `line ${line} has an unmatched ${char}`);
        }
      }
    }
    const member = this.#member;
    member?.earlier.add(`${text.substring(from)}\n`);
    if (member !== undefined && (member.chars += text.length - from + 1) > this.#charsMax) {
      throw refusal(member.line, `the member that begins in line ${member.line} exceeds the maximum value size`);
    }
  }
}
