import { expect, test } from 'vitest';
import { decodeTextFile } from '../../../src/base/text-file.ts';

const TEXT = 'name: a\nprefix: café/\n';

test.each(
  ['', '\uFEFF'].flatMap((mark) => [
    Buffer.from(mark + TEXT),
    Buffer.from(mark + TEXT, 'utf16le'),
    Buffer.from(mark + TEXT, 'utf16le').swap16(),
  ]),
)('UTF-8 and UTF-16 are read with and without a byte order mark (%#)', (bytes) => {
  expect(decodeTextFile(bytes)).toBe(TEXT);
});

test.each(['', 'a', '\uFFFD'])('the short text %j is kept', (text) => {
  expect(decodeTextFile(Buffer.from(text))).toBe(text);
});

test.each([
  [Buffer.from(TEXT, 'latin1'), /Windows-1252/, 2],
  [Buffer.from('a: é', 'latin1'), /Windows-1252/, 1],
  [Buffer.from(`\uFEFF${TEXT}`, 'utf16le').subarray(0, -1), /not valid UTF-16/, 1],
  [Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), /UTF-32/, 1],
])('other bytes are refused with their encoding and line (%#)', (bytes, message, line) => {
  expect(() => decodeTextFile(bytes)).toThrow(
    expect.objectContaining({ message: expect.stringMatching(message), line }),
  );
});
