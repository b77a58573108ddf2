/**
 * Writes YAML that readers of versions 1.1 and 1.2 understand alike. In 1.1, `no`, `22:22` and `2001-12-14` are not strings, so
 * every string that either version would read as another type is quoted.
 */
import { yamlLibrary } from './yaml-library.ts';

/** Texts that readers of YAML 1.1 take for something else although the library's schema for it does not; tabs end a token. */
const MEANS_SOMETHING = /^(?:=|[-+]?[0-9][0-9_]*(?::[0-9]+)+(?:\.[0-9_]*)?|[-+]?\.[0-9_]*|[^\n]*\t[^\n]*)$/;
/** A line of blanks alone has no sure place in a block of text. */
const BLANK_LINE = /(?:^|\n)[ \t]+(?:\n|$)/;
/** Line ends of YAML 1.1, what its readers refuse, and what turns the direction of a line on a screen. */
const UNSEEN: RegExp = /[\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff\ufffe\uffff]/;
/** Stands for null while the text is made, so that no text of a user is taken for it. */
const NULL_MARK = '\uE000null\uE000';

/** The text ends with a line feed. With `isPlain`, null is written as nothing after the colon. */
export function yamlText(value: unknown, isPlain = false): string {
  const { Document, visit } = yamlLibrary();
  const document = new Document(value, { compat: 'yaml-1.1' });
  visit(document, {
    Scalar: (_, node) => {
      const { value: text } = node;
      if (typeof text === 'string' && [MEANS_SOMETHING, BLANK_LINE, UNSEEN].some((pattern) => pattern.test(text))) {
        node.type = 'QUOTE_DOUBLE';
      }
    },
  });
  // All of them stand between double quotes by now, where an escape means the character.
  const text = document
    .toString({ lineWidth: 0, ...(isPlain ? { nullStr: NULL_MARK } : {}) })
    .replace(new RegExp(UNSEEN, 'g'), (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`);
  return isPlain ? text.replaceAll(` ${NULL_MARK}`, '') : text;
}
