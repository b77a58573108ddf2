/** `braid server`: one store process. */
import { totalmem } from 'node:os';
import { type Command, Option } from 'commander';
import { loadStoreConfig } from '../../server/config.ts';
import { memoryShares, openTablesFor, withMemoryBudget } from '../../server/memory-budget.ts';
import type { AppError } from '../../base/app-error.ts';
import type { App } from '../command.ts';
import { flag, positive } from '../common-options.ts';
import { packageVersion } from '../package-version.ts';
import { type ExitCode, EXIT_DONE, EXIT_FAILURE } from '../exit-code.ts';
import { announceReady, announceRemoved, StopRequests } from './control.ts';
import { type ServerFlags, type Settings, addProcessCommand, announce, serverFlags, settingOption } from './frame.ts';
import { refuseOpenPorts, refuseOtherRole, servedAddresses } from './safeguards.ts';
import { runWithThreadPool } from './thread-pool.ts';
import { credentialsOf } from './credentials.ts';

interface StoreFlags extends ServerFlags {
  readonly reservedId?: number;
  readonly memoryShares?: number;
}

export const storeOptions = (): Option[] => [
  flag('--config <file>', 'configuration file (TOML)'),
  settingOption('server.pd', flag('--pd <endpoints>', 'PD endpoints as host:port, separated by commas')),
  settingOption(
    'server.addr',
    flag('--addr <address>', 'listen address for clients and other stores (127.0.0.1:20160)'),
  ),
  settingOption(
    'server.advertise-addr',
    flag('--advertise-addr <address>', 'address that others connect to, if it differs from --addr'),
  ),
  settingOption(
    'server.status-addr',
    flag('--status-addr <address>', 'listen address of the HTTP status pages (127.0.0.1:20180); empty disables them'),
  ),
  settingOption('server.data-dir', flag('--data-dir <directory>', 'data directory of this store (braid-store)')),
  settingOption('server.labels', flag('--labels <list>', 'labels of the store, for example zone=a,host=h1')),
  new Option('--reserved-id <id>', 'id that "braid dev" has reserved for a new store').argParser(positive).hideHelp(),
  flag('--memory-shares <count>', 'number of processes that share the memory limit of the container (1)').argParser(
    positive,
  ),
  ...serverFlags(),
];

export function registerServer(program: Command, app: App): void {
  addProcessCommand<StoreFlags>(program, app, {
    name: 'server',
    summary: 'Run one store of a cluster',
    description:
      'Run one store of a cluster. The first store bootstraps the cluster. The order of precedence is flags, environment variables, the configuration file, defaults. "braid config default store" lists all settings.',
    options: storeOptions(),
    examples: [
      'braid server --pd 127.0.0.1:2379 --data-dir store1',
      'braid server --config store.toml --labels zone=a',
      'braid server --pd 10.0.0.1:2379 --addr 10.0.0.5:20160 --tls-ca ca.pem --tls-cert store.pem --tls-key store-key.pem',
      'braid server --pd 127.0.0.1:2379 --addr 127.0.0.1:20161 --status-addr 127.0.0.1:20181 --data-dir store2',
    ],
    task: () => 'run the store',
    run: (flags, settings) => runServer(app, flags, settings),
  });
}

async function runServer(app: App, flags: StoreFlags, settings: Settings): Promise<ExitCode> {
  const loaded = loadStoreConfig({ file: flags.config, env: app.io.env, flags: settings });
  const { origins } = loaded;
  const config = withMemoryBudget(loaded, {
    totalBytes: totalmem(),
    limitBytes: process.constrainedMemory(),
    processes: flags.memoryShares,
  });
  credentialsOf(config.tls);
  refuseOpenPorts(servedAddresses(config), config.tls, flags, app.io.env);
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
  const fatal = Promise.withResolvers<AppError>();
  const giveUp = new AbortController();
  try {
    const starting = startStore({
      env: real.env,
      metrics: real.metrics,
      config,
      origins,
      reservedId: flags.reservedId,
      version: packageVersion(),
      signal: giveUp.signal,
      onFatal: fatal.resolve,
    });
    const stop = stops.next();
    // A stop request during the start ends the process without ceremony: nothing was promised yet.
    const store = await Promise.race([starting, stop]);
    if ('reason' in store) {
      giveUp.abort(new Error('stopping'));
      starting.then(
        (late) => late.close({ graceful: false }),
        () => undefined,
      );
      return EXIT_FAILURE;
    }
    announceReady({
      type: 'ready',
      address: store.address,
      statusAddress: store.statusAddress,
      storeId: store.storeId,
    });
    await announce(app, `ready: store ${store.storeId} at ${store.address}, cluster ${store.clusterId}\n`);
    const why = await Promise.race([stop, fatal.promise]);
    if (why instanceof Error) {
      await store.close({ graceful: false });
      throw why;
    }
    real.log.info({ reason: why.reason, graceful: why.graceful }, 'stopping');
    stops.next().then(
      () => store.close({ graceful: false }),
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
