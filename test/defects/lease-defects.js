/** Planted defects by which a follower forgets that a lease rests on it. Random histories find them. */
export const LEASE_DEFECTS = [
  {
    name: 'late-response-ends-a-promise',
    room: 'raft',
    profile: 'stalls',
    file: 'src/raft/raft.ts',
    find: 'this.becomeFollower(m.term, fromLeader ? m.from : 0);',
    replace: 'if (this.lead !== 0) { this.promiseTicks = 0; } this.becomeFollower(m.term, fromLeader ? m.from : 0);',
  },
  {
    name: 'split-forgets-a-promise',
    room: 'split',
    profile: 'stalls',
    file: 'src/region/split/birth.ts',
    find: 'promiseTicks: inherited.promiseTicks',
    replace: 'promiseTicks: 0',
  },
  {
    name: 'reset-ends-a-promise',
    room: 'raft',
    profile: 'promises',
    file: 'src/raft/leader-watch.ts',
    find: 'Math.max(other.promisedUntilMs, silentAtMs)',
    replace: 'silentAtMs',
  },
  {
    name: 'restart-forgets-a-longer-promise',
    room: 'raft',
    profile: 'promises',
    file: 'src/engine/promise-record.ts',
    find: 'if (waitMs > 0) {',
    replace: 'if (false) {',
  },
  {
    name: 'lease-outlasts-the-promises',
    room: 'raft',
    profile: 'promises',
    file: 'src/raft/lease-length.ts',
    find: 'promiseMs <= this.#limitMs',
    replace: 'false',
  },
];
