/** The writes that a leader has collected in this round and not proposed yet. */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { WriteRequest } from '../messages.ts';

/** What other subjects may see. */
export interface WritesView {
  readonly collected: readonly WriteRequest[];
}

export class Writes implements WritesView {
  collected: readonly WriteRequest[] = NO_ITEMS;
  /** Operations of them all. */
  operations = 0;
  /** About what they add to an entry. */
  bytes = 0;
  /** Version of the region for which they were checked. */
  version = 0;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_WRITES: WritesView = Object.freeze(new Writes());

/** The state to write to; for this folder alone. */
export function writesOf(replica: { writes: WritesView }): Writes {
  if (replica.writes === NO_WRITES) {
    replica.writes = new Writes();
  }
  return replica.writes as Writes;
}

export function takeCollected(writes: Writes): readonly WriteRequest[] {
  const requests = writes.collected;
  writes.collected = NO_ITEMS;
  writes.operations = 0;
  writes.bytes = 0;
  return requests;
}
