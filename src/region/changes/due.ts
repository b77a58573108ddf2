/** When a leader has something to do about the history of its region. */
import type { KeyRange } from '../../base/key-range.ts';
import { type Capture, type CaptureWish, lacksCommitTs, STREAM_GRACE_MS } from '../../meta/capture.ts';
import { revisionBits } from '../../meta/revision.ts';
import type { Replica } from '../replica.ts';
import { isListed } from './listing.ts';
import { crowdedCutMs, isUnwanted, keepsMsOf, streamsOver, type ToldOrders } from './outdated.ts';
import { records } from './recorded-ranges.ts';
import { historyOf } from './state.ts';

/** Pause between two looks at the history of a region; shorter if little is kept, longer if very much. */
const LOOK_MS = 30_000;
const LOOKS_PER_RETENTION_MIN = 4;
const LOOKS_PER_RETENTION_MAX = 100;

/** Returns what one of the streams over the region needs and does not get yet. */
export function wishOfStreams(
  { ctx, region }: Replica,
  orders: ToldOrders,
): { readonly wish: CaptureWish; readonly range: KeyRange } | undefined {
  const streams = streamsOver(orders, region.range);
  const lacking = streams.find(
    ({ range, keepsPrevious }) =>
      (keepsPrevious && region.capture?.keepsPrevious !== true) ||
      lacksCommitTs(region.capture) ||
      !records(ctx, region, range),
  );
  const keepsPrevious = streams.some((stream) => stream.keepsPrevious);
  const wish = { keepsPrevious, retentionMs: STREAM_GRACE_MS, untilMs: orders.atMs + STREAM_GRACE_MS };
  return lacking && { wish, range: lacking.range };
}

export function isLookDue(replica: Replica, orders: ToldOrders, capture: Capture): boolean {
  const { ctx, region } = replica;
  const history = historyOf(replica);
  if (
    history.bareTs === revisionBits(replica.storage.applyState.maxRevision) &&
    !isUnwanted(orders, region.range, capture)
  ) {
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
  return isDue || wishOfStreams(replica, orders) !== undefined;
}
