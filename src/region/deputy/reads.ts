/** A leader's deputy answers reads under the lease: at once, or when the committed writes that they have to see are on the disk. */
import { equalBytes } from '../../base/bytes.ts';
import { rangeContains } from '../../base/key-range.ts';
import { withItem, withoutFirst } from '../../base/short-list.ts';
import type { ReadRequest } from '../messages.ts';
import type { Deputy, Slip, Unwritten } from './deputy.ts';

const WAITING_READS_MAX = 1024;
/** A read of more keys waits without comparing them with those of the entries. */
const KEYS_COMPARED_MAX = 16;

export function takesRead(deputy: Deputy, { keys, isHistory, isPatient }: ReadRequest, leaseNowMs: number): boolean {
  return (
    deputy.lease.isValid(leaseNowMs) &&
    deputy.reads.length < WAITING_READS_MAX &&
    isHistory !== true &&
    isPatient !== true &&
    keys.every((key) => rangeContains(deputy.region.range, key))
  );
}

const isInTheWay = (unwritten: Unwritten | undefined, { isPointRead, keys }: ReadRequest): unwritten is Unwritten =>
  unwritten !== undefined && (isPointRead !== true || unwritten.writes.touches(keys));

const writesAnyOf = ({ command }: Slip, keys: readonly Uint8Array[]): boolean =>
  command?.ops.some((op) => op.type === 'delete-range' || keys.some((key) => equalBytes(key, op.key))) ?? true;

/**
 * The last entry that the read must see and that is committed but not executed, because this leader's log is late; 0 if there is
 * none. Followers may have shown it: see `indexToAwait` in `../read/read.ts`.
 */
function lastUnexecuted({ slips, committed }: Deputy, { isPointRead, keys }: ReadRequest): number {
  let index = 0;
  for (const slip of slips) {
    if (slip.entry.index > committed) {
      break;
    }
    if (isPointRead !== true || keys.length > KEYS_COMPARED_MAX || writesAnyOf(slip, keys)) {
      index = slip.entry.index;
    }
  }
  return index;
}

export function addRead(deputy: Deputy, request: ReadRequest): void {
  const { ctx, waiting, flying } = deputy;
  ctx.failpoints.hit('lease::before-serve', deputy.regionId);
  const unwritten = isInTheWay(waiting, request) ? waiting : isInTheWay(flying, request) ? flying : undefined;
  const index = Math.max(lastUnexecuted(deputy, request), unwritten?.applyState.appliedIndex ?? 0);
  if (index === 0) {
    serve(deputy, request);
  } else {
    deputy.reads = withItem(deputy.reads, { request, index });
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
