/**
 * `braid dev`: a whole cluster on this machine, for trying things out. Every member is a real process of this same
 * program; their data stays, so the next start continues where this one ended.
 *
 * ```text
 * <data-dir>/dev.json               ports of the cluster
 * <data-dir>/pd.toml, store.toml    settings, early splits among them; may be edited
 * <data-dir>/pd/, store-1/, ...     data; further placement members in pd-2/, pd-3/
 * <data-dir>/certs/                 with --tls
 * <data-dir>/dashboard-token        allows changes from the dashboard
 * <data-dir>/log/                   one log file per member
 * <data-dir>/removed-store-4/ ...   directories of stores that were removed from the cluster; nothing uses them
 * ```
 */
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { EXIT_CODE_BUG, EXIT_CODE_STORAGE } from '../../base/assert.ts';
import { formatBytes } from '../../base/units.ts';
import { DEFAULT_STORE_CONFIG } from '../../server/settings.ts';
import type { App } from '../command.ts';
import { count, flag, sizeBytes, words } from '../common-options.ts';
import type { Demo } from '../demo/demo.ts';
import { type ExitCode, EXIT_DONE, EXIT_FAILURE } from '../exit-code.ts';
import { StopRequests } from './control.ts';
import { dashboardFlags, dashboardLink } from './dev-dashboard.ts';
import {
  DevError,
  type DevRecord,
  readRecord,
  recordPath,
  REGION_INITIAL_BYTES,
  setAside,
  SMALL_REGION_BYTES,
  storesIn,
  writeSettings,
} from './dev-directory.ts';
import { devTls, memberTlsFlags, tlsAdvice, writeCertificates } from './dev-tls.ts';
import { addProcessCommand, announce } from './frame.ts';
import { Member, type MemberExit } from './member.ts';
import { makeDirectories } from '../../env/real/directories.ts';

/** Longest wait for the replicas of all regions at the start, and between looks. */
const REPLICAS_LIMIT_MS = 15_000;
const REPLICAS_POLL_MS = 50;
const HOST = '127.0.0.1';
const PORT_BASE_DEFAULT = 2379;
/** Between the ports of clusters that are started beside each other. */
const PORT_BASE_DISTANCE = 10_000;
const PORT_MAX = 65_000;
/** Status pages of store N are at this distance from its own port. */
const STATUS_PORT_DISTANCE = 20;
const STORES_DEFAULT = 3;
/** One more than a region has replicas, so that they have somewhere to move. */
const DEMO_STORES = 4;
const STORES_MAX: number = STATUS_PORT_DISTANCE - 1;
/** Placement members but the first are behind the ports of the stores. */
const PD_PORT_DISTANCE: number = 2 * STATUS_PORT_DISTANCE;
const PD_MEMBERS_MAX = 5;
/** The transaction ports of the PD members follow their main ports. */
const TXN_PORT_DISTANCE: number = PD_PORT_DISTANCE + PD_MEMBERS_MAX;
const READY_LIMIT_MS = 60_000;
const RESERVE_LIMIT_MS = 20_000;
const STOP_LIMIT_MS = 15_000;

interface DevFlags {
  readonly dataDir: string;
  readonly stores?: number;
  readonly pdMembers?: number;
  readonly tls?: boolean;
  readonly portBase?: number;
  readonly regionSize?: number;
  readonly smallRegions?: boolean;
  readonly demo?: boolean;
  readonly addStore?: boolean;
  readonly podNames?: readonly string[];
}

const pdAddress = (portBase: number, n: number): string =>
  `${HOST}:${n === 1 ? portBase : portBase + PD_PORT_DISTANCE + n}`;
const pdAddresses = ({ portBase, pdMembers }: Pick<DevRecord, 'portBase' | 'pdMembers'>): string[] =>
  Array.from({ length: pdMembers }, (_, i) => pdAddress(portBase, i + 1));
const storeAddress = (portBase: number, n: number): string => `${HOST}:${portBase + n}`;
const statusAddress = (portBase: number, n: number): string => `${HOST}:${portBase + n + STATUS_PORT_DISTANCE}`;
/** With TLS, the status port serves only probes and metrics. */
const statusUrl = ({ portBase, tls }: DevRecord, n: number): string =>
  `http://${statusAddress(portBase, n)}/${tls ? 'metrics' : 'status'}`;

export function registerDev(program: Command, app: App): void {
  addProcessCommand<DevFlags>(program, app, {
    name: 'dev',
    summary: 'Run a local cluster for development',
    description:
      'Run PD (the placement driver) and several stores as processes on this machine. Data is kept between ' +
      `starts. The first regions split at ${formatBytes(REGION_INITIAL_BYTES)}, so a small data set is enough to show splits. The maximum region size then grows to the usual ${formatBytes(DEFAULT_STORE_CONFIG.raftstore.regionMaxSizeBytes)} with the number of regions.`,
    options: [
      flag('--data-dir <directory>', 'directory for data, settings and logs').default('./braid-data'),
      flag('--stores <n>', 'number of stores; never fewer than the directory already has')
        .default(undefined, '3')
        .argParser(count(1, STORES_MAX)),
      flag('--pd-members <n>', 'number of PD members; never fewer than the directory already has')
        .default(undefined, '1')
        .argParser(count(1, PD_MEMBERS_MAX)),
      flag('--port-base <port>', 'port of PD; the stores use the following ports')
        .default(undefined, String(PORT_BASE_DEFAULT))
        .argParser(count(1024, 65_000)),
      flag('--region-size <size>', 'fixed size at which regions split, instead of one that grows').argParser(sizeBytes),
      new Option('--tls', 'use TLS, with certificates for every role in <data-dir>/certs; later starts keep using it'),
      new Option('--no-tls', 'turn TLS off again'),
      new Option('--small-regions', `short for --region-size ${formatBytes(SMALL_REGION_BYTES)}`),
      flag('--pod-names <names>', 'names of the stores, separated by commas')
        .default(undefined, 'pod1,pod2,pod3')
        .argParser(words),
      new Option(
        '--demo',
        `load sample data and generate traffic on ${DEMO_STORES} stores; only keys under demo/ are written`,
      ).conflicts('addStore'),
      new Option('--add-store', 'add a store to the cluster that is running from this directory'),
    ],
    examples: [
      'braid dev',
      'braid dev --demo',
      'braid dev --pd-members 3',
      'braid dev --tls',
      'braid dev --stores 5 --data-dir /tmp/five --port-base 12379',
      'braid dev --small-regions',
      'braid dev --add-store',
    ],
    task: (flags) => (flags.addStore === true ? 'add a store' : 'run the cluster'),
    run: (flags) => (flags.addStore === true ? addStore(app, flags) : runCluster(app, flags)),
  });
}

// ------------------------------------------------------------------------------------------------- members

/** Member `n` of the placement service. The first one founds the cluster and serves the dashboard, the others join it at their first start. */
function startPdMember(
  app: App,
  dataDir: string,
  record: DevRecord,
  n: number,
  { dashboard, txn }: { readonly dashboard: string; readonly txn: string },
): Member {
  const addresses = pdAddresses(record);
  const name = n === 1 ? 'pd' : `pd-${n}`;
  const title = record.pdMembers === 1 ? 'PD' : `PD member ${name}`;
  return new Member({
    name: title,
    args: [
      'pd',
      ...['--name', name],
      ...['--addr', addresses[n - 1] as string],
      ...['--txn-addr', txn],
      ...['--data-dir', join(dataDir, name)],
      ...['--config', join(dataDir, 'pd.toml')],
      ...memberTlsFlags(dataDir, record),
      ...['--log-file', join(dataDir, 'log', `${name}.log`)],
      ...(n === 1 ? dashboardFlags(dataDir, dashboard) : ['--join', addresses.filter((_, i) => i !== n - 1).join(',')]),
    ],
    onErrorLine: (line) => void app.io.stderr.write(`${title}: ${line}\n`),
  });
}

/** The name of store `n` in messages, commands and documents. The number only selects its ports and its directory. */
const podName = (names: readonly string[], n: number): string => names[n - 1] ?? `pod${n}`;

function checkPodNames(names: readonly string[]): void {
  const bad = names.find((name) => !/^[A-Za-z0-9](?:[-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$/.test(name));
  if (bad !== undefined) {
    throw new DevError(`${JSON.stringify(bad)} is not a valid store name`, 'use letters, digits, dashes and dots');
  }
  const all = Array.from({ length: STORES_MAX }, (_, i) => podName(names, i + 1));
  const twice = all.find((name, i) => all.indexOf(name) !== i);
  if (twice !== undefined) {
    throw new DevError(`two stores would be named ${twice}`, 'give each store a unique name in --pod-names');
  }
}

function startStoreMember(
  app: App,
  dataDir: string,
  record: DevRecord,
  n: number,
  stores: number,
  reservedId?: number,
): Member {
  const { portBase, podNames } = record;
  const name = `store ${podName(podNames, n)}`;
  return new Member({
    name,
    args: [
      'server',
      ...['--pd', pdAddresses(record).join(',')],
      ...['--addr', storeAddress(portBase, n)],
      ...['--status-addr', statusAddress(portBase, n)],
      ...['--data-dir', join(dataDir, `store-${n}`)],
      ...['--labels', `name=${podName(podNames, n)}`],
      ...['--config', join(dataDir, 'store.toml')],
      // One share is left to PD and this process.
      ...['--memory-shares', String(stores + 1)],
      ...memberTlsFlags(dataDir, record),
      ...['--log-file', join(dataDir, 'log', `store-${n}.log`)],
      ...(reservedId === undefined ? [] : ['--reserved-id', String(reservedId)]),
    ],
    onErrorLine: (line) => void app.io.stderr.write(`${name}: ${line}\n`),
  });
}

/** Why a member ended, in words. */
export function describeExit(exit: MemberExit): string {
  if (exit.spawnError !== undefined) {
    return `could not be started: ${exit.spawnError.message}`;
  }
  if (exit.isRemoved) {
    return 'was removed from the cluster';
  }
  if (exit.signal !== undefined) {
    return `was killed by ${exit.signal}`;
  }
  switch (exit.code) {
    case EXIT_CODE_BUG:
      return `stopped with exit code ${EXIT_CODE_BUG}: an invariant was violated`;
    case EXIT_CODE_STORAGE:
      return `stopped with exit code ${EXIT_CODE_STORAGE}: storage failure`;
    default:
      return `stopped with exit code ${exit.code ?? 'unknown'}`;
  }
}

/** @returns the id of a store; undefined if the cluster has removed it */
async function waitReady(member: Member, dataDir: string): Promise<number | undefined> {
  const result = await Promise.race([member.ready(), sleep(READY_LIMIT_MS, undefined, { ref: false })]);
  if (result !== undefined && 'isRemoved' in result && result.isRemoved) {
    return undefined;
  }
  if (result === undefined || !('type' in result)) {
    const why = result === undefined ? `is not ready after ${READY_LIMIT_MS / 1000} s` : describeExit(result);
    throw new DevError(`${member.name} ${why}`, `see its output above and the log files in ${join(dataDir, 'log')}`);
  }
  return result.storeId;
}

function probe(address: string): Promise<NodeJS.ErrnoException | undefined> {
  const port = Number(address.slice(address.lastIndexOf(':') + 1));
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', resolve);
    server.listen(port, HOST, () => server.close(() => resolve(undefined)));
  });
}

/** For a new cluster whose ports nobody chose: the usual ones, or others when a cluster runs there already. */
async function freePortBase(app: App, addresses: (portBase: number) => readonly string[]): Promise<number> {
  for (let portBase = PORT_BASE_DEFAULT; portBase < PORT_MAX - PORT_BASE_DISTANCE; portBase += PORT_BASE_DISTANCE) {
    const errors = await Promise.all(addresses(portBase).map(probe));
    if (errors.every((error) => error === undefined)) {
      if (portBase !== PORT_BASE_DEFAULT) {
        await app.io.stderr.write(
          `port ${PORT_BASE_DEFAULT} or one of the following ports is in use, possibly by another cluster; using ports from ${portBase} instead\n`,
        );
      }
      return portBase;
    }
  }
  return PORT_BASE_DEFAULT;
}

/** For ports that a cluster can run without. It takes any free one instead of failing. */
async function usualOrFree(usual: string): Promise<string> {
  return (await probe(usual)) === undefined ? usual : `${HOST}:0`;
}

/** The port is probed before any member starts, so that the message can name the flag. */
async function requireFree(address: string, portBase: number): Promise<void> {
  const error = await probe(address);
  if (error !== undefined) {
    throw new DevError(
      error.code === 'EADDRINUSE'
        ? `the port ${address} is in use`
        : `the port ${address} cannot be used: ${error.message}`,
      `stop the program that uses it (another "braid dev"?), or choose other ports: --port-base ${portBase + 10_000 > 65_000 ? 12_379 : portBase + 10_000}`,
    );
  }
}

// ------------------------------------------------------------------------------------------------- running

interface RunningStore {
  readonly n: number;
  /** Undefined if the cluster has removed it. */
  readonly id: number | undefined;
  readonly member: Member;
}

/** The stores that have data, and new ones at free numbers until there are as many as wanted. */
function numbersOf(present: readonly number[], wanted: number): number[] {
  const numbers = [...present];
  for (let n = 1; numbers.length < wanted; n++) {
    if (!numbers.includes(n)) {
      numbers.push(n);
    }
  }
  return numbers.sort((a, b) => a - b);
}

async function reportRemoved(app: App, dataDir: string, n: number, member: Member): Promise<void> {
  const kept = setAside(dataDir, n);
  await app.io.stderr.write(
    `${member.name} was removed from the cluster; the other stores keep running${kept === undefined ? '' : ` (its unused directory is now ${kept})`}\n`,
  );
}

async function runCluster(app: App, flags: DevFlags): Promise<ExitCode> {
  const { dataDir } = flags;
  const record = readRecord(dataDir);
  const present = storesIn(dataDir);
  const wanted = flags.stores ?? (flags.demo === true ? DEMO_STORES : STORES_DEFAULT);
  const numbers = numbersOf(present, wanted);
  if ((numbers.at(-1) ?? 0) > STORES_MAX) {
    throw new DevError(`${dataDir} has ${numbers.length} stores`, `"braid dev" runs at most ${STORES_MAX}`);
  }
  const pdMembers = Math.max(flags.pdMembers ?? 1, record?.pdMembers ?? 1);
  const addresses = (portBase: number): readonly string[] => [
    ...pdAddresses({ portBase, pdMembers }),
    ...numbers.flatMap((n) => [storeAddress(portBase, n), statusAddress(portBase, n)]),
  ];
  const portBase = flags.portBase ?? record?.portBase ?? (await freePortBase(app, addresses));
  for (const address of addresses(portBase)) {
    await requireFree(address, portBase);
  }
  makeDirectories(join(dataDir, 'log'));
  writeSettings(
    dataDir,
    flags.regionSize ?? (flags.smallRegions === true ? SMALL_REGION_BYTES : undefined),
    numbers.length,
  );
  const podNames = flags.podNames ?? record?.podNames ?? [];
  checkPodNames(podNames);
  const now: DevRecord = { portBase, pdMembers, podNames, tls: flags.tls ?? record?.tls ?? false };
  if (now.tls) {
    await writeCertificates(dataDir, HOST);
  }
  writeFileSync(recordPath(dataDir), `${JSON.stringify(now)}\n`);

  const dashboard = await usualOrFree(statusAddress(portBase, 0));
  const txnPorts = await Promise.all(
    Array.from({ length: pdMembers }, (_, i) => usualOrFree(`${HOST}:${portBase + TXN_PORT_DISTANCE + i + 1}`)),
  );
  let demo: Demo | undefined;
  const pds: Member[] = [];
  const stores: Member[] = [];
  const stops = new StopRequests(app.io.signal, () => {
    for (const member of [...pds, ...stores]) {
      member.hangUp();
    }
  });
  const stop = stops.next();
  let isStopping = false;
  try {
    const started = (async () => {
      for (let n = 1; n <= pdMembers; n++) {
        pds.push(startPdMember(app, dataDir, now, n, { dashboard, txn: txnPorts[n - 1] as string }));
      }
      await Promise.all(pds.map((pd) => waitReady(pd, dataDir)));
      const { reserveStoreIds } = await import('./dev-store-ids.ts');
      const ids =
        present.length > 0
          ? []
          : await reserveStoreIds({ pd: pdAddresses(now), ...devTls(dataDir, now) }, numbers.length, RESERVE_LIMIT_MS);
      if (isStopping) {
        return [];
      }
      const startStore = async (n: number): Promise<RunningStore> => {
        const member = startStoreMember(app, dataDir, now, n, numbers.length, ids[n - 1]);
        stores.push(member);
        const id = await waitReady(member, dataDir);
        if (id === undefined) {
          await reportRemoved(app, dataDir, n, member);
        }
        return { n, id, member };
      };
      const first = await Promise.all(numbers.map(startStore));
      const removed = first.filter(({ id }) => id === undefined);
      const missing = Math.max(0, wanted - (first.length - removed.length));
      const replaced = await Promise.all(removed.slice(0, missing).map(({ n }) => startStore(n)));
      await waitUsable(dataDir, now);
      return [...first, ...replaced].filter(({ id }) => id !== undefined).sort((a, b) => a.n - b.n);
    })();
    started.catch(() => undefined);
    const running = await Promise.race([started, stop]);
    if (Array.isArray(running)) {
      const members = [...pds, ...running.map(({ member }) => member)];
      for (const member of members) {
        void member.exited().then((exit) => {
          const n = running.find((store) => store.member === member)?.n;
          if (exit.isRemoved && n !== undefined) {
            void reportRemoved(app, dataDir, n, member);
          } else if (!isStopping) {
            void app.io.stderr.write(
              `${member.name} ${describeExit(exit)}; the others keep running, see ${join(dataDir, 'log')}\n`,
            );
          }
        });
      }
      let advice = firstSteps;
      if (flags.demo === true) {
        const say = (line: string): void => void app.io.stderr.write(`${line}\n`);
        say('writing the demo data');
        const { demoAdvice, startDemo } = await import('../demo/demo.ts');
        advice = demoAdvice;
        demo = await startDemo({ pd: pdAddresses(now), ...devTls(dataDir, now) }, say);
        await Promise.race([demo.begun, stop]);
      }
      const link = await dashboardLink(dataDir, pds[0] as Member);
      const txn = (await Promise.all(pds.map((pd) => pd.ready()))).flatMap((ready) =>
        'type' in ready ? (ready.txnAddress ?? []) : [],
      );
      await announce(app, welcome(flags, now, running, { dashboard: link, txn }, advice));
      // Members that crash are only reported: whoever tries things out wants to see what happens.
      const allGone = Promise.all(members.map((member) => member.exited())).then(() => undefined);
      const why = await Promise.race([stop, allGone]);
      if (why === undefined) {
        throw new DevError('every process of the cluster has stopped', `see the log files in ${join(dataDir, 'log')}`);
      }
      await app.io.stderr.write('stopping the cluster; its data is kept\n');
    }
    return Array.isArray(running) ? EXIT_DONE : EXIT_FAILURE;
  } finally {
    isStopping = true;
    await demo?.stop();
    // Moving leaders would be in vain, every store stops.
    await Promise.all(stores.map((store) => store.stop({ graceful: false, limitMs: STOP_LIMIT_MS })));
    await Promise.all(pds.map((pd) => pd.stop({ graceful: false, limitMs: STOP_LIMIT_MS })));
    stops.close();
  }
}

/**
 * A read through the SDK proves that there is a leader. Then the first region still has to grow to all its replicas:
 * whoever kills a store right after the start must not hit the only one. Data of an earlier start may lack a store for
 * good, so this wait is bounded.
 */
async function waitUsable(dataDir: string, record: DevRecord): Promise<void> {
  const { connect } = await import('../../client/real.ts');
  await using client = await connect({
    pd: pdAddresses(record),
    ...devTls(dataDir, record),
    name: 'braid-dev',
    timeoutMs: READY_LIMIT_MS,
  });
  await client.get('ready?');
  const admin = client.admin();
  const limit = performance.now() + REPLICAS_LIMIT_MS;
  while (performance.now() < limit) {
    const { maxReplicas, stores } = await admin.status();
    const { regions } = await admin.regions();
    const wanted = Math.min(maxReplicas, stores.up);
    const isComplete = ({ peers, pendingPeers }: (typeof regions)[number]): boolean =>
      pendingPeers.length === 0 && peers.filter((peer) => peer.role === 'voter').length >= wanted;
    if (regions.every(isComplete)) {
      return;
    }
    await sleep(REPLICAS_POLL_MS);
  }
}

const firstSteps = (option: string): readonly string[] => [
  `try:   braid put greeting hello${option} && braid get greeting${option}`,
];

function welcome(
  { dataDir }: DevFlags,
  record: DevRecord,
  stores: readonly RunningStore[],
  { dashboard, txn }: { readonly dashboard: string; readonly txn: readonly string[] },
  advice: typeof firstSteps,
): string {
  const { portBase, podNames } = record;
  const pd = pdAddresses(record).join(',');
  const option = portBase === PORT_BASE_DEFAULT ? '' : ` --pd ${pd}`;
  const lines = [
    `PD                 ${pd}`,
    ...(txn.length === 0 ? [] : [`PD for TiKV txnkv  ${txn.join(',')}`]),
    ...stores.map(
      ({ n, id }) =>
        `store ${podName(podNames, n).padEnd(12)} ${storeAddress(portBase, n)}  id ${id}, status ${statusUrl(record, n)}`,
    ),
    `data               ${dataDir}`,
    `dashboard          ${dashboard}`,
    `ready: braid put/get with --pd ${pd}`,
    ...(record.tls ? [tlsAdvice(dataDir)] : []),
    ...advice(option),
    'Ctrl-C stops the cluster; its data is kept.',
  ];
  return `${lines.join('\n')}\n`;
}

async function addStore(app: App, flags: DevFlags): Promise<ExitCode> {
  const { dataDir } = flags;
  const record = readRecord(dataDir);
  if (record === undefined) {
    throw new DevError(
      `there is no cluster in ${dataDir}`,
      'start one with "braid dev", or name its directory with --data-dir',
    );
  }
  const { portBase } = record;
  const present = storesIn(dataDir);
  const n = (present[present.length - 1] ?? 0) + 1;
  if (n > STORES_MAX) {
    throw new DevError(`${dataDir} has ${present.length} stores`, `"braid dev" runs at most ${STORES_MAX}`);
  }
  await requireFree(storeAddress(portBase, n), portBase);
  await requireFree(statusAddress(portBase, n), portBase);
  const member = startStoreMember(app, dataDir, record, n, n);
  const stops = new StopRequests(app.io.signal, () => member.hangUp());
  const stop = stops.next();
  try {
    const why = await Promise.race([waitReady(member, dataDir).then(() => undefined), stop]);
    if (why !== undefined) {
      return EXIT_FAILURE;
    }
    await announce(
      app,
      `ready: ${member.name} at ${storeAddress(portBase, n)}, status ${statusUrl(record, n)}\nCtrl-C stops it; the next "braid dev" starts it with the others.\n`,
    );
    const exit = await Promise.race([stop.then(() => undefined), member.exited()]);
    if (exit?.isRemoved === true) {
      await reportRemoved(app, dataDir, n, member);
      return EXIT_DONE;
    }
    if (exit !== undefined) {
      throw new DevError(`${member.name} ${describeExit(exit)}`, `see ${join(dataDir, 'log', `store-${n}.log`)}`);
    }
    return EXIT_DONE;
  } finally {
    await member.stop({ graceful: true, limitMs: STOP_LIMIT_MS });
    stops.close();
  }
}
