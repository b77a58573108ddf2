/** `braid pd`: one member of the placement service. */
import { type Command, Option } from 'commander';
import { loadPdConfig } from '../../server/config.ts';
import type { App } from '../command.ts';
import { flag } from '../common-options.ts';
import { packageVersion } from '../package-version.ts';
import { type ExitCode, EXIT_DONE } from '../exit-code.ts';
import { announceReady, announceRemoved, StopRequests } from './control.ts';
import { runUnlessFirstProcess } from './thread-pool.ts';
import { type ServerFlags, type Settings, addProcessCommand, announce, serverFlags, settingOption } from './frame.ts';
import { refuseOpenPorts, refuseOtherRole, servedAddresses } from './safeguards.ts';
import { registerPdRecover } from './pd-recover.ts';
import { makePrivateDirectory } from '../../env/real/directories.ts';

export const pdOptions = (): Option[] => [
  flag('--config <file>', 'configuration file (TOML)'),
  settingOption('pd.name', flag('--name <name>', 'unique name of this member (pd)')),
  settingOption(
    'pd.addr',
    flag('--addr <address>', 'listen address for stores, clients and other members (127.0.0.1:2379)'),
  ),
  settingOption(
    'pd.advertise-addr',
    flag('--advertise-addr <address>', 'address that others connect to, if it differs from --addr'),
  ),
  settingOption(
    'pd.txn-addr',
    flag('--txn-addr <address>', "listen address for TiKV's transactional clients (port 2381 if --addr has port 2379)"),
  ),
  settingOption(
    'pd.txn-advertise-addr',
    flag('--txn-advertise-addr <address>', 'address that those clients connect to, if it is not the advertised host'),
  ),
  // BRAID_STATUS_ADDR is that of a store, which may share its environment with this process.
  settingOption(
    'pd.status-addr',
    new Option('--status-addr <address>', 'listen address for metrics and probes, always plain HTTP (none)'),
  ),
  settingOption('pd.data-dir', flag('--data-dir <directory>', 'data directory of this member (braid-pd)')),
  settingOption(
    'dashboard.addr',
    flag('--dashboard-addr <address>', 'listen address of the dashboard, such as 127.0.0.1:2390 (off)'),
  ),
  settingOption('pd.join', flag('--join <endpoints>', 'members of the cluster to join, separated by commas')),
  settingOption(
    'pd.initial-cluster',
    flag('--initial-cluster <list>', 'all members of a new cluster: pd1=host:port,pd2=...'),
  ),
  ...serverFlags(),
];

export function registerPd(program: Command, app: App): void {
  const command = addProcessCommand<ServerFlags>(program, app, {
    name: 'pd',
    summary: 'Run or recover a member of PD (the placement driver)',
    description:
      'Run a member of PD, the placement driver, which tracks regions and schedules their replicas. With an empty data directory, the member creates a new cluster (alone or with the members in --initial-cluster) or joins an existing one (--join). Later starts need neither flag. The order of precedence is flags, environment variables, the configuration file, defaults. "braid config default pd" lists all settings.',
    options: pdOptions(),
    examples: [
      'braid pd --addr 127.0.0.1:2379 --data-dir pd',
      'braid pd --name pd4 --addr 10.0.0.4:2379 --data-dir pd --join 10.0.0.1:2379,10.0.0.2:2379 --insecure',
      'braid pd --config pd.toml --set placement.max-replicas=5',
    ],
    task: () => 'run PD',
    run: (flags, settings) => runPd(app, flags, settings),
  });
  // Flags after "recover" are its own.
  registerPdRecover(command.enablePositionalOptions(), app);
}

async function runPd(app: App, flags: ServerFlags, settings: Settings): Promise<ExitCode> {
  const { config, origins } = loadPdConfig({ file: flags.config, env: app.io.env, flags: settings });
  refuseOpenPorts(servedAddresses(config), config.tls, flags, app.io.env);
  refuseOtherRole(config.pd.dataDir, 'pd');
  const code = await runUnlessFirstProcess();
  if (code !== undefined) {
    return code as ExitCode;
  }
  const { pd, placement, allocation, transactions, group } = config;
  const { createRealProcess } = await import('./real-process.ts');
  const { processFacts } = await import('../../server/process-service.ts');
  const { MemberRemovedError, startPd } = await import('../../server/pd/pd-process.ts');
  const { verifyBeforeOpen } = await import('../../server/damage/scrub.ts');
  const real = createRealProcess({ log: config.log, fields: { role: 'pd' }, tls: config.tls });
  const stops = new StopRequests(app.io.signal, () => real.log.reopen());
  try {
    makePrivateDirectory(pd.dataDir);
    await verifyBeforeOpen(pd.dataDir);
    await using service = await startPd({
      env: real.env,
      metrics: real.metrics,
      facts: processFacts('pd', { version: packageVersion(), config, origins }),
      config: {
        name: pd.name,
        dataDir: pd.dataDir,
        listenAddress: pd.addr,
        txnPort: pd.txnPortEnabled
          ? {
              listenAddress: pd.txnAddr,
              advertiseAddress: pd.txnAdvertiseAddr,
              reserved: [pd.statusAddr, config.dashboard.addr],
            }
          : undefined,
        statusAddress: pd.statusAddr,
        allowedHosts: pd.allowedHosts,
        cluster: placement,
        setsMaxReplicas: origins.get('placement.max-replicas') !== 'default',
        allocation,
        transactions,
        group,
        join: pd.join,
        initialCluster: pd.initialCluster,
        startTimeoutMs: pd.startTimeoutMs,
        closeGraceMs: pd.gracefulStopMs,
        scheme: config.tls.ca === '' ? 'http' : 'https',
        waitsForStores: pd.waitForStores,
        ...(pd.advertiseAddr === '' ? {} : { advertiseAddress: pd.advertiseAddr }),
      },
    });
    using dashboard =
      config.dashboard.addr === ''
        ? undefined
        : await (await import('./dashboard.ts')).serveDashboard(real.env, config, service.address, service.gate);
    if (dashboard !== undefined) {
      await announce(app, `dashboard: ${dashboard.url}\n`);
    }
    if (service.txnAddress !== undefined) {
      await announce(app, `TiKV's transactional clients: ${service.txnAddress}\n`);
    }
    announceReady({
      type: 'ready',
      txnAddress: service.txnAddress,
      dashboardUrl: dashboard?.url,
      address: service.address,
      statusAddress: undefined,
      storeId: 0,
    });
    await announce(
      app,
      `ready: placement service at ${service.address}, cluster ${service.clusterId}, member ${pd.name}\n`,
    );
    const why = await Promise.race([stops.next(), service.removed]);
    if (why instanceof MemberRemovedError) {
      await service.close();
      throw why;
    }
    real.log.info({ reason: why.reason }, 'stopping');
    await service.close();
    return EXIT_DONE;
  } catch (error) {
    if (error instanceof MemberRemovedError) {
      await announceRemoved();
    }
    throw error;
  } finally {
    await real.close();
    stops.close();
  }
}
