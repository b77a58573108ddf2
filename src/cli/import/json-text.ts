/**
 * JSON as text. A number that goes through a double loses digits and its spelling, so fields are cut out of the text
 * that `JSON.parse` has already found valid, instead of being written again from what it returns.
 */
import { stringEnd } from '../../base/json-shape.ts';
import { TextBuilder } from './text-builder.ts';

const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

export const isJsonSpace = (code: number): boolean => code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09;

/**
 * Returns the offset after the object or array that begins at `from`. The result is `open` if the value continues in the next line,
 * and `broken` if it cannot, because no quoted string spans lines.
 */
export function firstValueEnd(line: string, from: number = 0): number | 'open' | 'broken' {
  let depth = 0;
  for (let at = from; at < line.length;) {
    const code = line.charCodeAt(at);
    if (code === QUOTE) {
      at = stringEnd(line, at + 1);
      if (at < 0) {
        return 'broken';
      }
      continue;
    }
    at++;
    if (code === OPEN_OBJECT || code === OPEN_ARRAY) {
      depth++;
    } else if ((code === CLOSE_OBJECT || code === CLOSE_ARRAY) && --depth === 0) {
      return at;
    }
  }
  return 'open';
}

function skipSpace(text: string, at: number): number {
  while (isJsonSpace(text.charCodeAt(at))) {
    at++;
  }
  return at;
}

/** Behind the value that begins at `at`. */
function valueEnd(text: string, at: number): number {
  const first = text.charCodeAt(at);
  if (first === QUOTE) {
    return stringEnd(text, at + 1);
  }
  if (first !== OPEN_OBJECT && first !== OPEN_ARRAY) {
    while (at < text.length) {
      const code = text.charCodeAt(at);
      if (code === COMMA || code === CLOSE_OBJECT || code === CLOSE_ARRAY || isJsonSpace(code)) {
        break;
      }
      at++;
    }
    return at;
  }
  // The text is valid JSON, so the value ends in it.
  return firstValueEnd(text, at) as number;
}

export interface JsonFields {
  /** The text of each value, by the name of its field. */
  readonly texts: ReadonlyMap<string, string>;
  /** A name that occurs twice; `JSON.parse` would silently keep the last value. */
  readonly twice: string | undefined;
}

/** The fields of a valid JSON object. */
export function fieldsOf(text: string): JsonFields {
  const texts = new Map<string, string>();
  let twice: string | undefined;
  let at = skipSpace(text, text.indexOf('{') + 1);
  while (text.charCodeAt(at) === QUOTE) {
    const nameEnd = stringEnd(text, at + 1);
    const quoted = text.substring(at, nameEnd);
    const name = quoted.includes('\\') ? (JSON.parse(quoted) as string) : quoted.substring(1, quoted.length - 1);
    at = skipSpace(text, nameEnd);
    if (text.charCodeAt(at) !== COLON) {
      break;
    }
    const start = skipSpace(text, at + 1);
    const end = valueEnd(text, start);
    if (texts.has(name)) {
      twice ??= name;
    }
    texts.set(name, text.substring(start, end));
    at = skipSpace(text, end);
    if (text.charCodeAt(at) !== COMMA) {
      break;
    }
    at = skipSpace(text, at + 1);
  }
  return { texts, twice };
}

/** Returns the text of a field. If no field has that name, it is a path through nested objects, such as `Item.id.S`. */
export function fieldAt(texts: ReadonlyMap<string, string>, path: string): string | undefined {
  let found = texts.get(path);
  for (let dot = path.indexOf('.'); found === undefined && dot >= 0; dot = path.indexOf('.', dot + 1)) {
    const inner = texts.get(path.substring(0, dot));
    found = inner?.startsWith('{') === true ? fieldAt(fieldsOf(inner).texts, path.substring(dot + 1)) : undefined;
  }
  return found;
}

/** Valid JSON without spaces and line breaks between its parts. Numbers stay as they are spelled. */
export function compactJson(text: string): string {
  const out = new TextBuilder();
  let from = 0;
  let at = 0;
  while (at < text.length) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) {
      const end = stringEnd(text, at + 1);
      const quoted = text.substring(at, end);
      if (quoted.includes('\\')) {
        // Letters that need no escape are written as they are, half surrogates stay escaped.
        out.add(text.substring(from, at) + JSON.stringify(JSON.parse(quoted)));
        from = end;
      }
      at = end;
    } else if (isJsonSpace(code)) {
      out.add(text.substring(from, at));
      at = skipSpace(text, at);
      from = at;
    } else {
      at++;
    }
  }
  return out.toString() + text.substring(from);
}
