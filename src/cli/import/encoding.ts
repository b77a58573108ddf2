/**
 * From the bytes of a file to UTF-8. What is marked (a byte-order mark) or cannot be anything else (UTF-16, by its zero
 * bytes) is known from the beginning of the file. A stream that does not fit its encoding fails; nothing is replaced.
 */
import iconv from 'iconv-lite';
import { hasHalfPair } from '../../base/bytes.ts';
import { InputFileError, UsageError } from '../failure.ts';

export const UTF8 = 'utf-8';

const LF = 0x0a;
/** Names that people and programs give to what browsers, too, read as windows-1252. */
const AS_WINDOWS_1252: ReadonlySet<string> = new Set(['latin1', 'iso88591', 'ascii', 'usascii', 'ansi', 'cp1252']);

/** The encoding somebody names with `--encoding`. */
export function encodingNamed(name: string): string {
  const short = name.toLowerCase().replace(/[^a-z0-9]/g, '');
  if (short === 'utf8' || short === 'utf8sig' || short === 'utf8bom') {
    return UTF8;
  }
  if (short === 'utf16le' || short === 'utf16be') {
    return `utf-16${short.slice(5)}`;
  }
  if (AS_WINDOWS_1252.has(short)) {
    return 'windows-1252';
  }
  // Of these iconv-lite has an own way to tell the order of bytes, or they are no encodings of text.
  if (
    ['utf16', 'utf32', 'ucs2', 'base64', 'hex', 'binary', 'utf7', 'utf7imap'].includes(short) ||
    !iconv.encodingExists(name)
  ) {
    throw new UsageError(
      `there is no encoding ${JSON.stringify(name)}`,
      'for example --encoding utf-8, utf-16le, utf-16be, windows-1252, windows-1250, windows-1251, macintosh, cp850, shift_jis or gbk',
    );
  }
  return name.toLowerCase();
}

const MARKS: readonly (readonly [string, readonly number[]])[] = [
  ['utf-32le', [0xff, 0xfe, 0, 0]],
  ['utf-32be', [0, 0, 0xfe, 0xff]],
  [UTF8, [0xef, 0xbb, 0xbf]],
  ['utf-16le', [0xff, 0xfe]],
  ['utf-16be', [0xfe, 0xff]],
];

/** Of text in UTF-16 at least this share of the bytes is zero: delimiters, digits and line ends see to it. */
const ZERO_SHARE_MIN = 0.02;
/** Against zeros on the one side there are hardly any on the other. */
const ZERO_RATIO_MIN = 20;

/** The encoding as far as the first bytes tell it; UTF-8 when nothing speaks for another. */
export function encodingOfHead(head: Uint8Array): string {
  const marked = MARKS.find(([, mark]) => mark.every((byte, i) => head[i] === byte));
  if (marked !== undefined) {
    return marked[0];
  }
  const zeros = [0, 0];
  for (let at = head.indexOf(0); at >= 0; at = head.indexOf(0, at + 1)) {
    (zeros[at % 2] as number)++;
  }
  const [even = 0, odd = 0] = zeros;
  if (even + odd < head.length * ZERO_SHARE_MIN) {
    return UTF8;
  }
  if (odd > even * ZERO_RATIO_MIN) {
    return 'utf-16le';
  }
  return even > odd * ZERO_RATIO_MIN ? 'utf-16be' : UTF8;
}

/** The same text in UTF-8. @throws InputFileError where a byte means nothing in `encoding` */
export async function* toUtf8(
  source: AsyncIterable<Uint8Array>,
  encoding: string,
): AsyncGenerator<Uint8Array, void, undefined> {
  if (encoding === UTF8) {
    yield* source;
    return;
  }
  const decode = decoderOf(encoding);
  let line = 1;
  for await (const part of source) {
    const text = decode(part);
    const bytes = text === undefined ? undefined : Buffer.from(text, 'utf8');
    if (bytes === undefined) {
      throw undecodable(encoding, line);
    }
    for (let at = bytes.indexOf(LF); at >= 0; at = bytes.indexOf(LF, at + 1)) {
      line++;
    }
    yield bytes;
  }
  const last = decode(undefined);
  if (last === undefined) {
    throw undecodable(encoding, line);
  }
  yield Buffer.from(last, 'utf8');
}

/** Decodes part by part, the last time without one; undefined where the bytes mean nothing. */
function decoderOf(encoding: string): (part: Uint8Array | undefined) => string | undefined {
  if (encoding === 'utf-16le' || encoding === 'utf-16be') {
    const decoder = new TextDecoder(encoding, { fatal: true });
    return (part) => {
      try {
        return part === undefined ? decoder.decode() : decoder.decode(part, { stream: true });
      } catch {
        return undefined;
      }
    };
  }
  // Not TextDecoder: some versions of Node.js read windows-1252 as latin1, and it lacks the code pages of DOS.
  const decoder = iconv.getDecoder(encoding);
  return (part) => {
    const text = part === undefined ? (decoder.end() ?? '') : decoder.write(Buffer.from(part));
    return text.includes('\uFFFD') || hasHalfPair(text) ? undefined : text;
  };
}

const undecodable = (encoding: string, line: number): InputFileError =>
  new InputFileError(
    `the text is not ${encoding}: there are invalid bytes in line ${line} or shortly after it`,
    'specify the encoding of the file with --encoding, or save the file as UTF-8',
  );
