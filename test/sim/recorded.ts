/** Counts what befalls replicas while their changes are recorded, from the lines that they log. */
import { regionId } from '../../src/base/ids.ts';
import type { LogFields } from '../../src/env/log.ts';
import type { RaftStore } from '../../src/store/raft-store.ts';

const EVENTS: ReadonlyMap<string, string> = new Map([
  ['split', 'split'],
  ['merged the source', 'merged'],
  ['merge rolled back', 'rolled back'],
  ['destroying the replica: merged into region # by its snapshot', 'merged by snapshot'],
  ['snapshot installed', 'installed'],
  ['destroying the replica: removed by a membership change', 'moved away'],
  ['destroying the replica: it is no longer a member', 'moved away'],
]);

/** The count that a mark adds to, if any. */
export function recordedEvent(mark: string, { region }: LogFields, store: RaftStore | undefined): string | undefined {
  const event = EVENTS.get(mark);
  const held = event === undefined ? undefined : store?.inspect().replicas.get(regionId(Number(region)));
  return held?.fsm.replica.region.capture === undefined ? undefined : `recorded replicas ${event}`;
}

export const recordsAny = (store: RaftStore | undefined): boolean =>
  [...(store?.inspect().replicas.values() ?? [])].some(({ fsm }) => fsm.replica.region.capture !== undefined);
