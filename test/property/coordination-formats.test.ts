/** The record of a lock and the cells of a scan's CSV survive a round trip, and their readers accept nothing malformed. */
import { parse } from 'csv-parse/sync';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { utf8 } from '../../src/base/bytes.ts';
import { csvCell, csvLine, textOfCell } from '../../src/cli/kv/csv-rows.ts';
import { parseKey } from '../../src/cli/text-form.ts';
import { decodeLock, encodeClaims } from '../../src/codec/lock-record.ts';

test('the claims of a lock are read as they were written', async () => {
  const claim = fc.record({
    id: fc.string(),
    ttlMs: fc.nat(),
    expiresAt: fc.integer({ min: 1 }),
    value: fc.base64String(),
  });
  await fc.assert(
    fc.property(fc.array(claim, { minLength: 1 }), (claims) => {
      expect(decodeLock({ value: encodeClaims(claims), revision: 7n })).toEqual({ claims, revision: 7n });
    }),
  );
});

test('no other value is taken for a lock', async () => {
  const almost = fc.json().map((claims) => utf8(`{"braidLock":1,"claims":${claims}}`));
  await fc.assert(
    fc.property(fc.oneof(fc.uint8Array(), fc.json().map(utf8), almost), (value) => {
      expect(decodeLock({ value, revision: 7n })).toBeUndefined();
    }),
  );
});

test('a CSV cell keeps its bytes, and starts no formula with any delimiter', async () => {
  const risky = fc.string({ unit: fc.constantFrom(...'=+-@;,"\' \t\r\n\\ax0é'.split('')) }).map(utf8);
  await fc.assert(
    fc.property(fc.oneof(risky, risky, fc.uint8Array()), (bytes) => {
      const line = csvLine(['k', csvCell(bytes)]);
      const cell = parse(line)[0]![1]!;
      expect([...parseKey(textOfCell(cell), 'text')]).toEqual([...bytes]);
      expect([cell, ...line.split(/[;\t\n]/)].filter((part) => /^[\s"]*([=+@]|-(?!\d+$))/.test(part))).toEqual([]);
    }),
  );
});
