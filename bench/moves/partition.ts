/** Moves one large Partition with an Assignment under a steady load of puts, and compares the cost of a put in it with small regions. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type DataSet, operationOf } from '../../src/cli/bench/workload.ts';
import type { AdminClient } from '../../src/client/admin/admin.ts';
import { startBraid } from '../braid-cluster.ts';
import { waitFor } from '../child-process.ts';
import { note } from '../report.ts';
import { type Cluster, connectTo, storesOf } from '../table/braid.ts';
import { SteadyLoad, type Window } from '../table/steady-load.ts';
import { anonymousBytes, cpuUs } from '../usage.ts';
import type { Setup } from './replace-store.ts';

const NAME = 'large';
const READY_LIMIT_MS = 120_000;
const POLL_MS = 250;
const NOTE_MS = 5_000;
const WARMUP_MS = 5_000;
const SIZE_AFTER_MS = 60_000;
const TURN_MS = 5_000;
const TURNS = 6;

export interface PartitionSetup extends Setup {
  readonly rate: number;
  readonly limit: number;
  readonly signal: AbortSignal;
}

export interface PartitionMove extends Window {
  readonly hasArrived: boolean;
  readonly snapshotsSent: number;
  readonly snapshotsFailed: number;
  /** The most memory of any store. */
  readonly memoryBytes: number;
  readonly budgetBytes: number;
  /** The keys and values of the data set. */
  readonly realBytes: number;
  /** The size in PD when the move begins, and a minute after it has ended. */
  readonly reportedBytes: readonly [before: number, after: number];
}

const puts = (target: Cluster, data: DataSet, rate: number): SteadyLoad =>
  new SteadyLoad({ target, data, operation: operationOf('put', target, data) }, rate);

/** Starts one more store than there are replicas, so that the same directory can be moved again and again. */
export async function openPartitionCluster(setup: Setup, directory: string, profiles?: string): Promise<Cluster> {
  const { replicas, program, set, data } = setup;
  const cluster = await startBraid({
    directory,
    program,
    replicas,
    stores: replicas + 1,
    hasPods: true,
    profiles,
    storeSettings: ['storage.ballast-max=1MiB', ...set],
  });
  const braid = { ...(await connectTo(cluster.pd, () => cluster.stop())), cluster, directory };
  try {
    const { documents } = braid.admin;
    if ((await documents.list({ kind: 'Partition' })).documents.length === 0) {
      const spec = {
        range: { start: data.settings.keyPrefix, end: Buffer.from(data.end()).toString() },
        primary: 'store-1',
      };
      await documents.apply([{ kind: 'Partition', metadata: { name: NAME }, spec }]);
    }
    // An earlier run in this directory may have reached its time limit.
    for (const { metadata } of (await documents.list({ kind: 'Assignment' })).documents) {
      await documents.delete('Assignment', metadata.name);
    }
    await waitFor('a Partition with all its replicas', READY_LIMIT_MS, async () => {
      const { settled, regions } = await documents.get('Partition', NAME);
      const isFull = regions.every(
        ({ peers, pendingPeers, operatorId }) =>
          peers.length === replicas && pendingPeers.length === 0 && operatorId === undefined,
      );
      return (settled && isFull) || undefined;
    });
    return braid;
  } catch (error) {
    await braid.close();
    throw error;
  }
}

function countInLogs(braid: Cluster, regionId: number, message: string): number {
  const region = new RegExp(`\\bregion"?[:=]${regionId}\\b`);
  return storesOf(braid)
    .flatMap(({ name }) => readFileSync(join(braid.directory, `${name}.log`), 'utf8').split('\n'))
    .filter((line) => line.includes(message) && region.test(line)).length;
}

async function progressOf(admin: AdminClient, regionId: number): Promise<string> {
  const { status, conditions } = await admin.documents.get('Assignment', NAME);
  const operator = (await admin.operators()).find((each) => each.regionId === regionId);
  const step = operator?.steps.find(({ current }) => current);
  return [
    JSON.stringify(status),
    operator && `operator ${operator.id}`,
    step?.text,
    step?.detail,
    ...conditions.map(({ message }) => message),
  ]
    .filter(Boolean)
    .join('; ');
}

export async function movePartition(setup: PartitionSetup, braid: Cluster): Promise<PartitionMove> {
  const { data, signal } = setup;
  const { admin } = braid;
  const currentRegion = async () => (await admin.region({ key: data.key(0) })).region;
  await using load = puts(braid, data, setup.rate);
  await sleep(WARMUP_MS, undefined, { signal });
  const region = await currentRegion();
  const stores = await admin.stores();
  const from = stores.find(({ id }) => id === region.leader?.storeId);
  const to = stores.find(({ id }) => region.peers.every(({ storeId }) => storeId !== id));
  if (from === undefined || to === undefined) {
    throw new Error('the Partition has no leader, or a replica on every store');
  }
  const budget = (await admin.settings(to.address)).settings.get('server.memory-budget')?.value;
  const snapshots = (): [sent: number, failed: number] => [
    countInLogs(braid, region.id, 'a region snapshot was sent'),
    countInLogs(braid, region.id, 'a region snapshot was not sent'),
  ];
  const [sentBefore, failedBefore] = snapshots();
  let memoryBytes = 0;
  let hasArrived = false;
  const window = await load.during(async () => {
    const moveParams = { partition: NAME, from: from.labels['name'], to: to.labels['name'], proxyThreshold: '1s' };
    const spec = { type: 'InterWorkerMove', moveParams };
    await admin.documents.apply([{ kind: 'Assignment', metadata: { name: NAME }, spec }]);
    const startMs = performance.now();
    for (let notedMs = 0, ms = 0; !hasArrived && ms < setup.limit; ms = performance.now() - startMs) {
      await sleep(POLL_MS, undefined, { signal });
      memoryBytes = Math.max(memoryBytes, ...storesOf(braid).map(({ process }) => anonymousBytes(process.pid) ?? 0));
      hasArrived = (await admin.documents.get('Assignment', NAME)).settled;
      if (ms - notedMs >= NOTE_MS) {
        notedMs = ms;
        note(`${(ms / 1000).toFixed(0)} s: ${await progressOf(admin, region.id)}`);
      }
    }
  });
  await load[Symbol.asyncDispose]();
  const [sent, failed] = snapshots();
  note(`the Partition has ${hasArrived ? 'moved' : 'not moved'} after ${window.seconds.toFixed(1)} s`);
  await sleep(hasArrived ? SIZE_AFTER_MS : 0, undefined, { signal });
  return {
    ...window,
    hasArrived,
    snapshotsSent: sent - sentBefore,
    snapshotsFailed: failed - failedBefore,
    memoryBytes,
    budgetBytes: Number(budget),
    realBytes: data.settings.keys * (data.key(0).length + data.settings.valueBytes),
    reportedBytes: [region.sizeBytes, (await currentRegion()).sizeBytes],
  };
}

/**
 * Returns the CPU time of all servers for one put, in microseconds, for each cluster. The clusters are loaded in turns, and the work
 * that one leaves for the turn of another still counts.
 */
export async function costOfPuts(
  { data, rate, signal }: PartitionSetup,
  clusters: readonly Cluster[],
): Promise<number[]> {
  const usedUs = ({ cluster }: Cluster): number =>
    cluster.children.reduce((sum, { process }) => sum + cpuUs(process.pid), 0);
  const turn = async (braid: Cluster): Promise<number> => {
    await using load = puts(braid, data, rate);
    return (await load.during(() => sleep(TURN_MS, undefined, { signal }))).latency.count;
  };
  for (const braid of [...clusters, ...clusters]) {
    await turn(braid);
  }
  const sides = clusters.map((braid) => ({ braid, fromUs: usedUs(braid), puts: 0 }));
  for (let i = 0; i < TURNS; i++) {
    for (const side of sides) {
      side.puts += await turn(side.braid);
    }
  }
  return sides.map((side) => (usedUs(side.braid) - side.fromUs) / side.puts);
}
