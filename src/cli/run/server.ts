/** `braid server`: one store process. */
import { totalmem } from 'node:os';
import { type Command, Option } from 'commander';
import { loadStoreConfig } from '../../server/config.ts';
import { memoryShares, openTablesFor, withMemoryBudget } from '../../server/memory-budget.ts';
import type { StoreProcess } from '../../server/store-process.ts';
import type { AppError } from '../../base/app-error.ts';
import type { App } from '../command.ts';
import { count, flag, positive } from '../common-options.ts';
import { packageVersion } from '../package-version.ts';
import { type ExitCode, EXIT_DONE, EXIT_FAILURE } from '../exit-code.ts';
import { announceReady, announceRemoved, StopRequests } from './control.ts';
import {
  addExamples,
  announce,
  assignments,
  LOG_FLAGS,
  logFlags,
  runReported,
  supervisedFlag,
  TLS_FLAGS,
  tlsFlags,
} from './frame.ts';
import { insecureFlag, refuseOpenPorts, refuseOtherRole } from './safeguards.ts';
import { runWithThreadPool } from './thread-pool.ts';
import { credentialsOf } from './credentials.ts';

interface ServerFlags {
  readonly config?: string;
  readonly pd?: string;
  readonly addr?: string;
  readonly advertiseAddr?: string;
  readonly statusAddr?: string;
  readonly dataDir?: string;
  readonly labels?: string;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly reservedId?: number;
  readonly logLevel?: string;
  readonly logFile?: string;
  readonly memoryShares?: number;
  readonly supervised?: true;
  readonly insecure?: true;
  readonly set: readonly string[];
}

export function registerServer(program: Command, app: App): void {
  const command = program
    .command('server')
    .summary('Run one store of a cluster')
    .description(
      'Run one store of a cluster. The first store bootstraps the cluster. The order of precedence is flags, environment variables, the configuration file, defaults. "braid config default store" lists all settings.',
    )
    .addOption(flag('--config <file>', 'configuration file (TOML)'))
    .addOption(flag('--pd <endpoints>', 'PD endpoints as host:port, separated by commas'))
    .addOption(flag('--addr <address>', 'listen address for clients and other stores (127.0.0.1:20160)'))
    .addOption(flag('--advertise-addr <address>', 'address that others connect to, if it differs from --addr'))
    .addOption(
      flag('--status-addr <address>', 'listen address of the HTTP status pages (127.0.0.1:20180); empty disables them'),
    )
    .addOption(flag('--data-dir <directory>', 'data directory of this store (braid-store)'))
    .addOption(flag('--labels <list>', 'labels of the store, for example zone=a,host=h1'))
    .addOption(
      new Option('--reserved-id <id>', 'id that "braid dev" has reserved for a new store')
        .argParser(count(1, Number.MAX_SAFE_INTEGER))
        .hideHelp(),
    )
    .addOption(
      flag('--memory-shares <count>', 'number of processes that share the memory limit of the container (1)').argParser(
        positive,
      ),
    );
  for (const option of [supervisedFlag(), ...TLS_FLAGS(), insecureFlag(), ...LOG_FLAGS()]) {
    command.addOption(option);
  }
  addExamples(command, [
    'braid server --pd 127.0.0.1:2379 --data-dir store1',
    'braid server --config store.toml --labels zone=a',
    'braid server --pd 10.0.0.1:2379 --addr 10.0.0.5:20160 --tls-ca ca.pem --tls-cert store.pem --tls-key store-key.pem',
    'braid server --pd 127.0.0.1:2379 --addr 127.0.0.1:20161 --status-addr 127.0.0.1:20181 --data-dir store2',
  ]);
  command.action(async () => {
    const flags = command.opts<ServerFlags>();
    app.exitCode = await runReported(app, 'run the store', () => runServer(app, flags), flags.supervised);
  });
}

async function runServer(app: App, flags: ServerFlags): Promise<ExitCode> {
  const loaded = loadStoreConfig({
    file: flags.config,
    env: app.io.env,
    flags: {
      'server.pd': flags.pd,
      'server.addr': flags.addr,
      'server.advertise-addr': flags.advertiseAddr,
      'server.status-addr': flags.statusAddr,
      'server.data-dir': flags.dataDir,
      'server.labels': flags.labels,
      ...tlsFlags(flags),
      ...logFlags(flags),
      ...assignments(flags.set),
    },
  });
  const { origins } = loaded;
  const config = withMemoryBudget(loaded, {
    totalBytes: totalmem(),
    limitBytes: process.constrainedMemory(),
    processes: flags.memoryShares,
  });
  credentialsOf(config.tls);
  const { addr, statusAddr, statusProbesOnly } = config.server;
  refuseOpenPorts([addr, statusProbesOnly ? '' : statusAddr], config.tls, flags, app.io.env);
  refuseOtherRole(config.server.dataDir, 'store');
  // Only now: a mistake in the configuration is reported by the process the user started.
  const code = await runWithThreadPool();
  if (code !== undefined) {
    return code as ExitCode;
  }
  const { createRealProcess } = await import('./real-process.ts');
  const { startStore } = await import('../../server/store-process.ts');
  const { StoreRemovedError } = await import('../../server/pd-client.ts');
  const shares = memoryShares(config.server.memoryBudgetBytes);
  const real = createRealProcess({
    log: config.log,
    fields: { role: 'store' },
    payloadBytesMax: Math.max(
      config.raftstore.entrySizeMaxBytes,
      config.raftstore.snapshotChunkBytes,
      config.raftstore.maxSizePerMsgBytes,
    ),
    tls: config.tls,
    engine: {
      engine: config.storage.engine,
      blockCacheBytes: config.storage.blockCacheBytes,
      memtableBytesMax: shares.memtableBytes,
      openTablesMax: openTablesFor(config.server.memoryBudgetBytes),
    },
  });
  const { keepHeapHeadroom } = await import('../../env/real/heap-headroom.ts');
  const { tuneYoungCollections } = await import('../../env/real/young-collections.ts');
  tuneYoungCollections();
  const endHeadroom = keepHeapHeadroom(shares.heapHeadroomBytes);
  const stops = new StopRequests(app.io.signal, () => real.log.reopen());
  let fatal: AppError | undefined;
  let onFatal: () => void = () => undefined;
  const failed = new Promise<void>((resolve) => {
    onFatal = resolve;
  });
  const giveUp = new AbortController();
  let store: StoreProcess | undefined;
  try {
    const starting = startStore({
      env: real.env,
      metrics: real.metrics,
      config,
      origins,
      reservedId: flags.reservedId,
      version: packageVersion(),
      signal: giveUp.signal,
      onFatal: (error) => {
        fatal ??= error;
        onFatal();
      },
    });
    const stop = stops.next();
    // A stop request during the start ends the process without ceremony: nothing was promised yet.
    const first = await Promise.race([starting, stop]);
    if ('reason' in first) {
      giveUp.abort(new Error('stopping'));
      starting.then(
        (late) => late.close({ graceful: false }),
        () => undefined,
      );
      return EXIT_FAILURE;
    }
    store = first;
    announceReady({
      type: 'ready',
      address: store.address,
      statusAddress: store.statusAddress,
      storeId: store.storeId,
    });
    await announce(app, `ready: store ${store.storeId} at ${store.address}, cluster ${store.clusterId}\n`);
    const why = await Promise.race([stop, failed]);
    if (why === undefined) {
      await store.close({ graceful: false });
      throw fatal as unknown as AppError;
    }
    real.log.info({ reason: why.reason, graceful: why.graceful }, 'stopping');
    const running = store;
    stops.next().then(
      () => running.close({ graceful: false }),
      () => undefined,
    );
    await store.close({ graceful: why.graceful });
    return EXIT_DONE;
  } catch (error) {
    if (error instanceof StoreRemovedError) {
      await announceRemoved();
      throw new StoreRemovedError(error.storeId, config.server.dataDir);
    }
    throw error;
  } finally {
    endHeadroom();
    await real.close();
    stops.close();
  }
}
