/** A leader's deputy answers reads under the lease: at once, or when the answered writes that they have to see are on the disk. */
import { rangeContains } from '../../base/key-range.ts';
import { withItem, withoutFirst } from '../../base/short-list.ts';
import type { ReadRequest } from '../messages.ts';
import type { Deputy, Unwritten } from './deputy.ts';

const WAITING_READS_MAX = 1024;

export function takesRead(deputy: Deputy, { keys, isHistory, isPatient }: ReadRequest, leaseNowMs: number): boolean {
  return (
    deputy.lease.isValid(leaseNowMs) &&
    // A follower may have shown what is committed and not executed here.
    (!deputy.sharesReads || deputy.committed === deputy.applyState.appliedIndex) &&
    deputy.reads.length < WAITING_READS_MAX &&
    isHistory !== true &&
    isPatient !== true &&
    keys.every((key) => rangeContains(deputy.region.range, key))
  );
}

const isInTheWay = (unwritten: Unwritten | undefined, { isPointRead, keys }: ReadRequest): unwritten is Unwritten =>
  unwritten !== undefined && (isPointRead !== true || unwritten.writes.touches(keys));

export function addRead(deputy: Deputy, request: ReadRequest): void {
  const { ctx, waiting, flying } = deputy;
  ctx.failpoints.hit('lease::before-serve', deputy.regionId);
  const awaited = isInTheWay(waiting, request) ? waiting : isInTheWay(flying, request) ? flying : undefined;
  if (awaited === undefined) {
    serve(deputy, request);
  } else {
    deputy.reads = withItem(deputy.reads, { request, index: awaited.applyState.appliedIndex });
    ctx.flushWrites();
  }
}

/** More is on the disk. */
export function serveReads(deputy: Deputy): void {
  for (let first = deputy.reads[0]; first !== undefined && !deputy.isOver; first = deputy.reads[0]) {
    if (first.index > deputy.durable.appliedIndex) {
      deputy.ctx.flushWrites();
      return;
    }
    deputy.reads = withoutFirst(deputy.reads);
    serve(deputy, first.request);
  }
}

function serve(deputy: Deputy, request: ReadRequest): void {
  deputy.keysRead += request.keys.length;
  for (const key of request.keys) {
    deputy.load?.noteKey(key, request.scanEnd);
  }
  request.respond({ type: 'ok', region: deputy.region });
}
