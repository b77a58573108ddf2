/** When a leader has something to do about the history of its region. */
import { type Capture, type CaptureWish, STREAM_GRACE_MS } from '../../meta/capture.ts';
import type { Region } from '../../meta/region.ts';
import type { Replica } from '../replica.ts';
import { isListed } from './listing.ts';
import { crowdedCutMs, isUnwanted, keepsMsOf, streamsOver, type ToldOrders } from './outdated.ts';
import { historyOf } from './state.ts';

/** Pause between two looks at the history of a region; shorter if little is kept, longer if very much. */
const LOOK_MS = 30_000;
const LOOKS_PER_RETENTION_MIN = 4;
const LOOKS_PER_RETENTION_MAX = 100;

/** What the streams over the region need and do not get yet. */
export function wishOfStreams({ range, capture }: Region, orders: ToldOrders): CaptureWish | undefined {
  const streams = streamsOver(orders, range);
  const keepsPrevious = streams.some((stream) => stream.keepsPrevious);
  const isLacking = streams.length > 0 && (capture === undefined || (keepsPrevious && !capture.keepsPrevious));
  return isLacking
    ? { keepsPrevious, retentionMs: STREAM_GRACE_MS, untilMs: orders.atMs + STREAM_GRACE_MS }
    : undefined;
}

export function isLookDue(replica: Replica, orders: ToldOrders, capture: Capture): boolean {
  const { ctx, region } = replica;
  const history = historyOf(replica);
  if (history.bareTs === replica.storage.applyState.maxTs && !isUnwanted(orders, region.range, capture)) {
    return false;
  }
  const keepsMs = keepsMsOf(orders, region.range, capture);
  const pauseMs = Math.max(keepsMs / LOOKS_PER_RETENTION_MAX, Math.min(LOOK_MS, keepsMs / LOOKS_PER_RETENTION_MIN));
  return ctx.clock.monoMs() - history.lookedAtMs >= pauseMs || crowdedCutMs(orders, region) > history.crowdedCutMs;
}

/** A leader that sleeps is asked whenever it is time for reports. */
export function hasHistoryWork(replica: Replica): boolean {
  const { region } = replica;
  const orders = replica.ctx.cluster.history;
  if (orders === undefined) {
    return false;
  }
  const isDue = region.capture !== undefined && (!isListed(replica) || isLookDue(replica, orders, region.capture));
  return isDue || wishOfStreams(region, orders) !== undefined;
}
