import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { yamlText } from '../../../src/documents/yaml-text.ts';

// Each is something else than text for readers of YAML 1.1 or 1.2.
test.each(
  'no on y N Off 22:22 1:60 190:20:30.15 0o7 07 0x1F 0b101 1_000 1e3 1. .5 +12 2001-12-14 ~ null = << .inf .NaN'.split(
    ' ',
  ),
)('%s is quoted', (word) => {
  expect(yamlText({ value: word })).toBe(`value: "${word}"\n`);
  expect(yamlText({ [word]: 1 })).toBe(`"${word}": 1\n`);
});

test('usual text is not', () => {
  expect(yamlText({ key: 'user:1', name: 'Ada Lovelace', place: 'Москва', at: '10.0.0.1:2379' })).toBe(
    'key: user:1\nname: Ada Lovelace\nplace: Москва\nat: 10.0.0.1:2379\n',
  );
});

test('line ends of YAML 1.1 and turns of direction are escaped', () => {
  expect(yamlText(['a\u0085b', 'a\u2028b', 'a\u202Eb', 'a\tb'])).toBe(
    String.raw`- "a\u0085b"
- "a\u2028b"
- "a\u202eb"
- "a\tb"
`,
  );
});

test('every text comes back from readers of both versions', async () => {
  const word = fc.string({ unit: fc.constantFrom(...'0127.:-+_eExobTZ =<~#\n\t\u0085é"\'\\'), maxLength: 8 });
  await fc.assert(
    fc.property(fc.array(fc.oneof(word, fc.string()), { maxLength: 5 }), (texts) => {
      const value = texts.map((text) => ({ text, nothing: null }));
      for (const version of ['1.1', '1.2'] as const) {
        expect(parse(yamlText(value), { version })).toEqual(value);
        expect(parse(yamlText(value, true), { version })).toEqual(value);
      }
    }),
  );
});
