/**
 * The command `npm run costs`; the file to read first.
 *
 * ```text
 * main.ts, ../costs.test.ts ─► program.ts ─► worker.ts, in a process for each of operations.ts
 *            │                                 ├─► engines.ts    syncs, reads and writes
 *            ▼                                 ├─► profiler.ts   calls and heap bytes
 *   table.ts, table.txt                        └─► buffers.ts    buffer bytes
 * ```
 */
import { Command } from 'commander';
import { measure, tableOf } from './program.ts';
import { differences, formatTable, OPERATIONS, readTable, RUNTIME, writeTable } from './table.ts';

const command = new Command('npm run costs --')
  .description('Counts what each operation costs in the simulator, and compares that with the committed table.')
  .argument('[rows...]', `rows such as put/64, or operations: ${OPERATIONS.join(', ')}`)
  .option('--top <count>', 'list the functions with the most calls and heap bytes', Number, 0)
  .option('--update', 'write the counts to the committed table')
  .parse();
const { top, update = false } = command.opts<{ top: number; update?: boolean }>();
const selected = command.args;
const recorded = readTable();
const print = (line: string): void => void process.stdout.write(`${line}\n`);
const operationOf = (row: string): string => row.split('/')[0]!;

const unknown = selected.find((name) => ![...OPERATIONS, ...Object.keys(recorded.rows)].includes(name));
if (unknown !== undefined) {
  command.error(`There is no row ${unknown}. The operations are ${OPERATIONS.join(', ')}.`);
}
if (!Number.isInteger(top) || top < 0) {
  command.error('--top needs a whole number.');
}
if (update && top > 0) {
  command.error('--top changes the heap bytes slightly, so it cannot be combined with --update.');
}
const isAll = selected.length === 0;
if (update && !isAll && recorded.runtime !== RUNTIME) {
  command.error(`The table was recorded on ${recorded.runtime}. Use that version, or update all rows.`);
}

const operations = OPERATIONS.filter((name) => isAll || selected.map(operationOf).includes(name));
const rows = (await measure(operations, { samplesHeap: top > 0 })).filter(
  ({ name }) => isAll || selected.includes(name) || selected.includes(operationOf(name)),
);
const measured = tableOf(rows);
print(formatTable(measured));

for (const { name, functions } of top > 0 ? rows : []) {
  for (const [column, counts] of Object.entries(functions)) {
    print(`${name}: ${column} for each operation`);
    for (const [label, count] of Object.entries(counts)
      .sort((a, b) => b[1] - a[1])
      .slice(0, top)) {
      print(`${count.toFixed(1).padStart(12)}  ${label}`);
    }
    print('');
  }
}

if (recorded.runtime !== RUNTIME) {
  print(`Calls and bytes are not compared, because the table was recorded on ${recorded.runtime}.`);
}
const changes = differences(recorded, measured);
changes.forEach(({ text, fails }) => print(fails && !update ? `${text} FAILS` : text));
if (update) {
  writeTable({ runtime: RUNTIME, rows: { ...(!isAll && recorded.rows), ...measured.rows } });
  print('The table is updated.');
} else if (changes.length === 0) {
  print('The counts match the table.');
} else if (changes.some(({ fails }) => fails)) {
  process.exitCode = 1;
}
