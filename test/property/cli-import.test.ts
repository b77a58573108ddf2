/** Any table, written in any way people and programs write tables, is imported row by row, or refused as a whole. */
import { gzipSync } from 'node:zlib';
import { parse } from 'csv-parse/sync';
import * as fc from 'fast-check';
import iconv from 'iconv-lite';
import { describe, expect, test } from 'vitest';
import { runAlone } from '../unit/cli/harness.ts';
import { runsOf } from '../support/replay.ts';

const RUNS = runsOf(200);

/** Words of one language, and the code page its files were saved in before UTF-8. */
const LANGUAGES = [
  {
    page: 'windows-1252',
    words: ['Zoë', 'Jürgen', 'Müller', 'España', 'São Paulo', 'København', 'café', '5 €', 'don’t'],
  },
  { page: 'windows-1250', words: ['Łódź', 'Kraków', 'Příbram', 'Győr', 'Škoda', 'Plzeň', 'Zażółć'] },
  { page: 'windows-1251', words: ['Москва', 'Казань', 'Иван', 'Сергей', 'улица'] },
  { page: 'shift_jis', words: ['東京都', '大阪府', 'カタカナ', 'ありがとう', '価格表'] },
] as const;

const PLAIN = [
  'a',
  '12.50',
  '1,250.00',
  '007',
  '9007199254740993',
  '31/01/2024',
  'x;y|z',
  'likes "tea"',
  '5" pipe',
  '"',
  ' ',
];
const BREAKS = ['two\nlines', 'two\r\nlines', 'tab\there'];

interface Table {
  readonly page: string;
  readonly names: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

const table: fc.Arbitrary<Table> = fc
  .record({
    language: fc.constantFrom(...LANGUAGES),
    names: fc.shuffledSubarray(['name', 'Preis', 'note 2', 'city'], { minLength: 1 }),
    count: fc.integer({ min: 1, max: 6 }),
  })
  .chain(({ language, names, count }) => {
    const piece = fc.constantFrom(...language.words, ...PLAIN, ...BREAKS);
    const cell = fc.array(piece, { maxLength: 2 }).map((pieces) => pieces.join(' '));
    const rest = fc.array(fc.array(cell, { minLength: names.length, maxLength: names.length }), {
      minLength: count,
      maxLength: count,
    });
    return rest.map((cells) => ({
      page: language.page,
      names: ['id', ...names],
      rows: cells.map((row, i) => [`k${i}`, ...row]),
    }));
  });

interface Dialect {
  readonly delimiter: string;
  readonly lineEnd: string;
  readonly isAllQuoted: boolean;
  /** `page` stands for the code page of the table's language. */
  readonly encoding: string;
  readonly hasMark: boolean;
}

const dialect: fc.Arbitrary<Dialect> = fc.record({
  delimiter: fc.constantFrom(',', ';', '\t', '|'),
  lineEnd: fc.constantFrom('\n', '\r\n', '\r'),
  isAllQuoted: fc.boolean(),
  encoding: fc.constantFrom('utf-8', 'utf-16le', 'utf-16be', 'page'),
  hasMark: fc.boolean(),
});

function write({ names, rows, page }: Table, how: Dialect, above: readonly string[] = []): Buffer {
  const { delimiter, lineEnd, isAllQuoted, encoding, hasMark } = how;
  const cell = (text: string): string =>
    isAllQuoted || text.includes(delimiter) || /["\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  const lines = [...above, ...[names, ...rows].map((row) => row.map(cell).join(delimiter))];
  const text = lines.map((line) => line + lineEnd).join('');
  return encoding === 'page' ? iconv.encode(text, page) : iconv.encode(text, encoding, { addBOM: hasMark });
}

const valuesOf = ({ names, rows }: Table): unknown[] =>
  rows.map((row) => Object.fromEntries(names.map((name, i) => [name, row[i]])));

async function imported(
  file: Uint8Array,
  ...flags: string[]
): Promise<{ code: number; values: unknown[]; stderr: string }> {
  const args = ['import', '-', '--dry-run', '--print', '--key-column', 'id', ...flags];
  const { code, stdout, stderr } = await runAlone(args, { stdin: file });
  const rows = stdout.split('\n').filter((line) => line !== '');
  return {
    code,
    stderr,
    values: rows.map((row) => JSON.parse((JSON.parse(row) as { value: string }).value) as unknown),
  };
}

describe('a table in any dialect, encoding and line end', () => {
  test('gives the same rows, or is refused with the flag that helps and without a row', async () => {
    await fc.assert(
      fc.property(
        table,
        dialect,
        fc.constantFrom([], ['People of 2024', '']),
        fc.boolean(),
        async (given, how, above, isPacked) => {
          const file = write(given, how, above);
          const { code, values, stderr } = await imported(isPacked ? gzipSync(file) : file);
          if (code === 0) {
            expect(values).toEqual(valuesOf(given));
          } else {
            // Only these files lack what says how to read them.
            const isUnmarked = how.encoding === 'page' || (how.encoding !== 'utf-8' && !how.hasMark);
            expect(isUnmarked || how.delimiter === '\t').toBe(true);
            expect({ code, values }).toEqual({ code: 1, values: [] });
            expect(stderr).toMatch(/^next: .*--(encoding|quote)/m);
          }
        },
      ),
      { numRuns: RUNS },
    );
  });

  test('always gives the same rows when the flags say how it is written', async () => {
    await fc.assert(
      fc.property(table, dialect, fc.boolean(), async (given, how, hasNames) => {
        const text = write(given, { ...how, hasMark: false }, hasNames ? ['7\t7,7;7|7'] : []);
        const flags = [
          ...['--format', 'csv', '--delimiter', how.delimiter, '--quote', '"', '--no-trim'],
          ...['--encoding', how.encoding === 'page' ? given.page : how.encoding],
          ...['--line-end', how.lineEnd === '\r' ? 'cr' : 'lf', '--header-row', hasNames ? '2' : '1'],
        ];
        expect(await imported(text, ...flags)).toMatchObject({ code: 0, values: valuesOf(given) });
      }),
      { numRuns: RUNS },
    );
  });

  test('has the rows that another reader finds', async () => {
    await fc.assert(
      fc.property(table, fc.constantFrom('\n', '\r\n'), async (given, lineEnd) => {
        const how = { delimiter: ',', lineEnd, isAllQuoted: false, encoding: 'utf-8', hasMark: false };
        const file = write(given, how);
        expect((await imported(file)).values).toEqual(parse(file, { columns: true, record_delimiter: lineEnd }));
      }),
      { numRuns: RUNS / 2 },
    );
  });
});
