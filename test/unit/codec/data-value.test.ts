/** Stored user values of both formats. */
import { describe, expect, test } from 'vitest';
import { fromHex, toHex, utf8 } from '../../../src/base/bytes.ts';
import { decodeDataValue, encodeDataValue, EXPIRY_MS_MAX, isExpired } from '../../../src/codec/data-value.ts';
import { asRevision } from '../../../src/meta/revision.ts';

const REVISION = (1_700_000_000_123n << 18n) + 5n;

describe('a stored value', () => {
  test.each([
    ['format 1', 0, 0n, '007879'],
    ['format 1 that ends', 1_700_000_000_000, 0n, '0100006553f1007879'],
    ['format 2', 0, REVISION, '02062f3f95a1ec00057879'],
    ['format 2 that ends', 1_700_000_000_123, REVISION, '03018bcfe5687b062f3f95a1ec00057879'],
  ])('of %s keeps its bytes', (_name, expireAtMs, revision, hex) => {
    expect(toHex(encodeDataValue(utf8('xy'), expireAtMs, asRevision(revision)))).toBe(hex);
    const decoded = decodeDataValue(fromHex(hex) as Uint8Array);
    expect(decoded).toMatchObject({ expireAtMs, revision });
    expect(toHex(decoded?.value ?? new Uint8Array(0))).toBe('7879');
  });

  test('of format 1 ends at a whole second, never before it was to', () => {
    expect(decodeDataValue(encodeDataValue(utf8(''), 1_001))?.expireAtMs).toBe(2_000);
  });

  test('of format 1 keeps an expiry that format 2 cannot say', () => {
    // As released stores wrote it: 2^48 - 1 seconds.
    const stored = '01ffffffffffff78';
    const { expireAtMs } = decodeDataValue(fromHex(stored) as Uint8Array) as { expireAtMs: number };
    expect(expireAtMs).toBe(EXPIRY_MS_MAX);
    expect(toHex(encodeDataValue(utf8('x'), (2 ** 48 - 1) * 1000))).toBe(stored);
    expect(decodeDataValue(encodeDataValue(utf8('x'), (2 ** 48 - 1) * 1000, asRevision(1n)))?.expireAtMs).toBe(
      EXPIRY_MS_MAX,
    );
  });

  test('may carry notes that this program does not know', () => {
    expect(decodeDataValue(fromHex('06000000000000000103aabbcc78') as Uint8Array)).toMatchObject({ revision: 1n });
    expect(toHex(decodeDataValue(fromHex('06000000000000000103aabbcc78') as Uint8Array)?.value ?? utf8(''))).toBe('78');
  });

  test.each(['', '08', '80aa', '010000', '0200000000000000', '0300006553f100aa', '0402aa', '04'])(
    'is not: %s',
    (hex) => {
      expect(decodeDataValue(fromHex(hex) as Uint8Array)).toBeUndefined();
    },
  );
});

test('a value has ended from its last moment on, and never while nobody knows the time', () => {
  expect([isExpired(5, 4), isExpired(5, 5), isExpired(0, 5), isExpired(5, undefined)]).toEqual([
    false,
    true,
    false,
    false,
  ]);
});
