/** Both sides of the limits of an import. `test/integration/small-heap.test.ts` shows that they bound the memory. */
import { expect, test } from 'vitest';
import { MIB } from '../../../src/base/units.ts';
import { JsonValuesReader } from '../../../src/cli/import/json-reader.ts';
import { recognise } from '../../../src/cli/import/recognise.ts';
import type { ImportSource } from '../../../src/cli/import/source.ts';
import { runAlone } from './harness.ts';

const IMPORT = ['import', '-', '--key-column', 'id', '--dry-run', '--print'];
const importing = (stdin: string) => runAlone([...IMPORT, '--value-columns', 'id'], { stdin });

const fieldsOf = (count: number): string => Array.from({ length: count }, (_, i) => `,"f${i}":0`).join('');

test.each<[string, (more: number) => string, string]>([
  ['columns', (more) => `id,v\n1,2${','.repeat(99_998 + more)}\n`, 'more than 100000 columns'],
  ['columns with quotes', (more) => `id,v\n1,"2\n3"${','.repeat(99_998 + more)}\n`, 'more than 100000 columns'],
  ['fields', (more) => `{"id":1${fieldsOf(99_999 + more)}}\n`, 'more than 100000 fields'],
  [
    'nesting',
    (more) => `{"id":1,"v":${'['.repeat(9_999 + more)}${']'.repeat(9_999 + more)}}\n`,
    'more than 10000 levels',
  ],
  ['values', (more) => `{"id":1,"v":[${'0,'.repeat(4 * MIB - 5 + more)}0]}\n`, 'more than 4194304 values'],
])('a row at the limit of %s is taken, and one beyond it is refused alone', async (_, textOf, reason) => {
  expect(await importing(textOf(0))).toMatchObject({ code: 0, stdout: expect.stringContaining('"key":"1"') });
  const text = textOf(1);
  const { code, stdout, stderr } = await importing(`${text}${text.startsWith('{') ? '{"id":5}' : '5,6'}\n`);
  expect([code, stdout.match(/"key":"\d"/g)]).toEqual([2, ['"key":"5"']]);
  expect(stderr).toMatch(new RegExp(`${reason}.*RowTooComplex`));
});

test('brackets and commas inside a string do not count', async () => {
  expect(await importing(`{"id":1,"v":"\\"${'[,:'.repeat(200_000)}"}\n`)).toMatchObject({ code: 0 });
});

test.each([
  [10_000, 0],
  [10_001, 1],
])('a column name of %i characters ends with %i', async (length, code) => {
  expect(await importing(`id,${'n'.repeat(length)}\n1,2\n`)).toMatchObject({ code });
});

test('a field with thousands of doubled quotes, and a value of thousands of lines, are read whole', async () => {
  const valueOf = async (stdin: string): Promise<string> => {
    const { stdout } = await runAlone([...IMPORT, '--value-columns', 'v', '--value-as', 'raw'], { stdin });
    return (JSON.parse(stdout) as { value: string }).value;
  };
  const numbers = Array.from({ length: 9000 }, (_, i) => i);
  expect(await valueOf(`id,v\n1,"${numbers.join('""')}"\n`)).toBe(numbers.join('"'));
  expect(await valueOf(`[{"id":1,"v":[${numbers.join(',\n ')}]}]`)).toBe(JSON.stringify(numbers));
});

test('the format is recognised from 4 MiB, however long the lines are', async () => {
  let parts = 0;
  const source = {
    async *content() {
      for (parts = 0; parts < 1000; parts++) {
        yield Buffer.from(parts === 0 ? 'id,v\n' : `${parts},${'x'.repeat(MIB)}\n`);
      }
    },
  } as unknown as ImportSource;
  const { layout } = await recognise(source, { keyColumn: 'id', recordCharsMax: 9 * MIB });
  expect([layout?.names, parts]).toEqual([['id', 'v'], 4]);
});

test('an array in one long line is handed on in blocks', () => {
  const ids = Array.from({ length: 50_000 }, (_, id) => id);
  const reader = new JsonValuesReader(true, MIB);
  const blocks = [...reader.blocks([{ type: 'line', line: 1, text: JSON.stringify(ids.map((id) => ({ id }))) }])];
  expect([blocks.length, reader.lastBlocks()]).toEqual([3, [[]]]);
  expect(blocks.flat().map((record) => record.type === 'object' && record.object['id'])).toEqual(ids);
});
