/** What a store tells people and their monitoring about itself: its status pages. */
import { escapeKey } from '../base/bytes.ts';
import type { Clock } from '../env/clock.ts';
import type { Store } from '../meta/region.ts';
import type { StorageFault } from '../store/life.ts';
import type { RegionStatus } from '../store/raft-store.ts';
import type { LoadedConfig } from './config.ts';
import type { Metrics } from './metrics.ts';
import type { StorePd } from './pd-client.ts';
import type { HealthService } from './service/health-service.ts';
import type { StoreIdentity } from './service/request-context.ts';
import type { CallService } from './service/call-service.ts';
import { SETTINGS, settingName, type StoreProcessConfig } from './settings.ts';
import { isProbe, jsonPage, type StatusRoutes } from './status-server.ts';
import type { StorePart } from './store-part.ts';
import { withoutPemText } from '../base/credentials.ts';

export interface StatusSource {
  readonly clock: Clock;
  readonly config: StoreProcessConfig;
  readonly origins: LoadedConfig<StoreProcessConfig>['origins'] | undefined;
  readonly identity: StoreIdentity;
  readonly self: Store;
  /** The store that serves, or served last. */
  readonly part: () => Pick<StorePart, 'store' | 'transport' | 'streams' | 'failure' | 'catchUp'>;
  readonly fault: () => StorageFault | undefined;
  readonly heartbeats: { readonly awaitedReplicas: number };
  readonly tikv: CallService;
  readonly health: HealthService;
  readonly metrics: Metrics;
  readonly pd: StorePd;
}

const STATUS_PATHS = ['/status', '/config', '/regions', '/regions/', '/metrics', '/livez', '/readyz'] as const;

/** Paths exist from the start; pages come when the store has opened. */
export function statusRoutes(current: () => StatusRoutes, isProbesOnly: boolean = false): StatusRoutes {
  const entries = STATUS_PATHS.filter((path) => !isProbesOnly || isProbe(path)).map((path) => [
    path,
    (rest: string, query: URLSearchParams) => {
      const page = current()[path];
      if (page !== undefined) {
        return page(rest, query);
      }
      return path === '/livez' ? jsonPage({ live: true }) : jsonPage({ error: 'the store is starting' }, 503);
    },
  ]);
  return Object.fromEntries(entries) as StatusRoutes;
}

const regionJson = (status: RegionStatus): unknown => ({
  id: status.region.id,
  startKey: escapeKey(status.region.range.start),
  endKey: status.region.range.end.length === 0 ? '+inf' : escapeKey(status.region.range.end),
  epoch: status.region.epoch,
  peers: status.region.peers,
  peerId: status.peerId,
  role: status.role,
  state: status.state,
  term: status.term,
  leaderPeerId: status.leaderPeerId,
  appliedIndex: status.appliedIndex,
  commitIndex: status.commitIndex,
  firstIndex: status.firstIndex,
  lastIndex: status.lastIndex,
  approximateSizeBytes: status.approximateSizeBytes,
  approximateKeys: status.approximateKeys,
  fence: status.fence ?? null,
  consistency:
    status.check === undefined
      ? null
      : {
          index: status.check.index,
          at: new Date(status.check.wallMs).toISOString(),
          result: status.check.result,
          divergentPeers: status.check.divergent,
        },
});

const isoOrNull = (unixMs: number | undefined): string | null =>
  unixMs === undefined ? null : new Date(unixMs).toISOString();

export function routesOf(source: StatusSource): StatusRoutes {
  const { config, origins, identity, self, part, tikv, health, metrics, pd } = source;
  return {
    '/status': () => {
      const { store, transport } = part();
      return jsonPage({
        role: 'store',
        storeId: identity.storeId,
        clusterId: identity.clusterId,
        address: self.address,
        version: self.version,
        labels: self.labels,
        startedAt: new Date(self.startTimestamp * 1000).toISOString(),
        serving: health.isServing,
        storageError: faultJson(source),
        reporting: pd.isStreaming,
        // Null until the placement service has told it: nothing expires here before that.
        clusterTime: isoOrNull(store.cluster.nowMs()),
        featureLevel: store.cluster.featureLevel,
        regions: store.regionCount(),
        leaders: store.leaderCount(),
        snapshots: { sending: transport.sendingSnapshots, ...store.load() },
        links: transport.stats(),
        redirects: { ...store.counters.redirects, regions: store.redirectedRegions() },
        clientStreams: tikv.streamCount,
      });
    },
    // The first member is what test suites of TiKV clients look for.
    '/config': () =>
      jsonPage({
        storage: { 'api-version': 1, 'enable-ttl': config.storage.enableTtl },
        settings: settingsJson(config, origins),
      }),
    '/regions': () => noRegions(source) ?? jsonPage(part().store.status().map(regionJson)),
    '/regions/': (rest) => {
      const refusal = noRegions(source);
      if (refusal !== undefined) {
        return refusal;
      }
      const found = part()
        .store.status()
        .find((status) => String(status.region.id) === rest);
      return found === undefined
        ? jsonPage({ error: `no region ${rest} on this store` }, 404)
        : jsonPage(regionJson(found));
    },
    '/metrics': () => metrics.page(source.clock.monoMs()),
    '/livez': () => jsonPage({ live: true }),
    '/readyz': () => {
      const { failure, catchUp } = part();
      if (!health.isServing) {
        return jsonPage(
          { ready: false, reason: source.fault() === undefined ? (failure ?? 'stopping') : 'storage error' },
          503,
        );
      }
      if (part().store.diskStall !== undefined) {
        return jsonPage({ ready: false, reason: 'disk stalled' }, 503);
      }
      const { awaitedReplicas } = source.heartbeats;
      if (awaitedReplicas > 0) {
        return jsonPage({ ready: false, reason: 'replacing a lost store', awaitedReplicas }, 503);
      }
      const { laggingReplicas } = catchUp;
      return laggingReplicas === 0
        ? jsonPage({ ready: true })
        : jsonPage({ ready: false, reason: 'catching up', laggingReplicas }, 503);
    },
  };
}

/** What replicas were doing when the disk failed says nothing about now. */
const noRegions = ({ fault }: StatusSource): ReturnType<typeof jsonPage> | undefined =>
  fault() === undefined ? undefined : jsonPage({ error: 'the store cannot use its disk' }, 503);

function faultJson({ fault, part, clock }: StatusSource): unknown {
  const stall = part().store.diskStall;
  const found = fault() ?? (stall && { ...stall, attempts: 0 });
  return found === undefined
    ? null
    : {
        reason: found.reason,
        since: new Date(clock.wallMs() - (clock.monoMs() - found.sinceMs)).toISOString(),
        attempts: found.attempts,
      };
}

function settingsJson(config: StoreProcessConfig, origins: StatusSource['origins']): Record<string, unknown> {
  const sections = config as unknown as Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  return Object.fromEntries(
    SETTINGS.store.map((setting) => [
      settingName(setting),
      {
        value: withoutPemText(sections[setting.section]?.[setting.property]),
        origin: origins?.get(settingName(setting)) ?? 'default',
      },
    ]),
  );
}
