import { describe, expect, test } from 'vitest';
import { type LayoutOptions, resolveLayout } from '../../../src/cli/import/layout.ts';
import { jsonRecord } from '../../../src/cli/import/json-reader.ts';
import { type MapperOptions, RowMapper } from '../../../src/cli/import/row-mapper.ts';

const OPTIONS: MapperOptions & LayoutOptions = {
  keyColumn: 'id',
  valueColumns: undefined,
  valueAs: 'json',
  columns: undefined,
  header: undefined,
  headerRow: undefined,
  keyPrefix: Buffer.from(''),
  keyBytesMax: 8,
  entryBytesMax: 64,
};

/** `key=value` of rows, `line:code` of refused ones, in order. */
function mapped(
  given: Partial<MapperOptions & LayoutOptions>,
  rows: readonly (readonly string[])[],
): { out: string[] } {
  const options = { ...OPTIONS, ...given };
  const layout = resolveLayout(
    rows.map((fields, i) => ({ line: i + 1, fields })),
    options,
  );
  const mapper = new RowMapper(options, layout);
  const out = rows.flatMap((fields, i) => {
    const record = { type: 'fields', line: i + 1, fields, raw: fields.join('\t') } as const;
    const one = record.line < layout.headerLine ? undefined : mapper.map(record);
    if (one === undefined) {
      return [];
    }
    return one.type === 'row'
      ? [`${Buffer.from(one.row.key).toString()}=${Buffer.from(one.row.value).toString()}`]
      : [`${one.reject.line}:${one.reject.code}`];
  });
  return { out };
}

describe('names of columns', () => {
  test('come from a header line that contains the key column', () => {
    expect(
      mapped({}, [
        ['name', 'id'],
        ['Ada', '1'],
      ]).out,
    ).toEqual(['1={"name":"Ada","id":"1"}']);
  });

  test('are found in another case and with other spaces, and are spelled as the user spells them', () => {
    const rows = [
      [' ID ', 'First  Name', 'Note'],
      ['1', 'Ada', 'x'],
    ];
    expect(mapped({}, rows).out).toEqual(['1={"id":"1","First  Name":"Ada","Note":"x"}']);
    expect(mapped({ valueColumns: ['first name'] }, rows).out).toEqual(['1={"first name":"Ada"}']);
  });

  test('are found below a title, and nothing above them is a row', () => {
    const table = [
      ['id', 'name'],
      ['1', 'Ada'],
    ];
    for (const above of [[['Report 2024']], [['Details', '']], [['ID']], [['# from: a, b', 'c'], ['']]]) {
      expect(mapped({}, [...above, ...table]).out).toEqual(['1={"id":"1","name":"Ada"}']);
    }
    expect(() => mapped({}, [['7', 'Bob'], ...table])).toThrow(/line 1 above it looks like a row/);
    expect(mapped({ headerRow: 2 }, [['7', 'Bob'], ...table]).out).toEqual(['1={"id":"1","name":"Ada"}']);
    expect(() => mapped({ headerRow: 9 }, table)).toThrow(/line 9/);
  });

  test('a row of units below them is refused like any row without a key', () => {
    const { out } = mapped({}, [
      ['id', 'price'],
      ['', 'EUR'],
      ['1', '2.5'],
      ['', 'EUR'],
    ]);
    expect(out).toEqual(['2:EmptyKey', '1={"id":"1","price":"2.5"}', '4:EmptyKey']);
  });

  test('come from --columns, and a header line is left out if it says the same or if told', () => {
    const columns = ['id', 'name'];
    expect(mapped({ columns }, [['1', 'Ada']]).out).toEqual(['1={"id":"1","name":"Ada"}']);
    for (const [header, names] of [
      [true, ['x', 'y']],
      [undefined, ['ID', 'name']],
    ] as const) {
      expect(mapped({ columns, header }, [names, ['1', 'Ada']]).out).toEqual(['1={"id":"1","name":"Ada"}']);
    }
  });

  test('must include the key column, even if the first line has numbers', () => {
    const rows = [
      ['country', '2023', '2024'],
      ['de', '1', '2'],
    ];
    expect(() => mapped({ keyColumn: 'contry' }, [['Sales'], ...rows])).toThrow(
      expect.objectContaining({
        message: 'no column "contry" in line 2: country, 2023, 2024',
        hint: expect.stringContaining('did you mean --key-column country?') as string,
      }),
    );
    expect(() => mapped({ keyColumn: 'contry', header: false }, rows)).toThrow(/there is no column "contry"/);
    expect(() => mapped({ keyColumn: '1' }, rows)).toThrow(/may be a header or a row/);
    expect(mapped({ keyColumn: 'Country' }, rows).out).toEqual(['de={"Country":"de","2023":"1","2024":"2"}']);
  });

  test('are not guessed when the first line may be a header', () => {
    expect(() => mapped({ keyColumn: 'packge' }, [['package', 'version']])).toThrow(
      expect.objectContaining({
        code: 'Usage',
        hint: expect.stringContaining('did you mean --key-column package?') as string,
      }),
    );
    expect(() => mapped({ keyColumn: '1' }, [['package', 'version']])).toThrow(/may be a header or a row/);
  });

  test('may be numbers', () => {
    expect(mapped({ keyColumn: '2', header: false, valueColumns: ['1'], valueAs: 'raw' }, [['v', 'k']]).out).toEqual([
      'k=v',
    ]);
    expect(
      mapped({ keyColumn: '2', header: true }, [
        ['a', 'b'],
        ['v', 'k'],
      ]).out,
    ).toEqual(['k={"a":"v","b":"k"}']);
    expect(() => mapped({ keyColumn: '3', header: true }, [['a', 'b']])).toThrow(/: there is no column/);
  });

  test('must differ, and a column without one gets its number', () => {
    expect(() => mapped({}, [['id', 'id']])).toThrow(/twice/);
    expect(
      mapped({}, [
        ['', 'id'],
        ['0', '1'],
      ]).out,
    ).toEqual(['1={"column1":"0","id":"1"}']);
  });
});

describe('rows', () => {
  test('have the value that is asked for, its columns in the order of the file', () => {
    const rows = [
      ['id', 'a', 'b'],
      ['1', 'x', 'y'],
    ];
    expect(mapped({ valueColumns: ['b', 'a'] }, rows).out).toEqual(['1={"b":"y","a":"x"}']);
    expect(mapped({ valueColumns: ['b'], valueAs: 'raw' }, rows).out).toEqual(['1=y']);
    expect(mapped({ valueAs: 'raw' }, rows).out).toEqual(['1=1\tx\ty']);
    expect(mapped({ keyPrefix: Buffer.from('p:') }, [['id'], ['1']]).out).toEqual(['p:1={"id":"1"}']);
    expect(() => mapped({ valueAs: 'raw', valueColumns: ['a', 'b'] }, rows)).toThrow(/one value column/);
    expect(
      mapped({}, [
        ['id', '2024', '2023'],
        ['1', 'x', 'y'],
      ]).out,
    ).toEqual(['1={"id":"1","2024":"x","2023":"y"}']);
  });

  test('are refused one by one with line and reason', () => {
    const { out } = mapped({}, [
      ['id', 'v'],
      ['1'],
      ['1', '2', '3'],
      ['', 'x'],
      ['123456789', 'x'],
      ['ok', 'x'.repeat(80)],
      ['ok', 'x', ''],
    ]);
    expect(out).toEqual([
      '2:WrongColumnCount',
      '3:WrongColumnCount',
      '4:EmptyKey',
      '5:KeyTooLarge',
      '6:ValueTooLarge',
      'ok={"id":"ok","v":"x"}',
    ]);
  });

  test('count the prefix against the limit of the key, in bytes', () => {
    expect(mapped({ keyPrefix: Buffer.from('é:') }, [['id'], ['12345'], ['123456']]).out).toEqual([
      'é:12345={"id":"12345"}',
      '3:KeyTooLarge',
    ]);
  });

  test('of JSON objects have every digit, in keys and values', () => {
    const map = (raw: string, options: Partial<MapperOptions> = {}): string => {
      const mapper = new RowMapper({ ...OPTIONS, keyBytesMax: 30, entryBytesMax: 200, ...options }, undefined);
      const one = mapper.map(jsonRecord(raw, 1));
      return one?.type === 'row'
        ? `${Buffer.from(one.row.key).toString()}=${Buffer.from(one.row.value).toString()}`
        : (one?.reject.code ?? '');
    };
    expect(map('{"id": 1, "n": 1.50}')).toBe('1={"id": 1, "n": 1.50}');
    expect(map('{"id": 12345678901234567890}')).toBe('12345678901234567890={"id": 12345678901234567890}');
    const numbers = '{"id": 1.0, "a": 1e21, "b": [1.10, "\\u00e9"], "c": "x"}';
    expect(map(numbers, { valueColumns: ['b', 'a'] })).toBe('1.0={"b":[1.10,"é"],"a":1e21}');
    expect(map(numbers, { valueColumns: ['a'], valueAs: 'raw' })).toBe('1.0=1e21');
    expect(map(numbers, { valueColumns: ['c'], valueAs: 'raw' })).toBe('1.0=x');
    expect(map('{"x": 1}')).toBe('NoKeyField');
    expect(map('{"id": null}')).toBe('NoKeyField');
    expect(map('{"id": {}}')).toBe('NoKeyField');
    expect(map('{"__proto__": 1}')).toBe('NoKeyField');
    expect(map(String.raw`{"id": "\ud800"}`)).toBe('NotText');
    expect(map(String.raw`{"id": "a", "b": "\ud800"}`)).toBe(String.raw`a={"id": "a", "b": "\ud800"}`);
    expect(map(String.raw`{"id": "a", "b": "\ud800"}`, { valueColumns: ['b'], valueAs: 'raw' })).toBe('NotText');
  });
});
