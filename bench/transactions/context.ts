/** What the parts of the benchmark of transactions share. */
import type { Subject } from '../../src/cli/bench/driver.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { connect } from '../../src/client/real.ts';
import { startBraid } from '../braid-cluster.ts';
import { note } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import type { Series } from '../table/compare.ts';
import type { Row } from '../table/rows.ts';
import { measureInTurns } from '../turns.ts';

const CALL_TIMEOUT_MS = 10_000;

export interface Flags {
  readonly dir: string;
  readonly accounts: number;
  readonly processes: number;
  readonly minutes: number;
  readonly rounds: number;
  readonly warmup: number;
  readonly duration: number;
  readonly profiles?: string;
}

export interface Context extends Flags {
  readonly signal: AbortSignal;
}

export type Part = (context: Context) => AsyncIterable<Row>;

export interface Connected extends AsyncDisposable {
  readonly pd: string;
  readonly directory: string;
  readonly db: Braid;
  readonly pids: readonly (number | undefined)[];
}

/** Starts a cluster of three stores. */
export async function startConnected({ dir, profiles }: Context, hasMetrics?: boolean): Promise<Connected> {
  const directory = scratchDirectory(dir);
  const cluster = await startBraid({ directory: directory.path, profiles, hasMetrics }).catch((error: unknown) => {
    directory[Symbol.dispose]();
    throw error;
  });
  const db = await connect({ pd: cluster.pd, timeoutMs: CALL_TIMEOUT_MS, lazy: true });
  return {
    pd: cluster.pd,
    directory: directory.path,
    db,
    pids: cluster.children.map(({ process }) => process.pid),
    [Symbol.asyncDispose]: async () => {
      await db.close();
      await cluster.stop();
      directory[Symbol.dispose]();
    },
  };
}

export type Side = Omit<Subject, 'round'> & { readonly label: string };

/** Only the first round is preceded by a warm-up. */
export async function measureSides(context: Context, sides: readonly Side[]): Promise<Series[]> {
  const series = sides.map(({ label }) => ({ label, runs: [] as Series['runs'][number][] }));
  for (let round = 1; round <= context.rounds; round++) {
    const results = await measureInTurns(
      sides.map((side) => ({ ...side, round: Math.floor(performance.now()) })),
      { warmupMs: round === 1 ? context.warmup : 0, durationMs: context.duration },
      context.signal,
      (code, error) => note(`first ${code}: ${String(error)}`),
    );
    results.forEach((result, n) => series[n]?.runs.push(result));
  }
  return series;
}
