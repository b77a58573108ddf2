import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { equalBytes, utf8 } from '../../../src/base/bytes.ts';
import { UsageError } from '../../../src/cli/failure.ts';
import {
  KEY_FORMATS,
  formatAge,
  formatCount,
  formatEnd,
  formatKey,
  formatStart,
  parseId,
  parseKey,
  showValue,
} from '../../../src/cli/text-form.ts';

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
const NOTHING = new Uint8Array(0);

describe('keys', () => {
  test.each(KEY_FORMATS)('every key printed as %s can be pasted back', async (format) => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (key) => {
        expect(parseKey(formatKey(key, format), format)).toEqual(new Uint8Array(key));
      }),
    );
  });

  test('in every script are printed as they are, and can be pasted back', async () => {
    const character = fc.oneof(
      ...([0x7f, 0x7ff, 0xd7ff, 0x10ffff] as const).map((max) => fc.nat({ max }).map((c) => String.fromCodePoint(c))),
    );
    await fc.assert(
      fc.property(fc.array(character, { maxLength: 20 }), (characters) => {
        const key = utf8(characters.join(''));
        const shown = formatKey(key, 'text');
        return equalBytes(parseKey(shown, 'text'), key) && equalBytes(parseKey(shown, 'escaped'), key);
      }),
    );
    for (const text of ['ключ:7', '鍵 と 値', 'café', 'cafe\u0301', 'مفتاح', 'naïve/😀', '한글']) {
      expect(formatKey(utf8(text), 'text')).toBe(text);
      expect(formatKey(utf8(text), 'escaped')).toMatch(/^[ -~]+$/);
    }
  });

  test.each([
    ['a control', 'a\u0007b\n', String.raw`a\x07b\x0a`],
    ['a backslash', 'é\\x41', String.raw`é\\x41`],
    ['a turn of direction', 'a\u202Eb', String.raw`a\xe2\x80\xaeb`],
    ['what has no width', 'a\u200Bb\uFEFF', String.raw`a\xe2\x80\x8bb\xef\xbb\xbf`],
    ['a byte order mark', '\uFEFFключ', String.raw`\xef\xbb\xbfключ`],
    ['what only looks like a space', 'a\u00A0b', String.raw`a\xc2\xa0b`],
    ['a mark without a letter', '\u0301a', String.raw`\xcc\x81a`],
    ['the sign for lost bytes', 'a\uFFFD', String.raw`a\xef\xbf\xbd`],
  ])('%s in a key is escaped', (_, text, shown) => {
    expect(formatKey(utf8(text), 'text')).toBe(shown);
  });

  test('bytes that are no text are escaped one by one beside text', () => {
    const key = Uint8Array.of(...utf8('ключ'), 0xff, 0xd0, ...utf8('a'), 0xed, 0xa0, 0x80);
    expect(formatKey(key, 'text')).toBe(String.raw`ключ\xff\xd0a\xed\xa0\x80`);
  });

  test('the ends of the key space have names', () => {
    expect([formatStart(NOTHING, 'hex'), formatEnd(NOTHING, 'hex')]).toEqual(['-inf', '+inf']);
    expect([formatStart(bytes(97), 'escaped'), formatEnd(bytes(98), 'hex')]).toEqual(['a', '62']);
  });

  test.each([
    ['escaped', String.raw`a\q`],
    ['escaped', 'a\\'],
    ['hex', 'abc'],
    ['hex', 'zz'],
    ['base64', 'YQ'],
    ['base64', '!!!!'],
  ] as const)('%s text %s is refused with a way out', (format, text) => {
    expect(() => parseKey(text, format)).toThrow(UsageError);
    try {
      parseKey(text, format);
    } catch (error) {
      expect((error as UsageError).hint).toMatch(/--key-format|padding/);
    }
  });
});

describe('values', () => {
  test('are text when that loses nothing', () => {
    expect(showValue(new TextEncoder().encode('käse'), 'auto')).toEqual({ text: 'käse', encoding: 'utf8' });
    expect(showValue(bytes(0xff, 0x00), 'auto')).toEqual({ text: '/wA=', encoding: 'base64' });
  });

  test('keep a byte order mark', () => {
    expect(showValue(bytes(0xef, 0xbb, 0xbf, 97), 'auto').text).toBe('\uFEFFa');
  });

  test('have the form that is asked for', () => {
    expect(showValue(bytes(97, 0), 'hex').text).toBe('6100');
    expect(showValue(bytes(97, 0), 'escaped').text).toBe(String.raw`a\x00`);
    expect(showValue(bytes(97, 0xff), 'utf8').text).toBe('a\uFFFD');
  });
});

describe('ids', () => {
  test('are whole numbers from 1 that JavaScript can hold', () => {
    expect(parseId('7', 'region')).toBe(7);
    expect(parseId(String(Number.MAX_SAFE_INTEGER), 'region')).toBe(Number.MAX_SAFE_INTEGER);
    for (const text of ['0', '-1', '1.5', 'x', '', '9007199254740992', '99999999999999999999']) {
      expect(() => parseId(text, 'region')).toThrow(/is not a region id/);
    }
  });
});

test.each([
  [0, '0ms'],
  [999.4, '999ms'],
  [1000, '1.0s'],
  [59_949, '59.9s'],
  [65_000, '1m05s'],
  [7_620_000, '2h07m'],
  [3 * 86_400_000 + 4 * 3_600_000, '3d4h'],
])('%d ms read as %s', (ms, text) => {
  expect(formatAge(ms)).toBe(text);
});

test.each([
  [0, '0'],
  [999, '999'],
  [1000, '1,000'],
  [1234567.4, '1,234,567'],
])('the digits of %d are grouped', (n, text) => {
  expect(formatCount(n)).toBe(text);
});

test.each([
  ['escaped', 200_000],
  ['hex', 8_000_000],
  ['base64', 8_000_000],
] as const)('a large value is read back from the form %s', { timeout: 60_000 }, (form, length) => {
  const value = new Uint8Array(length).fill(0xff);
  expect(equalBytes(parseKey(showValue(value, form).text, form), value)).toBe(true);
});
