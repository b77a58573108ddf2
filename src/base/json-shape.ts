/** Measures a JSON text without parsing it, so that one that would take too much memory can be refused. */

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** Returns the offset after the quote that closes the string around `at`, or -1 if there is none. */
export function stringEnd(text: string, at: number): number {
  for (let end = text.indexOf('"', at); end >= 0; end = text.indexOf('"', end + 1)) {
    let escapes = 0;
    while (end - escapes > at && text.charCodeAt(end - escapes - 1) === BACKSLASH) {
      escapes++;
    }
    if (escapes % 2 === 0) {
      return end + 1;
    }
  }
  return -1;
}

/** What decides the memory that `JSON.parse` takes. */
export interface JsonShape {
  readonly depth: number;
  /** Objects and arrays. */
  readonly containers: number;
  /** The approximate number of values and names. */
  readonly parts: number;
  /** Fields of the outermost object. */
  readonly fields: number;
}

/** Takes no memory. The text need not be valid. */
export function shapeOf(text: string): JsonShape {
  const shape = { depth: 0, containers: 0, parts: 0, fields: 0 };
  for (let at = 0, depth = 0; at >= 0 && at < text.length;) {
    const code = text.charCodeAt(at++);
    if (code === QUOTE) {
      at = stringEnd(text, at);
    } else if (code === OPEN_OBJECT || code === OPEN_ARRAY) {
      shape.depth = Math.max(shape.depth, ++depth);
      shape.containers++;
      shape.parts++;
    } else if (code === CLOSE_OBJECT || code === CLOSE_ARRAY) {
      depth--;
    } else if (code === COMMA || code === COLON) {
      shape.parts++;
      shape.fields += Number(code === COLON && depth === 1);
    }
  }
  return shape;
}
