/** What the benchmarks of this folder need from a system, beyond what `braid bench` needs. */
import type { BenchTarget } from '../src/cli/bench/workload.ts';
import type { Put } from './bare/frames.ts';

export interface Target extends BenchTarget {
  /** Where another client can connect. */
  readonly address?: string;
  /** Writes a batch in the fastest way that the system has. It loads data and is absent if single puts are as fast. */
  readonly putMany?: (puts: readonly Put[]) => Promise<void>;
}
