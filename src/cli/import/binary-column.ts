/** Decodes a column of hex or base64 in the spellings that databases and other tools export. */
import { fromHex } from '../../base/bytes.ts';
import { bytesOf } from './dumped-row.ts';

/** The text exports of PostgreSQL and MySQL write a line break as `\n`, and double a backslash. */
const LINE_BREAKS = /[\r\n]|\\n/g;
const HEX_PREFIX = /^(?:0x|\\{1,2}x)/i;

/** Returns undefined if the text is not in that form. */
export function decodeColumn(text: string, form: string): Uint8Array | undefined {
  if (form !== 'hex' && form !== 'base64') {
    return bytesOf(text, form);
  }
  const joined = text.replace(LINE_BREAKS, '');
  if (form === 'hex') {
    return fromHex(joined.replace(HEX_PREFIX, ''));
  }
  // Node decodes both alphabets, and skips any other character.
  const bytes = Buffer.from(joined, 'base64');
  if (joined.length % 4 === 0) {
    return /[^\w+/-]/.test(joined.replace(/={1,2}$/, '')) ? undefined : bytes;
  }
  // Without padding, most words would pass for base64, so the text must be exactly what an encoder writes.
  return [bytes.toString('base64url'), bytes.toString('base64').replace(/=+$/, '')].includes(joined)
    ? bytes
    : undefined;
}
