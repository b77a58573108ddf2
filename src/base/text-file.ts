/** Decodes files that people write by hand, such as settings and documents. It never guesses an encoding. */
import { isUtf8 } from 'node:buffer';

/** The bytes are not text in an encoding that can be recognized. */
export class TextEncodingError extends Error {
  /** Counts from 1. */
  readonly line: number;
  readonly hint: string = 'save the file as UTF-8';

  constructor(message: string, line: number = 1) {
    super(message);
    this.line = line;
  }
}

const LINE_FEED = 0x0a;

/** Windows PowerShell writes UTF-16 with `>`. Without a byte order mark, the first character shows it: it is ASCII. */
function utf16Of([first, second, third, fourth]: Uint8Array): 'utf-16le' | 'utf-16be' | undefined {
  if ((first === 0 && second === 0) || (third === 0 && fourth === 0)) {
    throw new TextEncodingError('the file is in UTF-32, or it is not text');
  }
  if ((first === 0xff && second === 0xfe) || second === 0) {
    return 'utf-16le';
  }
  return (first === 0xfe && second === 0xff) || first === 0 ? 'utf-16be' : undefined;
}

function firstInvalidLine(bytes: Uint8Array): number {
  for (let line = 1, start = 0; ; line++) {
    const end = bytes.indexOf(LINE_FEED, start);
    if (end < 0 || !isUtf8(bytes.subarray(start, end))) {
      return line;
    }
    start = end + 1;
  }
}

/** Accepts UTF-8 and UTF-16, each with or without a byte order mark. @throws TextEncodingError */
export function decodeTextFile(bytes: Uint8Array): string {
  const utf16 = utf16Of(bytes);
  try {
    return new TextDecoder(utf16 ?? 'utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw utf16 === undefined
      ? new TextEncodingError(
          'the text is not valid UTF-8; the file seems to be in Windows-1252 or another legacy encoding',
          firstInvalidLine(bytes),
        )
      : new TextEncodingError('the file begins as UTF-16, but it is not valid UTF-16');
  }
}
