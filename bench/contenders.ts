/** The systems that are measured beside each other. Each starts on the directory that it is given and ends with its target. */
import { InvalidArgumentError, Option } from 'commander';
import { BraidTarget } from '../src/cli/bench/braid-target.ts';
import type { TargetInfo } from '../src/cli/bench/report.ts';
import { type BenchTarget, type DataSet, WORKLOAD_NAMES, type WorkloadName } from '../src/cli/bench/workload.ts';
import { words } from '../src/cli/common-options.ts';
import { packageVersion } from '../src/cli/package-version.ts';
import { connect } from '../src/client/real.ts';
import { startBare } from './bare/pipeline.ts';
import { startBraid } from './braid-cluster.ts';
import { findEtcd, startEtcd } from './etcd/etcd-cluster.ts';
import { EtcdTarget } from './etcd/etcd-target.ts';
import { openLevel } from './level.ts';
import { findNats, startNats } from './nats/nats-cluster.ts';
import { cutIntoRegions } from './regions.ts';
import { note } from './report.ts';
import type { Target } from './target.ts';

/** Connections to etcd's leader; its clients share them. */
const ETCD_CONNECTIONS = 4;
const CALL_TIMEOUT_MS = 10_000;

export interface Setup {
  readonly data: DataSet;
  readonly replicas: number;
  /** Only braid has them. */
  readonly regions: number;
}

export interface Contender {
  readonly info: TargetInfo;
  readonly workloads: readonly WorkloadName[];
  open(directory: string, setup: Setup): Promise<Target>;
}

const ending = (target: Target, cluster: { stop(): Promise<void> }): Target => ({
  ...target,
  put: (key, value) => target.put(key, value),
  get: (key) => target.get(key),
  scan: (start, end, limit) => target.scan(start, end, limit),
  close: async () => {
    try {
      await target.close();
    } finally {
      await cluster.stop();
    }
  },
});

const braidAt = async (pd: string): Promise<BenchTarget> =>
  new BraidTarget(await connect({ pd: pd.split(','), name: 'braid-bench', timeoutMs: CALL_TIMEOUT_MS }));

export const BRAID: Contender = {
  info: {
    name: 'braid',
    version: packageVersion(),
    setup: 'stores and a placement service on loopback, default settings',
  },
  workloads: WORKLOAD_NAMES,
  async open(directory, { data, replicas, regions }) {
    const cluster = await startBraid({ directory, stores: replicas, replicas });
    try {
      await cutIntoRegions(cluster.pd, data, regions);
      return ending(await braidAt(cluster.pd), cluster);
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  },
};

export const runningBraid = (pd: string): Contender => ({
  ...BRAID,
  info: { ...BRAID.info, setup: `running cluster at ${pd}` },
  open: () => braidAt(pd),
});

interface Peer extends Omit<Contender, 'info'> {
  readonly setup: string;
  readonly findVersion: () => string | undefined;
}

const PEERS: Readonly<Record<string, Peer>> = {
  etcd: {
    setup: `members on loopback, default settings, ${ETCD_CONNECTIONS} connections to the leader`,
    findVersion: findEtcd,
    workloads: WORKLOAD_NAMES,
    async open(directory, { replicas }) {
      const cluster = await startEtcd(directory, replicas);
      return ending(new EtcdTarget(cluster.leaderEndpoint, ETCD_CONNECTIONS), cluster);
    },
  },
  nats: {
    setup: 'JetStream on loopback, sync_interval always, one connection to the leader; reads are not linearizable',
    findVersion: findNats,
    workloads: ['put', 'get', 'mixed'],
    open: (directory, { replicas }) => startNats(directory, replicas),
  },
  level: {
    setup: 'three bare LevelDB instances in the client process, synced writes to all of them',
    findVersion: packageVersion,
    workloads: WORKLOAD_NAMES,
    open: (directory, { replicas }) => openLevel(directory, replicas),
  },
  bare: {
    setup: 'log on a majority, then data, with the libraries of braid and without Raft',
    findVersion: packageVersion,
    workloads: ['put'],
    open: (directory, { replicas }) => startBare(directory, replicas),
  },
};

export function peersFlag(defaults: readonly string[] = ['etcd', 'nats', 'bare']): Option {
  const known = Object.keys(PEERS);
  return new Option('--peers <names>', 'what is measured beside braid')
    .default(defaults, defaults.join(','))
    .argParser((text) => {
      if (!words(text).every((name) => known.includes(name))) {
        throw new InvalidArgumentError(`Choose among ${known.join(', ')}.`);
      }
      return words(text);
    });
}

/** Those of the named peers that are installed. */
export const findPeers = (names: readonly string[]): Contender[] =>
  names.flatMap((name) => {
    const peer = PEERS[name] as Peer;
    const version = peer.findVersion();
    if (version === undefined) {
      note(`the server of ${name} is not on the PATH and is left out`);
      return [];
    }
    return [{ ...peer, info: { name, version, setup: peer.setup } }];
  });
