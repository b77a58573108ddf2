/** The arrays that name tables, patterns of tables and index keys. */
import { parseArrayKey } from '../../base/array-key-text.ts';
import { ANY, arrayKey, type KeyPart } from '../../client/kv/array-key.ts';
import { UsageError } from '../failure.ts';
import { parseKey } from '../text-form.ts';

export type Pattern = readonly (KeyPart | typeof ANY)[];

const ELEMENT = /"(?:[^"\\]|\\.)*"|'[^'\\]*'|[^\s,"']+/g;

export const isArrayText = (text: string): boolean => /^\\?\[/.test(text);

/** Reads an array key whose backslash is optional. Text may also be in single quotes, and `*` is a wildcard. */
export function parsePattern(text: string): Pattern {
  const inner = /^\\?\[(.*)\]$/s.exec(text)?.[1] ?? '';
  const words = inner.match(ELEMENT) ?? [];
  const parts = words.flatMap((word): Pattern => {
    const bytes = parseArrayKey(`[${word.startsWith("'") ? JSON.stringify(word.slice(1, -1)) : word}]`);
    return word === '*' ? [ANY] : bytes === undefined ? [] : arrayKey().decode(bytes);
  });
  if (parts.length !== words.length || !/^e(,e)*$/.test(inner.replace(ELEMENT, 'e').replaceAll(/\s/g, ''))) {
    throw new UsageError(
      `${JSON.stringify(text)} is not an array of one or more elements`,
      `write it like '["shop", 7, "orders"]'; in a pattern, * matches any one element`,
    );
  }
  return parts;
}

/** Reads an array without wildcards. Any other text stands for an array with only that text. */
export function parseElements(text: string): readonly KeyPart[] {
  const parts = isArrayText(text) ? parsePattern(text) : [text];
  if (parts.includes(ANY)) {
    throw new UsageError(`${text} has a wildcard`, 'only "braid table list" and "braid table check" take a pattern');
  }
  return parts as readonly KeyPart[];
}

/** Returns the prefix of a table, which is an array, or a key as other commands take it. */
export const parseTablePrefix = (text: string): Uint8Array =>
  isArrayText(text) ? arrayKey().encode(parseElements(text)) : parseKey(text, 'text');
