/** Planted defects of the leader's memory of recent writes; see `sim-defects.js`. The profile `conflicts` finds those without a test. */

const MEMORY = 'src/region/conflicts/write-memory.ts';
const MEMORIES = 'src/region/conflicts/memories.ts';
const CHANGE_LOG = 'src/region/conflicts/change-log.ts';
const COMMIT = 'src/client/txn/one-region.ts';
const NEW_MEMORY = 'new WriteMemory(++this.#lastId,';

/** A new memory is empty, but takes the id of an earlier one, and so vouches for the reads that were made under that. */
const takesIdOf = (isEarlier) => [
  {
    file: MEMORIES,
    find: 'let memory = this.of(replica);',
    replace: `let memory = this.of(replica);
      const covers = (a, b) => Buffer.compare(a.start, b.start) <= 0 && (a.end.length === 0 || (b.end.length > 0 && Buffer.compare(a.end, b.end) >= 0));
      const earlier = [...this.#all.values()].findLast(({ region: { range } }) => ${isEarlier});`,
  },
  { file: MEMORIES, find: NEW_MEMORY, replace: 'new WriteMemory(earlier?.id ?? ++this.#lastId,' },
];

const LIST = [
  {
    name: 'memory-ignores-proposals-in-flight',
    edits: [
      { file: CHANGE_LOG, find: "certainty === 'proposed' && this.#proposedByKey.has(key)", replace: 'false' },
      { file: CHANGE_LOG, find: "if (certainty === 'proposed') {", replace: 'if (false) {' },
    ],
  },
  {
    name: 'memory-ignores-conditional-writes',
    file: MEMORY,
    find: 'this.writes.propose(request, written, deleted);',
    replace: `const isConditional = !request.header.isCommit && request.ops.some(({ type }) => type === 'check' || type === 'compare-and-swap');
      this.writes.propose(request, isConditional ? [] : written, deleted);`,
  },
  {
    name: 'memory-ignores-range-deletions',
    file: MEMORY,
    find: 'this.writes.propose(request, written, deleted);',
    replace: 'this.writes.propose(request, written, []);',
  },
  // An expiry is no write, so the commit checks each value with a TTL at apply, and a later read asks for the removals.
  {
    name: 'commit-ignores-the-expiry-of-a-key',
    file: COMMIT,
    find: 'add(key, revision, expireAtMs, expireAtMs === Infinity);',
    replace: 'add(key, revision, expireAtMs, expireAtMs !== undefined);',
  },
  {
    name: 'commit-ignores-an-expiry-in-a-range',
    file: COMMIT,
    find: 'add(key, revision, expireAtMs, false);',
    replace: '',
  },
  {
    name: 'later-read-ignores-an-expiry',
    file: MEMORY,
    find: ' && reads.revision >= removals.floor && this.#isQuiet(removals, reads, keys)',
    replace: '',
  },
  {
    name: 'memory-trusts-reads-from-before-a-split',
    edits: takesIdOf('covers(range, region.range) && !covers(region.range, range)'),
  },
  {
    name: 'memory-trusts-reads-from-before-a-merge',
    edits: takesIdOf('covers(region.range, range) && !covers(range, region.range)'),
  },
  // An import also changes the leader, so the term guards it as well as the version.
  {
    name: 'memory-outlasts-a-reload',
    test: 'test/sim/conflict-memory.test.ts',
    edits: [
      { file: MEMORIES, find: 'memory?.term === replica.node.term', replace: 'memory !== undefined' },
      { file: MEMORIES, find: 'memory.region.epoch.version === replica.region.epoch.version', replace: 'true' },
    ],
  },
  {
    name: 'new-leader-trusts-earlier-reads',
    test: 'test/sim/conflict-memory.test.ts',
    file: MEMORIES,
    find: NEW_MEMORY,
    replace: 'new WriteMemory(regionId * 1000 + region.epoch.version,',
  },
  {
    name: 'memory-trusts-what-it-has-forgotten',
    file: MEMORY,
    find: 'revision >= this.writes.floor',
    replace: 'true',
  },
  {
    name: 'memory-forgets-a-newer-write-with-an-older',
    test: 'test/property/change-log.test.ts',
    file: CHANGE_LOG,
    find: 'this.#revisions.get(key) === change.revision',
    replace: 'true',
  },
  {
    name: 'versioned-region-ignores-ranges',
    file: 'src/region/txn/queue.ts',
    find: 'if (hasUncertainRanges(replica, request)) {',
    replace: 'if (false) {',
  },
];

export const CONFLICT_DEFECTS = LIST.map((defect) => ({ ...defect, room: 'transactions', profile: 'conflicts' }));
