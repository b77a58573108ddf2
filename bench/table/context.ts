/** What every part of the table is given. */
import { KIB } from '../../src/base/units.ts';
import { DataSet } from '../../src/cli/bench/workload.ts';
import { untilCalm } from '../turns.ts';
import type { Row } from './rows.ts';

export interface TableFlags {
  readonly dir: string;
  readonly keys: number;
  readonly largeKeys?: number;
  readonly peers: readonly string[];
  readonly rounds: number;
  readonly warmup: number;
  readonly duration: number;
  readonly settle: number;
  readonly wait: number;
  readonly set: readonly string[];
  readonly program?: string;
  readonly baseline?: string;
  readonly workloads: string;
  readonly onlyPuts?: true;
  readonly onlyTransactions?: true;
  readonly profiles?: string;
}

export interface Context extends TableFlags {
  readonly signal: AbortSignal;
  /** The main data set. */
  readonly data: DataSet;
}

/** A part yields each row as soon as it is measured. */
export type Part = (context: Context) => AsyncIterable<Row>;

/** The keys are those that go-ycsb generates with the properties in `ycsb.ts`, if the prefix is its own. */
export const dataSet = (keys: number, valueBytes: number = KIB, keyPrefix: string = 'key/'): DataSet =>
  new DataSet({ keys, valueBytes, scanLimit: 100, keyPrefix, seed: 1 });

/** The rate of transactions nearly triples during the first 30 s, which is six times the default warm-up. */
export const transactionWarmupMs = ({ warmup }: Context): number => 6 * warmup;

const QUIET_MS = 3_000;

/** Waits for the end of compactions and of the work after a start, but no longer than `--settle`. */
export const untilQuiet = ({ settle }: Context): Promise<void> => untilCalm(QUIET_MS, Math.floor(settle / QUIET_MS));

export async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}
