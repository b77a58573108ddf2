import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { DelimitedReader, type Dialect } from '../../../src/cli/import/delimited-reader.ts';
import { type JsonForm, JsonLinesReader, JsonValuesReader } from '../../../src/cli/import/json-reader.ts';
import { type LineEnd, type SourceLine, readLines } from '../../../src/cli/import/line-reader.ts';
import { type RecordReader, readRecords } from '../../../src/cli/import/record-reader.ts';
import type { SourceRecord } from '../../../src/cli/import/source-record.ts';

const DIALECT: Dialect = {
  delimiter: ',',
  quote: '"',
  trim: false,
  lineEnd: 'lf',
  isQuoteAmbiguous: false,
  recordCharsMax: 1000,
};

async function* chunks(data: string, size: number): AsyncGenerator<string> {
  for (let at = 0; at < data.length; at += size) {
    yield data.substring(at, at + size);
  }
}

async function linesOf(data: string, size = 7, max = 1000, end: LineEnd = 'lf'): Promise<SourceLine[]> {
  const all: SourceLine[] = [];
  for await (const block of readLines(chunks(data, size), max, end)) {
    all.push(...block);
  }
  return all;
}

async function recordsOf(text: string, reader: RecordReader, chunk = 5, end: LineEnd = 'lf'): Promise<SourceRecord[]> {
  const all: SourceRecord[] = [];
  for await (const block of readRecords(readLines(chunks(text, chunk), 100_000, end), reader)) {
    all.push(...block);
  }
  return all;
}

const columns = (text: string, dialect: Partial<Dialect> = {}, chunk = 5): Promise<SourceRecord[]> =>
  recordsOf(text, new DelimitedReader({ ...DIALECT, ...dialect }), chunk, dialect.lineEnd);

const json = (text: string, form: JsonForm = 'lines', chunk = 5): Promise<SourceRecord[]> =>
  recordsOf(text, form === 'lines' ? new JsonLinesReader() : new JsonValuesReader(form === 'array', 100_000), chunk);

/** Fields of good rows as they are, `line:code` of bad ones. */
const brief = (records: readonly SourceRecord[]): unknown[] =>
  records.map((record) => {
    switch (record.type) {
      case 'fields':
        return [record.line, ...record.fields];
      case 'object':
        return [record.line, record.object];
      case 'reject':
        return `${record.reject.line}:${record.reject.code}`;
    }
  });

describe('readLines', () => {
  test.each(['lf', 'cr'] as const)('gives the same lines whatever the chunks are, with %s', async (end) => {
    const mark = end === 'lf' ? '\n' : '\r';
    await fc.assert(
      fc.property(
        fc.string({ unit: fc.constantFrom('a', '\n', '\r', 'é', '"', '\t') }),
        fc.integer({ min: 1, max: 9 }),
        async (text, size) => {
          const found = (await linesOf(text, size, 1000, end)).map((line) =>
            line.type === 'line' ? line.text : 'bad',
          );
          const expected = text.split(mark);
          if (expected.at(-1) === '') {
            expected.pop();
          }
          expect(found).toEqual(expected);
        },
      ),
    );
  });

  test('refuses a line that is too long, and continues', async () => {
    const data = `ok\n${'x'.repeat(20)}\n${'x'.repeat(21)}\nend`;
    for (const size of [4, 100]) {
      expect(await linesOf(data, size, 20)).toEqual([
        { type: 'line', line: 1, text: 'ok' },
        { type: 'line', line: 2, text: 'x'.repeat(20) },
        { type: 'too-long', line: 3 },
        { type: 'line', line: 4, text: 'end' },
      ]);
    }
  });
});

describe('text with columns', () => {
  test('without quoting takes quotes and backslashes as they are, and has no blank rows', async () => {
    const text = 'a\t"b"\tc\r\n\n  \n\t\t\nd\te "x\\t';
    expect(brief(await columns(text, { delimiter: '\t', quote: '' }))).toEqual([
      [1, 'a', '"b"', 'c'],
      [5, 'd', 'e "x\\t'],
    ]);
  });

  test('knows quoting, doubled quotes and line ends inside quotes', async () => {
    expect(brief(await columns('a,"b,c"\n"x ""y""","1\n2"\r\n\nlast,\n"p\r\nq",""\r\n'))).toEqual([
      [1, 'a', 'b,c'],
      [2, 'x "y"', '1\n2'],
      [5, 'last', ''],
      [6, 'p\r\nq', ''],
    ]);
    expect(brief(await columns('a,"1\n2"\rb,3', { lineEnd: 'cr' }))).toEqual([
      [1, 'a', '1\n2'],
      [2, 'b', '3'],
    ]);
  });

  test('takes a quote inside a field as a letter, and spaces around quotes as nothing', async () => {
    expect(brief(await columns('5" pipe,6" pipe\na, "b, c" ,d'))).toEqual([
      [1, '5" pipe', '6" pipe'],
      [2, 'a', 'b, c', 'd'],
    ]);
  });

  test('refuses only the line with the forgotten quote', async () => {
    expect(brief(await columns('a,1\n"b,2\nc,3\n"d",4\n'))).toEqual([
      [1, 'a', '1'],
      '2:BadQuoting',
      [3, 'c', '3'],
      [4, 'd', '4'],
    ]);
    expect(brief(await columns('a,1\nc,3\n"x"y,4\ne,5'))).toEqual([
      [1, 'a', '1'],
      [2, 'c', '3'],
      '3:BadQuoting',
      [4, 'e', '5'],
    ]);
    expect(brief(await columns('"a,1\nb,2\n"c,3\nd,4\n'))).toEqual([
      '1:BadQuoting',
      [2, 'b', '2'],
      '3:BadQuoting',
      [4, 'd', '4'],
    ]);
  });

  test('gives up a quoted field beyond its limit and reads its lines again', async () => {
    const rows = Array.from({ length: 20 }, (_, i) => `r${i},${i}`);
    const found = brief(await columns(`"open,1\n${rows.join('\n')}\n`, { recordCharsMax: 40 }));
    expect(found[0]).toBe('1:BadQuoting');
    expect(found).toHaveLength(21);
  });

  test('ends for any text, and gives every line once or more', async () => {
    const piece = fc.constantFrom('a', ',', '"', '\n', '\r\n', ' ', 'é', '""', '",', ',"');
    await fc.assert(
      fc.property(fc.array(piece, { maxLength: 60 }), fc.integer({ min: 1, max: 9 }), async (pieces, chunk) => {
        const text = pieces.join('');
        const records = await columns(text, {}, chunk);
        const lines = records.map((record) => (record.type === 'reject' ? record.reject.line : record.line));
        expect(lines).toEqual(lines.toSorted((a, b) => a - b));
        expect(new Set(lines).size).toBe(lines.length);
        expect(records).toEqual(await columns(text, {}, 1000));
      }),
    );
  });

  test('keeps the row as it stands beside its fields', async () => {
    const [first, second] = await columns('a,"b\r\nc"\r\nd,e\r\n');
    expect([first, second]).toMatchObject([{ raw: 'a,"b\r\nc"' }, { raw: 'd,e' }]);
  });
});

describe('JSON', () => {
  test('lines are objects, and everything else is refused with its line', async () => {
    expect(brief(await json('{"a":1}\n[1]\nnull\n{"a":\n"x"\n\n{"b":2}'))).toEqual([
      [1, { a: 1 }],
      '2:NotJson',
      '3:NotJson',
      '4:NotJson',
      '5:NotJson',
      [7, { b: 2 }],
    ]);
  });

  test('a field that is there twice, and words of other languages, get a clear answer', async () => {
    const reasons = (await json('{"a":1,"b":{"a":2},"a":3}\n{"a": NaN}\n{"\\u0061":1,"a":2}')).map((record) =>
      record.type === 'reject' ? record.reject.reason : '',
    );
    expect(reasons).toEqual([
      expect.stringContaining('"a" appears twice'),
      expect.stringContaining('NaN is not valid in JSON'),
      expect.stringContaining('"a" appears twice'),
    ]);
  });

  test('arrays and objects over several lines give each object with the line where it begins', async () => {
    const text = '[\n  {\n    "a": 1.0, "s": "]}\\""\n  },\n  {"a": [2, {}]}, 7,\n  {"a": 3},\n]\n';
    for (const chunk of [3, 1000]) {
      expect(brief(await json(text, 'array', chunk))).toEqual([
        [2, { a: 1, s: ']}"' }],
        [5, { a: [2, {}] }],
        '5:NotJson',
        [6, { a: 3 }],
      ]);
    }
    const [first] = await json(text, 'array');
    expect(first).toMatchObject({ raw: '{"a":1.0,"s":"]}\\""}' });
    expect(brief(await json('{\n"a": 1}\n{\n"a": 2\n}', 'values'))).toEqual([
      [1, { a: 1 }],
      [3, { a: 2 }],
    ]);
  });

  test.each([
    ['[{"a":1},\n{"a":2}', 'the array is not closed'],
    ['[{"a":1},\n{"a":', 'begins in line 2 does not end'],
    ['[{"a":1}\n{"a":2}]', 'a comma is missing'],
    ['[{"a":1}]\n{"a":2}', 'line 2 has an unexpected "{"'],
    ['[{"a":"x\n"}]', 'does not end'],
  ])('an array that is broken is refused as a whole: %j', async (text, reason) => {
    await expect(json(text, 'array')).rejects.toMatchObject({
      code: 'InputFile',
      message: expect.stringContaining(reason) as string,
    });
  });

  test('of any objects come back from every form with every letter', async () => {
    const text = fc.string({ unit: fc.constantFrom('a', '"', '\\', 'é', '\n', '{', ']', ' ', ','), maxLength: 6 });
    const leaf = fc.oneof(text, fc.integer(), fc.constantFrom(null, true, 1.5e-7));
    const object = fc.dictionary(text, fc.oneof(leaf, fc.array(leaf, { maxLength: 3 })), { maxKeys: 4 });
    await fc.assert(
      fc.property(fc.array(object, { maxLength: 5 }), fc.constantFrom(0, 2), async (objects, indent) => {
        const valid = objects.map((one) => JSON.parse(JSON.stringify(one)) as object);
        const read = async (text: string, form: JsonForm): Promise<unknown[]> =>
          (await json(text, form, 1000)).map((record) =>
            record.type === 'object' ? (JSON.parse(record.raw) as unknown) : record,
          );
        expect(await read(valid.map((one) => JSON.stringify(one)).join('\n'), 'lines')).toEqual(valid);
        expect(await read(JSON.stringify(valid, undefined, indent), 'array')).toEqual(valid);
        expect(await read(valid.map((one) => JSON.stringify(one, undefined, indent)).join('\n'), 'values')).toEqual(
          valid,
        );
      }),
    );
  });
});
