/** Decodes the text files that users supply, such as settings, secrets and imports. It never guesses an encoding. */

/** The bytes are not text in the expected encoding. */
export class TextEncodingError extends Error {
  /** Counts from 1. */
  readonly line: number;
  readonly hint: string = 'save the file as UTF-8';

  constructor(message: string, line: number = 1) {
    super(message);
    this.line = line;
  }
}

/** Windows PowerShell writes UTF-16 with a byte order mark, and Excel writes UTF-8 with one. */
function encodingOfMark([first, second, third]: Uint8Array): string | undefined {
  if (first === 0xef && second === 0xbb && third === 0xbf) {
    return 'utf-8';
  }
  return first === 0xff && second === 0xfe ? 'utf-16le' : first === 0xfe && second === 0xff ? 'utf-16be' : undefined;
}

const lineFeedsIn = (text: string): number => text.length - text.replaceAll('\n', '').length;

/** Decodes the next part of a file, and replaces invalid bytes with U+FFFD. */
export type LenientDecoder = (part: Uint8Array, isLast: boolean) => string;

/**
 * Returns a function that decodes a file part by part, and throws a {@link TextEncodingError} at invalid bytes.
 * @param head the beginning of the file, whose byte order mark decides the encoding
 * @param named the encoding of a file without that mark; the default is UTF-8
 * @param legacy decodes the named encoding in place of `TextDecoder`
 */
export function textDecoder(
  head: Uint8Array,
  named?: string,
  legacy?: LenientDecoder,
): (part: Uint8Array, isLast: boolean) => string {
  const encoding = encodingOfMark(head) ?? named ?? 'utf-8';
  const decoder = new TextDecoder(encoding, { fatal: true });
  let line = 1;
  let isFirst = true;
  return (part, isLast) => {
    const invalidIn = (text: string, from: number): TextEncodingError => {
      const cause = encoding === 'utf-8' ? '; it may be in Windows-1252 or another legacy encoding' : '';
      const valid = text.substring(0, text.indexOf('\uFFFD', from));
      return new TextEncodingError(
        `the text is not valid ${encoding.toUpperCase()}${cause}`,
        line + lineFeedsIn(valid),
      );
    };
    let text = encoding === named ? legacy?.(part, isLast) : undefined;
    if (text?.includes('\uFFFD') === true) {
      throw invalidIn(text, 0);
    }
    try {
      text ??= decoder.decode(part, { stream: !isLast });
    } catch {
      // A later part can begin with up to three bytes of a character from the previous one.
      throw invalidIn(new TextDecoder(encoding).decode(part), isFirst ? 0 : 3);
    }
    if (isFirst && named !== 'utf-8' && /^.*\0/.test(text)) {
      throw new TextEncodingError('the text has zero bytes, as UTF-32 and UTF-16 without a byte order mark do');
    }
    isFirst = false;
    line += lineFeedsIn(text);
    return text;
  };
}

/** Accepts UTF-8, and UTF-16 with a byte order mark. @throws TextEncodingError */
export const decodeTextFile = (bytes: Uint8Array): string => textDecoder(bytes)(bytes, true);
