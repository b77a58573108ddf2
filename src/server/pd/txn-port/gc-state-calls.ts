/**
 * The safe point calls of newer TiKV clients. TiKV has one safe point for new transactions and another for old values, because
 * its clients resolve locks between moving the two. braid resolves them itself, so both calls move its one safe point.
 */
import { RpcError, RpcStatus, type ServerCall } from '../../../env/net.ts';
import type {
  AdvanceSafePointRequest,
  AdvanceSafePointResponse,
  GCBarrierInfo,
  GetGCStateRequest,
} from '../../../gen/pdpb.ts';
import type { ServiceBuilder } from '../../../rpc/service-builder.ts';
import { pdMethods } from '../../../rpc/services/pd.ts';
import type { ServiceContext } from '../context.ts';
import { storedName, updateService, isVisible } from '../service-safe-points.ts';

const NO_KEYSPACE = 0xffff_ffff;

export function addGcStateCalls(builder: ServiceBuilder, context: ServiceContext): void {
  const { safePoints } = context.node;
  const check = ({ header, keyspaceScope }: GetGCStateRequest, call: ServerCall): void => {
    context.check(header, call);
    if ((keyspaceScope?.keyspaceId ?? NO_KEYSPACE) !== NO_KEYSPACE) {
      throw new RpcError(RpcStatus.INVALID_ARGUMENT, 'braid has no keyspaces, so it has no safe point for one');
    }
  };
  const barriers = (): GCBarrierInfo[] =>
    safePoints.services.map(({ serviceId, safePoint, expiresAtSeconds }) => ({
      barrierId: serviceId,
      barrierTs: String(safePoint),
      ttlSeconds: String(expiresAtSeconds - safePoints.nowSeconds),
    }));
  const advance = async (request: AdvanceSafePointRequest, call: ServerCall): Promise<AdvanceSafePointResponse> => {
    check(request, call);
    const before = safePoints.gcSafePoint;
    const target = BigInt(request.target);
    const after = await safePoints.advanceGcSafePoint(target, context.watchCaller(call));
    const [lowest] = safePoints.services;
    const blocker =
      lowest?.safePoint === after ? `the barrier ${JSON.stringify(lowest.serviceId)}` : 'the present time';
    return {
      header: context.header(),
      oldSafePoint: String(before),
      newSafePoint: String(after),
      blockerDescription: after < target ? blocker : '',
    };
  };
  builder
    .unary(pdMethods.getGCState, (request, call) => {
      check(request, call);
      const point = String(safePoints.gcSafePoint);
      const keyspaceScope = { keyspaceId: NO_KEYSPACE };
      return {
        header: context.header(),
        gcState: {
          keyspaceScope,
          txnSafePoint: point,
          gcSafePoint: point,
          gcBarriers: barriers().filter(({ barrierId }) => isVisible(barrierId, call)),
        },
      };
    })
    .unary(pdMethods.advanceTxnSafePoint, advance)
    .unary(pdMethods.advanceGCSafePoint, advance)
    .unary(pdMethods.setGCBarrier, async (request, call) => {
      check(request, call);
      const { barrierId, barrierTs, ttlSeconds } = request;
      if (barrierId === '' || Number(ttlSeconds) <= 0) {
        throw new RpcError(RpcStatus.INVALID_ARGUMENT, 'a barrier needs an id and a positive time to live');
      }
      await updateService(context, call, { name: barrierId, ttlSeconds: Number(ttlSeconds), ts: BigInt(barrierTs) });
      if (BigInt(barrierTs) < safePoints.gcSafePoint) {
        throw new RpcError(
          RpcStatus.FAILED_PRECONDITION,
          `the barrier ${barrierTs} is below the safe point ${safePoints.gcSafePoint}`,
        );
      }
      return { header: context.header(), barrier: { barrierId, barrierTs, ttlSeconds } };
    })
    .unary(pdMethods.deleteGCBarrier, async (request, call) => {
      check(request, call);
      const id = storedName(request.barrierId, call);
      const barrier = barriers().find(({ barrierId }) => barrierId === id);
      await updateService(context, call, { name: request.barrierId, ttlSeconds: 0, ts: 0n });
      return { header: context.header(), barrier };
    });
}
