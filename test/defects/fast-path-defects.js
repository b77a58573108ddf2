/** Planted defects of the fast path, its replication and its hand-overs; see `sim-defects.js`. */

const READS = 'src/region/fast-path/reads.ts';
const STEADY = 'src/raft/steady.ts';
const LOSE_OPEN_BATCH = 'if (this.#open) this.#open.writes = new WriteBuffer(this.#ctx.engine);';

/** For what needs an exact moment. */
const SCRIPTS = 'test/scenario/fast-path.test.ts';

const LIST = [
  {
    name: 'deputy-commits-alone',
    file: STEADY,
    find: 'quorumValue(this.#voters, matchOf)',
    replace: 'Math.max(...this.#voters.map(matchOf))',
  },
  {
    name: 'deputy-acknowledges-early',
    file: STEADY,
    find: 'message.index = this.#stored;',
    replace: 'message.index = this.#last;',
  },
  { name: 'deputy-takes-any-index', file: STEADY, find: 'message.index === last &&', replace: '' },
  {
    name: 'deputy-ignores-the-epoch',
    test: SCRIPTS,
    file: 'src/region/fast-path/leader.ts',
    find: '(headerObstacle(replica, request.header, true, now.monoMs) ?? writeObstacle(replica, request)) === undefined',
    replace: 'true',
  },
  { name: 'deputy-reads-past-its-writes', file: READS, find: 'if (index === 0) {', replace: 'if (true) {' },
  {
    name: 'deputy-reads-past-its-late-log',
    test: 'test/scenario/read-order.test.ts',
    file: READS,
    find: 'return index;',
    replace: 'return 0;',
  },
  {
    name: 'deputy-reads-without-lease',
    test: SCRIPTS,
    file: READS,
    find: '(path.lease.isValid(leaseNowMs) || hasStoreLease(path.replica, leaseNowMs)) &&',
    replace: '',
  },
  {
    name: 'deputy-takes-no-unwritten-data',
    file: 'src/region/apply/pipeline.ts',
    find: 'this.#borrower = onDurable;',
    replace: `this.#borrower = onDurable; ${LOSE_OPEN_BATCH}`,
  },
  {
    name: 'deputy-leaves-no-unwritten-data',
    file: 'src/region/apply/pipeline.ts',
    find: 'this.#borrower = undefined;',
    replace: `this.#borrower = undefined; ${LOSE_OPEN_BATCH}`,
  },
  {
    name: 'deputy-calls-unstored-entries-stable',
    file: STEADY,
    find: 'tail.filter(({ index }) => index > stored)',
    replace: '[]',
  },
  {
    name: 'deputy-forgets-the-promise',
    test: SCRIPTS,
    file: STEADY,
    find: 'r.supportLeader();',
    replace: '',
  },
  {
    name: 'deputy-outlives-its-quorum',
    test: SCRIPTS,
    file: 'src/region/fast-path/timers.ts',
    find: 'const isAnswered = !raft.isLeader || raft.matchedByAll >= path.awaited;',
    replace: 'const isAnswered = true;',
  },
];

export const FAST_PATH_DEFECTS = LIST.map((defect) => ({ room: 'deputies', profile: 'deputies', ...defect }));
