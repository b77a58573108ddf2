/**
 * A store process from start to stop. The only place that knows the order of things:
 *
 * ```text
 * start: placement service reachable, or the other stores known ─► data directory, identity ─► port bound (calls answered UNAVAILABLE)
 *        ─► first region settled ─► regions loaded ─► address announced ─► regions move, reports flow ─► SERVING
 * stop:  NOT_SERVING, placement service told ─► leaders and clients move away ─► regions stop ─► streams end
 *        ─► port closed ─► links and reports closed ─► database closed
 * ```
 *
 * What ends with the database is a part of its own (`store-part.ts`): when the disk fails, the process opens another one.
 */
import { AppError } from '../base/app-error.ts';
import { InvariantError } from '../base/assert.ts';
import { storeId as brandStoreId } from '../base/ids.ts';
import { isDamage } from '../engine/index.ts';
import { unlessDiskHangs } from '../engine/disk-watch.ts';
import { type Engine, EngineOpenError } from '../env/engine.ts';
import type { PeerMessage } from '../codec/peer-message.ts';
import type { Env } from '../env/env.ts';
import { type Listener, type Page, textPage } from '../env/net.ts';
import type { Store } from '../meta/region.ts';
import { ClusterView } from '../region/cluster-view.ts';
import { StoreRolledBackError } from '../store/bootstrap.ts';
import { type StorageFault, StoreLife } from '../store/life.ts';
import { ServiceBuilder } from '../rpc/service-builder.ts';
import { barrierMethods } from '../rpc/services/barrier.ts';
import { changesMethods } from '../rpc/services/changes.ts';
import { dataMethods } from '../rpc/services/data.ts';
import { healthMethods } from '../rpc/services/health.ts';
import { peerMethods } from '../rpc/services/peer.ts';
import { processMethods } from '../rpc/services/process.ts';
import { tikvMethods } from '../rpc/services/tikv.ts';
import { addProcessService, processFacts } from './process-service.ts';
import { type LoadedConfig, stripScheme } from './config.ts';
import { Callers } from './callers/callers.ts';
import { reportCallers } from './callers/report.ts';
import { callerLimits } from './memory-budget.ts';
import { DamageGuard } from './damage/damage-guard.ts';
import {
  DataDirError,
  DirectoryClusterMismatchError,
  openDataDir,
  readIdentFile,
  reopenDataDir,
  diskBytesAt,
} from './data-dir.ts';
import { storeLoad } from './figures/store-load.ts';
import { TransactionMetrics } from './figures/transaction-metrics.ts';
import { addStoreMetrics } from './figures/store-metrics.ts';
import { addMaintenanceMetrics } from './figures/maintenance-metrics.ts';
import { handOver } from './hand-over.ts';
import { Metrics } from './metrics.ts';
import { readInventory, toWireInventory } from './inventory.ts';
import { KnownStores, readSavedStores, type SavedStores, rememberedMembers } from './known-stores.ts';
import { isUnreachable, StorePd, StoreRemovedError } from './pd-client.ts';
import { Announcer } from './store-announce.ts';
import { addBarrierService } from './service/barrier-service.ts';
import { DeferredServices } from './service/deferred-services.ts';
import { HealthService } from './service/health-service.ts';
import type { StoreIdentity } from './service/request-context.ts';
import { RequestMetrics } from './service/request-metrics.ts';
import { CallService } from './service/call-service.ts';
import { parseLabel, type StoreProcessConfig } from './settings.ts';
import { withRegionSizes } from './region-sizes.ts';
import { StoreHeartbeats } from './store-heartbeats.ts';
import { startStatusServer, type StatusRoutes } from './status-server.ts';
import { StorePart } from './store-part.ts';
import { routesOf, statusRoutes } from './store-status.ts';
import { Introductions } from './transport/introduce.ts';
import { addPeerService } from './transport/store-transport.ts';
import { connectTransactions } from './txn/connect.ts';
import { METHOD_ROLES } from './service/calls.ts';
import { readSavedAccess, StoreAccess } from './access/store-access.ts';
import type { AccessTable } from '../meta/access.ts';
import { FLOOR_LEVEL } from '../meta/feature-level.ts';
import { refuseOldProcesses } from './old-processes.ts';
import { Ballast } from './ballast.ts';
import { hasStoreTwin, isCopiedStore, TwinError } from './twins.ts';

/** Version told to clients; they only compare it with old releases of TiKV. */
const PROTOCOL_VERSION = '8.5.0';
/** A store that knows the other stores waits only this long for the placement service, then starts without it. */
const PD_WAIT_MS = 3_000;
/** How long running unary calls may take when the port is closed. */
const CLOSE_GRACE_MS = 500;

export interface StoreOptions {
  readonly env: Env;
  readonly config: StoreProcessConfig;
  /** Where settings come from, for the status page. */
  readonly origins?: LoadedConfig<StoreProcessConfig>['origins'];
  /** Of the program, for whoever asks. */
  readonly version?: string;
  /** Those of the process, to which the store adds its own. */
  readonly metrics?: Metrics;
  /** The id of a new store, if the caller has already taken one from PD. */
  readonly reservedId?: number | undefined;
  /** Loses the messages from other stores for which it returns true. Only test clusters set it. */
  readonly dropsMessage?: (message: PeerMessage) => boolean;
  /** Gives up waiting for the placement service. */
  readonly signal?: AbortSignal;
  /** The store cannot go on although its data is sound; the owner of the process stops it. */
  readonly onFatal: (error: AppError) => void;
}

export interface StoreProcess {
  /** `host:port` others dial. */
  readonly address: string;
  /** `host:port` of the status pages; undefined if they are off. */
  readonly statusAddress: string | undefined;
  readonly storeId: number;
  readonly clusterId: bigint;
  /** `graceful` moves leaders away first. Idempotent; a later call may turn a graceful stop into a quick one. */
  close(options: { readonly graceful: boolean }): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** The listen address cannot be used. */
export class ListenError extends AppError {
  constructor(address: string, cause: unknown) {
    super('Listen', `cannot listen on ${address}: ${cause instanceof Error ? cause.message : String(cause)}`, {
      hint: 'stop the process that uses the address, or choose another one with --addr',
      cause,
    });
  }
}

/** For a browser on the port of calls. */
const storePage = (statusAddr: string): Page =>
  textPage(
    `This is a store of a braid cluster. This port serves gRPC; ${statusAddr === '' ? 'its status pages are disabled (--status-addr)' : `its status pages are at ${statusAddr}`}.`,
    404,
  );

/**
 * Resolves when the store serves.
 * @throws ConfigError, UnavailableError (no placement service), DirectoryClusterMismatchError, DataDirError,
 *   EngineOpenError, ListenError, StatusListenError, StoreRemovedError, StoreRolledBackError,
 *   PlacementRefusedError
 */
export async function startStore(given: StoreOptions): Promise<StoreProcess> {
  const { env, origins } = given;
  const config =
    origins === undefined
      ? given.config
      : withRegionSizes({ config: given.config, origins }, await diskBytesAt(given.config.server.dataDir));
  const options = { ...given, config };
  const startSeconds = Math.floor(env.clock.wallMs() / 1000);
  const pd = new StorePd({ env, endpoints: config.server.pd.map(stripScheme), version: options.version ?? '' });
  const guard = new DamageGuard({ env, config, pd, startSeconds });
  const closers = new AsyncDisposableStack();
  closers.defer(() => pd.close());
  try {
    return await open(options, { closers, pd, guard, startSeconds });
  } catch (cause) {
    await guard.fence(cause);
    await closers.disposeAsync();
    throw cause;
  }
}

/** What a start needs even if it fails. */
interface Start {
  /** It closes the parts in the reverse order of their opening. */
  readonly closers: AsyncDisposableStack;
  readonly pd: StorePd;
  readonly guard: DamageGuard;
  readonly startSeconds: number;
}

/** A store needs the placement service to join its cluster, but not to restart. */
async function connectIfPossible(
  pd: StorePd,
  { config: { server, tls }, env, signal }: StoreOptions,
): Promise<{
  readonly saved: SavedStores | undefined;
  readonly access: AccessTable | undefined;
  readonly isPdDown: boolean;
}> {
  // `openDataDir` reports a directory that cannot be used.
  const ident = await readIdentFile(server.dataDir).catch(() => undefined);
  let saved = ident && (await readSavedStores(server.dataDir, ident));
  const access = ident && (await readSavedAccess(server.dataDir, ident.clusterId));
  const mayBeOld = saved === undefined || saved.featureLevel < FLOOR_LEVEL;
  // Without its list of revoked certificates, the store would accept them.
  const needsPd = saved === undefined || (tls.cert !== '' && access === undefined);
  if (ident !== undefined && saved !== undefined) {
    const self = { id: ident.storeId, address: server.advertiseAddr || server.addr };
    const members = rememberedMembers(saved, server.pd.map(stripScheme), self);
    if (saved.pdMembers !== undefined) {
      pd.remember(ident.clusterId, members);
    }
    if (members.length === 0 && (await isCopiedStore(env.net, ident.clusterId, self, saved.stores))) {
      // The saved addresses lead to the original's stores.
      saved = { ...saved, stores: saved.stores.filter(({ id, state }) => id === self.id || state === 'tombstone') };
    }
  }
  try {
    await pd.connect(needsPd ? server.startTimeoutMs : Math.min(server.startTimeoutMs, PD_WAIT_MS), signal);
    if (mayBeOld) {
      await refuseOldProcesses(env.net, pd.members, (await pd.isBootstrapped()) ? await pd.listStores() : []);
    }
    return { saved, access, isPdDown: false };
  } catch (cause) {
    if (ident === undefined || needsPd || !isUnreachable(cause) || signal?.aborted === true) {
      throw cause;
    }
    if (mayBeOld) {
      await refuseOldProcesses(env.net, server.pd.map(stripScheme), saved?.stores ?? []);
    }
    // Members without a leader have already told their cluster, and `openDataDir` compares it.
    if (pd.clusterId === 0n) {
      pd.assumeCluster(ident.clusterId);
    }
    return { saved, access, isPdDown: true };
  }
}

async function open(options: StoreOptions, { closers, pd, guard, startSeconds }: Start): Promise<StoreProcess> {
  const { env, config } = options;
  const { server } = config;
  const { clock } = env;
  const { saved, access: savedAccess, isPdDown } = await connectIfPossible(pd, options);

  const ballast = new Ballast({
    dataDir: server.dataDir,
    bytesMax: config.storage.ballastMaxBytes,
    engines: guard,
    log: env.log,
  });
  closers.defer(() => ballast.close());
  const directory = { path: server.dataDir, engines: ballast, pd, log: env.log };
  const { engine, ident } = await openDataDir({ ...directory, reservedId: options.reservedId });
  // Undefined until the first part serves: a disk that fails before ends the process.
  const living: { life?: StoreLife<StorePart> } = {};
  closers.defer(() => (living.life?.store ?? { release: () => engine.close() }).release());
  const identity: StoreIdentity = { clusterId: String(ident.clusterId), storeId: ident.storeId };
  const log = env.log.child({ store: ident.storeId });
  const storeEnv: Env = { ...env, log };

  const access = new StoreAccess({
    env: storeEnv,
    pd,
    dataDir: server.dataDir,
    storeId: ident.storeId,
    saved: savedAccess,
  });
  closers.defer(() => access.close());
  const hasTls = config.tls.cert !== '';
  if (hasTls && !isPdDown) {
    await access.report().catch((cause: unknown) => {
      if (savedAccess === undefined) {
        throw cause;
      }
    });
  }

  const deferred = new DeferredServices(`store ${ident.storeId} is starting`);
  const methods = [
    ...Object.values(tikvMethods),
    ...Object.values(dataMethods),
    ...Object.values(changesMethods),
    ...Object.values(peerMethods),
    ...Object.values(barrierMethods),
    ...Object.values(healthMethods),
    ...Object.values(processMethods),
  ];
  const table = deferred.table(methods);
  let listener: Listener;
  try {
    listener = await env.net.listen(server.addr, {
      ...table,
      roles: METHOD_ROLES,
      uploadBytesMax: callerLimits(server.memoryBudgetBytes).requestBytes,
      gate: access.gate,
      pages: () => storePage(server.statusAddr),
    });
  } catch (cause) {
    throw new ListenError(server.addr, cause);
  }
  closers.defer(() => listener.close(CLOSE_GRACE_MS));
  const address = server.advertiseAddr === '' ? listener.address : server.advertiseAddr;

  // The status port is bound before anybody learns its address, and answers as soon as there is something to say.
  const pages: { routes: StatusRoutes } = { routes: {} };
  const status =
    server.statusAddr === ''
      ? undefined
      : await startStatusServer(
          server.statusAddr,
          statusRoutes(() => pages.routes, config.tls.ca !== '' || server.statusProbesOnly),
          [address, ...server.allowedHosts],
        );
  if (status !== undefined) {
    closers.defer(() => status.close());
  }

  const self: Store = {
    id: brandStoreId(ident.storeId),
    address,
    statusAddress: status?.address ?? '',
    state: 'up',
    labels: server.labels.map(parseLabel).filter((label) => label !== undefined),
    version: PROTOCOL_VERSION,
    startTimestamp: startSeconds,
  };
  const cluster = new ClusterView(clock, saved?.featureLevel);
  const introductions = new Introductions(env, identity);
  closers.defer(() => introductions.close());
  const announcer: Announcer = new Announcer({
    env: storeEnv,
    pd,
    store: self,
    savedStores: saved?.stores ?? [],
    hasTwinAt: (previous) => hasStoreTwin(env.net, pd, self, previous),
    hasJoined: saved !== undefined,
    onAnnounced: async () => {
      await stores.refresh();
      introductions.send(stores.all, announcer.introduction, cluster.featureLevel);
    },
    onRefused: (error) => void guard.fence(error).then(() => endWith(error, options)),
  });
  const stores = new KnownStores({
    dataDir: server.dataDir,
    ident,
    saved,
    pd,
    pdEndpoints: server.pd.map(stripScheme),
    hasTwin: (claim, previous) => hasStoreTwin(env.net, pd, claim, previous),
    onOwnRecord: (record) => announcer.checkRecord(record),
    featureLevel: () => cluster.featureLevel,
    maySave: () => announcer.hasJoined && living.life?.isServing !== false,
    log,
  });
  closers.defer(() => stores.close());
  closers.defer(() => announcer.stop());
  const metrics = options.metrics ?? new Metrics();
  const requestMetrics = new RequestMetrics(metrics);
  const txnMetrics = new TransactionMetrics(metrics);
  const callers = new Callers(clock, callerLimits(server.memoryBudgetBytes));
  const startUnixMs = clock.wallMs();
  const txn = connectTransactions(env, pd, config.server.pd.map(stripScheme), ident.clusterId);
  closers.defer(() => txn.close());
  const openPart = (database: Engine): Promise<StorePart> =>
    StorePart.open({
      env: storeEnv,
      config,
      engine: database,
      identity,
      self,
      pd,
      txn,
      stores,
      announcer,
      cluster,
      callers,
      deletions: access.deletions,
      metrics: requestMetrics,
      txnMetrics,
      outlives: () => living.life !== undefined && config.storage.onFailure === 'reopen',
      onFailure: (failed, reason) => living.life?.fail(failed, reason),
      onDamage: (reason, cause) => {
        void living.life?.stop();
        void guard.fence(cause).then(() => env.abort('storage', reason, cause));
      },
    });
  const first = await openPart(engine);
  const part = (): StorePart => living.life?.store ?? first;
  closers.defer(() => part().close());
  pd.onStep = (step) => part().store.onStep(step);
  pd.onRemoved = () => options.onFatal(new StoreRemovedError(ident.storeId));

  const tikv = new CallService({
    calls: () => part().calls,
    clock,
    ownAddresses: [address, listener.address],
    gate: access.gate,
  });
  const health = new HealthService();
  health.announce(table);
  /** Streams of clients and other stores outlive a part; whatever else asks for data gets the part that serves now. */
  const serve = (served: StorePart): void => {
    const services = new ServiceBuilder();
    tikv.addTo(services);
    served.streams.addTo(services);
    addBarrierService(services, identity, served.store);
    health.addTo(services, () => served.calls.writeToken());
    addProcessService(
      services,
      processFacts('store', { version: options.version ?? '', config, origins: options.origins }),
      env,
      metrics,
    );
    services.unary(processMethods.getInventory, async () => {
      const known = { stores: stores.all, featureLevel: cluster.featureLevel };
      return toWireInventory({
        ...(await readInventory(part().engine, ident, known, cluster.passedMs())),
        access: access.table.entries,
      });
    });
    services.unary(processMethods.getLoad, () =>
      storeLoad(metrics, { storeId: ident.storeId, startUnixMs, monotonicMs: clock.monoMs() }),
    );
    services.unary(processMethods.getMerge, (attempt) => part().store.mergeReport(attempt));
    services.unary(processMethods.getCallers, () => reportCallers(callers));
    services.unary(processMethods.getIdentity, () => ({
      ...identity,
      memberId: 0,
      address,
      startTimestamp: startSeconds,
      pdMembers: [...pd.members],
    }));
    addPeerService(services, {
      admit: (id, introduction) => stores.admit(id, introduction),
      env: storeEnv,
      self: identity,
      target: {
        receive: (message) => {
          if (options.dropsMessage?.(message) !== true) {
            part().store.receive(message);
          }
        },
        receiveSnapshot: (message, sizeBytes) => part().store.receiveSnapshot(message, sizeBytes),
        snapshotObstacle: (region, peerId) => part().store.snapshotObstacle(region, peerId),
        snapshotReceived: (message, staged) => part().store.snapshotReceived(message, staged),
      },
    });
    deferred.open(services.build());
  };
  serve(first);

  const isAnnounced = await announcer.announce(engine, isPdDown);
  const fault = (): StorageFault | undefined => living.life?.fault;
  const heartbeats = new StoreHeartbeats({
    env: storeEnv,
    config,
    part,
    life: () => living.life,
    ballast,
    cluster,
    pd,
    startSeconds,
    isMaxSizeGiven: (options.origins?.get('raftstore.region-max-size') ?? 'default') !== 'default',
  });
  closers.defer(() => heartbeats.stop());
  // What has expired, and what may be written, is known before the first request.
  if (isAnnounced) {
    await heartbeats.send();
  }
  living.life = new StoreLife(
    {
      env: storeEnv,
      open: async () => {
        await part().close();
        const opened = await reopenDataDir(directory, ident, part().engine.lastWrite);
        const next = await openPart(opened.engine);
        try {
          await announcer.announce(opened.engine);
        } catch (cause) {
          await next.close();
          await next.release();
          throw cause;
        }
        return next;
      },
      mayPass,
      onServing: (next) => {
        serve(next);
        next.start(guard);
      },
      onEnd: (error) => void guard.fence(error).then(() => endWith(error, options)),
      onChange: () => {
        health.isServing = living.life?.isServing === true && !heartbeats.isStopping;
        void heartbeats.send();
      },
    },
    first,
  );
  first.start(guard);
  pd.onConnected = () => void heartbeats.send();
  pd.start(ident.storeId);
  heartbeats.start();
  if (hasTls) {
    void access.run();
  }
  stores.start(clock, config.raftstore.storeHeartbeatMs);
  const { origins } = options;
  const source = { clock, config, origins, identity, self, part, fault, tikv, health, heartbeats, metrics, pd };
  addStoreMetrics({ ...source, lastReport: () => heartbeats.last });
  addMaintenanceMetrics(metrics, () => part().store, living.life.counts);
  pages.routes = routesOf(source);
  health.isServing = true;
  log.info({ address, statusAddress: status?.address, regions: first.store.regionCount() }, 'the store is ready');

  const stopping = new AbortController();
  const closeOnce = async (graceful: boolean): Promise<void> => {
    const startMs = clock.monoMs();
    health.isServing = false;
    heartbeats.isStopping = true;
    if (graceful && server.gracefulStopMs > 0) {
      const { engine: current } = part();
      current.prepareRestart?.().catch((cause: unknown) => log.debug({ cause }, 'the memtable was not flushed'));
      await heartbeats.send();
      await handOver(storeEnv, part().store, requestMetrics, server.gracefulStopMs, stopping.signal);
    }
    heartbeats.stop();
    await living.life?.stop();
    // Requests still waiting are answered before their streams end.
    await part().store.stop();
    tikv.endStreams();
    part().streams.end();
    health.endWatches();
    await closers.disposeAsync();
    log.info({ tookMs: Math.round(clock.monoMs() - startMs) }, 'the store has stopped');
  };
  let closing: Promise<void> | undefined;
  const close = ({ graceful }: { readonly graceful: boolean }): Promise<void> => {
    if (!graceful) {
      stopping.abort(new Error('stopping immediately'));
    }
    closing ??= unlessDiskHangs(storeEnv, () => part().engine, closeOnce(graceful));
    return closing;
  };
  return {
    address,
    statusAddress: status?.address,
    storeId: ident.storeId,
    clusterId: ident.clusterId,
    close,
    [Symbol.asyncDispose]: () => close({ graceful: false }),
  };
}

/** A database that is damaged, of somebody else, or of a store that must not come back: no later attempt finds another one. */
const mayPass = (error: unknown): boolean =>
  !(
    isDamage(error) ||
    error instanceof InvariantError ||
    error instanceof TwinError ||
    error instanceof StoreRemovedError ||
    error instanceof StoreRolledBackError ||
    error instanceof DirectoryClusterMismatchError ||
    ((error instanceof DataDirError || error instanceof EngineOpenError) && !error.retryable)
  );

/** The process ends as it would if it had been started now, and at once if the program or the disk leaves it no choice. */
function endWith(error: unknown, { env, onFatal }: StoreOptions): void {
  if (error instanceof AppError) {
    onFatal(error);
  } else {
    env.abort(error instanceof InvariantError ? 'bug' : 'storage', String(error), error);
  }
}
