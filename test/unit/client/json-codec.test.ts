import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { json } from '../../../src/client/kv/json-codec.ts';

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

describe('numbers that other programs wrote', () => {
  test.each([
    '9007199254740993',
    '12345678901234567890',
    '-9007199254740993',
    '0.1234567890123456789',
    '3.14159265358979323846',
    '1e400',
    '1e-400',
  ])('%s is refused instead of rounded', (literal) => {
    expect(() => json().decode(utf8(`{"id":${literal}}`))).toThrow(
      expect.objectContaining({ code: 'Codec', hint: expect.stringContaining("numbers: 'nearest'") }),
    );
  });

  test.each([
    '9007199254740992',
    '12345678901234567000',
    '12345678901234567168',
    '0.10000000000000001',
    '0.30000000000000004',
    '1.0',
    '1.50000000000000000000',
    '1E21',
    '1e21',
    '5e-324',
    '-0.0',
    '000000000000000001'.slice(-1),
  ])('%s means the number it becomes', (literal) => {
    expect(json().decode(utf8(`[${literal}]`))).toEqual([Number(literal)]);
  });

  test.each([' ', '\t', '\n', '\r'])('a long number is noticed after the whitespace %j', (space) => {
    const stored = utf8(`[${space}9007199254740993]`);
    expect(() => json().decode(stored)).toThrow(/would be rounded to/);
    expect(json({ numbers: 'bigint' }).decode(stored)).toEqual([9007199254740993n]);
  });

  test('what looks like a number inside a string is none', () => {
    const value = { 'a"9007199254740993': 'say \\"9007199254740993\\" 1e999', b: '\\', c: 1 };
    expect(json().decode(utf8(JSON.stringify(value)))).toEqual(value);
  });

  test('bigint reads whole numbers beyond 2^53 and writes them again', () => {
    const codec = json<{ id: bigint; n: number }>({ numbers: 'bigint' });
    const stored = '{"id":12345678901234567890,"n":7}';
    const value = codec.decode(utf8(stored));
    expect(value).toEqual({ id: 12345678901234567890n, n: 7 });
    expect(text(codec.encode(value))).toBe(stored);
    expect(() => codec.decode(utf8('0.1234567890123456789'))).toThrow(/would be rounded to/);
    expect(codec.decode(utf8('{"n":1,"n":9007199254740993}'))).toEqual({ n: 9007199254740993n });
  });

  test('bigint writes a number even if the program gives bigints a toJSON', () => {
    // oxlint-disable-next-line no-extend-native
    Object.defineProperty(BigInt.prototype, 'toJSON', { value: () => 'text', configurable: true });
    onTestFinished(() => void Reflect.deleteProperty(BigInt.prototype, 'toJSON'));
    const codec = json({ numbers: 'bigint' });
    expect(text(codec.encode({ id: 2n ** 63n + 1n }))).toBe('{"id":9223372036854775809}');
    expect(text(codec.encode(2n ** 63n + 1n))).toBe('9223372036854775809');
  });

  const nested = (literal: string): Uint8Array => utf8(`${'['.repeat(20_000)}${literal}${']'.repeat(20_000)}`);

  test.each(['exact', 'bigint'] as const)('%s reads a deep value, or says why it cannot', (numbers) => {
    for (const literal of ['1e5', '0.30000000000000004']) {
      let value = json({ numbers }).decode(nested(literal));
      while (Array.isArray(value)) {
        value = value[0];
      }
      expect(value).toBe(Number(literal));
    }
    expect(() => json({ numbers }).decode(nested('9007199254740993'))).toThrow(
      expect.objectContaining({ code: 'Codec', message: expect.stringContaining('nested too deeply') }),
    );
  });

  test('nearest accepts the rounding', () => {
    expect(json({ numbers: 'nearest' }).decode(utf8('9007199254740993'))).toBe(9007199254740992);
  });

  test('a bigint is refused by name unless they are asked for', () => {
    expect(() => json().encode({ id: 1n })).toThrow(
      expect.objectContaining({ code: 'InvalidArgument', hint: expect.stringContaining("numbers: 'bigint'") }),
    );
  });

  test('a check beside the options sees what was parsed', () => {
    const codec = json({ numbers: 'bigint', validate: (value) => String(value) });
    expect(codec.decode(utf8('9007199254740993'))).toBe('9007199254740993');
  });

  test('every value that JavaScript writes is read as it was, in each mode', async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        const stored = utf8(JSON.stringify(value));
        expect(json().decode(stored)).toEqual(JSON.parse(text(stored)));
        const codec = json({ numbers: 'bigint' });
        expect(text(codec.encode(codec.decode(stored)))).toBe(text(codec.encode(value)));
      }),
    );
  });

  test('every double with 17 digits, as many programs write them, is read', async () => {
    await fc.assert(
      fc.property(fc.double({ noNaN: true, noDefaultInfinity: true }), (value) => {
        expect(json().decode(utf8(value.toPrecision(17)))).toBe(Number(value.toPrecision(17)));
      }),
    );
  });
});
