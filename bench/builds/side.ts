/** One side of a comparison: a cluster on a new copy of its build's data set, a client, and possibly an archiver. */
import { connect } from '../../src/client/real.ts';
import { directoryAt, pointAfter, startArchiver } from '../archive/context.ts';
import type { BenchChild } from '../child-process.ts';
import { placeEvenly } from '../regions.ts';
import { note } from '../report.ts';
import { scratchDirectory } from '../scratch.ts';
import { untilPlain } from '../table/versioned.ts';
import { cpuUs, readBytes } from '../usage.ts';
import { allocatedBytes, allocationFlags } from './allocations.ts';
import { sdkClient, ycsbClient } from './clients.ts';
import { archiveIn, clusterIn, copyData, prepareData, startCluster } from './data.ts';
import type { Plan, SideSpec } from './plan.ts';
import { profilerFlags, startProfiles } from './profiles.ts';
import type { Counters } from './summary.ts';

const TIMEOUT_MS = 60_000;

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

function sumOf(read: (pid: number | undefined) => number | undefined, children: readonly BenchChild[]): number {
  const exited = children.find(({ isOver }) => isOver);
  if (exited !== undefined) {
    throw new Error(`${exited.name} has exited: ${exited.output}`);
  }
  return children.reduce((sum, child) => sum + (read(child.process.pid) ?? 0), 0);
}

/** Yields the running side once, and stops it when the generator is closed. */
async function* openSide(plan: Plan, spec: SideSpec): AsyncGenerator<Side, void> {
  const { label, build, hasArchive } = spec;
  using scratch = scratchDirectory(plan.dir);
  await copyData(plan, spec, scratch.path);
  const directory = clusterIn(scratch.path);
  const nodeFlags = [
    ...(plan.profiles === undefined ? [] : profilerFlags(scratch.path)),
    ...(plan.allocations === true ? allocationFlags(scratch.path) : []),
  ];
  await using cluster = await startCluster(build, directory, nodeFlags);
  await using db = await connect({ pd: cluster.pd, timeoutMs: TIMEOUT_MS, lazy: true });
  // A store that leads more regions gets larger batches, which makes each call cheaper.
  await placeEvenly(db.admin(), TIMEOUT_MS);
  await using client =
    plan.client === 'ycsb' ? ycsbClient(plan, cluster.pd) : sdkClient(plan, cluster.pd, build, scratch.path);
  const archive = directoryAt(archiveIn(scratch.path));
  await using archiver = hasArchive ? await startArchiver(cluster.pd, archive, build.program, nodeFlags) : undefined;
  if (hasArchive) {
    await untilPlain({ admin: db.admin() });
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
        await db.put('archived', '');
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
      ...(plan.allocations && { heapBytes: sumOf((pid) => allocatedBytes(scratch.path, pid), stores) }),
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
  for (const spec of specs) {
    await prepareData(plan, spec);
  }
  note('copying the data and starting the clusters');
  const opened = specs.map((spec) => openSide(plan, spec));
  try {
    await use(await Promise.all(opened.map(async (side) => (await side.next()).value as Side)));
  } finally {
    await Promise.all(opened.map((side) => side.return()));
  }
}
