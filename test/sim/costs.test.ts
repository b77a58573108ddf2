/** No operation costs more than the committed table allows. */
import { expect, test } from 'vitest';
import { measure, tableOf } from './costs/program.ts';
import { COLUMNS, costsOf, differences, OPERATIONS, readTable, RUNTIME, type Table } from './costs/table.ts';

const failures = (recorded: Table, measured: Table) => differences(recorded, measured).filter(({ fails }) => fails);

test('no count has risen by 3 %', async () => {
  const [recorded, measured] = [readTable(), tableOf(await measure(OPERATIONS))];
  if (recorded.runtime !== RUNTIME) {
    process.stderr.write(
      `Calls and bytes are not checked, because the table of costs was recorded on ${recorded.runtime}.\n`,
    );
  }
  const hint = 'find the cause with "npm run costs -- ROW --top 20", or accept it with "npm run costs -- --update"';
  expect(
    failures(recorded, measured).map(({ text }) => text),
    hint,
  ).toEqual([]);
  expect(Object.keys(measured.rows).sort()).toEqual(Object.keys(recorded.rows).sort());
});

const flat = (count: number, runtime = 'one'): Table => ({ runtime, rows: { put: costsOf(() => count) } });

test.each([
  ['a rise below 3 % passes', flat(100), flat(102.9), []],
  ['a fall passes', flat(100), flat(50), []],
  ['a count that stays zero passes', flat(0), flat(0), []],
  ['a rise of 3 % fails', flat(100), flat(103), COLUMNS],
  ['a rise from zero fails', flat(0), flat(0.01), COLUMNS],
  ['a row that is not recorded fails', { runtime: 'one', rows: {} }, flat(1), COLUMNS],
  [
    'another Node checks neither calls nor bytes',
    flat(100),
    flat(200, 'other'),
    ['messages', 'syncs', 'reads', 'writes'],
  ],
])('%s', (_, recorded, measured, columns) => {
  expect(failures(recorded, measured).map(({ column }) => column)).toEqual(columns);
});
