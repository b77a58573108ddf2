import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compactJson, fieldsOf } from '../../../src/cli/import/json-text.ts';

test('fields keep every digit and their spelling', () => {
  const { texts } = fieldsOf(
    ' { "id" : 1234567890123456789 , "a":1.0,"b": 1e21 ,"c":[1.50, {"x":"}"}],"d\\u0041":"\\"," }',
  );
  expect(Object.fromEntries(texts)).toEqual({
    id: '1234567890123456789',
    a: '1.0',
    b: '1e21',
    c: '[1.50, {"x":"}"}]',
    dA: String.raw`"\","`,
  });
  expect(fieldsOf('{}').texts.size).toBe(0);
});

test('compact text has no spaces between its parts, and all of them inside texts', () => {
  expect(compactJson(' { "a b" : [ 1.0 ,\n "x \\u00e9\\n" , "\\ud800" ] } ')).toBe('{"a b":[1.0,"x é\\n","\\ud800"]}');
});

test('both agree with JSON.parse on any object', async () => {
  const text = fc.string({
    unit: fc.constantFrom('a', '"', '\\', 'é', '\n', '\ud800', '{', ']', ' ', ','),
    maxLength: 6,
  });
  const leaf = fc.oneof(text, fc.integer(), fc.constantFrom(null, true, 1.5e-7, 1e21));
  const value = fc.oneof(leaf, fc.array(leaf, { maxLength: 3 }), fc.dictionary(text, leaf, { maxKeys: 3 }));
  const object = fc.dictionary(text, value, { maxKeys: 5 });
  await fc.assert(
    fc.property(object, fc.integer({ min: 0, max: 3 }), (given, indent) => {
      const written = JSON.stringify(given, undefined, indent);
      const parsed = JSON.parse(written) as Record<string, unknown>;
      const { texts, twice } = fieldsOf(written);
      expect(twice).toBeUndefined();
      expect([...texts].map(([name, value]) => [name, JSON.parse(value) as unknown])).toEqual(
        [...texts.keys()].map((name) => [name, parsed[name]]),
      );
      expect(texts.size).toBe(Object.keys(parsed).length);
      expect(compactJson(written)).toBe(JSON.stringify(given));
    }),
  );
});
