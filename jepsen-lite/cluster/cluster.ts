/** The machines of a run and the network between them. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { buildLedger } from '../../test/support/sync-ledger.ts';
import { AFFINITY_SETTINGS } from '../faults/affinity.ts';
import { needs } from '../faults/catalogue.ts';
import { aimsAtMerges } from '../merge/coverage.ts';
import { Namespaces } from '../network/namespaces.ts';
import { bothWays, CLIENTS, type Network } from '../network/network.ts';
import { reservePorts } from '../network/ports.ts';
import { Proxies } from '../network/proxies.ts';
import type { Plan } from '../run/plan.ts';
import { dataOf } from '../run/record.ts';
import { RunFailure } from '../run/verdict.ts';
import { workloadNamed } from '../workloads/catalogue.ts';
import { hasAffinities } from '../workloads/transactions/affinity.ts';
import { Disk, hasLedger } from './disk.ts';
import { Member } from './member.ts';
import { install } from './programs.ts';
import { MIB } from '../../src/base/units.ts';
import { createRng } from '../../src/env/rng.ts';

/** Ticks, elections and leases are as in production. Reports, comparisons and snapshots come sooner and smaller, to fit into a short run. */
const STORE_SETTINGS = [
  'server.start-timeout=2m',
  'raftstore.store-heartbeat=1s',
  'raftstore.pd-heartbeat=1s',
  'raftstore.consistency-check=1s',
  'raftstore.snapshot-chunk=32KiB',
  'raftstore.log-gc-threshold=64',
  'raftstore.log-gc-count-limit=128',
];
const PLACEMENT_SETTINGS = ['placement.store-limit-per-minute=6000', 'placement.store-check=1s'];
/** With these limits, a large region has 50 MiB. Its copy takes seconds, so that faults meet it. */
export const SPLIT_BYTES: number = MIB;
const LARGE_REGION_SETTINGS = [
  `raftstore.region-split-size=${SPLIT_BYTES}`,
  `raftstore.region-max-size=${1.5 * SPLIT_BYTES}`,
  'raftstore.snapshot-rate=16MiB',
];

const numbered = (name: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${name}-${i + 1}`);
const flagsOf = (settings: readonly string[]): string[] => settings.flatMap((setting) => ['--set', setting]);

/** Each link and direction between the distant machines and the others gets its own delay and rate. */
function moveAway(
  network: Proxies,
  { distance, seed }: Plan,
  distant: readonly string[],
  all: readonly string[],
): void {
  if (distance === undefined) {
    return;
  }
  const rng = createRng(seed).fork('lines');
  const near = all.filter((name) => !distant.includes(name));
  for (const direction of bothWays(distant, near)) {
    network.lineOf(direction).shape = {
      delayMs: (distance.roundTripMs / 2) * (1 - rng.float() / 4),
      bytesPerSecond: distance.bytesPerSecond * (1 + rng.float() / 4),
    };
  }
}

export class Cluster {
  readonly placement: Member[] = [];
  readonly stores: Member[] = [];
  /** PD's ports for TiKV's transactional clients. */
  readonly txnEndpoints: string[] = [];
  readonly network: Network;
  /** The build that is judged. */
  readonly program: string;
  readonly directory: string;

  private constructor(network: Network, program: string, directory: string) {
    this.network = network;
    this.program = program;
    this.directory = directory;
  }

  static async prepare(plan: Plan, directory: string, fail: (error: unknown) => void): Promise<Cluster> {
    const data = dataOf(directory);
    mkdirSync(data);
    const [placement, stores] = [numbered('pd', plan.placementMembers), numbered('store', plan.stores)];
    const names = [...placement, ...stores];
    const network =
      plan.network === 'namespaces'
        ? await Namespaces.open(names)
        : await Proxies.open(names, plan.network === 'proxies');
    if (network instanceof Proxies) {
      moveAway(network, plan, [...stores.slice(-1), ...placement.slice(1).slice(-1)], [...names, CLIENTS]);
    }
    const cluster = new Cluster(network, await install(join(data, 'program'), plan.program, plan.defect), directory);
    const program = needs(plan, 'old version') ? await install(join(data, 'old'), plan.old) : cluster.program;
    // The loader takes both for the end of a library's path.
    const library = hasLedger() && !/[\s:]/.test(data) ? buildLedger(data) : undefined;
    if (library === undefined && needs(plan, 'ledger')) {
      throw new RunFailure('invalid', 'faults of disks need a --dir without spaces and colons in its path');
    }
    const env = aimsAtMerges(plan) ? { BRAID_FAILPOINTS: 'parent' } : {};
    const member = (name: string, args: readonly string[]): Member =>
      new Member({ name, args, env, program, network, directory, fail, disk: new Disk(join(data, name), library) });
    // Older versions have no such port.
    const hasTxnPorts = plan.workloads.some((name) => workloadNamed(name).needsCompiler);
    const txnPorts = hasTxnPorts ? await reservePorts(placement.length) : [];
    const placementSettings = [...PLACEMENT_SETTINGS, ...(hasAffinities(plan) ? AFFINITY_SETTINGS : [])];
    const splitsEarly = plan.hasLargeRegion === true || hasAffinities(plan);
    for (const [i, name] of placement.entries()) {
      const txnArgs = hasTxnPorts ? ['--txn-addr', network.addressOf(name).replace(/\d+$/, String(txnPorts[i]))] : [];
      cluster.txnEndpoints.push(...txnArgs.slice(1));
      const founder = member(name, ['pd', '--name', name, ...txnArgs, ...flagsOf(placementSettings)]);
      founder.firstArgs = [
        '--initial-cluster',
        placement.map((one) => `${one}=http://${network.addressOf(one)}`).join(),
      ];
      cluster.placement.push(founder);
    }
    const storeArgs = [
      'server',
      '--pd',
      cluster.endpoints.join(),
      '--status-addr',
      '',
      ...flagsOf([...STORE_SETTINGS, ...(splitsEarly ? LARGE_REGION_SETTINGS : []), ...plan.settings]),
      // Another version may not know this setting.
      ...flagsOf(plan.program === undefined && program === cluster.program ? ['storage.ballast-max=1MiB'] : []),
    ];
    const podArgs = (name: string): string[] =>
      plan.hasAssignments === true || plan.hasLargeRegion === true ? ['--labels', `name=${name}`] : [];
    cluster.stores.push(...stores.map((name) => member(name, [...storeArgs, ...podArgs(name)])));
    return cluster;
  }

  get all(): readonly Member[] {
    return [...this.placement, ...this.stores];
  }

  get endpoints(): string[] {
    return this.placement.map(({ address }) => address);
  }

  /** What a client dials to reach an address. */
  forClients(address: string): string {
    return this.network.detoursOf(CLIENTS)[address] ?? address;
  }

  /** Starts all that do not run. */
  async start(): Promise<void> {
    await Promise.all(this.all.filter(({ isRunning }) => !isRunning).map((member) => member.start()));
  }
}
