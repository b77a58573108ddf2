/** What the checkers of leases read from a Raft member's state. */
import type { RawNode } from '../../src/raft/index.ts';

/** Returns whether the member would refuse its vote to a candidate with a newer term and a complete log. */
export function refusesVotes({ internals: raft }: RawNode): boolean {
  return raft.promiseTicks > 0 || (raft.lead !== 0 && raft.electionElapsed < raft.config.electionTick);
}
