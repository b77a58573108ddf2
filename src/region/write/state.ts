/** The writes that a leader has collected in this round, and those that it has proposed and not answered yet. */
import { NO_ITEMS } from '../../base/short-list.ts';
import type { WriteRequest } from '../messages.ts';

interface ProposedEntry {
  readonly requests: readonly WriteRequest[];
  readonly nowMs: number;
}

/** What other subjects may see. */
export interface WritesView {
  readonly collected: readonly WriteRequest[];
  /** The oldest entry is the first. */
  readonly proposed: readonly ProposedEntry[];
}

export class Writes implements WritesView {
  collected: readonly WriteRequest[] = NO_ITEMS;
  proposed: readonly ProposedEntry[] = NO_ITEMS;
  /** The number of collected operations. */
  operations = 0;
  /** About what they add to an entry. */
  bytes = 0;
  /** Version of the region for which they were checked. */
  version = 0;
}

/** Shared by all replicas that have had nothing to note. */
export const NO_WRITES: WritesView = Object.freeze(new Writes());

/** Returns the state that may be changed. */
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
