/** The flags and the cluster of the benchmark of one hot key. */
import type { Braid } from '../../src/client/kv/kv.ts';
import { connect } from '../../src/client/real.ts';
import { startBraid } from '../braid-cluster.ts';
import { scratchDirectory } from '../scratch.ts';
import type { Row } from '../table/rows.ts';

const CALL_TIMEOUT_MS = 10_000;

export interface Flags {
  readonly dir: string;
  readonly processes: number;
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
