/** The braid clusters of the table: on the stored main data set, on a disposable copy of it, or empty. */
import { cpSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import { BraidTarget } from '../../src/cli/bench/braid-target.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import { resultsOf } from '../../src/client/kv/batch.ts';
import type { Braid } from '../../src/client/kv/kv.ts';
import { connect } from '../../src/client/real.ts';
import { type BraidCluster, type BraidClusterOptions, startBraid } from '../braid-cluster.ts';
import type { BenchChild } from '../child-process.ts';
import { scratchDirectory } from '../scratch.ts';
import type { Target } from '../target.ts';
import type { Context } from './context.ts';
import { readIntoPageCache } from './page-cache.ts';
import { type StoredSet, directoryOf, prepare } from './stored.ts';

/** The timeout of batches that load data. Measured operations have the default timeout of the SDK. */
const LOAD_TIMEOUT_MS = 120_000;
const LOAD_TRIES = 3;

export interface Connected extends Target, AsyncDisposable {
  readonly address: string;
  readonly db: Braid;
  readonly admin: AdminClient;
}

export interface Cluster extends Connected {
  readonly cluster: BraidCluster;
  readonly directory: string;
}

/** Connects to a cluster that `stop` ends. */
export async function connectTo(
  address: string,
  stop: () => Promise<void>,
  tls?: BraidClusterOptions['tls'],
): Promise<Connected> {
  const db = await connect({ pd: address, tls, name: 'braid-bench' }).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  const target = new BraidTarget(db);
  const close = async (): Promise<void> => {
    try {
      await target.close();
    } finally {
      await stop();
    }
  };
  return {
    name: target.name,
    address,
    db,
    admin: db.admin(),
    put: (key, value) => target.put(key, value),
    get: (key) => target.get(key),
    scan: (start, end, limit) => target.scan(start, end, limit),
    putMany: async (puts) => {
      let ops = puts.map(([key, value]) => ({ type: 'put' as const, key, value }));
      // An election leaves the outcome of some puts unknown. Repeating them is harmless, and saves a long load.
      for (let tries = 1; ops.length > 0; tries++) {
        const results = await resultsOf(db.writeMany(ops, { timeoutMs: LOAD_TIMEOUT_MS }));
        const failure = results.find((result) => result.type === 'failed');
        if (failure !== undefined && tries === LOAD_TRIES) {
          throw failure.error;
        }
        ops = ops.filter((_, i) => results[i]?.type === 'failed');
      }
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

export async function openBraid(
  { set, profiles, program, tls, hasMetrics }: Context & Pick<BraidClusterOptions, 'tls' | 'hasMetrics'>,
  directory: string,
  onStop?: () => void,
  stores: number = 3,
): Promise<Cluster> {
  const isOfPd = (setting: string): boolean => setting.startsWith('placement.');
  const cluster = await startBraid({
    directory,
    stores,
    tls,
    hasMetrics,
    ...(program !== undefined && { program }),
    profiles: profiles && resolve(profiles, basename(directory)),
    pdSettings: set.filter(isOfPd),
    storeSettings: set.filter((setting) => !isOfPd(setting)),
  });
  return { ...(await connectTo(cluster.pd, () => cluster.stop().finally(onStop), tls)), cluster, directory };
}

export const mainSet = (context: Context): StoredSet<Cluster> => ({
  name: 'braid',
  data: context.data,
  isSingly: true,
  open: (directory) => openBraid(context, directory),
});

/** Starts a cluster whose directory is removed when it stops. It is empty, or a copy of the main data set. */
export async function openScratch(context: Context, content: 'empty' | 'copy'): Promise<Cluster> {
  const scratch = scratchDirectory(context.dir);
  try {
    if (content === 'copy') {
      await prepare(context, mainSet(context));
      cpSync(directoryOf(context, mainSet(context)), scratch.path, { recursive: true });
      await readIntoPageCache(scratch.path);
    }
    return await openBraid(context, scratch.path, () => scratch[Symbol.dispose]());
  } catch (error) {
    scratch[Symbol.dispose]();
    throw error;
  }
}

export const storesOf = ({ cluster }: Cluster): readonly BenchChild[] => cluster.children.slice(1);

export const regionCount = async ({ admin }: Connected): Promise<number> => (await admin.regions()).regions.length;
