/** One side of a comparison: a cluster on a new copy of its build's data set, a client, and possibly an archiver. */
import { execFile } from 'node:child_process';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { directoryAt, pointAfter, startArchiver } from '../archive/context.ts';
import { type BraidCluster, startBraid } from '../braid-cluster.ts';
import type { BenchChild } from '../child-process.ts';
import { KEY_PREFIX, tikvRow } from '../go-ycsb.ts';
import { cutIntoRegions } from '../regions.ts';
import { note } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { connectTo } from '../table/braid.ts';
import { dataSet } from '../table/context.ts';
import { directoryOf, prepare, type StoredSet } from '../table/stored.ts';
import { untilPlain } from '../table/versioned.ts';
import type { Target } from '../target.ts';
import { cpuUs, readBytes } from '../usage.ts';
import type { Build } from './build.ts';
import { sdkClient, ycsbClient } from './clients.ts';
import type { Plan } from './plan.ts';
import { profilerFlags, startProfiles } from './profiles.ts';
import type { Counters } from './summary.ts';

/** The number of regions stays fixed. A scrub follows each start, and would count as if it always ran. */
const STORE_SETTINGS = [
  'raftstore.region-max-size=1GiB',
  'raftstore.load-split-qps=0',
  'raftstore.load-split-flow=0',
  'storage.scrub-interval=0s',
  'storage.ballast-max=1MiB',
];
const PD_SETTINGS = ['placement.region-max-size=1GiB', 'placement.merge-schedule-limit=0'];

export interface SideSpec {
  readonly label: string;
  readonly build: Build;
  readonly hasArchive: boolean;
}

export interface Side {
  readonly label: string;
  /** It has the files of the cluster, but not those of the archive. */
  readonly directory: string;
  run(load: string, durationMs: number): Promise<void>;
  /** Resolves when the archive, if there is one, has all earlier writes. */
  untilArchived(): Promise<void>;
  counters(): Counters;
  startProfiles(target: string): () => Promise<void>;
}

const startCluster = (
  { program }: Build,
  directory: string,
  nodeFlags: readonly string[] = [],
): Promise<BraidCluster> =>
  startBraid({ directory, program, nodeFlags, storeSettings: STORE_SETTINGS, pdSettings: PD_SETTINGS });

function storedSet({ client, keys, regions }: Plan, build: Build): StoredSet<Target> {
  const data = client === 'ycsb' ? dataSet(keys, 1024, KEY_PREFIX) : dataSet(keys);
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

function sumOf(read: (pid: number | undefined) => number | undefined, children: readonly BenchChild[]): number {
  const exited = children.find(({ isOver }) => isOver);
  if (exited !== undefined) {
    throw new Error(`${exited.name} has exited: ${exited.output}`);
  }
  return children.reduce((sum, child) => sum + (read(child.process.pid) ?? 0), 0);
}

/** Yields the running side once, and stops it when the generator is closed. */
async function* openSide(plan: Plan, { label, build, hasArchive }: SideSpec): AsyncGenerator<Side, void> {
  using scratch = scratchDirectory(plan.dir);
  const directory = join(scratch.path, 'cluster');
  await cp(directoryOf(plan, storedSet(plan, build)), directory, { recursive: true });
  // Unwritten pages cannot be evicted, and would delay the syncs of the stores.
  await promisify(execFile)('sync', ['-f', directory]);
  const nodeFlags = plan.profiles === undefined ? [] : profilerFlags(scratch.path);
  await using cluster = await startCluster(build, directory, nodeFlags);
  await using connected = await connectTo(cluster.pd, () => Promise.resolve());
  await using client = plan.client === 'ycsb' ? ycsbClient(plan, cluster.pd) : sdkClient(plan, cluster.pd, build);
  const archive = directoryAt(join(scratch.path, 'archive'));
  await using archiver = hasArchive ? await startArchiver(cluster.pd, archive, build.program, nodeFlags) : undefined;
  if (hasArchive) {
    note(`${label}: the base is complete`);
    await untilPlain(connected);
  }
  const [stores, archivers] = [cluster.children.slice(1), archiver === undefined ? [] : [archiver]];
  let calls = 0;
  yield {
    label,
    directory,
    async run(load, durationMs) {
      calls += await client.run(load, durationMs);
    },
    async untilArchived() {
      if (hasArchive) {
        const nowMs = Date.now();
        // An idle archive stores restore points only rarely.
        await connected.db.put('archived', '');
        await pointAfter(archive, nowMs);
      }
    },
    counters: () => ({
      calls,
      stores: sumOf(cpuUs, stores),
      pd: sumOf(cpuUs, cluster.children.slice(0, 1)),
      archiver: sumOf(cpuUs, archivers),
      client: client.cpuUs(),
      readBytes: sumOf(readBytes, stores),
    }),
    startProfiles: (target) => startProfiles([...cluster.children, ...archivers], scratch.path, target),
  };
}

/** Starts the sides together, so that their periodic work is due at about the same time. */
export async function withSides(
  plan: Plan,
  specs: readonly SideSpec[],
  use: (sides: readonly Side[]) => Promise<void>,
): Promise<void> {
  for (const { build } of specs) {
    await prepare(plan, storedSet(plan, build));
  }
  note(`starting ${specs.length} clusters`);
  const opened = specs.map((spec) => openSide(plan, spec));
  try {
    await use(await Promise.all(opened.map(async (side) => (await side.next()).value as Side)));
  } finally {
    await Promise.all(opened.map((side) => side.return()));
  }
}
