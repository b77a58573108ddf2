import { expect, test } from 'vitest';
import { decodeTextFile } from '../../../src/base/text-file.ts';

const TEXT = 'name: a\nprefix: café/\n';

test.each([
  Buffer.from(TEXT),
  Buffer.from(`\uFEFF${TEXT}`),
  Buffer.from(`\uFEFF${TEXT}`, 'utf16le'),
  Buffer.from(`\uFEFF${TEXT}`, 'utf16le').swap16(),
])('UTF-8, and UTF-16 with a byte order mark, are read (%#)', (bytes) => {
  expect(decodeTextFile(bytes)).toBe(TEXT);
});

test.each(['', 'a', '\uFFFD'])('the short text %j is kept', (text) => {
  expect(decodeTextFile(Buffer.from(text))).toBe(text);
});

test.each([
  [Buffer.from(TEXT, 'latin1'), /not valid UTF-8/, 2],
  [Buffer.from('a: é', 'latin1'), /not valid UTF-8/, 1],
  [Buffer.from(`\uFEFF${TEXT}`, 'utf16le').subarray(0, -1), /not valid UTF-16/, 2],
  [Buffer.from('a: b', 'utf16le'), /UTF-16 without a byte order mark/, 1],
  [Buffer.from('a: b', 'utf16le').swap16(), /UTF-16 without a byte order mark/, 1],
  [Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), /UTF-32/, 1],
])('other bytes are refused with their encoding and line (%#)', (bytes, message, line) => {
  expect(() => decodeTextFile(bytes)).toThrow(
    expect.objectContaining({ message: expect.stringMatching(message), line }),
  );
});
