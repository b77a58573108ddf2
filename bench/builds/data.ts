/** The data that sides start from. Each build loads it once, and every run works on a copy, so that all runs start alike. */
import { execFile } from 'node:child_process';
import { statSync } from 'node:fs';
import { cp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { directoryAt, startArchiver } from '../archive/context.ts';
import { type BraidCluster, startBraid } from '../braid-cluster.ts';
import { KEY_PREFIX, tikvRow } from '../go-ycsb.ts';
import { cutIntoRegions } from '../regions.ts';
import { note } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { connectTo } from '../table/braid.ts';
import { dataSet } from '../table/context.ts';
import { directoryOf, prepare, type StoredSet } from '../table/stored.ts';
import type { Target } from '../target.ts';
import type { Build } from './build.ts';
import type { Plan, SideSpec } from './plan.ts';

/** An archiver takes a new base after a day, which must not happen during a measurement. */
const BASE_AGE_MS_MAX = 12 * 3_600_000;

/** The regions and their leaders stay fixed. A scrub follows each start, and would count as if it always ran. */
const STORE_SETTINGS = [
  'raftstore.region-max-size=1GiB',
  'raftstore.load-split-qps=0',
  'raftstore.load-split-flow=0',
  'storage.scrub-interval=0s',
  'storage.ballast-max=1MiB',
];
const PD_SETTINGS = [
  'placement.region-max-size=1GiB',
  'placement.merge-schedule-limit=0',
  'placement.leader-schedule-limit=0',
];

export function startCluster(
  { program, storeConfig }: Build,
  directory: string,
  nodeFlags: readonly string[] = [],
): Promise<BraidCluster> {
  // An older release refuses settings that it does not know.
  const storeSettings = STORE_SETTINGS.filter((setting) => storeConfig.includes(`${setting.split(/[.=]/)[1]} =`));
  return startBraid({ directory, program, nodeFlags, storeSettings, pdSettings: PD_SETTINGS });
}

function storedSet({ client, keys, valueBytes, regions }: Plan, build: Build): StoredSet<Target> {
  const data = client === 'ycsb' ? dataSet(keys, 1024, KEY_PREFIX) : dataSet(keys, valueBytes);
  const open = async (directory: string): Promise<Target> => {
    const cluster = await startCluster(build, directory);
    await cutIntoRegions(cluster.pd, data, regions).catch(async (error: unknown) => {
      await cluster.stop();
      throw error;
    });
    return connectTo(cluster.pd, () => cluster.stop());
  };
  return { name: `${build.id}-${client}-${regions}`, data, open, ...(client === 'ycsb' && { encode: tikvRow }) };
}

export const clusterIn = (directory: string): string => join(directory, 'cluster');
export const archiveIn = (directory: string): string => join(directory, 'archive');

const bareData = (plan: Plan, build: Build): string => directoryOf(plan, storedSet(plan, build));
const archivedData = (plan: Plan, build: Build): string => `${bareData(plan, build)}-archived`;

export async function copyData(plan: Plan, { build, hasArchive }: SideSpec, target: string): Promise<void> {
  const [from, to] = hasArchive ? [archivedData(plan, build), target] : [bareData(plan, build), clusterIn(target)];
  await cp(from, to, { recursive: true });
  // Unwritten pages cannot be evicted, and would delay the syncs of the stores.
  await promisify(execFile)('sync', ['-f', target]);
}

/** Loads the rows and takes the base of the archive, unless an earlier run has done so. */
export async function prepareData(plan: Plan, spec: SideSpec): Promise<void> {
  const { build } = spec;
  await prepare(plan, storedSet(plan, build));
  const kept = archivedData(plan, build);
  if (!spec.hasArchive || Date.now() - (statSync(kept, { throwIfNoEntry: false })?.mtimeMs ?? 0) < BASE_AGE_MS_MAX) {
    return;
  }
  note(`taking the base of ${kept}`);
  await rm(kept, { recursive: true, force: true });
  using scratch = scratchDirectory(plan.dir);
  await copyData(plan, { ...spec, hasArchive: false }, scratch.path);
  {
    await using cluster = await startCluster(build, clusterIn(scratch.path));
    await using _ = await startArchiver(cluster.pd, directoryAt(archiveIn(scratch.path)), build.program);
  }
  await rename(scratch.path, kept);
}
