/** The calls that read and move the safe points of garbage collection. */
import { copyBytes, fromUtf8, utf8 } from '../../base/bytes.ts';
import { laterTs } from '../../meta/timestamp.ts';
import { pdMethods } from '../../rpc/services/pd.ts';
import { placementMethods } from '../../rpc/services/placement.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { updateService, isVisible } from './service-safe-points.ts';

export function addSafePointCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { safePoints } = context.node;
  builder
    .checked(pdMethods.getGCSafePoint, () => ({ header: context.header(), safePoint: String(safePoints.gcSafePoint) }))
    .checked(pdMethods.updateGCSafePoint, async (request, call) => {
      const effective = await safePoints.advanceGcSafePoint(BigInt(request.safePoint), context.watchCaller(call));
      return { header: context.header(), newSafePoint: String(effective) };
    })
    .checked(pdMethods.updateServiceGCSafePoint, async (request, call) => {
      const lowest = await updateService(context, call, {
        name: fromUtf8(request.serviceId),
        ttlSeconds: Number(request.TTL),
        ts: BigInt(request.safePoint),
      });
      // A caller learns that it came too late from a minimum that is above its own value.
      return {
        header: context.header(),
        serviceId: utf8(lowest !== undefined && isVisible(lowest.serviceId, call) ? lowest.serviceId : ''),
        TTL: String(lowest === undefined ? 0 : Math.max(0, lowest.expiresAtSeconds - safePoints.nowSeconds)),
        minSafePoint: String(laterTs(lowest?.safePoint ?? 0n, safePoints.gcSafePoint)),
      };
    })
    .checked(placementMethods.getSafePoints, (request) => {
      const { gcSafePoint, outcomeSafePoint } = safePoints;
      return {
        header: context.header(),
        safePoint: String(gcSafePoint),
        outcomeSafePoint: String(outcomeSafePoint),
        floorTs: request.ageMs === undefined ? undefined : context.node.timestamps.floorAt(request.ageMs).toString(),
      };
    })
    .checked(placementMethods.finishCollection, async (request) => {
      const { safePoint, skipped, oldestLock } = request;
      await context.node.walks.finish({
        safePoint: BigInt(safePoint),
        skipped: skipped && { key: copyBytes(skipped.key), reason: skipped.reason },
        oldestLock: oldestLock && { key: copyBytes(oldestLock.key), startTs: BigInt(oldestLock.startTs) },
      });
      return { header: context.header() };
    });
}
