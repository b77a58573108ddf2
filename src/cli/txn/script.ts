/**
 * The input of `braid txn`: conditions, the operations to run if all of them hold, and the operations to run otherwise. The three
 * parts are introduced by the lines `if`, `then` and `else`, or separated by one empty line each, as for `etcdctl txn`.
 */
import { AppError } from '../../base/app-error.ts';
import { endOfPrefix, unescapeKey } from '../../base/bytes.ts';
import { isEmptyRange, type KeyRange } from '../../base/key-range.ts';
import { ENTRY_BYTES_MAX, KEY_BYTES_MAX } from '../../client/core/defaults.ts';
import { span } from '../common-options.ts';
import { InputFileError, UsageError } from '../failure.ts';
import type { Comparison } from '../output/select.ts';
import { type KeyFormat, parseKey, writableKey } from '../text-form.ts';

export type Condition = { readonly line: number; readonly key: Uint8Array } & (
  | { readonly type: 'exists'; readonly exists: boolean }
  | { readonly type: 'value'; readonly comparison: Comparison; readonly value: Uint8Array }
  | { readonly type: 'revision'; readonly comparison: Comparison; readonly revision: bigint }
);

export type Operation =
  | { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array; readonly ttlMs: number | undefined }
  /** Without a range, the operation concerns only the key. */
  | { readonly type: 'get' | 'del'; readonly key: Uint8Array; readonly range: KeyRange | undefined };

export interface Script {
  readonly conditions: readonly Condition[];
  readonly success: readonly Operation[];
  readonly failure: readonly Operation[];
}

const PARTS: readonly string[] = ['if', 'then', 'else'];
const COMPARISONS: readonly Comparison[] = ['!=', '<=', '>=', '=', '<', '>'];
const ESCAPES: Readonly<Record<string, string>> = { '"': '"', n: '\n', r: '\r', t: '\t' };

const CONDITION_HINT = 'a condition is value(KEY) = VALUE, revision(KEY) = NUMBER, exists(KEY) or absent(KEY)';
const OPERATION_HINT =
  'an operation is put KEY VALUE [--ttl DURATION], or get or del with KEY, START END or --prefix PREFIX';

const isOperation = (text: string): boolean => /^(put|get|del)(\s|$)/.test(text);

/**
 * @param name what errors call the input
 * @throws InputFileError that names the line
 */
export function parseScript(text: string, name: string, keyFormat: KeyFormat): Script {
  const lines = text.split(/\r\n|\r|\n/).map((line) => line.trim());
  const hasKeywords = lines.some((line) => PARTS.includes(line));
  const script = { conditions: [] as Condition[], success: [] as Operation[], failure: [] as Operation[] };
  let part = 0;
  let lastKeyword = -1;
  // Empty lines before the first condition, for example after a heading comment, separate nothing.
  const isFirstCondition = (line: string): boolean =>
    !hasKeywords &&
    script.conditions.length + script.success.length === 0 &&
    !isOperation(line) &&
    /^\w+\s*\(/.test(line);
  const read = (line: string, number: number): void => {
    if (PARTS.includes(line)) {
      part = PARTS.indexOf(line);
      if (part <= lastKeyword || (part < 2 && script.success.length > 0)) {
        throw new UsageError(
          `"${line}" is out of order`,
          'write if, then and else in this order, and each at most once',
        );
      }
      lastKeyword = part;
    } else if (line === '') {
      part += hasKeywords ? 0 : 1;
    } else if (isFirstCondition(line) || (part === 0 && !(isOperation(line) && script.conditions.length === 0))) {
      part = 0;
      script.conditions.push(parseCondition(new Words(line, keyFormat), number));
    } else if (part <= 1) {
      part = 1;
      script.success.push(parseOperation(new Words(line, keyFormat)));
    } else if (part === 2 && script.conditions.length > 0) {
      script.failure.push(parseOperation(new Words(line, keyFormat)));
    } else {
      throw new UsageError(
        part === 2
          ? 'this line can never run, because there is no condition that could fail'
          : 'this line comes after the third and last part',
        'each empty line starts the next part; remove the extra ones, or mark the parts with the lines if, then and else',
      );
    }
  };
  lines.forEach((line, i) => {
    try {
      if (!line.startsWith('#')) {
        read(line, i + 1);
      }
    } catch (cause) {
      throw cause instanceof AppError
        ? new InputFileError(`${name}:${i + 1}: ${cause.message}`, cause.hint ?? '', { details: { line: i + 1 } })
        : cause;
    }
  });
  if (script.conditions.length + script.success.length === 0) {
    throw new InputFileError(`${name} holds no condition and no operation`, OPERATION_HINT);
  }
  return script;
}

function parseCondition(words: Words, line: number): Condition {
  if (isOperation(words.rest)) {
    throw new UsageError(
      'an operation is among the conditions',
      'put the line "then", or an empty line, after the last condition',
    );
  }
  const target = words.next('(')?.text ?? '';
  if (!/^(exists|absent|value|val|revision|mod|create|version|ver)$/.test(target) || !words.skip('(')) {
    throw new UsageError('the line is not a condition', CONDITION_HINT);
  }
  const key = words.key(words.next(')'));
  if (!words.skip(')')) {
    throw new UsageError(
      'the key is not followed by ")"',
      'put a key that contains spaces or parentheses in double quotes',
    );
  }
  if (target === 'exists' || target === 'absent') {
    words.requireEnd();
    return { line, key, type: 'exists', exists: target === 'exists' };
  }
  const comparison = words.skip('==') ? '=' : COMPARISONS.find((one) => words.skip(one));
  const operand = words.next();
  if (comparison === undefined || operand === undefined) {
    throw new UsageError(`${target}(KEY) must be followed by =, !=, <, <=, > or >= and a value`, CONDITION_HINT);
  }
  words.requireEnd();
  if (target === 'value' || target === 'val') {
    return { line, key, type: 'value', comparison, value: bytesOf(operand) };
  }
  if (!/^\d{1,20}$/.test(operand.text)) {
    throw new UsageError(
      `${target}(KEY) must be compared with a number`,
      '"braid get KEY --details" prints the revision; an absent key has 0',
    );
  }
  const revision = BigInt(operand.text);
  if (target === 'revision' || target === 'mod') {
    return { line, key, type: 'revision', comparison, revision };
  }
  // Scripts for etcd test these two against 0 to find out whether a key exists.
  if (revision !== 0n || !['=', '!=', '>'].includes(comparison)) {
    throw new UsageError(
      `keys have no ${target === 'create' ? 'creation revision' : 'version'}, so only "= 0", "!= 0" and "> 0" can be tested`,
      'compare revision(KEY) instead',
    );
  }
  return { line, key, type: 'exists', exists: comparison !== '=' };
}

function parseOperation(words: Words): Operation {
  const type = words.next()?.text;
  if (type !== 'put' && type !== 'get' && type !== 'del') {
    throw new UsageError('the line is not an operation', OPERATION_HINT);
  }
  const operands: Word[] = [];
  let isPrefix = false;
  let ttlMs: number | undefined;
  for (let word = words.next(); word !== undefined; word = words.next()) {
    if (word.isQuoted || !word.text.startsWith('--')) {
      operands.push(word);
    } else if (word.text === '--prefix' && type !== 'put') {
      isPrefix = true;
    } else if (/^--ttl(=|$)/.test(word.text) && type === 'put' && ttlMs === undefined) {
      ttlMs = durationOf(word.text === '--ttl' ? (words.next()?.text ?? '') : word.text.substring('--ttl='.length));
    } else {
      throw new UsageError(
        `${type} does not take ${JSON.stringify(word.text.substring(0, 40))} here`,
        `${OPERATION_HINT}; quote a key or value that begins with --`,
      );
    }
  }
  const [first, second] = operands;
  if (operands.length > (isPrefix ? 1 : 2)) {
    throw new UsageError(`${type} has too many arguments`, 'put a key or value that contains spaces in double quotes');
  }
  const key = words.key(first);
  if (type !== 'put') {
    const range = isPrefix ? { start: key, end: endOfPrefix(key) } : second && { start: key, end: words.key(second) };
    if (range !== undefined && isEmptyRange(range)) {
      throw new UsageError(
        'the range is empty, because END does not sort after START',
        'swap START and END; END is exclusive',
      );
    }
    return { type, key, range };
  }
  if (second === undefined) {
    throw new UsageError('put has no value', 'write put KEY VALUE; "" is the empty value');
  }
  writableKey(key);
  const value = bytesOf(second);
  if (key.length + value.length > ENTRY_BYTES_MAX) {
    throw new UsageError(
      `the key and value have more than ${ENTRY_BYTES_MAX} bytes`,
      'split large values across several keys',
    );
  }
  return { type, key, value, ttlMs };
}

function durationOf(text: string): number {
  try {
    return span(text);
  } catch {
    throw new UsageError('--ttl needs a duration', 'write it with its unit, for example 90s, 12h or 30d');
  }
}

/** In `text`, only the escapes `\\` and `\xNN` remain. */
interface Word {
  readonly text: string;
  readonly isQuoted: boolean;
}

function bytesOf({ text }: Word): Uint8Array {
  const bytes = unescapeKey(text);
  if (bytes === undefined) {
    throw new UsageError('a backslash escape is invalid', String.raw`the escapes are \\, \", \n, \r, \t and \xNN`);
  }
  return bytes;
}

/** An array key is one word, although it can contain spaces and quotes. */
const ARRAY_KEY = /^[^\s"\\]*\\\[(?:"(?:[^"\\]|\\.)*"|[^"\]])*\]/;

/** Reads the words of one line. */
class Words {
  readonly #line: string;
  readonly #keyFormat: KeyFormat;
  #at = 0;

  constructor(line: string, keyFormat: KeyFormat) {
    this.#line = line;
    this.#keyFormat = keyFormat;
  }

  get rest(): string {
    while (isSpace(this.#line[this.#at])) {
      this.#at++;
    }
    return this.#line.substring(this.#at);
  }

  skip(symbol: string): boolean {
    const isThere = this.rest.startsWith(symbol);
    this.#at += isThere ? symbol.length : 0;
    return isThere;
  }

  /** Returns undefined at the end of the line. @param stop a character that ends the word like a space does */
  next(stop?: string): Word | undefined {
    const line = this.#line;
    const array = ARRAY_KEY.exec(this.rest)?.[0];
    if (array !== undefined) {
      this.#at += array.length;
      return { text: array, isQuoted: false };
    }
    const isQuoted = this.skip('"');
    const start = this.#at;
    const isBoundary = (char: string | undefined): boolean => char === undefined || isSpace(char) || char === stop;
    while (this.#at < line.length && (isQuoted ? line[this.#at] !== '"' : !isBoundary(line[this.#at]))) {
      this.#at += line[this.#at] === '\\' ? 2 : 1;
    }
    const raw = line.substring(start, this.#at);
    if (isQuoted && (line[this.#at++] !== '"' || !isBoundary(line[this.#at]))) {
      throw new UsageError(
        'a quoted text does not end with a quote and a space',
        String.raw`write a quote inside it as \" and a line break as \n`,
      );
    }
    if (!isQuoted && raw.startsWith("'")) {
      throw new UsageError('single quotes do not quote here', 'use double quotes');
    }
    const text = raw.replace(/\\(.)/g, (whole, char: string) => ESCAPES[char] ?? whole);
    return raw === '' && !isQuoted ? undefined : { text, isQuoted };
  }

  key(word: Word | undefined): Uint8Array {
    const key = word === undefined ? undefined : parseKey(word.text, this.#keyFormat);
    if (key === undefined || key.length === 0 || key.length > KEY_BYTES_MAX) {
      throw new UsageError(
        key?.length ? `the key has ${key.length} bytes` : 'the key is missing or empty',
        `a key has 1 to ${KEY_BYTES_MAX} bytes`,
      );
    }
    return key;
  }

  requireEnd(): void {
    if (this.rest !== '') {
      throw new UsageError(
        'there is more text after the condition',
        'write one condition on each line, and put a value that contains spaces in double quotes',
      );
    }
  }
}

const isSpace = (char: string | undefined): boolean => char === ' ' || char === '\t';
