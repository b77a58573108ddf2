/** A row of the table: one figure for each round, and the goal that every one of them must meet. */
import { median } from '../../src/cli/bench/report.ts';

export interface Row {
  readonly text: string;
  /** Infinity stands for something that did not happen within the time limit. */
  readonly values: readonly number[];
  readonly unit: 'x' | 'ms' | 's' | '/s' | '/min' | '%' | 'MiB';
  readonly goal?: Goal | undefined;
  /** The absolute figures. */
  readonly detail: string;
  /** A row with failed operations misses its goal. */
  readonly errors?: number;
}

export type Goal = { readonly atLeast: number } | { readonly atMost: number };

export const isMet = ({ goal, values, errors = 0 }: Row): boolean =>
  errors === 0 &&
  (goal === undefined || values.every((value) => ('atLeast' in goal ? value >= goal.atLeast : value <= goal.atMost)));

/** Adds a row. If an earlier repetition of its part has measured the same thing, the two become one row. */
export function withRow(rows: readonly Row[], row: Row): Row[] {
  const earlier = rows.find(({ text }) => text === row.text);
  if (earlier === undefined) {
    return [...rows, row];
  }
  const joined = {
    ...row,
    values: [...earlier.values, ...row.values],
    detail: `${earlier.detail} | ${row.detail}`,
    errors: (earlier.errors ?? 0) + (row.errors ?? 0),
  };
  return rows.map((one) => (one === earlier ? joined : one));
}

export function formatRow(row: Row): string {
  const { text, values, unit, goal, detail, errors = 0 } = row;
  const missing = unit === 's' ? 'never' : 'n/a';
  const figure = (value: number): string => (Number.isFinite(value) ? value.toFixed(value < 100 ? 2 : 0) : missing);
  const spread = values.length > 1 ? ` (${figure(Math.min(...values))} to ${figure(Math.max(...values))})` : '';
  const wanted = goal && ('atLeast' in goal ? `at least ${goal.atLeast}` : `at most ${goal.atMost}`);
  const verdict = wanted === undefined ? '' : `, goal ${wanted}: ${isMet(row) ? 'met' : 'MISSED'}`;
  const failed = errors === 0 ? '' : `, ${errors} FAILED operations`;
  return `${text}: ${figure(median(values))} ${unit}${spread}${verdict}${failed}\n    ${detail}\n`;
}
