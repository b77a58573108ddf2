/**
 * Requests for data that a replica keeps for a moment instead of refusing them: the region has no leader just now, or is
 * being merged. Most of that is over before a client would have tried again.
 */
import { NO_ITEMS, withItem } from '../base/short-list.ts';
import { MIB } from '../base/units.ts';
import type { Peer } from '../meta/region.ts';
import type { ReadRequest, RequestHeader, WriteRequest } from './messages.ts';
import type { StoreContext } from './context.ts';

/** Most that one replica holds back. */
const COUNT_MAX = 10_000;
/** The same while its region rests, which may last: all of them are let in at once when it is resumed. */
const RESTING_COUNT_MAX = 1_024;
const RESTING_BYTES_MAX: number = 4 * MIB;

export interface HeldRequest {
  readonly untilMs: number;
  readonly bytes: number;
  readonly kind: 'merging' | 'no-leader' | 'election' | 'earlier-terms' | 'resting';
  readonly request:
    | { readonly type: 'write'; readonly request: WriteRequest }
    | { readonly type: 'read'; readonly request: ReadRequest };
}

export class HeldRequests {
  #items: readonly HeldRequest[] = NO_ITEMS;
  #bytes = 0;

  get count(): number {
    return this.#items.length;
  }

  hasRoom(kind: HeldRequest['kind'], bytes: number): boolean {
    return kind === 'resting'
      ? this.count < RESTING_COUNT_MAX && this.#bytes + bytes <= RESTING_BYTES_MAX
      : this.count < COUNT_MAX;
  }

  add(item: HeldRequest): void {
    this.#bytes += item.bytes;
    this.#items = withItem(this.#items, item);
  }

  takeAll(): readonly HeldRequest[] {
    const items = this.#items;
    this.#items = NO_ITEMS;
    this.#bytes = 0;
    return items;
  }
}

/** Whether the request waits for a leader that its client can reach, and `leader` is not one. */
export const awaitsElection = ({ type, request }: HeldRequest['request'], leader: Peer | undefined): boolean =>
  type === 'read' &&
  request.unreachableStores !== undefined &&
  (leader === undefined || request.unreachableStores.includes(leader.storeId));

/** Keeps a request for a moment instead of refusing it; false if it has been held long enough already. */
export function hold(
  replica: { readonly held: HeldRequests; readonly ctx: Pick<StoreContext, 'clock' | 'config'> },
  kind: HeldRequest['kind'],
  request: HeldRequest['request'],
  header: RequestHeader,
  bytes: number = 0,
): boolean {
  const nowMs = replica.ctx.clock.monoMs();
  if (!replica.held.hasRoom(kind, bytes) || nowMs >= header.deadlineMonoMs) {
    return false;
  }
  const { holdRequestMs, electionTicks, tickMs } = replica.ctx.config;
  const forMs = kind === 'election' ? 2 * electionTicks * tickMs : holdRequestMs;
  const untilMs = Math.min(nowMs + forMs, header.deadlineMonoMs);
  replica.held.add({ untilMs, bytes, kind, request });
  return true;
}
