/** pdpb.PD: cluster identity, stores, routing, splits, operators. Timestamps and safe points have files of their own. */
import { copyBytes, utf8 } from '../../base/bytes.ts';
import { toRegionId, toStoreId } from '../../codec/meta-wire.ts';
import { toWireCluster, toWireSplitIds, toWireStats } from '../../codec/pd-wire.ts';
import type { ServerCall } from '../../env/net.ts';
import { RpcError, RpcStatus } from '../../env/net.ts';
import { NodeState } from '../../gen/metapb.ts';
import {
  ErrorType,
  type GetOperatorResponse,
  OperatorStatus,
  type ResponseHeader,
  SplitReason,
  type StoreHeartbeatResponse,
} from '../../gen/pdpb.ts';
import type { StoreHeartbeat } from '../../meta/heartbeat.ts';
import type { SplitCause } from '../../pd/schedule/coordinator.ts';
import type { Operator } from '../../pd/schedule/operator/operator.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import { placementMethods } from '../../rpc/services/placement.ts';
import { levelOf, startsOf, STORE_STARTS } from '../transport/identity.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { addRoutingCalls } from './routing-calls.ts';
import { scatterRegions, splitRegions } from './split-calls.ts';
import { regionOf, statsOf, storeOf, storeReportOf, storeToWire } from './wire.ts';
import { leaderTargets, storesToProbe } from '../../pd/cluster/health-orders.ts';
import { UNREACHABLE_METADATA } from '../../rpc/client-id.ts';
import { awaitedReplicas } from '../../pd/stores/replacement.ts';
import { isToBeClosed } from '../../pd/stores/store-pause.ts';
import { isLowOnSpace, type StoreInfo } from '../../pd/cluster/store-info.ts';

const SPLIT_CAUSES: ReadonlyMap<SplitReason, SplitCause> = new Map([
  [SplitReason.ADMIN, 'admin'],
  [SplitReason.SIZE, 'size'],
  [SplitReason.LOAD, 'load'],
]);

/** Version stores and clients see; clients only compare it with old releases of TiKV. */
const CLUSTER_VERSION = '8.5.0';

export function addPdService(builder: LeaderServiceBuilder, context: ServiceContext): void {
  addClientCalls(builder, context);
  addClusterCalls(builder, context);
  addStoreCalls(builder, context);
  addSplitCalls(builder, context);
}

/** The calls that both ports serve. Those that only stores make are left out. */
export function addClientCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  addLookups(builder, context);
  addRoutingCalls(builder, context);
  addRequestedSplits(builder, context);
  addOperatorCalls(builder, context);
}

function addLookups(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder
    .checked(pdMethods.isBootstrapped, () => ({ header: context.header(), bootstrapped: node.isBootstrapped }))
    .checked(pdMethods.getClusterConfig, () => ({
      header: context.notBootstrapped() ?? context.header(),
      cluster: { id: String(node.clusterId), maxPeerCount: node.placement.cluster.config.maxReplicas },
    }))
    .checked(pdMethods.getStore, (request, call) => {
      const info = node.placement.cluster.store(toStoreId(request.storeId));
      if (info === undefined) {
        // Old clients ignore the header's error and retry an answer without a store for 20 s, so the call itself fails.
        throw new RpcError(RpcStatus.UNKNOWN, `invalid store ID ${request.storeId}, not found`);
      }
      if (isOfOriginal(context, info)) {
        throw new RpcError(
          RpcStatus.UNAVAILABLE,
          `store ${request.storeId} has not started in this copy of the cluster`,
        );
      }
      if (call.metadata[UNREACHABLE_METADATA] !== undefined) {
        node.placement.cluster.noteComplaint(info, call.peer, context.clock.monoMs());
      }
      return {
        header: context.header(),
        store: storeToWire(info),
        stats: info.stats === undefined ? undefined : toWireStats(info.stats),
      };
    })
    .checked(pdMethods.getAllStores, (request) => {
      const stores = node.placement.cluster
        .stores()
        .filter((info) => !isOfOriginal(context, info))
        .filter((info) => !request.excludeTombstoneStores || info.record.store.state !== 'tombstone');
      return { header: context.notBootstrapped() ?? context.header(), stores: stores.map(storeToWire) };
    });
}

/** Until the recorded process reports to a copy of PD, its address would lead clients into the original cluster. */
const isOfOriginal = ({ member }: ServiceContext, { record, stats }: StoreInfo): boolean =>
  member.isCopy && stats?.startTimeSeconds !== record.store.startTimestamp && record.store.state !== 'tombstone';

function addClusterCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder
    .checked(pdMethods.bootstrap, async (request) => {
      const refusal = await node.stores.bootstrap(storeOf(request.store), regionOf(request.region));
      return { header: refusal === undefined ? context.header() : context.refusal(refusal) };
    })
    .checked(pdMethods.allocID, async (request) => {
      const count = Math.max(1, request.count);
      const first = await node.ids.allocate(count);
      return first.type === 'refused'
        ? { header: context.refusal(first.refusal), id: 0, count: 0 }
        : { header: context.header(), id: first.value + count - 1, count };
    })
    .checked(pdMethods.putClusterConfig, async (request, call) => {
      const refusal = await node.controls.setMaxReplicas(
        request.cluster?.maxPeerCount ?? 0,
        call.caller && authorOf(undefined, call),
      );
      return { header: refusal === undefined ? context.header() : context.refusal(refusal) };
    });
}

function addStoreCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder
    .checked(pdMethods.putStore, async (request, call) => {
      const refusal = await node.stores.putStore(
        storeOf(request.store),
        startsOf(call.metadata[STORE_STARTS]),
        levelOf(call),
        context.watchCaller(call),
      );
      return { header: refusal === undefined ? context.header() : context.refusal(refusal) };
    })
    .checked(pdMethods.storeHeartbeat, (request) => onStoreHeartbeat(context, statsOf(request.stats)))
    .unary(placementMethods.reportStore, async (report, call) => {
      context.check(report.heartbeat?.header, call);
      const stats = storeReportOf(report);
      const heartbeat = onStoreHeartbeat(context, stats);
      if (heartbeat.header?.error === undefined && report.memberRoundTrips !== undefined) {
        node.distances.note(stats.storeId, report.memberRoundTrips.members, context.clock.monoMs());
      }
      const cluster = await node.processes.report();
      const walk = heartbeat.header?.error === undefined ? await node.walks.orderFor(stats) : undefined;
      node.requireLead();
      const health = node.placement.cluster.health.get(stats.storeId);
      const info = node.placement.cluster.store(stats.storeId);
      return {
        heartbeat,
        eviction: health?.isEvicted === true ? health.evidence : undefined,
        collection: walk && {
          ...walk,
          safePoint: String(walk.safePoint),
          outcomeSafePoint: String(walk.outcomeSafePoint),
        },
        retireRedirects: [...node.placement.redirects.toRetireOn(stats.storeId)],
        keepRedirects: { regionIds: [...node.placement.redirects.toKeepOn(stats.storeId)] },
        cluster: toWireCluster({ ...cluster, history: node.streams.ordersFor(stats) }),
        fullStores: node.placement.cluster
          .stores()
          .flatMap((one) => (one.stats?.isFull === true ? [one.record.store.id] : [])),
        allowances: node.placement.cluster
          .stores()
          .flatMap(({ record: { store }, stats: reported }) =>
            reported?.allowanceBytes === undefined || store.state === 'tombstone'
              ? []
              : [{ storeId: store.id, bytes: reported.allowanceBytes }],
          ),
        awaitedReplicas: awaitedReplicas(node.placement.cluster, stats.storeId) || undefined,
        storesToProbe: storesToProbe(node.placement.cluster, stats.storeId, context.clock.monoMs()),
        leaderTargets: leaderTargets(node.placement.cluster, stats.storeId),
        isLowOnSpace: (info && isLowOnSpace(info, node.placement.cluster.config)) || undefined,
        isDraining: info?.record.store.state === 'offline' || undefined,
        closeStorage: isToBeClosed(node.placement.cluster, stats.storeId),
      };
    });
}

function onStoreHeartbeat(context: ServiceContext, stats: StoreHeartbeat): StoreHeartbeatResponse {
  const { node } = context;
  const missing = context.notBootstrapped();
  const refusal = missing === undefined ? node.stores.onStoreHeartbeat(stats) : undefined;
  const info = node.placement.cluster.store(stats.storeId);
  return {
    header: missing ?? (refusal === undefined ? context.header() : context.refusal(refusal)),
    clusterVersion: CLUSTER_VERSION,
    state: info === undefined ? NodeState.Serving : storeToWire(info).nodeState,
  };
}

function addSplitCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { node } = context;
  builder
    .checked(pdMethods.askBatchSplit, async (request) => {
      const ids = await node.splits.askBatchSplit(
        regionOf(request.region),
        request.splitCount,
        SPLIT_CAUSES.get(request.reason),
        request.splitKeys.map(copyBytes),
      );
      return ids.type === 'refused'
        ? { header: context.refusal(ids.refusal), ids: [] }
        : { header: context.header(), ids: ids.value.map(toWireSplitIds) };
    })
    .checked(pdMethods.askSplit, async (request) => {
      const ids = await node.splits.askBatchSplit(regionOf(request.region), 1);
      if (ids.type === 'refused') {
        return { header: context.refusal(ids.refusal), newRegionId: 0, newPeerIds: [] };
      }
      const [id] = ids.value;
      return { header: context.header(), newRegionId: id?.newRegionId ?? 0, newPeerIds: [...(id?.newPeerIds ?? [])] };
    })
    .checked(pdMethods.reportBatchSplit, (request) => {
      node.onSplitReport(request.regions.map((region) => regionOf(region)));
      return { header: context.header() };
    })
    .checked(pdMethods.reportSplit, (request) => {
      node.onSplitReport([regionOf(request.left), regionOf(request.right)]);
      return { header: context.header() };
    });
}

function addRequestedSplits(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const split = (keys: readonly Uint8Array[], call: ServerCall): ReturnType<typeof splitRegions> =>
    splitRegions(context, keys.map(context.keys.keyOf), waitBudgetMs(call), context.watchCaller(call));
  builder
    .checked(pdMethods.splitRegions, async (request, call) => {
      const result = await split(request.splitKeys, call);
      return { header: context.header(), finishedPercentage: result.percentage, regionsId: result.newRegions };
    })
    .checked(pdMethods.scatterRegion, (request) => {
      const single = request.regionId === 0 ? (request.region?.id ?? 0) : request.regionId;
      const ids = request.regionsId.length > 0 ? request.regionsId : [single];
      const failed = scatterRegions(context, ids, request.group);
      return {
        header: context.header(),
        finishedPercentage: percentage(ids.length - failed.length, ids.length),
        failedRegionsId: failed,
      };
    })
    .checked(pdMethods.splitAndScatterRegions, async (request, call) => {
      const result = await split(request.splitKeys, call);
      const failed = scatterRegions(context, result.newRegions, request.group);
      return {
        header: context.header(),
        splitFinishedPercentage: result.percentage,
        scatterFinishedPercentage: percentage(result.newRegions.length - failed.length, result.newRegions.length),
        regionsId: result.newRegions,
      };
    });
}

/** Longest time a call may wait for operators, and the part of the caller's deadline that is left for the way back. */
const WAIT_MAX_MS = 60_000;
const REPLY_MARGIN = 0.9;

const waitBudgetMs = (call: ServerCall): number =>
  Math.max(1, Math.min(WAIT_MAX_MS, (call.timeoutMs ?? WAIT_MAX_MS) * REPLY_MARGIN));

const percentage = (done: number, of: number): number => (of === 0 ? 100 : Math.floor((done * 100) / of));

function addOperatorCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  builder.checked(pdMethods.getOperator, (request): GetOperatorResponse => {
    const { controller } = context.node.placement;
    const id = toRegionId(request.regionId);
    const operator = controller.runningOn(id) ?? controller.history().find((ended) => ended.regionId === id);
    return operator === undefined
      ? operatorReply(context.errorHeader(ErrorType.REGION_NOT_FOUND, `region ${id} has no operator`), id, undefined)
      : operatorReply(context.header(), id, operator);
  });
}

function operatorReply(header: ResponseHeader, id: number, operator: Operator | undefined): GetOperatorResponse {
  return {
    header,
    regionId: id,
    desc: utf8(operator?.maker ?? ''),
    kind: utf8(operator?.kinds.join(',') ?? ''),
    status: operator === undefined ? OperatorStatus.CANCEL : STATUSES[operator.status],
  };
}

const STATUSES: Readonly<Record<Operator['status'], OperatorStatus>> = {
  created: OperatorStatus.RUNNING,
  started: OperatorStatus.RUNNING,
  success: OperatorStatus.SUCCESS,
  replaced: OperatorStatus.REPLACE,
  timeout: OperatorStatus.TIMEOUT,
  expired: OperatorStatus.TIMEOUT,
  canceled: OperatorStatus.CANCEL,
};
