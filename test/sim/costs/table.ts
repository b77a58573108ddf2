/** The committed table of costs: its rows and columns, its file, and the rule by which a measurement exceeds it. */
import { readFileSync, writeFileSync } from 'node:fs';

export const OPERATIONS = [
  'get',
  'follower-get',
  'scan',
  'small-scan',
  'put',
  'put-archived',
  'put-archived-cold',
  'put-watched',
  'put-versioned',
  'txn-one-region',
  'txn-two-regions',
  'tracker',
  'moved-row',
  'tiny-move',
  'merge',
  'idle-minute',
] as const;
export type OperationName = (typeof OPERATIONS)[number];

export const COLUMNS = ['messages', 'syncs', 'reads', 'writes', 'calls', 'heapBytes', 'bufferBytes'] as const;
export type Column = (typeof COLUMNS)[number];
export type Costs = Readonly<Record<Column, number>>;

/** These counts depend on V8 or on the libraries of Node, such as its compression. */
const RUNTIME_COLUMNS: ReadonlySet<Column> = new Set(['calls', 'heapBytes', 'bufferBytes']);
export const RUNTIME: string = `Node ${process.version} ${process.platform} ${process.arch}`;

const RISE_PERCENT = 3;
/** Heap bytes vary by less than this between runs. The other counts repeat exactly. */
const NOISE_PERCENT = 0.1;
const FILE = new URL('table.txt', import.meta.url);

export interface Table {
  readonly runtime: string;
  /** The costs of one operation. A name such as `put/64` includes the number of callers. */
  readonly rows: Readonly<Record<string, Costs>>;
}

export const costsOf = (count: (column: Column, index: number) => number): Costs =>
  Object.fromEntries(COLUMNS.map((column, i) => [column, count(column, i)])) as Costs;

export const rounded = (count: number): number => (count >= 1000 ? Math.round(count) : Number(count.toPrecision(4)));

export function formatTable({ runtime, rows }: Table): string {
  const line = (name: string, cells: readonly (string | number)[]): string =>
    `${name.padEnd(22)}${cells.map((cell) => String(cell).padStart(12)).join('')}\n`;
  const lines = Object.entries(rows).map(([name, costs]) =>
    line(
      name,
      COLUMNS.map((column) => costs[column]),
    ),
  );
  return `${runtime}\n${line('operation/callers', COLUMNS)}${lines.join('')}`;
}

export function readTable(): Table {
  const [runtime = '', , ...lines] = readFileSync(FILE, 'utf8').trimEnd().split('\n');
  const rows = lines.map((line): [string, Costs] => {
    const [name = '', ...cells] = line.split(/ +/);
    return [name, costsOf((_, i) => Number(cells[i]))];
  });
  return { runtime, rows: Object.fromEntries(rows) };
}

export const writeTable = (table: Table): void => writeFileSync(FILE, formatTable(table));

export interface Difference {
  readonly row: string;
  readonly column: Column;
  readonly text: string;
  /** The count has risen too far, or the table lacks it. */
  readonly fails: boolean;
}

/** Lists the measured counts that differ from the recorded ones, as far as their runtimes allow a comparison. */
export function differences(recorded: Table, measured: Table): Difference[] {
  const columns = COLUMNS.filter((column) => recorded.runtime === measured.runtime || !RUNTIME_COLUMNS.has(column));
  return Object.entries(measured.rows).flatMap(([row, costs]) =>
    columns.flatMap((column) => {
      const [before, now] = [recorded.rows[row]?.[column] ?? Number.NaN, costs[column]];
      const percent = (100 * (now - before)) / before;
      const text = Number.isNaN(before)
        ? `${row} ${column}: not recorded`
        : `${row} ${column}: ${before} -> ${now} (${percent > 0 ? '+' : ''}${percent.toFixed(1)} %)`;
      return now === before || Math.abs(percent) < NOISE_PERCENT
        ? []
        : [{ row, column, text, fails: !(percent < RISE_PERCENT) }];
    }),
  );
}
