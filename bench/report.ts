/** The output of every benchmark. Results go to standard output, and progress goes to standard error. */
import { type Column, formatTable } from '../src/cli/output/table.ts';

export function print(text: string): void {
  process.stdout.write(`${text.trimEnd()}\n`);
}

export function printTable<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): void {
  process.stdout.write(`${formatTable(columns, rows, true)}\n`);
}

export function note(text: string): void {
  process.stderr.write(`${new Date().toTimeString().substring(0, 8)} ${text}\n`);
}
