/** Replaces one store of a loaded cluster under a steady load of puts. */
import { copyFileSync, existsSync, linkSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type DataSet, operationOf } from '../../src/cli/bench/workload.ts';
import { all, range } from '../../src/index.ts';
import { startBraid } from '../braid-cluster.ts';
import { waitFor } from '../child-process.ts';
import { scratchDirectory } from '../scratch.ts';
import { type Cluster, connectTo, storesOf } from '../table/braid.ts';
import { secondsOf } from '../table/context.ts';
import { readIntoPageCache } from '../table/page-cache.ts';
import { SteadyLoad, type Window } from '../table/steady-load.ts';
import type { Target } from '../target.ts';
import { untilCalm } from '../turns.ts';
import { anonymousBytes, writtenBytes } from '../usage.ts';
import { type Job, secondsByJob, type Threads, threadsOf } from './cpu.ts';

const PUTS_PER_SECOND = 100;
export const LIMIT_MS = 3_600_000;
const SAMPLE_US = 10_000;
const POLL_MS = 250;
const CALM_MS = 1_000;
/** The other stores elect new leaders in this time. */
const FAILOVER_MS = 10_000;

export interface Setup {
  readonly data: DataSet;
  readonly dir: string;
  readonly replicas: number;
  readonly program: string;
  readonly set: readonly string[];
  readonly settle: number;
  /** The store is killed first, so that its replicas are rebuilt from the others. */
  readonly repair?: true;
  readonly profiles?: string | undefined;
}

export interface Replacement extends Window {
  readonly receivedBytes: number;
  readonly writtenBytes: number;
  /** The most memory of any store. */
  readonly memoryBytes: number;
  /** The CPU time of all stores during the replacement. */
  readonly cpuSeconds: number;
  readonly countSeconds: number;
  readonly deleteSeconds: number;
  readonly cpu: readonly { readonly store: string; readonly seconds: Record<Job, number> }[];
}

export const steadyPuts = (target: Target, data: DataSet): SteadyLoad =>
  new SteadyLoad({ target, data, operation: operationOf('put', target, data) }, PUTS_PER_SECOND);

export async function openCluster(
  { replicas, program, set }: Setup,
  directory: string,
  profiles?: string,
): Promise<Cluster> {
  const cluster = await startBraid({
    directory,
    program,
    replicas,
    stores: replicas,
    profiles,
    nodeFlags: profiles === undefined ? [] : [`--cpu-prof-interval=${SAMPLE_US}`],
    storeSettings: ['storage.ballast-max=1MiB', ...set],
  });
  return { ...(await connectTo(cluster.pd, () => cluster.stop())), cluster, directory };
}

/** Tables and value files do not change after a restart, so the copy shares them. */
export function copyCluster(from: string, to: string): void {
  mkdirSync(to, { recursive: true });
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const copyFile = /\.(ldb|values)$/.test(entry.name) ? linkSync : copyFileSync;
    (entry.isDirectory() ? copyCluster : copyFile)(join(from, entry.name), join(to, entry.name));
  }
}

/** Also checks that no row was lost. */
async function timeBulkJobs(
  { db }: Cluster,
  data: DataSet,
): Promise<Pick<Replacement, 'countSeconds' | 'deleteSeconds'>> {
  const limits = { timeoutMs: LIMIT_MS };
  const { keys } = data.settings;
  const countSeconds = await secondsOf(async () => {
    const counted = await db.count(all(), limits);
    if (counted.keys !== keys) {
      throw new Error(`the cluster has ${counted.keys} keys instead of ${keys}`);
    }
  });
  const half = range(data.key(0), data.key(Math.floor(keys / 2)));
  return { countSeconds, deleteSeconds: await secondsOf(() => db.deleteRange(half, limits)) };
}

export async function replaceStore(setup: Setup, loadedDirectory: string): Promise<Replacement> {
  using scratch = scratchDirectory(setup.dir);
  const { data, profiles } = setup;
  const settle = async (): Promise<void> => {
    await untilCalm(CALM_MS, Math.floor(setup.settle / CALM_MS));
    await readIntoPageCache(scratch.path);
  };
  copyCluster(loadedDirectory, scratch.path);
  await using braid = await openCluster(setup, scratch.path, profiles);
  const { admin, cluster } = braid;
  const receivedBytes = await waitFor('the sizes of all regions', LIMIT_MS, async () => {
    const { regions } = await admin.regions();
    const isKnown = regions.every(({ sizeBytes, pendingPeers }) => sizeBytes > 1 && pendingPeers.length === 0);
    return isKnown ? regions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) : undefined;
  });
  await settle();
  await using load = steadyPuts(braid, data);
  const drained = (await admin.stores()).find(({ address }) => address === cluster.addressOf('store-1'))?.id as number;
  await cluster.addStore();
  const stores = storesOf(braid).map(({ name, process }) => ({ name, pid: process.pid, from: threadsOf(process.pid) }));
  if (setup.repair === true) {
    storesOf(braid)[0]?.process.kill('SIGKILL');
    await sleep(FAILOVER_MS);
  }
  const ends = new Map<string, Threads>();
  let memoryBytes = 0;
  const window = await load.during(async () => {
    await admin.setStoreState(drained, 'removing');
    await waitFor('an empty store', LIMIT_MS, async () => {
      await sleep(POLL_MS);
      memoryBytes = Math.max(memoryBytes, ...stores.map(({ pid }) => anonymousBytes(pid) ?? 0));
      // The drained store exits when it is empty, so its last figures are taken before that.
      stores.forEach(({ name, pid }) => existsSync(`/proc/${pid}`) && ends.set(name, threadsOf(pid)));
      return (await admin.store(drained)).regionCount === 0 || undefined;
    });
  });
  await load[Symbol.asyncDispose]();
  await settle();
  const written = writtenBytes(stores.at(-1)?.pid) ?? Number.NaN;
  const bulk = await timeBulkJobs(braid, data);
  const cpuSeconds = stores.reduce((sum, { name, from }) => sum + (ends.get(name) ?? from).seconds - from.seconds, 0);
  const result = { ...window, ...bulk, cpuSeconds, receivedBytes, writtenBytes: written, memoryBytes };
  if (profiles === undefined) {
    return { ...result, cpu: [] };
  }
  await cluster.stop();
  cluster.children.forEach(({ name }) =>
    copyFileSync(join(scratch.path, `${name}.log`), join(profiles, `${name}.log`)),
  );
  const cpu = stores.map(({ name, from }) => ({
    store: name,
    seconds: secondsByJob(join(profiles, `${name}.cpuprofile`), from, ends.get(name) ?? from),
  }));
  return { ...result, cpu };
}
