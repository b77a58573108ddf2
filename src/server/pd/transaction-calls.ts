/** The deadlock detection and the timeline for stores, and what administrators can see of transactions at PD. */
import { waitFromWire, waitToWire } from '../../codec/lock-wait-wire.ts';
import { blockersOf } from '../../pd/gc/status.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { placementMethods } from '../../rpc/services/placement.ts';
import { authorOf } from './author.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';
import { isVisible } from './service-safe-points.ts';
import { hasKey } from '../access/rights.ts';
import { EMPTY_BYTES } from '../../base/bytes.ts';

export function addTransactionCalls(builder: LeaderServiceBuilder, context: ServiceContext): void {
  const { waitGraph, walks, safePoints, auditor, timestamps } = context.node;
  builder
    .checked(placementMethods.reportWait, ({ wait, isOver }) => {
      if (wait !== undefined && isOver) {
        waitGraph.remove(waitFromWire(wait));
      }
      const cycle = wait === undefined || isOver ? [] : waitGraph.add(waitFromWire(wait));
      return { header: context.header(), cycle: cycle.map(waitToWire) };
    })
    .checked(placementMethods.getTimeline, async () => {
      const timeline = await timestamps.timeline.report();
      return { header: context.header(), timeline: { ...timeline, jumps: [...timeline.jumps] } };
    })
    .checked(adminMethods.releaseSafePoint, async ({ header, service: serviceId }, call) => {
      if (safePoints.services.some((service) => service.serviceId === serviceId)) {
        const message = `the safe point of the service ${JSON.stringify(serviceId)} was released`;
        await auditor.change({ type: 'drop-service-safe-point', serviceId }, [
          { type: 'safe-point', message, ...authorOf(header, call) },
        ]);
      }
      return {};
    })
    .checked(adminMethods.getTransactions, (_, call) => {
      const status = walks.status();
      const rights = call.caller?.rights;
      return {
        nowTs: String(status.nowTs),
        jumps: [...status.jumps],
        historyMs: status.historyMs,
        safePoint: String(status.safePoint),
        outcomeSafePoint: String(status.outcomeSafePoint),
        versionedRegions: status.versionedRegions,
        services: status.services
          .filter(({ serviceId }) => isVisible(serviceId, call))
          .map(({ serviceId, safePoint, expiresAtSeconds }) => ({
            id: serviceId,
            safePoint: String(safePoint),
            ttlSeconds: expiresAtSeconds - safePoints.nowSeconds,
          })),
        blockers: rights !== undefined ? [] : blockersOf(status),
        waits: waitGraph.waits
          .flatMap((wait) =>
            rights === undefined ? wait : hasKey(rights.read, wait.key) ? { ...wait, tag: EMPTY_BYTES } : [],
          )
          .map(waitToWire),
      };
    });
}
