/** A placement service and three stores, or as many as wanted, as processes of the built program, with default settings, for one measurement. */
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type filesOf, flagsOf } from '../src/cli/cert/files.ts';
import { storeEnvironment } from '../src/cli/run/thread-pool.ts';
import { connect, connectAdmin } from '../src/client/real.ts';
import { BenchChild, stopAll, waitFor } from './child-process.ts';

const STORES_DEFAULT = 3;
const REPLICAS_DEFAULT = 3;
const READY_LIMIT_MS = 60_000;
export const PROGRAM: string = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url));

export interface BraidCluster extends AsyncDisposable {
  /** `host:port` of the placement service. */
  readonly pd: string;
  /** The placement service, then the stores. */
  readonly children: readonly BenchChild[];
  addressOf(storeName: string): string;
  /** Ends a store, and returns the seconds that its successor, the last of the children, takes to become ready. */
  restart(store: BenchChild, signal?: NodeJS.Signals, whileDown?: () => Promise<void>): Promise<number>;
  /** Starts another store with an empty directory. */
  addStore(): Promise<void>;
  stop(): Promise<void>;
}

export interface BraidClusterOptions {
  readonly directory: string;
  readonly stores?: number;
  /** Of a region, where there are stores for them. */
  readonly replicas?: number;
  /** Labels each store with its name, which makes it a pod. */
  readonly hasPods?: boolean;
  /** Each store serves its metrics on a free port. */
  readonly hasMetrics?: boolean | undefined;
  /** The `main.js` of another build. */
  readonly program?: string;
  /** Settings as `section.key=value` for every store. */
  readonly storeSettings?: readonly string[];
  readonly pdSettings?: readonly string[];
  /** The certificate of all servers. */
  readonly tls?: ReturnType<typeof filesOf> | undefined;
  readonly nodeFlags?: readonly string[];
  /** Every process leaves a CPU profile with its name in this directory when it is stopped. */
  readonly profiles?: string | undefined;
}

/** Resolves when a read through the SDK was answered and the first region has all its replicas. */
export async function startBraid(options: BraidClusterOptions): Promise<BraidCluster> {
  if (!existsSync(PROGRAM)) {
    throw new Error('dist/cli/main.js is missing; run "npm run build" first');
  }
  mkdirSync(options.directory, { recursive: true });
  const children: BenchChild[] = [];
  const { stores = STORES_DEFAULT, replicas = REPLICAS_DEFAULT, program = PROGRAM, tls } = options;
  const stop = async (): Promise<void> => {
    const [pd, ...stores] = children;
    await stopAll(stores);
    await pd?.stop();
  };
  const start = async (name: string, args: readonly string[]): Promise<string> => {
    const profiling =
      options.profiles === undefined
        ? []
        : ['--cpu-prof', `--cpu-prof-dir=${options.profiles}`, `--cpu-prof-name=${name}.cpuprofile`];
    const child = new BenchChild(
      name,
      process.execPath,
      [
        ...profiling,
        ...(options.nodeFlags ?? []),
        program,
        ...args,
        ...(tls === undefined ? [] : flagsOf(tls)),
        '--log-file',
        join(options.directory, `${name}.log`),
      ],
      { ipc: true, env: storeEnvironment(process.env) },
    );
    children.push(child);
    return (await child.ready()).address;
  };
  const set = (settings: readonly string[] = []): string[] => settings.flatMap((setting) => ['--set', setting]);
  try {
    const pd = await start('pd', [
      'pd',
      '--addr',
      '127.0.0.1:0',
      '--data-dir',
      join(options.directory, 'pd'),
      ...set([`placement.max-replicas=${replicas}`, ...(options.pdSettings ?? [])]),
    ]);
    const startStore = (name: string, address: string): Promise<string> =>
      start(name, [
        'server',
        ...['--pd', pd],
        ...['--addr', address],
        ...['--status-addr', options.hasMetrics === true ? '127.0.0.1:0' : ''],
        ...['--data-dir', join(options.directory, name)],
        ...(options.hasPods === true ? ['--labels', `name=${name}`] : []),
        // Another build may not know this setting.
        ...set(program === PROGRAM ? ['storage.ballast-max=1MiB'] : []),
        ...set(options.storeSettings),
      ]);
    const names = Array.from({ length: stores }, (_, i) => `store-${i + 1}`);
    const addresses = await Promise.all(names.map((name) => startStore(name, '127.0.0.1:0')));
    const addressOf = (name: string): string => addresses[names.indexOf(name)] as string;
    const restart: BraidCluster['restart'] = async (store, signal = 'SIGKILL', whileDown?) => {
      store.process.kill(signal);
      await store.exited;
      await whileDown?.();
      const startMs = performance.now();
      children.splice(children.indexOf(store), 1);
      await startStore(store.name, addressOf(store.name));
      return (performance.now() - startMs) / 1000;
    };
    const addStore = async (): Promise<void> => {
      const name = `store-${names.length + 1}`;
      names.push(name);
      addresses.push(await startStore(name, '127.0.0.1:0'));
    };
    await using db = await connect({ pd, tls, timeoutMs: READY_LIMIT_MS, connectTimeoutMs: READY_LIMIT_MS });
    await db.get('ready?');
    await using admin = await connectAdmin({ pd, tls, timeoutMs: READY_LIMIT_MS });
    await waitFor('a full set of replicas', READY_LIMIT_MS, async () => {
      const { regions } = await admin.regions({ limit: 1 });
      const isFull = regions.every(
        (region) =>
          region.peers.length === Math.min(stores, replicas) &&
          region.pendingPeers.length === 0 &&
          region.peers.every((peer) => peer.role === 'voter'),
      );
      return isFull && regions.length > 0 ? true : undefined;
    });
    return { pd, children, addressOf, restart, addStore, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
